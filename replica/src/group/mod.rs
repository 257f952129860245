//! One Raft group as a member of this process: propose, read, transfer, status.

mod barrier;
mod config;
mod propose;
pub(crate) mod quorum;
mod read_index;
mod round;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::{GroupStatus, Role};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::seam::Clock;
use holdfast_wire::transport::Client;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::file::Lane;
use crate::index::Index;
use crate::index::command::Outcome;
use crate::index::engine::Trouble;
use crate::log::{GroupLog, Log};
use crate::node::Past;
use crate::node::format::Format;
use crate::peers::Peers;
use crate::position::Position;
use crate::raft::commit_tracker::CommitTracker;
use crate::raft::early::Early;
use crate::raft::log::LogStore;
use crate::raft::machine::{Machine, OnEffects};
use crate::raft::message::{RoundAnswer, RoundQuestion};
use crate::raft::network::Network;
use crate::raft::types::{Raft, Types, position};

use barrier::Gate;
pub(crate) use barrier::{Holders, Permit};
pub use config::{Guards, Timings, raft_config};
use read_index::ReadIndex;
pub use round::Rounds;

/// Entries that `ack=leader` may run ahead of the commit; beyond, it waits like `majority`.
pub(crate) const LEAD_MAX: u64 = 10_000;

/// A member that has heard from no leader for so long is none any more, if the leader says so too.
const ABANDONED: Duration = Duration::from_secs(1);
/// Between looks at how far a member has caught up that has come back.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A snapshot is a sync of the index.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(60);

/// A member of one group. Shared; stopped by [`stop`](Group::stop).
pub struct Group {
    id: GroupId,
    own: NodeId,
    raft: Raft,
    index: Index,
    index_syncs: Lane,
    log: GroupLog,
    applied: watch::Receiver<u64>,
    early: Early,
    gate: Gate,
    read_index: ReadIndex,
    commits: Arc<CommitTracker>,
    past: Option<Past>,
    /// When a leader last sent something.
    heard: Mutex<Instant>,
    clock: Arc<dyn Clock>,
    reads: AtomicU64,
    stopping: AtomicBool,
}

/// A proposal that went through.
#[derive(Debug)]
pub struct Proposed {
    /// What became of it.
    pub outcome: Outcome,
    /// Its log index.
    pub index: u64,
    /// The mode that answered.
    pub ack: AckMode,
}

/// What a leader knows of its group's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    /// Voters.
    pub voters: BTreeSet<NodeId>,
    /// Voters and learners.
    pub members: BTreeSet<NodeId>,
    /// The leader's last log index.
    pub last: u64,
    /// Up to where each other member is known to have the log.
    pub matched: BTreeMap<NodeId, u64>,
}

/// Everything that a group is started with.
pub struct Parts<'a> {
    /// The group.
    pub id: GroupId,
    /// What this node remembers of the group from before it left it, if it has come back and not caught up yet.
    pub past: Option<Past>,
    /// This node.
    pub own: NodeId,
    /// The node's log.
    pub log: &'a Log,
    /// The group's index.
    pub index: Index,
    /// To the other members.
    pub client: Client,
    /// Where they are.
    pub peers: Peers,
    /// Questions of reads to other nodes, shared by all groups.
    pub rounds: Rounds,
    /// Time stamps.
    pub clock: Arc<dyn Clock>,
    /// Raft's timings.
    pub timings: Timings,
    /// On, but in the tests that prove them.
    pub guards: Guards,
    /// Reads of the log that need a file.
    pub log_reads: Lane,
    /// Waits for the index to be on disk.
    pub index_syncs: Lane,
    /// Of the data directory.
    pub format: Arc<Format>,
    /// Told what applied entries change outside the index.
    pub on_effects: OnEffects,
    /// Whether the map shows a shard.
    pub shown: Arc<dyn Fn(GroupId) -> bool + Send + Sync>,
    /// Whether the shard was split off another one a moment ago: whoever led that one leads on.
    pub newborn: bool,
}

