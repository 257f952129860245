//! Assembles a member of a group from its parts and its stored state.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use holdfast_cluster::membership::time::ClusterClock;
use holdfast_wire::histogram::Histogram;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::barrier::BarrierGate;
use super::follow::SyncedPrefix;
use super::read_index::ReadIndex;
use super::timers::RaftTimers;
use super::unanswered::UnansweredProposals;
use super::vote::OpenVotes;
use super::{FormerGroup, RaftGroup, ReadRounds, Timings, raft_config, stored_splits};
use crate::file::Lane;
use crate::format::Format;
use crate::index::Index;
use crate::log::Log;
use crate::peers::Peers;
use crate::raft::arrivals::AppendArrivals;
use crate::raft::commit_tracker::CommitTracker;
use crate::raft::early::EarlyAcks;
use crate::raft::log::LogStore;
use crate::raft::machine::{Machine, OnEffects, Raft};
use crate::raft::network::GroupNetwork;
use crate::raft::read_ahead::ReadAhead;

/// The dependencies and settings that a group starts with.
pub struct GroupParts<'a> {
    pub id: GroupId,
    /// The node's state from before it left the group, if it has rejoined and not caught up yet.
    pub past: Option<FormerGroup>,
    pub own: NodeId,
    /// The write-ahead log, shared by all groups of the node.
    pub log: &'a Log,
    pub index: Index,
    /// The RPC client for calls to the other members.
    pub client: Client,
    /// A client with connections of its own, on which heartbeats do not queue behind entries.
    pub heartbeat_client: Client,
    /// The addresses of the other members.
    pub peers: Peers,
    /// Batches read confirmation requests to other nodes; shared by all groups.
    pub rounds: ReadRounds,
    /// The source of the timestamps in proposals.
    pub clock: Arc<ClusterClock>,
    pub timings: Timings,
    /// Runs log reads that have to go to disk.
    pub log_reads: Lane,
    /// Runs the blocking syncs of the index.
    pub index_syncs: Lane,
    /// Loads rows of `index` before they are needed.
    pub read_ahead: Arc<ReadAhead>,
    /// How long entries take to apply, in all groups of the node.
    pub apply_times: Arc<Histogram>,
    /// The format version of the data directory.
    pub format: Arc<Format>,
    /// Called with the effects that applied entries have outside the index.
    pub on_effects: OnEffects,
    /// Whether the shard map contains a given shard.
    pub shown: Arc<dyn Fn(GroupId) -> bool + Send + Sync>,
    /// Whether the shard was just split off another one. If so, the parent's leader campaigns at once.
    pub newborn: bool,
}

impl RaftGroup {
    /// Starts the member from the state in the log and the index.
    ///
    /// # Errors
    /// Fails if openraft rejects the stored state. The node must not continue.
    pub async fn start(parts: GroupParts<'_>) -> Result<Arc<Self>, String> {
        let GroupParts {
            id,
            past,
            own,
            log,
            index,
            client,
            heartbeat_client,
            peers,
            rounds,
            clock,
            timings,
            on_effects,
            log_reads,
            index_syncs,
            read_ahead,
            apply_times,
            format,
            shown,
            newborn,
        } = parts;
        let group_log = log.group(id);
        // After a crash, the index can be ahead of a log whose last entries were not yet written. openraft then purges
        // the log up to the applied index, so the index must be durable first.
        if group_log.state().last < index.applied().position {
            index.persist().map_err(|error| error.to_string())?;
        }
        let early = EarlyAcks::new(group_log.state().last.map_or(0, |last| last.index));
        let listener = early.clone();
        group_log.set_durable_listener(Arc::new(move |entries| {
            listener.synced(entries.iter().map(|entry| (entry.position.index, &entry.payload[..])));
        }));
        let (applied_sender, applied) = watch::channel(0);
        let commits = Arc::new(CommitTracker::default());
        let store = LogStore::new(group_log.clone(), commits.clone(), format.clone(), log_reads.clone());
        let machine = Machine::new(
            store.clone(),
            read_ahead.clone(),
            applied_sender,
            on_effects,
            index_syncs.clone(),
            apply_times,
        );
        let network = GroupNetwork {
            group: id,
            client,
            heartbeat_client,
            response_timeout: timings.response_timeout(),
            peers,
            commits: commits.clone(),
            shown,
        };
        if let Some(past) = &past
            && group_log.ballot().is_none_or(|own| (own.term, own.node) < (past.ballot.term, past.ballot.node))
        {
            group_log.save_ballot(past.ballot).await.map_err(|error| error.to_string())?;
        }
        let synced = Mutex::new(SyncedPrefix::recover(&group_log));
        let raft = Raft::new(own.0, raft_config(&timings), network, store, machine)
            .await
            .map_err(|error| format!("failed to start group {id}: {error}"))?;
        let unapplied = stored_splits::read(&group_log, &index, &log_reads).await;
        let stored_splits = unapplied.map_err(|error| format!("failed to read the log of group {id}: {error}"))?;
        let led_parent = newborn && group_log.ballot().is_some_and(|ballot| ballot.node == own);
        let timers = Arc::new(RaftTimers::new(raft.clone(), log.clone(), group_log.clone(), timings, led_parent));
        timers.allow_campaigns(past.is_none());
        let read_index = ReadIndex::new(
            own,
            raft.clone(),
            group_log.clone(),
            applied.clone(),
            commits.clone(),
            rounds,
            timers.clone(),
        );
        Ok(Arc::new(Self {
            id,
            own,
            raft,
            index,
            index_syncs,
            read_ahead,
            log: group_log,
            applied,
            early,
            unanswered: UnansweredProposals::default(),
            gate: BarrierGate::default(),
            read_index,
            timers,
            commits,
            past,
            heard: Mutex::new(Instant::now()),
            synced,
            arrivals: AppendArrivals::default(),
            append_gate: tokio::sync::RwLock::default(),
            stored_splits: stored_splits.into_iter().map(|split| split.child).collect(),
            open_votes: OpenVotes::default(),
            resumed: tokio::sync::Mutex::default(),
            format,
            clock,
            reads: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            fetched_bytes: AtomicU64::new(0),
            stopping: AtomicBool::new(false),
        }))
    }
}
