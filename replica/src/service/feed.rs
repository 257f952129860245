//! Handles the requests about change feeds. Only leaders answer them, and pages are as fresh as a strong read: a sender
//! that saw a view from before its own `Advance` could let a change overtake a parked one.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::bucket::AckMode;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{Assignment, FeedRequest, FeedResponse, GapCause, Progress, Pull, ReaderRef, SenderId};
use holdfast_wire::id::{BucketId, GroupId};
use holdfast_wire::placement::HashRange;
use tokio::time::{Instant, timeout_at};

use super::read::moved;
use super::{DEFAULT_TIMEOUT, Handler};
use crate::feed::Feeds;
use crate::group::RaftGroup;
use crate::index::command::{Command, CommandOutcome, FeedCommand};
use crate::index::feed::{Cursor, Feed};

/// The local gateway stays preferred for this long after its claim has ended, until it has sent the next one.
const RECLAIM_TIME: Duration = Duration::from_secs(1);
/// The maximum number of readers in one response. The gateway's next claim follows at once.
const ASSIGNMENTS_MAX: usize = 4096;

pub async fn handle(handler: &Handler, request: FeedRequest) -> Result<FeedResponse, CallError> {
    let (feeds, until) = (&*handler.feeds, Instant::now() + request.wait());
    match request {
        FeedRequest::Claim { sender, local, .. } => {
            Ok(FeedResponse::Assigned(claim(feeds, sender, local, until).await))
        }
        FeedRequest::Backlog { reader, sender, after, limit, .. } => {
            let group = confirmed(handler, reader.group).await?;
            backlog(feeds, &group, (&reader, sender), (after, limit), until).await
        }
        FeedRequest::Parked { reader, after, limit } => {
            let view = confirmed(handler, reader.group).await?.index().reader();
            let page = view.parked(reader.bucket, &reader.name, after.as_ref(), limit);
            Ok(page.map_err(CallError::unavailable)?.map_or(FeedResponse::NoFeed, FeedResponse::Parked))
        }
        FeedRequest::Advance { reader, sender, progress, error } => {
            let group = match progress == Progress::default() {
                true => confirmed(handler, reader.group).await?,
                false => led(handler, reader.group)?,
            };
            advance(feeds, &group, (&reader, sender), progress, error).await
        }
        FeedRequest::Release { reader, sender, failing } => {
            feeds.leases.lock().release(&reader, sender, failing, Instant::now());
            feeds.written(&*led(handler, reader.group)?, reader.bucket);
            Ok(FeedResponse::Done)
        }
        FeedRequest::RetryParked { reader } => {
            let group = confirmed(handler, reader.group).await?;
            if cursor(&group, &reader).is_none() {
                return Ok(FeedResponse::NoFeed);
            }
            propose(&group, reader.bucket, FeedCommand::Retry { reader: reader.name }).await
        }
        FeedRequest::DropParked { reader, key } => {
            let group = confirmed(handler, reader.group).await?;
            let Some((_, cursor)) = cursor(&group, &reader) else { return Ok(FeedResponse::NoFeed) };
            let drop = FeedCommand::DropParked { reader: cursor.id, key, bytes: u64::MAX, cause: GapCause::Dropped };
            propose(&group, reader.bucket, drop).await
        }
        FeedRequest::Pull { group, pull } => self::pull(&*confirmed(handler, group).await?, &pull, until).await,
        FeedRequest::History { group, bucket } => {
            let history = confirmed(handler, group).await?.index().reader().history(bucket);
            Ok(history.map_err(CallError::unavailable)?.map_or(FeedResponse::NoFeed, FeedResponse::History))
        }
        FeedRequest::FindLost { group, positions } => {
            let view = confirmed(handler, group).await?.index().reader();
            let positions = view.lost_positions(&positions).map_err(CallError::unavailable)?;
            Ok(FeedResponse::Lost { range: view.range().unwrap_or(HashRange::ALL), positions })
        }
        FeedRequest::Status { group, bucket } => {
            // An unfinalized 0.3.0 may ask for all buckets at once.
            holdfast_wire::needed_for_protocol!(5);
            feeds.status(&*confirmed(handler, group).await?, bucket).map(FeedResponse::Status)
        }
        FeedRequest::Select { group, selection } => {
            feeds.select(&*confirmed(handler, group).await?, selection).map(FeedResponse::Status)
        }
    }
}

async fn claim(feeds: &Feeds, sender: SenderId, local: bool, until: Instant) -> Vec<Assignment> {
    if local {
        feeds.leases.lock().prefer(sender, until + RECLAIM_TIME);
    }
    loop {
        // Created first, so that it also receives notifications from during the search.
        let unclaimed = feeds.unclaimed.notified();
        let claim = |assignment: &Assignment| feeds.leases.lock().claim(&assignment.reader, sender, Instant::now());
        let assignments: Vec<_> = feeds.with_work().into_iter().filter(claim).take(ASSIGNMENTS_MAX).collect();
        if !assignments.is_empty() || timeout_at(until, unclaimed).await.is_err() {
            return assignments;
        }
    }
}

