//! This node's member of one Raft group: proposals, reads, leader transfer and status.

mod barrier;
mod config;
mod follow;
mod format;
mod former;
mod liveness;
mod propose;
mod quiescence;
pub(crate) mod quorum;
mod read_ahead;
mod read_index;
mod round;
mod start;
mod stored_splits;
mod time;
mod timers;
mod transfer;
mod unanswered;
mod vote;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::membership::time::ClusterClock;
use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{GroupStatus, RaftRole};
use holdfast_wire::id::{BucketId, GroupId, NodeId};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::file::Lane;
use crate::format::Format;
use crate::index::command::CommandOutcome;
use crate::index::engine::EngineOutage;
use crate::index::{Index, IndexError};
use crate::log::GroupLog;
use crate::position::Position;
use crate::protocol::{RoundQuery, RoundResponse};
use crate::raft::arrivals::AppendArrivals;
use crate::raft::commit_tracker::CommitTracker;
use crate::raft::early::EarlyAcks;
use crate::raft::machine::Raft;
use crate::raft::read_ahead::ReadAhead;
use crate::raft::types::{ballot, position};

use barrier::BarrierGate;
pub(crate) use barrier::{Holders, ProposalPermit};
pub use config::{Timings, raft_config};
use follow::SyncedPrefix;
pub use former::FormerGroup;
pub(crate) use quiescence::REVIEW_INTERVAL;
use read_index::ReadIndex;
pub use round::ReadRounds;
pub use start::GroupParts;
use timers::RaftTimers;
use unanswered::UnansweredProposals;
use vote::OpenVotes;

/// How many entries `ack=leader` may run ahead of the commit index. Beyond that, it waits like `majority`.
pub(crate) const LEAD_MAX: u64 = 10_000;

/// A member that receives nothing from a leader for this long is considered removed, if the leader confirms it.
const LEADER_SILENCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Polling interval for the progress of a member that has rejoined the group.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for building a snapshot, which syncs the index to disk.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// A member of one group. Shared; stopped by [`stop`](RaftGroup::stop).
pub struct RaftGroup {
    id: GroupId,
    own: NodeId,
    raft: Raft,
    index: Index,
    index_syncs: Lane,
    read_ahead: Arc<ReadAhead>,
    log: GroupLog,
    applied: watch::Receiver<u64>,
    early: EarlyAcks,
    unanswered: UnansweredProposals,
    gate: BarrierGate,
    read_index: ReadIndex,
    timers: Arc<RaftTimers>,
    commits: Arc<CommitTracker>,
    past: Option<FormerGroup>,
    /// When the last request from a leader arrived.
    heard: Mutex<Instant>,
    synced: Mutex<SyncedPrefix>,
    pub(crate) arrivals: AppendArrivals,
    /// Appends share it, and the claim of a shard that was split off excludes them.
    pub(crate) append_gate: tokio::sync::RwLock<()>,
    /// The shards whose splits were in the log at the start, and not known to be committed.
    pub(crate) stored_splits: Vec<GroupId>,
    open_votes: OpenVotes,
    /// The leadership in which this process has last proposed a resumption, and the time of that proposal.
    resumed: tokio::sync::Mutex<Option<(crate::raft::types::LeaderId, u64)>>,
    format: Arc<Format>,
    clock: Arc<ClusterClock>,
    reads: AtomicU64,
    written_bytes: AtomicU64,
    fetched_bytes: AtomicU64,
    stopping: AtomicBool,
}

/// The result of a successful proposal.
#[derive(Debug)]
pub struct Proposed {
    pub outcome: CommandOutcome,
    /// The log index of the entry.
    pub index: u64,
    /// The ack mode that was actually used.
    pub ack: AckMode,
}

/// What a leader knows of its group's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    pub voters: BTreeSet<NodeId>,
    /// Voters and learners.
    pub members: BTreeSet<NodeId>,
    /// The leader's last log index.
    pub last: u64,
    /// The highest log index known to be replicated on each other member.
    pub matched: BTreeMap<NodeId, u64>,
}

impl RaftGroup {
    pub fn id(&self) -> GroupId {
        self.id
    }

    pub fn index(&self) -> &Index {
        &self.index
    }

    /// This group's part of the write-ahead log.
    pub fn log(&self) -> &GroupLog {
        &self.log
    }

    /// openraft's handle, for the peer service and the tasks of this crate.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Whether this member leads, or the leader of its term has reached this process. [`leader`](Self::leader) does not
    /// show that, because it survives a restart.
    pub(crate) fn is_reached(&self) -> bool {
        let term = self.raft.server_metrics().borrow_watched().vote.leader_id.term;
        self.leads() || self.timers.is_reached_in(term)
    }

