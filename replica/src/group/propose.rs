//! Proposes a command and responds according to its ack mode.

use holdfast_wire::bucket::{AckMode, BucketState};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::encryption::SealedBy;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, NodeId, RequestId, Seq};
use holdfast_wire::migration::ShardBucketState;
use holdfast_wire::placement;
use holdfast_wire::replication::Era;
use holdfast_wire::request::{Deleted, Write, WriteOutcome};
use openraft::LogId;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardToLeader};
use openraft::impls::ProgressResponder;
use tokio::time::{Instant, timeout_at};

use super::{LEAD_MAX, ProposalPermit, Proposed, RaftGroup, stopped};
use crate::index::command::{Command, CommandOutcome, Envelope};
use crate::raft::early::EarlyAckWaiter;
use crate::raft::types::{LeaderId, Proposal, Types, position};

/// The bucket and hash points that a write affects.
struct WriteTarget {
    bucket: BucketId,
    /// The hash points of the write's keys.
    points: Vec<u64>,
}

/// A response that is sent before the entry is committed.
struct EarlyResponse {
    place: WriteTarget,
    leadership: LeaderId,
    /// Resolves when the entry is on the leader's own disk.
    waiting: EarlyAckWaiter,
    /// Builds the response from the entry's sequence number.
    outcome: Box<dyn FnOnce(Seq) -> CommandOutcome + Send>,
}

impl RaftGroup {
    /// Proposes `command` and waits as `ack` requires, at most until `deadline`.
    ///
    /// # Errors
    /// [`CallError::NotLeader`] means that the command was not applied. [`CallError::Unknown`] means that it may have
    /// been applied, or may be applied later.
    pub async fn propose(
        &self,
        request: Option<RequestId>,
        command: Command,
        ack: AckMode,
        deadline: Instant,
    ) -> Result<Proposed, CallError> {
        self.read_ahead_of_cleanup(&command, deadline).await?;
        if let Some(proposed) = self.join(request, ack, deadline).await? {
            return Ok(proposed);
        }
        let permit = if matches!(command, Command::Split { .. }) { Some(self.admit_split().await?) } else { None };
        self.propose_with(permit, request, command, ack, deadline).await
    }

    /// Waits for the entry of an earlier attempt of `request`, whose caller has stopped waiting. Returns `None` if there
    /// is no such entry, or if it had no effect.
    pub(crate) async fn join(
        &self,
        request: Option<RequestId>,
        ack: AckMode,
        deadline: Instant,
    ) -> Result<Option<Proposed>, CallError> {
        let Some(pending) = request.and_then(|request| self.unanswered.take(request)) else { return Ok(None) };
        let finished = timeout_at(deadline, pending).await;
        if matches!(finished, Ok(Ok(Err(_)))) {
            return Ok(None);
        }

        let proposed = self.finish(finished, AckMode::Majority)?;
        if proposed.outcome == CommandOutcome::None {
            return Ok(None);
        }
        self.acknowledge(proposed, ack, deadline).await.map(Some)
    }

    /// Like [`propose`](Self::propose). A command that references a new blob needs a `permit`. With [`AckMode::All`]
    /// this waits only for the entry; the caller is responsible for the blobs.
    pub(crate) async fn propose_with(
        &self,
        permit: Option<ProposalPermit<'_>>,
        request: Option<RequestId>,
        command: Command,
        ack: AckMode,
        deadline: Instant,
    ) -> Result<Proposed, CallError> {
        self.admit_format(&command, deadline).await?;
        self.timers.wake().await?;
        self.prepare_timestamp(&command, deadline).await?;
        let (resumed_in, now_ms) = self.propose_resumption(&command).await?;
        let early = match (command.write(), request, ack) {
            // `apply` may refuse a coded write, and its blob needs a majority of the disks anyway.
            _ if matches!(command, Command::CodedWrite(_)) => None,
            (Some(write), Some(request), AckMode::Leader) => self.early_outcome(write, now_ms, request),
            _ => None,
        };
        let envelope = Envelope { request, now_ms, command };
        let (responder, completed) = ProgressResponder::complete_only();
        let proposal = Proposal(envelope.encode());
        let submitted = match permit.as_ref().map(|permit| permit.leadership).or(resumed_in) {
            Some(leadership) => self.raft.write(proposal).with_leader(leadership).responder(responder).await,
            None => self.raft.client_write_ff(proposal, Some(responder)).await,
        };
        drop(permit);
        submitted.map_err(|_| stopped())?;

        let mut completed = self.unanswered.watch(request, completed);
        if let Some(EarlyResponse { place, leadership, mut waiting, outcome }) = early {
            tokio::select! {
                biased;
                // An entry that changes the bucket may have been appended in the meantime.
                durable = &mut waiting.durable => if let Ok(index) = durable
                    && self.leadership() == Ok(leadership)
                    && self.early.is_settled(*self.applied.borrow())
                    && self.takes_plain_writes(&place)
                    && !request.is_some_and(|request| request.is_of_client() && self.index.is_repeat(request, index))
                {
                    self.commits.acknowledge_early(position(&LogId::new(leadership, index)));
                    completed.answered();
                    return Ok(Proposed { outcome: outcome(Seq { group: self.id, index }), index, ack: AckMode::Leader });
                },
                finished = timeout_at(deadline, &mut completed) => return self.finish(finished, AckMode::Majority),
            }
        }
        let proposed = self.finish(timeout_at(deadline, completed).await, AckMode::Majority)?;
        self.acknowledge(proposed, ack, deadline).await
    }

