//! The I/O of one upload: reads from the client, feeds the followers and waits for their responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;
use holdfast_wire::frame::Frames;
use holdfast_wire::race::Race;
use holdfast_wire::service::Body;
use holdfast_wire::transport::decode;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::feed::{FeedSender, feed};
use super::form::{Distributor, UploadForm};
use super::local::LocalFile;
use super::state::{FanoutState, FanoutStep};
use super::{Fanout, FanoutOutcome, UploadSource};
use crate::error::BlobError;
use crate::progress::{self, NO_LIMIT, POLL_INTERVAL, ProgressReport};
use crate::protocol::{BlobWriteResponse, WriteHead};

/// While one node holds the upload up, the others get an idle frame this often, so that they go on waiting.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a failed upload waits for followers that are still storing the blob.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

type FollowerResult = (usize, FollowerEnd);

/// How the request to a follower has ended.
enum FollowerEnd {
    /// With the length of the stored blob.
    Answered(Result<u64, CallError>),
    Stalled(CallError),
}

/// The state of this node's copy or fragment.
enum LocalCopy {
    /// The sender stores nothing itself.
    Absent,
    Receiving(Box<dyn LocalFile>),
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
    /// Time passed, or a follower or the local file is on pace again.
    Look,
}

pub(super) struct FanoutUpload<'a> {
    body: BoxStream<'static, Result<Bytes, CallError>>,
    own: LocalCopy,
    distributor: Distributor,
    /// For each follower, its queue of frames.
    feeds: Vec<FeedSender>,
    /// For each follower, the signal that cancels its request.
    cancels: Vec<Arc<Notify>>,
    answers: Race<'a, FollowerResult>,
    course: FanoutState,
    moved: Arc<Notify>,
    len: u64,
    announced: Option<u64>,
    /// When the client last sent data, or was last held back by backpressure.
    heard: Instant,
    silence: Duration,
    /// When to look at the heartbeats next.
    review_at: Instant,
}

impl<'a> FanoutUpload<'a> {
    pub fn begin(fanout: &'a Fanout<'a>, source: UploadSource, local: Option<Box<dyn LocalFile>>) -> Self {
        let Fanout { form, followers, .. } = fanout;
        let blob = || WriteHead { group: fanout.group, id: fanout.id, created_ms: source.created_ms };
        let moved = Arc::new(Notify::new());
        let mut feeds = Vec::new();
        let mut cancels = Vec::new();
        let mut answers = Race::default();
        for (index, follower) in followers.iter().enumerate() {
            let (feed, fed) = feed(moved.clone(), form.backlog_weight());
            let dropped = Arc::new(Notify::new());
            let stalled = progress::stalled(
                feed.last_step(),
                move || (fanout.health)(follower.node).delay,
                move || ProgressReport::query(&*follower.service, fanout.id),
            );
            feeds.push(feed);
            cancels.push(dropped.clone());
            let (route, head) = form.request(index, followers.len(), blob());
            let sending = follower.service.exchange(route, head, Body::streamed(fed), NO_LIMIT);
            answers.push(async move {
                let answer = tokio::select! {
                    biased;
                    answer = sending => answer.and_then(|(head, _)| decode::<BlobWriteResponse>(&head)),
                    () = dropped.notified() => Err(CallError::Aborted),
                    error = stalled => return (index, FollowerEnd::Stalled(error)),
                };
                (index, FollowerEnd::Answered(answer.map(|answer| answer.len)))
            });
        }

        let now = Instant::now();
        let mut course = FanoutState::new(fanout.majority, followers.iter().map(|follower| follower.role), now);
        if matches!(form, UploadForm::Fragments { .. }) {
            course = course.for_fragments();
        }
        if local.is_none() {
            course = course.without_local_file();
        }

        let lacks_digest = local.is_none() && matches!(form, UploadForm::Copies { .. });
        let distributor = Distributor::new(form, blob(), followers.len(), lacks_digest);
        Self {
            body: source.body,
            own: local.map_or(LocalCopy::Absent, LocalCopy::Receiving),
            distributor,
            feeds,
            cancels,
            answers,
            course,
            moved,
            len: 0,
            announced: form.announced(),
            heard: now,
            silence: source.silence,
            review_at: now,
        }
    }

