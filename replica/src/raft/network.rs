//! Implements openraft's network on our transport: our own messages, each with a deadline, over persistent
//! authenticated connections.

use std::future::Future;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use holdfast_wire::endpoint::Endpoint;
use holdfast_wire::error::CallError;
use holdfast_wire::frame::Framer;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::pressure::PROGRESS_TIMEOUT;
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, PeerTarget, SHARED_MAX, decode, encode};
use openraft::alias::SnapshotOf;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::commit_tracker::CommitTracker;
use super::machine::SnapshotData;
use super::piggyback::piggyback;
use super::types::{self, Types, Vote};
use crate::peers::Peers;
use crate::protocol::{
    APPEND, APPEND_PROGRESS, Append, AppendProgress, Appended, LeadershipTransfer, ROUND, RoundRequest, SNAPSHOT,
    SnapshotHead, TRANSFER, VOTE, VoteQuery,
};

/// The lowest rate for which the timeout of an append allows, in bytes per second.
const ENTRIES_RATE_MIN: u64 = 32 << 10;
/// How often a member is probed during a long transfer, whose own connection cannot tell slow from dead.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// An append is lost if its receiver has seen nothing of it between this many probes in a row.
const IDLE_INTERVALS_MAX: u32 = 2;
/// A snapshot transfer is aborted if the receiver accepts no chunk for this long, which allows for a flush of its index
/// on a slow disk. Nothing is replicated to the receiver in the meantime.
const SNAPSHOT_PROGRESS: Duration = Duration::from_secs(60);
/// The same limit after a probe has failed.
const SNAPSHOT_DOUBT: Duration = Duration::from_secs(8);
/// How long the receiver has to install a snapshot after all chunks are sent.
const SNAPSHOT_INSTALL: Duration = Duration::from_secs(300);
/// Overall timeout of a snapshot transfer. Stalls are detected earlier, by the progress timeout.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Creates connections to the members of one group.
#[derive(Clone)]
pub struct GroupNetwork {
    pub group: GroupId,
    /// Shared by all groups.
    pub client: Client,
    /// Carries the appends without entries.
    pub heartbeat_client: Client,
    /// The timeout of requests whose responses need no disk.
    pub response_timeout: Duration,
    /// The addresses of the nodes.
    pub peers: Peers,
    /// Records the commit indexes that are sent to followers.
    pub commits: Arc<CommitTracker>,
    /// Whether the shard map contains a given shard.
    pub shown: Arc<dyn Fn(GroupId) -> bool + Send + Sync>,
}

impl RaftNetworkFactory<Types> for GroupNetwork {
    type Network = MemberLink;

    async fn new_client(&mut self, target: u64, (): &()) -> MemberLink {
        MemberLink { network: self.clone(), to: NodeId(target) }
    }
}

/// The deadline for the next progress of a snapshot transfer.
#[derive(Clone)]
struct TransferDeadline(Arc<Mutex<Instant>>);

impl Default for TransferDeadline {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Instant::now() + SNAPSHOT_PROGRESS)))
    }
}

impl TransferDeadline {
    fn made(&self) {
        *self.0.lock() = Instant::now() + SNAPSHOT_PROGRESS;
    }

    fn all_sent(&self) {
        *self.0.lock() = Instant::now() + SNAPSHOT_INSTALL;
    }

    /// Resolves once the transfer over `link` has made no progress for too long.
    async fn stalled(&self, link: &MemberLink) {
        loop {
            let is_reachable = link.probe_later().await.is_ok();

            let now = Instant::now();
            let mut due = self.0.lock();
            if *due <= now {
                return;
            }
            if !is_reachable {
                *due = (now + SNAPSHOT_DOUBT).min(*due);
            }
        }
    }
}

/// The connection from this member to another one.
pub struct MemberLink {
    network: GroupNetwork,
    to: NodeId,
}

impl MemberLink {
    fn target(&self) -> Result<PeerTarget, CallError> {
        let unknown = || CallError::Unreachable { reason: format!("the address of node {} is not known", self.to) };
        self.network.peers.target(self.to).ok_or_else(unknown)
    }

    async fn ask<Q, A>(&self, endpoint: Endpoint<Q, A>, head: &Q, within: Duration) -> Result<A, CallError> {
        self.network.client.call(&self.target()?, endpoint, head, within).await
    }

    /// Sends a small request that does not queue behind entries.
    async fn ask_ahead<Q, A>(&self, endpoint: Endpoint<Q, A>, head: &Q) -> Result<A, CallError> {
        self.network.heartbeat_client.call(&self.target()?, endpoint, head, self.network.response_timeout).await
    }

    /// Waits for [`PROBE_INTERVAL`], and queries the member. Release 0.3.0 responds, but reports nothing.
    async fn probe_later(&self) -> Result<Option<AppendProgress>, CallError> {
        holdfast_wire::needed_for_protocol!(5);
        sleep(PROBE_INTERVAL).await;
        match self.ask_ahead(APPEND_PROGRESS, &self.network.group).await {
            // Nothing was sent. A round without queries shows whether the member responds, and ignores its sender.
            Err(CallError::OlderPeer { .. }) => {
                self.ask_ahead(ROUND, &RoundRequest { from: self.to, questions: Vec::new() }).await.map(|_| None)
            }
            reported => reported,
        }
    }

