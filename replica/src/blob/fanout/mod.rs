//! The receiving voter's side of an upload: writes its own file and passes the body on, as it arrives, to the others.
//! Each node gets a copy or its fragment ([`UploadForm`]).
//!
//! ```text
//! client ──▶ receive ──▶ own writer ──▶ disk
//!               ├──▶ feed ──▶ follower ──▶ disk
//!               └──▶ feed ──▶ follower ──▶ disk
//! ```
//! Everything runs in the caller's task, so dropping it ends the upload on all nodes. [`state`] makes the decisions,
//! and this file performs the I/O.

mod feed;
mod form;
#[cfg(test)]
mod fragment_tests;
mod state;
#[cfg(test)]
mod state_tests;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::race::Race;
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, PeerTarget, decode, encode};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use self::feed::{FeedSender, feed};
use self::form::Distributor;
pub use self::form::UploadForm;
pub use self::state::FollowerRole;
use self::state::{FanoutState, FanoutStep};
use super::delete::DeletionProof;
use super::error::BlobError;
use super::peer::{BlobWriteResponse, DROP, DropHead, WriteHead};
use super::stats::count;
use super::store::BlobStore;
use super::writer::BlobWriter;

/// The overall timeout of a request to a follower. [`state`] detects stalls much earlier.
const TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// The timeout for notifying followers that an upload failed.
const DROP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a failed upload waits for followers that are still storing the blob.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

type FollowerResult = (usize, Result<u64, CallError>);