    /// Runs the upload until enough nodes have the blob.
    pub async fn run(&mut self, fanout: &Fanout<'_>) -> Result<FanoutOutcome, CallError> {
        loop {
            let now = Instant::now();
            self.observe(fanout, now);
            let (take, look) = match self.course.next(now) {
                FanoutStep::Take => (true, self.is_local_full().then_some(self.review_at)),
                FanoutStep::Wait => (false, Some(self.review_at)),
                FanoutStep::Hold(look) => (false, Some(look.min(self.review_at))),
                FanoutStep::Drop(index) => {
                    self.feeds[index].abort();
                    self.cancels[index].notify_one();
                    continue;
                }
                FanoutStep::Done(holders) => {
                    let holders = holders.into_iter().map(|index| fanout.followers[index].node).collect();
                    return Ok(FanoutOutcome { holders, len: self.len, left_out: self.course.left_out() });
                }
                FanoutStep::Fail(error) => return Err(error),
            };
            if !take {
                self.heard = now;
            }
            if look.is_some() {
                self.keep_followers_waiting(now);
            }
            match self.event(take, look).await? {
                FanoutEvent::Chunk(Some(chunk)) => self.pass_on(chunk)?,
                FanoutEvent::Chunk(None) => self.end()?,
                FanoutEvent::Kept => self.course.own_done(),
                FanoutEvent::Answer((index, FollowerEnd::Answered(answer))) => self.answered(index, answer),
                FanoutEvent::Answer((index, FollowerEnd::Stalled(error))) => {
                    tracing::debug!(%error, index, "stopped waiting for a follower");
                    self.feeds[index].abort();
                    self.course.stalled(index, error);
                }
                FanoutEvent::Look => {}
            }
        }
    }

    fn observe(&mut self, fanout: &Fanout<'_>, now: Instant) {
        for (index, feed) in self.feeds.iter().enumerate() {
            let (behind, taken) = feed.backlog();
            self.course.saw(index, behind, taken, now);
        }
        self.course.saw_sender(self.is_local_full());

        if now >= self.review_at {
            self.review_at = now + POLL_INTERVAL;
            for (index, follower) in fanout.followers.iter().enumerate() {
                self.course.saw_pace(index, (fanout.health)(follower.node).pace);
            }
        }
    }

    fn is_local_full(&self) -> bool {
        matches!(&self.own, LocalCopy::Receiving(file) if !file.has_room())
    }

    fn keep_followers_waiting(&self, now: Instant) {
        for feed in &self.feeds {
            if matches!(feed.backlog(), (0, Some(taken)) if now >= taken + KEEP_ALIVE_INTERVAL) {
                feed.put(&[Frames::idle()]);
            }
        }
    }

    async fn event(&mut self, take: bool, look: Option<Instant>) -> Result<FanoutEvent, CallError> {
        let Self { body, own, answers, moved, heard, silence, .. } = self;
        let own_step = async {
            match own {
                LocalCopy::Receiving(file) if !file.has_room() => {
                    file.ready().await?;
                    *heard = Instant::now();
                    Ok(FanoutEvent::Look)
                }
                LocalCopy::Absent | LocalCopy::Receiving(_) if take => {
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
                LocalCopy::Absent
                | LocalCopy::Receiving(_)
                | LocalCopy::Kept
                | LocalCopy::Failed
                | LocalCopy::Taken => std::future::pending().await,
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
        let local = if let LocalCopy::Receiving(file) = &mut self.own { Some(file) } else { None };
        Ok(self.distributor.pass_on(chunk, local, &self.feeds)?)
    }

    fn end(&mut self) -> Result<(), CallError> {
        if let Some(announced) = self.announced.filter(|announced| self.len != *announced) {
            let reason = format!("the body ended after {} of the announced {announced} bytes", self.len);
            return Err(CallError::Malformed { reason });
        }
        let own = std::mem::replace(&mut self.own, LocalCopy::Failed);
        let local = if let LocalCopy::Receiving(file) = own { Some(file) } else { None };
        let file = self.distributor.end(local, &self.feeds)?;
        self.own = file.map_or(LocalCopy::Absent, |file| LocalCopy::Finishing(file.store));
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

    /// Discards the blob on followers that may already have stored it. Returns whether the local file is stored.
    pub async fn undo(&mut self, fanout: &Fanout<'_>) -> bool {
        self.stop_followers().await;
        // A copy that is finished or finishing may have its final name. A copy still being received does not.
        if let LocalCopy::Finishing(finishing) = &mut self.own {
            self.own = LocalCopy::after(&finishing.await);
        }
        if self.course.is_ended() && !matches!(self.own, LocalCopy::Taken) {
            fanout.discard().await;
        }
        matches!(self.own, LocalCopy::Kept)
    }
}