    /// Waits until a committed entry satisfies `ack`.
    async fn acknowledge(&self, proposed: Proposed, ack: AckMode, deadline: Instant) -> Result<Proposed, CallError> {
        if ack == AckMode::All {
            self.wait_for_everybody(proposed.index, deadline).await?;
            return Ok(Proposed { ack: AckMode::All, ..proposed });
        }
        Ok(proposed)
    }

    /// Lets [`Command::Resume`] precede the first command of each leadership, and any command whose time is before that
    /// of the last resumption. The log's order makes waiting unnecessary. Returns the leadership in which the next
    /// command must be proposed, if the shard has feeds or a timeline, and the command's time.
    async fn propose_resumption(&self, command: &Command) -> Result<(Option<LeaderId>, u64), CallError> {
        if !self.index.has_feeds() && self.index.timeline_end().is_none() {
            return Ok((None, self.timestamp(command)?));
        }
        let mut resumed = self.resumed.lock().await;
        let leadership = self.leadership()?;
        let now_ms = self.timestamp(command)?;
        if resumed.is_none_or(|(resumed_in, resumed_ms)| resumed_in != leadership || now_ms < resumed_ms) {
            // The time identifies the run, and a timestamp from the index would repeat after a rollback.
            let resumed_ms = now_ms.min(self.clock.time().earliest_ms());
            let envelope = Envelope { request: None, now_ms: resumed_ms, command: Command::Resume };
            self.raft.write(Proposal(envelope.encode())).with_leader(leadership).await.map_err(|_| stopped())?;
            *resumed = Some((leadership, resumed_ms));
        }
        Ok((Some(leadership), now_ms))
    }

    /// The id of this member's current leadership. Fails if it is not the leader.
    pub fn leadership(&self) -> Result<LeaderId, CallError> {
        self.raft.as_leader().map(|leader| leader.to_committed_leader_id()).map_err(|forward| self.not_leader(&forward))
    }

    /// Proposes `command` only if this member has been the leader continuously since `leadership` was obtained, so that
    /// no other leader has appended to the log in between.
    pub async fn propose_in(
        &self,
        leadership: LeaderId,
        request: Option<RequestId>,
        command: Command,
        deadline: Instant,
    ) -> Result<Proposed, CallError> {
        self.admit_format(&command, deadline).await?;
        self.submit(leadership, request, command, deadline).await
    }

    /// Like [`propose_in`](Self::propose_in), without the check of the format.
    pub(super) async fn submit(
        &self,
        leadership: LeaderId,
        request: Option<RequestId>,
        command: Command,
        deadline: Instant,
    ) -> Result<Proposed, CallError> {
        self.timers.wake().await?;
        self.prepare_timestamp(&command, deadline).await?;
        let envelope = Envelope { request, now_ms: self.timestamp(&command)?, command };
        let (responder, completed) = ProgressResponder::complete_only();
        let proposal = self.raft.write(Proposal(envelope.encode())).with_leader(leadership).responder(responder);
        proposal.await.map_err(|_| stopped())?;
        self.finish(timeout_at(deadline, completed).await, AckMode::Majority)
    }

    fn finish<E>(
        &self,
        finished: Result<Result<openraft::raft::ClientWriteResult<Types>, E>, tokio::time::error::Elapsed>,
        ack: AckMode,
    ) -> Result<Proposed, CallError> {
        match finished {
            Ok(Ok(Ok(response))) => Ok(Proposed { index: response.log_id.index, outcome: response.data, ack }),
            Ok(Ok(Err(ClientWriteError::ForwardToLeader(forward)))) => Err(self.not_leader(&forward)),
            Ok(Ok(Err(ClientWriteError::LogEntryDiscarded(_)))) => {
                tracing::warn!(group = %self.id, "a new leader discarded a log entry proposed by this node");
                Err(CallError::Unknown { reason: "the leader changed during replication".to_owned() })
            }
            Ok(Ok(Err(error))) => Err(CallError::Unavailable { reason: error.to_string() }),
            Ok(Err(_)) => Err(CallError::Unknown { reason: "the group stopped".to_owned() }),
            Err(_) => Err(CallError::Unknown { reason: "timed out waiting for a quorum to commit".to_owned() }),
        }
    }