/// The state of this node's copy or fragment.
enum LocalCopy {
    Receiving(Box<BlobWriter>),
    Finishing(BoxFuture<'static, Result<u64, BlobError>>),
    Kept,
    Failed,
    /// Another upload has already stored a blob with this id, on this node and the followers.
    Taken,
}

impl LocalCopy {
    fn after(finished: &Result<u64, BlobError>) -> Self {
        match finished {
            Ok(_) => Self::Kept,
            Err(BlobError::Exists { .. }) => Self::Taken,
            Err(_) => Self::Failed,
        }
    }
}

/// An event that advances the upload.
enum FanoutEvent {
    /// The client's next chunk, or its end.
    Chunk(Option<Bytes>),
    /// This node's copy is on disk.
    Kept,
    Answer(FollowerResult),
    /// Time passed, or a follower is on pace again.
    Look,
}

/// Stores a large body from the client's stream on this node and on `followers`. Once `majority` voters including this
/// one have it on disk, returns the nodes that have it, `own` first, and its length. Fragments are enough
/// for a commit only if all nodes are returned.
///
/// # Errors
/// The error of the client's stream ([`CallError::Aborted`] if it stalls), [`CallError::Malformed`] if it does not have
/// the announced length, [`CallError::NoSpace`], or [`CallError::Unavailable`] if this node or too many others cannot
/// store the blob. Nothing is stored then, except that unreachable nodes may keep an unreferenced file.
#[expect(clippy::too_many_arguments, reason = "all of them are facts of one upload")]
pub async fn receive(
    store: &BlobStore,
    client: &Client,
    followers: Vec<(NodeId, PeerTarget, FollowerRole)>,
    own: NodeId,
    group: GroupId,
    id: BlobId,
    form: UploadForm,
    body: BoxStream<'static, Result<Bytes, CallError>>,
    majority: usize,
) -> Result<(Vec<NodeId>, u64), CallError> {
    let is_hashed = followers.iter().any(|(.., role)| role.needs_hash);
    let (writer, distributor) = form.begin(store, group, id, is_hashed)?;
    let moved = Arc::new(Notify::new());
    let (mut feeds, mut cancels, mut answers) = (Vec::new(), Vec::new(), Race::default());
    for (index, (_, target, _)) in followers.iter().enumerate() {
        let (feed, fed) = feed(moved.clone(), form.backlog_weight());
        let dropped = Arc::new(Notify::new());
        feeds.push(feed);
        cancels.push(dropped.clone());
        let (path, head) = form.request(index, WriteHead { group, id, created_ms: writer.created_ms() });
        let (client, target) = (client.clone(), target.clone());
        answers.push(async move {
            let sending = client.exchange(&target, path, head, Body::streamed(fed), TIMEOUT);
            let answer = tokio::select! {
                answer = sending => answer.and_then(|(head, _)| decode::<BlobWriteResponse>(&head)),
                () = dropped.notified() => Err(CallError::Aborted),
            };
            (index, answer.map(|answer| answer.len))
        });
    }
    let course = FanoutState::new(majority, followers.iter().map(|(.., part)| *part), Instant::now());
    let is_coded = matches!(form, UploadForm::Fragments { .. });
    let mut upload = FanoutUpload {
        body,
        own: LocalCopy::Receiving(Box::new(writer)),
        distributor,
        feeds,
        cancels,
        answers,
        course: if is_coded { course.for_fragments() } else { course },
        moved,
        len: 0,
        announced: form.announced(),
        heard: Instant::now(),
        silence: store.0.options.silence,
    };
    match upload.run().await {
        Ok(holders) => {
            store.pin(group, id);
            let dropped = followers.len() - holders.len();
            let counters = &store.0.counters;
            count(&counters.followers_dropped, dropped as u64);
            if is_coded {
                count(if dropped == 0 { &counters.fragment_uploads } else { &counters.fragment_fallbacks }, 1);
            }
            let holders = holders.into_iter().map(|index| followers[index].0);
            Ok((std::iter::once(own).chain(holders).collect(), upload.len))
        }
        Err(error) => {
            tracing::debug!(%error, %group, blob = %id, "an upload failed");
            upload.undo(store, client, &followers, group, id).await;
            Err(error)
        }
    }
}

/// Deletes what [`receive`] has stored, for an upload that fails after all. Its success must not have been reported.
pub async fn discard(
    store: &BlobStore,
    client: &Client,
    followers: &[(NodeId, PeerTarget, FollowerRole)],
    group: GroupId,
    id: BlobId,
) {
    if let Err(error) = store.delete(DeletionProof::never_proposed(group, id)).await {
        tracing::warn!(%error, %group, blob = %id, "failed to remove the blob of a failed upload");
    }
    discard_on_followers(client, followers, group, id).await;
}

async fn discard_on_followers(
    client: &Client,
    followers: &[(NodeId, PeerTarget, FollowerRole)],
    group: GroupId,
    id: BlobId,
) {
    let head = encode(&DropHead { group, id });
    let tell =
        followers.iter().map(|(_, target, _)| client.ask(target, DROP, head.clone(), Bytes::new(), DROP_TIMEOUT));
    futures::future::join_all(tell).await;
}

struct FanoutUpload {
    body: BoxStream<'static, Result<Bytes, CallError>>,
    own: LocalCopy,
    distributor: Distributor,
    /// For each follower, its queue of frames.
    feeds: Vec<FeedSender>,
    /// For each follower, the signal that cancels its request.
    cancels: Vec<Arc<Notify>>,
    answers: Race<'static, FollowerResult>,
    course: FanoutState,
    moved: Arc<Notify>,
    len: u64,
    announced: Option<u64>,
    /// When the client last sent data, or was last held back by backpressure.
    heard: Instant,
    silence: Duration,
}

impl FanoutUpload {
    /// Runs the upload and returns the followers that have the blob.
    async fn run(&mut self) -> Result<Vec<usize>, CallError> {
        loop {
            let now = Instant::now();
            for (index, feed) in self.feeds.iter().enumerate() {
                let (behind, taken) = feed.backlog();
                self.course.saw(index, behind, taken, now);
            }
            let (take, look) = match self.course.next(now) {
                FanoutStep::Take(look) => (true, look),
                FanoutStep::Hold(look) => (false, Some(look)),
                FanoutStep::Drop(index) => {
                    self.feeds[index].abort();
                    self.cancels[index].notify_one();
                    continue;
                }
                FanoutStep::Done(holders) => return Ok(holders),
                FanoutStep::Fail(error) => return Err(error),
            };
            if !take {
                self.heard = now;
            }
            match self.event(take, look).await? {
                FanoutEvent::Chunk(Some(chunk)) => self.pass_on(chunk)?,
                FanoutEvent::Chunk(None) => self.end()?,
                FanoutEvent::Kept => self.course.own_done(),
                FanoutEvent::Answer((index, answer)) => self.answered(index, answer),
                FanoutEvent::Look => {}
            }
        }
    }