impl Group {
    /// Starts the member on what log and index hold.
    ///
    /// # Errors
    /// Whatever openraft finds wrong with the stored state; the node must not go on.
    pub async fn start(parts: Parts<'_>) -> Result<Arc<Self>, String> {
        let Parts {
            id,
            past,
            own,
            log,
            index,
            client,
            peers,
            rounds,
            clock,
            timings,
            guards,
            on_effects,
            log_reads,
            index_syncs,
            format,
            shown,
            newborn,
        } = parts;
        let group_log = log.group(id);
        // An index may outlive a log that had its last entries still to write. openraft purges the log up to what is applied
        // then: that must not be lost any more.
        if group_log.state().last < index.applied().position {
            index.persist().map_err(|error| error.to_string())?;
        }
        let early = Early::new(group_log.state().last.map_or(0, |last| last.index));
        let listener = early.clone();
        group_log.set_durable_listener(Arc::new(move |entries| {
            listener.synced(entries.iter().map(|entry| (entry.position.index, &entry.payload[..])));
        }));
        let (applied_sender, applied) = watch::channel(0);
        let commits = Arc::new(CommitTracker::default());
        let machine = Machine::new(
            index.clone(),
            applied_sender,
            commits.clone(),
            format.clone(),
            on_effects,
            index_syncs.clone(),
        );
        let network = Network { group: id, client, peers, commits: commits.clone(), shown };
        let store = LogStore::new(group_log.clone(), commits.clone(), format, log_reads);
        if let Some(past) = &past
            && group_log.ballot().is_none_or(|own| (own.term, own.node) < (past.ballot.term, past.ballot.node))
        {
            group_log.save_ballot(past.ballot).await.map_err(|error| error.to_string())?;
        }
        let mut config = raft_config(&timings, &guards);
        let own_config = Arc::make_mut(&mut config);
        own_config.enable_elect = past.is_none();
        if newborn {
            // Nobody else can have led it, nor was a lease granted that this process has forgotten.
            own_config.enable_leader_restore = Some(true);
        }
        let raft = Raft::new(own.0, config, network, store, machine)
            .await
            .map_err(|error| format!("group {id} cannot start: {error}"))?;
        let lease = timings.silence();
        let read_index =
            ReadIndex::new(own, raft.clone(), group_log.clone(), applied.clone(), commits.clone(), rounds, lease);
        Ok(Arc::new(Self {
            id,
            own,
            raft,
            index,
            index_syncs,
            log: group_log,
            applied,
            early,
            gate: Gate::default(),
            read_index,
            commits,
            past,
            heard: Mutex::new(Instant::now()),
            clock,
            reads: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
        }))
    }

    /// The group.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Its tables.
    pub fn index(&self) -> &Index {
        &self.index
    }

    /// Its part of the log.
    pub fn log(&self) -> &GroupLog {
        &self.log
    }

    /// openraft's handle, for the peer service and the tasks of this crate.
    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Takes in what a leader sends.
    pub(crate) async fn append(
        &self,
        request: AppendEntriesRequest<Types>,
    ) -> Result<AppendEntriesResponse<Types>, RaftError<Types>> {
        *self.heard.lock() = Instant::now();
        self.commits.leader_committed(request.leader_commit.map_or(0, |committed| committed.index));
        self.raft.append_entries(request).await
    }

    /// Whether this member may vote for a candidate whose log ends at `last`. One that has come back remembers nothing of what
    /// it had acknowledged but where that ended: a candidate that has slept since its first life would believe it to be a
    /// voter still, and get the vote of an empty log.
    pub(crate) fn may_vote_for(&self, last: Option<Position>) -> bool {
        last >= self.past.map(|past| past.reached)
    }