    /// Whether this member may vote for a candidate whose log ends at `last`. A member that has rejoined has lost the
    /// entries that it acknowledged, and only knows where they ended. Without this check, a stale candidate that still
    /// lists it as a voter would get the vote of an empty log.
    pub(crate) fn may_vote_for(&self, last: Option<Position>) -> bool {
        last >= self.past.map(|past| past.reached)
    }

    /// Resolves once the log on disk reaches the position at which this node left the group. Only then may the member
    /// stand for election.
    pub(crate) async fn caught_up_with_past(&self) -> io::Result<()> {
        while self.log.state().last < self.past.map(|past| past.reached) {
            sleep(POLL_INTERVAL).await;
        }
        self.log.flushed().await?;
        self.timers.allow_campaigns(true);
        Ok(())
    }

    /// Whether no leader has sent anything for a while. A leader sends heartbeats to all members, including learners.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.heard.lock().elapsed() >= LEADER_SILENCE_TIMEOUT
    }

    /// Initializes the group with these voters. Does nothing if it is already initialized.
    pub async fn initialize(&self, voters: &[NodeId]) -> Result<(), String> {
        if self.raft.is_initialized().await.map_err(|error| error.to_string())? {
            return Ok(());
        }
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        match self.raft.initialize(voters).await {
            // The member received a vote or an entry in the meantime: another node initialized the group first.
            Ok(()) | Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(format!("failed to initialize group {}: {error}", self.id)),
        }
    }

    /// Sends the commit index to the followers immediately.
    pub(crate) async fn announce(&self) {
        // This fails on a member that is not the leader, which has nothing to send anyway.
        if !self.timers.is_silent() {
            let _ = self.raft.trigger().heartbeat().await;
        }
    }

    /// Whether this member is the leader, as far as it knows.
    pub fn leads(&self) -> bool {
        self.timers.leads()
    }

    /// The current leader, as far as this member knows.
    pub fn leader(&self) -> Option<NodeId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        self.timers.successor(ballot(&metrics.vote)).or(metrics.current_leader.map(NodeId))
    }

    /// A log index such that everything acknowledged before this call is at or below it.
    pub async fn read_index(&self, deadline: Instant) -> Result<u64, CallError> {
        self.read_index_for(None, deadline).await
    }

    /// Like [`read_index`](Self::read_index). If `bucket` has the mode `ack=leader`, the index also includes the writes
    /// that no follower has received.
    pub async fn read_index_for(&self, bucket: Option<BucketId>, deadline: Instant) -> Result<u64, CallError> {
        let mode = || Some(self.index.stored_bucket(bucket?)?.ack());
        self.read_index.ask(|| mode() == Some(AckMode::Leader), deadline).await
    }

    /// Waits until everything acknowledged before this call is applied here. Returns the read index.
    pub async fn confirm(&self, deadline: Instant) -> Result<u64, CallError> {
        let index = self.read_index(deadline).await?;
        self.wait_applied(index, deadline).await.map(|()| index)
    }

    /// Like [`confirm`](Self::confirm), and includes the writes with `ack=leader` that no follower has received.
    pub async fn confirm_with_leader(&self, deadline: Instant) -> Result<(), CallError> {
        let index = self.read_index.ask(|| true, deadline).await?;
        self.wait_applied(index, deadline).await
    }

    /// Answers a read confirmation query from node `from`.
    pub(crate) async fn answer(&self, from: NodeId, question: &RoundQuery) -> RoundResponse {
        self.read_index.answer(from, question).await
    }

    /// Waits until everything up to `index` is applied here.
    pub async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<(), CallError> {
        if *self.applied.borrow() >= index {
            return Ok(());
        }
        let mut applied = self.applied.clone();
        match timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(stopped()),
            Err(_) => Err(CallError::NotFresh),
        }
    }

    /// Like [`wait_applied`](Self::wait_applied), for an index that did not come from the leader. The leader may be
    /// delaying the commit notification, so this also requests a read index to trigger it.
    pub async fn catch_up(&self, index: u64, deadline: Instant) -> Result<(), CallError> {
        let mut applied = std::pin::pin!(self.wait_applied(index, deadline));
        tokio::select! {
            biased;
            applied = &mut applied => applied,
            _ = self.read_index(deadline) => applied.await,
        }
    }

    /// Counts a read that this member has served.
    pub(crate) fn count_read(&self) {
        self.reads.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of reads that this member has served since it started.
    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// Counts a body that this member has accepted as the leader.
    pub(crate) fn count_written(&self, bytes: u64) {
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The bytes of those bodies since it started.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// Counts a blob file that this member has fetched or rebuilt.
    pub(crate) fn count_fetched(&self, bytes: u64) {
        self.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The bytes of those files since this member started.
    pub(crate) fn fetched_bytes(&self) -> u64 {
        self.fetched_bytes.load(Ordering::Relaxed)
    }

    /// The applied log index.
    pub fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    /// The membership and replication progress, if this member is the leader.
    pub fn member_facts(&self) -> Option<MemberFacts> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let membership = &metrics.membership_config;
        Some(MemberFacts {
            voters: membership.voter_ids().map(NodeId).collect(),
            members: membership.nodes().map(|(id, ())| NodeId(*id)).collect(),
            last: metrics.last_log_index.unwrap_or(0),
            matched: replication.iter().map(|(id, at)| (NodeId(*id), at.map_or(0, |at| at.index))).collect(),
        })
    }

    /// Syncs the index and purges the log up to `upto`, which must be applied.
    pub(crate) async fn snapshot_and_purge(&self, upto: u64) -> Result<(), String> {
        self.raft.trigger().snapshot().await.map_err(|error| error.to_string())?;
        let mut metrics = self.raft.metrics();
        let built = metrics.wait_until(|metrics| metrics.snapshot.as_ref().is_some_and(|id| id.index >= upto));
        tokio::time::timeout(SNAPSHOT_TIMEOUT, built)
            .await
            .map_err(|_| "timed out building a snapshot".to_owned())?
            .map_err(|error| error.to_string())?;
        // The awaited snapshot may be an older one, and purged entries must always be in the synced index.
        self.persist_index().await.map_err(|error| error.to_string())?;
        self.raft.trigger().purge_log(upto).await.map_err(|error| error.to_string())
    }

    /// Syncs the index engine, which all groups share.
    pub(crate) async fn persist_index(&self) -> Result<(), IndexError> {
        let index = self.index.clone();
        self.index_syncs.run(move || index.persist()).await
    }

    /// This member's role, log positions and voters.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        // openraft reports that a leader is deposed only after a sync.
        let is_deposed = metrics.state == ServerState::Leader && self.timers.successor(ballot(&metrics.vote)).is_some();

        GroupStatus {
            group: self.id,
            role: match metrics.state {
                ServerState::Leader if is_deposed => RaftRole::Follower,
                ServerState::Leader => RaftRole::Leader,
                ServerState::Candidate => RaftRole::Candidate,
                ServerState::Follower => RaftRole::Follower,
                ServerState::Learner | ServerState::Shutdown => RaftRole::Learner,
            },
            leader: metrics.current_leader.filter(|_| !is_deposed).map(NodeId),
            term: metrics.current_term,
            voters: metrics.committed_membership_config.voter_ids().map(NodeId).collect(),
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.map_or(0, |id| id.index),
            applied: self.applied(),
            missing_blobs: 0,
            whole_to: 0,
        }
    }

    /// The index of the last applied entry, and the rolling hash of all changes up to it.
    pub fn applied_hash(&self) -> Option<(u64, u64)> {
        let applied = self.index.applied();
        Some((applied.position?.index, applied.hash))
    }

    /// A digest of the group's state, and the applied index that it covers. `None` if the state cannot be read.
    pub fn digest(&self) -> Option<(u64, u64)> {
        self.index.digest()
    }

    /// The log position of the committed membership, if that membership no longer includes `node`.
    pub fn left_at_by(&self, node: NodeId) -> Option<Position> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.committed_membership_config;
        let gone = members.nodes().all(|(id, ())| *id != node.0);
        members.log_id().as_ref().filter(|_| gone).map(position)
    }

    /// Calls `tell` whenever the leader or term changes. Returns when the group stops.
    async fn role_changes(&self, tell: impl Fn()) {
        let mut metrics = self.raft.server_metrics();
        let mut seen = None;
        loop {
            let now = {
                let metrics = metrics.borrow_and_update();
                (metrics.current_leader, metrics.vote, metrics.state)
            };
            if seen != Some(now) {
                seen = Some(now);
                self.timers.reset();
                tell();
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Calls `tell` whenever the leader or term changes. Resolves with the reason when the group fails fatally, after
    /// which the process must exit. Never resolves if the group was [stopped](Self::stop).
    pub async fn supervise(&self, tell: impl Fn()) -> String {
        self.role_changes(tell).await;

        if self.stopping.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => format!("group {}: {fatal}", self.id),
            Ok(()) => format!("group {}: the Raft core stopped unexpectedly", self.id),
        }
    }

    /// Stops the member and keeps its stored state.
    pub async fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        if let Err(error) = self.raft.try_shutdown().await {
            tracing::warn!(group = %self.id, %error, "Raft group did not shut down cleanly");
        }
        // When everything shuts down at once, Redis may have stopped first. Do not wait for it.
        let synced = match self.index.current_outage() {
            Some(EngineOutage::Silent { reason, .. } | EngineOutage::Lost(reason)) => Err(reason),
            None => self.index.finish().map_err(|error| error.to_string()),
        };
        if let Err(error) = synced {
            tracing::warn!(group = %self.id, error, "failed to sync the index at shutdown; will replay the log");
        }
    }
}

fn stopped() -> CallError {
    CallError::Unavailable { reason: "the group is stopping".to_owned() }
}