    async fn event(&mut self, take: bool, look: Option<Instant>) -> Result<FanoutEvent, CallError> {
        let Self { body, own, answers, moved, heard, silence, .. } = self;
        let own_step = async {
            match own {
                LocalCopy::Receiving(writer) if take => {
                    if !writer.has_room() {
                        writer.ready().await?;
                        *heard = Instant::now();
                    }
                    match timeout_at(*heard + *silence, body.next()).await {
                        Ok(chunk) => chunk.transpose().map(FanoutEvent::Chunk),
                        Err(_) => Err(CallError::Aborted),
                    }
                }
                LocalCopy::Finishing(finishing) => {
                    let finished = finishing.await;
                    *own = LocalCopy::after(&finished);
                    Ok(finished.map(|_| FanoutEvent::Kept)?)
                }
                LocalCopy::Receiving(_) | LocalCopy::Kept | LocalCopy::Failed | LocalCopy::Taken => {
                    std::future::pending().await
                }
            }
        };
        tokio::select! {
            biased;
            Some(answer) = answers.next() => Ok(FanoutEvent::Answer(answer)),
            event = own_step => event,
            () = moved.notified() => Ok(FanoutEvent::Look),
            () = sleep_until(look.unwrap_or_else(Instant::now)), if look.is_some() => Ok(FanoutEvent::Look),
        }
    }

    fn pass_on(&mut self, chunk: Bytes) -> Result<(), CallError> {
        self.heard = Instant::now();
        self.len += chunk.len() as u64;
        if let Some(announced) = self.announced.filter(|announced| self.len > *announced) {
            return Err(CallError::Malformed { reason: format!("the body exceeds the announced {announced} bytes") });
        }
        if let LocalCopy::Receiving(writer) = &mut self.own {
            self.distributor.pass_on(chunk, writer, &self.feeds)?;
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), CallError> {
        if let Some(announced) = self.announced.filter(|announced| self.len != *announced) {
            let reason = format!("the body ended after {} of the announced {announced} bytes", self.len);
            return Err(CallError::Malformed { reason });
        }
        if let LocalCopy::Receiving(writer) = std::mem::replace(&mut self.own, LocalCopy::Failed) {
            self.own = LocalCopy::Finishing(self.distributor.end(*writer, &self.feeds)?.store().boxed());
        }
        self.course.ended(Instant::now());
        Ok(())
    }

    fn answered(&mut self, index: usize, answer: Result<u64, CallError>) {
        let answer = match answer {
            Ok(len) if len == self.len => Ok(()),
            Ok(len) => Err(CallError::Malformed { reason: format!("stored {len} of {} bytes", self.len) }),
            Err(error) => Err(error),
        };
        if let Err(error) = &answer {
            tracing::debug!(%error, index, "a follower failed to store the blob");
            self.feeds[index].abort();
        }
        self.course.answered(index, answer);
    }

    /// Ends the followers' requests. A follower that was sent the whole blob stores it even if its request is cancelled,
    /// so this waits for its response. Otherwise the request to discard the blob could come first and find nothing.
    async fn stop_followers(&mut self) {
        for (feed, cancel) in self.feeds.iter().zip(&self.cancels) {
            if !feed.is_sent() {
                feed.abort();
                cancel.notify_one();
            }
        }
        let mut answers = std::mem::take(&mut self.answers);
        if self.feeds.iter().any(FeedSender::is_sent) {
            let all = async { while answers.next().await.is_some() {} };
            if timeout(STOP_TIMEOUT, all).await.is_err() {
                tracing::debug!("a follower has not responded to a failed upload; it may keep an unreferenced file");
            }
        }
    }

    /// Discards the blob, on this node and on followers that may already have stored it.
    async fn undo(
        &mut self,
        store: &BlobStore,
        client: &Client,
        followers: &[(NodeId, PeerTarget, FollowerRole)],
        group: GroupId,
        id: BlobId,
    ) {
        self.stop_followers().await;
        // A copy that is finished or finishing may have its final name. A copy still being received does not.
        if let LocalCopy::Finishing(finishing) = &mut self.own {
            self.own = LocalCopy::after(&finishing.await);
        }
        match std::mem::replace(&mut self.own, LocalCopy::Failed) {
            LocalCopy::Kept => discard(store, client, followers, group, id).await,
            LocalCopy::Failed if self.course.is_ended() => discard_on_followers(client, followers, group, id).await,
            LocalCopy::Receiving(_) | LocalCopy::Finishing(_) | LocalCopy::Failed | LocalCopy::Taken => {}
        }
    }
}