    /// Resolves once the member has stopped responding, or reports that an append does not reach it.
    async fn append_lost(&self) -> CallError {
        let mut earlier = None;
        let mut idle_intervals = 0;
        while idle_intervals < IDLE_INTERVALS_MAX {
            let Ok(latest) = self.probe_later().await else {
                return CallError::Unknown { reason: format!("node {} stopped responding", self.to) };
            };
            let is_idle = latest.zip(earlier).is_some_and(|(latest, earlier)| latest.is_idle_since(earlier));
            idle_intervals = if is_idle { idle_intervals + 1 } else { 0 };
            earlier = latest;
        }
        CallError::Unknown { reason: format!("the connection to node {} was lost", self.to) }
    }

    /// Waits for a slow link or disk, because sending the entries again would only add to its queue.
    async fn send_entries(&self, head: &Append, payload: Bytes) -> Result<Appended, CallError> {
        let head = encode(head);
        let is_shared = head.len() + payload.len() <= SHARED_MAX;
        let within = PROGRESS_TIMEOUT + Duration::from_secs(payload.len() as u64 / ENTRIES_RATE_MIN);
        let appended = async {
            let (response, _) = self.network.client.ask(&self.target()?, APPEND.route, head, payload, within).await?;
            decode(&response)
        };
        // The shared connection notices by itself that it is lost.
        if is_shared {
            return appended.await;
        }

        tokio::select! {
            biased;
            appended = appended => appended,
            error = Box::pin(self.append_lost()) => Err(error),
        }
    }
}

/// openraft backs off from an unreachable member, and retries all other errors immediately.
fn rpc_error(error: CallError) -> RPCError<Types> {
    match error {
        CallError::Unreachable { .. } | CallError::NotHosted | CallError::Unavailable { .. } => {
            RPCError::Unreachable(Unreachable::new(&error))
        }
        _ => RPCError::Network(NetworkError::new(&error)),
    }
}

impl RaftNetworkV2<Types> for MemberLink {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (head, payload) = Append::new(self.network.group, &request);
        if let Some(committed) = &head.committed {
            self.network.commits.announce(committed.index);
        }
        let appended = if head.entries.is_empty() {
            self.ask_ahead(APPEND, &head).await
        } else {
            self.send_entries(&head, payload).await
        };
        appended.and_then(|appended| appended.response(&head)).map_err(rpc_error)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let requests = piggyback(requests, self.network.commits.awaited());
        stream_append_sequential(self, requests, option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let head = VoteQuery::new(self.network.group, false, &request);
        let within = if PlantedBug::VoteTimesOut.is_planted() { Duration::from_millis(300) } else { option.hard_ttl() };
        let answer = self.ask(VOTE, &head, within).await.map_err(rpc_error)?;
        Ok(answer.into())
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let head = VoteQuery::new(self.network.group, true, &request);
        let answer = self.ask(VOTE, &head, self.network.response_timeout).await.map_err(rpc_error)?;
        Ok(answer.into())
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let head = LeadershipTransfer::new(self.network.group, &request);
        self.ask(TRANSFER, &head, option.hard_ttl()).await.map_err(rpc_error)?;
        Ok(Ok(()))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<Types, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let progress = TransferDeadline::default();
        let sending = async {
            let SnapshotData::Frozen(frozen) = snapshot.snapshot else {
                return Err(CallError::Malformed { reason: "a received snapshot cannot be forwarded".to_owned() });
            };
            // A node that installs this snapshot skips the split and cannot create the child shard from its own rows. It
            // learns from the map that it needs the child first.
            let lineage =
                frozen.reader().lineage().map_err(|error| CallError::Unavailable { reason: error.to_string() })?;
            if let Some(child) = lineage.child.filter(|child| !(self.network.shown)(*child)) {
                let reason = format!("shard {child} was just split off and is not in the map yet");
                return Err(CallError::Unreachable { reason });
            }
            let applied = frozen.applied();
            let head = SnapshotHead {
                group: self.network.group,
                ballot: types::ballot(&vote),
                applied: applied.position.unwrap_or_default(),
                members: applied.membership.clone(),
                hash: applied.hash,
            };
            // The rows come from a blocking iterator: one bounded chunk at a time, only as fast as the receiver takes
            // it.
            let progressing = progress.clone();
            let chunks = futures::stream::iter(frozen.chunks()).map(move |chunk| match chunk {
                Ok(chunk) => {
                    progressing.made();
                    let mut framed = BytesMut::with_capacity(4 + chunk.len());
                    framed.put_u32_le(chunk.len() as u32);
                    framed.put_slice(&chunk);
                    Ok(framed.freeze())
                }
                Err(error) => Err(CallError::Unavailable { reason: error.to_string() }),
            });
            let ending = progress.clone();
            let chunks = chunks.chain(futures::stream::poll_fn(move |_| {
                ending.all_sent();
                Poll::Ready(None)
            }));
            let target = self.target()?;
            let (head, _) = self
                .network
                .client
                .exchange(&target, SNAPSHOT.route, encode(&head), Body::streamed(Framer::new(chunks)), SNAPSHOT_TIMEOUT)
                .await?;
            decode(&head)
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            () = progress.stalled(self) => {
                let error = CallError::Unknown { reason: "the snapshot transfer stalled".to_owned() };
                Err(StreamingError::Network(NetworkError::new(&error)))
            }
            sent = sending => match sent {
                Ok(ballot) => Ok(SnapshotResponse::new(types::vote(ballot))),
                Err(error @ CallError::Unreachable { .. }) => Err(StreamingError::Unreachable(Unreachable::new(&error))),
                Err(error) => Err(StreamingError::Network(NetworkError::new(&error))),
            },
        }
    }
}