    fn not_leader(&self, forward: &ForwardToLeader<Types>) -> CallError {
        let leader = forward.leader_id.map(NodeId).filter(|leader| *leader != self.own);
        CallError::NotLeader { leader }
    }

    /// The response that `ack=leader` will give for `write`, if that mode is possible now: the write depends on no
    /// state other than a writable bucket, and replication is not far behind.
    fn early_outcome(&self, write: &Write, now_ms: u64, request: RequestId) -> Option<EarlyResponse> {
        let place = self.place_of(write)?;
        if write.is_conditional() || !self.takes_plain_writes(&place) {
            return None;
        }
        let state = self.log.state();
        let last = state.last.map_or(0, |position| position.index);
        let applied = *self.applied.borrow();
        // Followers renew the lease even if they store no entries, so it does not limit what a failover can lose.
        let lag = self.early.commit_lag(applied, last + 1, Instant::now());
        if last.saturating_sub(applied) > LEAD_MAX || lag > self.timers.lease() {
            return None;
        }
        let outcome: Box<dyn FnOnce(Seq) -> CommandOutcome + Send> = match write {
            // With SSE-C each attempt has its own ETag, and an earlier one may be ahead in the log.
            Write::Put(put)
                if request.is_of_client()
                    && put.attributes.seal.as_ref().is_some_and(|seal| seal.by == SealedBy::Customer) =>
            {
                return None;
            }
            Write::Put(put) => {
                let (etag, checksum) = (put.etag.clone(), put.checksum.clone());
                Box::new(move |seq| {
                    CommandOutcome::Written(WriteOutcome::Stored {
                        seq,
                        etag,
                        modified_ms: now_ms,
                        checksum,
                        version: None,
                    })
                })
            }
            Write::Delete { keys, .. } => {
                let count = keys.len();
                Box::new(move |seq| {
                    CommandOutcome::Written(WriteOutcome::Deleted { seq, keys: vec![Ok(Deleted::default()); count] })
                })
            }
            _ => return None,
        };
        Some(EarlyResponse { place, leadership: self.leadership().ok()?, waiting: self.early.wait(request), outcome })
    }

    /// Returns `None` for kinds of write that cannot be acknowledged before commit.
    fn place_of(&self, write: &Write) -> Option<WriteTarget> {
        let bucket = self.index.bucket(write.bucket())?;
        let point = |key| placement::hash(bucket.id, bucket.placement, key);
        let points = match write {
            Write::Put(put) => vec![point(&put.key)],
            Write::Delete { keys, .. } => keys.iter().map(|key| point(&key.key)).collect(),
            _ => return None,
        };
        Some(WriteTarget { bucket: bucket.id, points })
    }

    /// Whether the shard owns the keys, the bucket accepts writes, and the outcome depends on neither versioning nor a
    /// quota.
    fn takes_plain_writes(&self, place: &WriteTarget) -> bool {
        self.index.covers(&place.points)
            && self.index.feed(place.bucket).is_none_or(|feed| !feed.extent.paused)
            && self.index.bucket(place.bucket).is_some_and(|bucket| {
                bucket.state == BucketState::Active
                    && bucket.versioning() == Versioning::Off
                    && bucket.configuration.quota.is_none()
                    && !Era::is_used_by(&bucket)
                    && ShardBucketState::of(&bucket) == ShardBucketState::Here
            })
    }

    /// Waits until every voter has the entry at `index`.
    pub(crate) async fn wait_for_everybody(&self, index: u64, deadline: Instant) -> Result<(), CallError> {
        let mut metrics = self.raft.metrics();
        let everybody = metrics.wait_until(|metrics| {
            let Some(replication) = &metrics.replication else { return false };
            metrics.membership_config.voter_ids().all(|voter| {
                voter == self.own.0
                    || replication.get(&voter).is_some_and(|at| at.as_ref().is_some_and(|id| id.index >= index))
            })
        });
        match timeout_at(deadline, everybody).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(CallError::Unknown { reason: "committed, but the group is stopping".to_owned() }),
            Err(_) => Err(CallError::Unknown { reason: "committed, but timed out waiting for all voters".to_owned() }),
        }
    }
}