    /// Resolves once the log reaches, on disk, as far as the group had come when this node left it. Only then may it be
    /// elected.
    pub(crate) async fn caught_up_with_past(&self) -> io::Result<()> {
        while self.log.state().last < self.past.map(|past| past.reached) {
            sleep(LOOK_AGAIN).await;
        }
        self.log.flushed().await?;
        self.raft.runtime_config().elect(true);
        Ok(())
    }

    /// Whether no leader has sent anything for a while: each sends heartbeats to whoever is a member, learners included.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.heard.lock().elapsed() >= ABANDONED
    }

    /// Starts the group with these voters; does nothing if it has been started before.
    pub async fn initialize(&self, voters: &[NodeId]) -> Result<(), String> {
        if self.raft.is_initialized().await.map_err(|error| error.to_string())? {
            return Ok(());
        }
        let voters: BTreeSet<u64> = voters.iter().map(|node| node.0).collect();
        match self.raft.initialize(voters).await {
            // It has received a vote or an entry in the meantime: somebody else was quicker.
            Ok(()) | Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(format!("group {} cannot be initialized: {error}", self.id)),
        }
    }

    /// Tells followers at once what is committed.
    pub(crate) async fn announce(&self) {
        // One that does not lead has nothing to tell.
        let _ = self.raft.trigger().heartbeat().await;
    }

    /// Whether this member leads, as far as it knows.
    pub fn leads(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.state == ServerState::Leader
    }

    /// Who leads, as far as this member knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.raft.server_metrics().borrow_watched().current_leader.map(NodeId)
    }

    /// A log index such that everything acknowledged before this call is at or below it.
    pub async fn read_index(&self, deadline: Instant) -> Result<u64, CallError> {
        self.read_index.ask(deadline).await
    }

    /// Waits until everything acknowledged before this call is applied here. Returns the read index.
    pub async fn confirm(&self, deadline: Instant) -> Result<u64, CallError> {
        let index = self.read_index(deadline).await?;
        self.wait_applied(index, deadline).await.map(|()| index)
    }

    /// Answers a question that `from` has for its reads.
    pub(crate) async fn answer(&self, from: NodeId, question: &RoundQuestion) -> RoundAnswer {
        self.read_index.answer(from, question).await
    }

    /// Waits until everything up to `index` is applied here.
    pub async fn wait_applied(&self, index: u64, deadline: Instant) -> Result<(), CallError> {
        let mut applied = self.applied.clone();
        match timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(stopped()),
            Err(_) => Err(CallError::NotFresh),
        }
    }

    /// As [`wait_applied`](Self::wait_applied), for an index that the leader has not given: it may be holding back the word that so
    /// much is committed, until it is asked.
    pub async fn catch_up(&self, index: u64, deadline: Instant) -> Result<(), CallError> {
        let mut applied = std::pin::pin!(self.wait_applied(index, deadline));
        tokio::select! {
            biased;
            applied = &mut applied => applied,
            _ = self.read_index(deadline) => applied.await,
        }
    }

    /// Counts a read that this member has answered.
    pub(crate) fn count_read(&self) {
        self.reads.fetch_add(1, Ordering::Relaxed);
    }

    /// Reads that this member has answered since it started.
    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Ordering::Relaxed)
    }

    /// The applied log index.
    pub fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    /// What this member knows of the others, if it leads.
    pub fn member_facts(&self) -> Option<MemberFacts> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let replication = metrics.replication?;
        let membership = &metrics.membership_config;
        Some(MemberFacts {
            voters: membership.voter_ids().map(NodeId).collect(),
            members: membership.nodes().map(|(id, ())| NodeId(*id)).collect(),
            last: metrics.last_log_index.unwrap_or(0),
            matched: replication.into_iter().map(|(id, at)| (NodeId(id), at.map_or(0, |at| at.index))).collect(),
        })
    }

    /// Syncs the index and purges the log up to `upto`, which must be applied.
    pub(crate) async fn snapshot_and_purge(&self, upto: u64) -> Result<(), String> {
        self.raft.trigger().snapshot().await.map_err(|error| error.to_string())?;
        let mut metrics = self.raft.metrics();
        let built = metrics.wait_until(|metrics| metrics.snapshot.as_ref().is_some_and(|id| id.index >= upto));
        tokio::time::timeout(SNAPSHOT_WITHIN, built)
            .await
            .map_err(|_| "no snapshot in time".to_owned())?
            .map_err(|error| error.to_string())?;
        // The snapshot that was waited for may be an older one: what is purged must be in the synced index, always.
        let index = self.index.clone();
        self.index_syncs.run(move || index.persist()).await.map_err(|error| error.to_string())?;
        self.raft.trigger().purge_log(upto).await.map_err(|error| error.to_string())
    }

    /// This member's part, places and voters.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics().borrow_watched().clone();
        GroupStatus {
            group: self.id,
            role: match metrics.state {
                ServerState::Leader => Role::Leader,
                ServerState::Candidate => Role::Candidate,
                ServerState::Follower => Role::Follower,
                ServerState::Learner | ServerState::Shutdown => Role::Learner,
            },
            leader: metrics.current_leader.map(NodeId),
            term: metrics.current_term,
            voters: metrics.committed_membership_config.voter_ids().map(NodeId).collect(),
            last_log: metrics.last_log_index.unwrap_or(0),
            committed: metrics.local_committed.map_or(0, |id| id.index),
            applied: self.applied(),
            missing_blobs: 0,
            whole_to: 0,
        }
    }

    /// The last entry applied: its place, and the hash over all changes up to there.
    pub fn applied_hash(&self) -> Option<(u64, u64)> {
        let applied = self.index.applied();
        Some((applied.position?.index, applied.hash))
    }

    /// A digest of the group's state, and the place up to which it is applied there. `None` if it cannot be read.
    pub fn digest(&self) -> Option<(u64, u64)> {
        self.index.digest()
    }

    /// Where the committed membership stands in the log, if it has no place for `node` any more.
    pub fn left_at_by(&self, node: NodeId) -> Option<Position> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = &metrics.committed_membership_config;
        let gone = members.nodes().all(|(id, ())| *id != node.0);
        members.log_id().as_ref().filter(|_| gone).map(position)
    }

    /// Calls `tell` at every change of leader or term; ends with the group.
    pub async fn role_changes(&self, tell: impl Fn()) {
        let mut metrics = self.raft.server_metrics();
        let mut seen = None;
        loop {
            let now = {
                let metrics = metrics.borrow_and_update();
                (metrics.current_leader, metrics.vote, metrics.state)
            };
            if seen != Some(now) {
                seen = Some(now);
                tell();
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Resolves with the reason once the group can do nothing any more, unless it was [stopped](Self::stop): the process
    /// must end.
    pub async fn failed(&self) -> String {
        // These change at elections only, and end with the core; all the metrics would wake this at every entry.
        let mut rare = self.raft.server_metrics();
        while rare.changed().await.is_ok() {}
        if self.stopping.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        match &self.raft.metrics().borrow_watched().running_state {
            Err(fatal) => format!("group {}: {fatal}", self.id),
            Ok(()) => format!("group {}: its Raft core is gone", self.id),
        }
    }

    /// Stops the member; its state stays.
    pub async fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(group = %self.id, %error, "a group did not stop cleanly");
        }
        // Where everything stops at once, its Redis may have gone first: that is not waited for.
        let synced = match self.index.trouble() {
            Some(Trouble::Silent { reason, .. } | Trouble::Lost(reason)) => Err(reason),
            None => self.index.finish().map_err(|error| error.to_string()),
        };
        if let Err(error) = synced {
            tracing::warn!(group = %self.id, error, "the index was not synced at the end; the log will replay it");
        }
    }
}

fn stopped() -> CallError {
    CallError::Unavailable { reason: "the group is stopping".to_owned() }
}