async fn backlog(
    feeds: &Feeds,
    group: &RaftGroup,
    (reader, sender): (&ReaderRef, SenderId),
    (after, limit): (u64, u32),
    until: Instant,
) -> Result<FeedResponse, CallError> {
    let Some((_, before)) = cursor(group, reader) else { return Ok(FeedResponse::NoFeed) };
    if !feeds.leases.lock().renew(reader, sender, Instant::now()) {
        return Ok(FeedResponse::Taken);
    }
    let has_news = |(feed, now): (Feed, Cursor)| {
        feed.extent.last > after.max(now.index) || now.retries != before.retries || now.lost != before.lost
    };
    wait(group, until, || cursor(group, reader).is_none_or(has_news)).await?;
    let page = group.index().reader().backlog(reader.bucket, &reader.name, after, limit);
    let Some(mut page) = page.map_err(CallError::unavailable)? else { return Ok(FeedResponse::NoFeed) };
    if let Some(gap) = page.gap.as_mut().filter(|gap| gap.time_ms == 0) {
        gap.time_ms = feeds.member.now_ms();
    }
    Ok(FeedResponse::Backlog(page))
}

async fn advance(
    feeds: &Feeds,
    group: &RaftGroup,
    (reader, sender): (&ReaderRef, SenderId),
    progress: Progress,
    error: Option<String>,
) -> Result<FeedResponse, CallError> {
    let Progress { to, park, unpark, announced } = &progress;
    let known = |(_, cursor): (Feed, Cursor)| *to <= cursor.index;
    if !(park.is_empty() && unpark.is_empty() && announced.is_none() && cursor(group, reader).is_some_and(known)) {
        let command = FeedCommand::Advance { reader: reader.name.clone(), progress };
        if propose(group, reader.bucket, command).await? == FeedResponse::NoFeed {
            return Ok(FeedResponse::NoFeed);
        }
    }
    let mut leases = feeds.leases.lock();
    if !leases.renew(reader, sender, Instant::now()) {
        return Ok(FeedResponse::Taken);
    }
    leases.report(reader, error);
    Ok(FeedResponse::Done)
}

async fn pull(group: &RaftGroup, pull: &Pull, until: Instant) -> Result<FeedResponse, CallError> {
    let (index, range) = (group.index(), group.index().range());
    if let Some(after) = pull.after.filter(|_| range.is_none_or(|range| range.contains(pull.range.last))) {
        let has_news = |feed: Feed| !feed.extent.enabled || feed.extent.last.max(feed.extent.floor) > after;
        wait(group, until, || index.range() != range || index.feed(pull.bucket).is_none_or(has_news)).await?;
    }
    index.reader().pull(pull).map_err(CallError::unavailable)?.ok_or_else(|| moved(group))
}

/// Waits until `done`, at most until `until`. Fails if the group stops, because a caller repeats an empty response at once.
async fn wait(group: &RaftGroup, until: Instant, done: impl Fn() -> bool) -> Result<(), CallError> {
    loop {
        let applied = group.applied();
        if done() || Instant::now() >= until {
            return Ok(());
        }
        match group.wait_applied(applied + 1, until).await {
            Err(CallError::NotFresh) => return Ok(()),
            waited => waited?,
        }
    }
}

fn cursor(group: &RaftGroup, reader: &ReaderRef) -> Option<(Feed, Cursor)> {
    let feed = group.index().feed(reader.bucket)?;
    let cursor = *feed.readers.cursors.get(&reader.name)?;
    Some((feed, cursor))
}

fn led(handler: &Handler, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
    handler.divergence.check(group)?;
    let group = handler.member.group(group)?;
    group.leadership()?;
    Ok(group)
}

/// Like [`led`], once everything that was acknowledged before this call is applied.
async fn confirmed(handler: &Handler, group: GroupId) -> Result<Arc<RaftGroup>, CallError> {
    let group = led(handler, group)?;
    group.confirm(Instant::now() + DEFAULT_TIMEOUT).await?;
    Ok(group)
}

async fn propose(group: &RaftGroup, bucket: BucketId, command: FeedCommand) -> Result<FeedResponse, CallError> {
    let deadline = Instant::now() + DEFAULT_TIMEOUT;
    Ok(match group.propose(None, Command::Feed(bucket, command), AckMode::Majority, deadline).await?.outcome {
        CommandOutcome::None => FeedResponse::NoFeed,
        CommandOutcome::Dropped(changes) => FeedResponse::Dropped(changes),
        _ => FeedResponse::Done,
    })
}
