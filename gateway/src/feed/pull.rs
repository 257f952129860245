//! `POST /BUCKET?changes&prefix=…&wait=…` returns the changes after a [`Cursor`], and the next cursor.
//!
//! The gateway keeps no state. A cursor only moves past changes that are in the same response, so a chain of cursors
//! shows each change once.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::error::{custom, slow_down};
use holdfast_gateway_sync::feed::cursor::{Cursor, CursorError};
use holdfast_gateway_sync::feed::event::EventFormat;
use holdfast_gateway_sync::feed::source::{FeedSource, PullError, ShardPulls};
use holdfast_wire::feed::{Change, PAGE_MAX, PulledPage, WAIT_MAX};
use http::{HeaderValue, Response, StatusCode, header};
use s3s::{Body, S3Error, S3Result, s3_error};
use tokio::time::{Instant, timeout_at};

use super::watch::{Watch, WatchService, parameters};
use crate::call::Call;
use crate::front::renewal::RECHECK_INTERVAL;

/// How long the changes of some shards are held back for those of the others.
const GATHER_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait of one request to a shard. It is short because a shard is not told when another has responded.
const SHARD_WAIT: Duration = Duration::from_secs(2);

/// Responds to an authorized request whose body is `text`. Without a cursor, it returns one for now and does not wait.
pub async fn respond(service: &Arc<WatchService>, call: &Arc<Call>, text: &[u8]) -> S3Result<Response<Body>> {
    let wait = wait(parameters(call, "wait").next().as_deref())?;
    let mut watch = Watch::open(service, call).await?;
    let (cursor, changes) = match text.trim_ascii() {
        [] => (watch.cursor_at_end().await?, Vec::new()),
        text => {
            let mut cursor = resume(&watch, text).await?;
            let changes = poll(&mut watch, &mut cursor, Instant::now() + wait).await?;
            (cursor, changes)
        }
    };
    let mut records = Vec::new();
    for change in &changes {
        records.extend(watch.record(change, EventFormat::Aws, true).await);
    }
    let json = format!(r#"{{"Records":[{}],"cursor":"{}"}}"#, records.join(","), cursor.encode());
    let mut response = Response::new(Body::from(json));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

fn wait(seconds: Option<&str>) -> S3Result<Duration> {
    let Some(seconds) = seconds.filter(|seconds| !seconds.is_empty()) else { return Ok(Duration::ZERO) };
    let wait = seconds.parse().ok().map(Duration::from_secs).filter(|wait| *wait <= WAIT_MAX);
    wait.ok_or_else(|| s3_error!(InvalidArgument, "wait must be between 0 and {} seconds", WAIT_MAX.as_secs()))
}

async fn resume(watch: &Watch, text: &[u8]) -> S3Result<Cursor> {
    let invalid = |message| custom("InvalidCursor", StatusCode::BAD_REQUEST, message);
    Err(match watch.blank_cursor().resume(text, watch.ranges_max) {
        Ok(cursor) => return Ok(cursor),
        Err(CursorError::Malformed) => invalid("The request body must be empty, or the cursor of an earlier response."),
        Err(CursorError::OtherPrefix) => invalid("The cursor was issued for a different prefix."),
        Err(CursorError::OtherCluster) => expired("The cursor is from another cluster, or from before a restore."),
        Err(CursorError::OtherBucket) => {
            // The cursor may be newer than this gateway's record of the bucket.
            watch.bucket_now().await?;
            expired("The cursor belongs to another bucket, or to a deleted one.")
        }
    })
}

fn expired(cause: &str) -> S3Error {
    let advice = "Request a new cursor without a body, then list the bucket to catch up.";
    custom("CursorExpired", StatusCode::GONE, format!("{cause} {advice}"))
}

/// Waits for changes until the deadline. Access is checked regularly, and once more before changes are returned.
async fn poll(watch: &mut Watch, cursor: &mut Cursor, deadline: Instant) -> S3Result<Vec<Change>> {
    let service = watch.service.clone();
    loop {
        let until = deadline.min(Instant::now() + RECHECK_INTERVAL);
        let Some(read) = service.stop.run_until_cancelled(read(&service.source, cursor, until)).await else {
            return Err(slow_down());
        };
        watch.recheck().await?;
        let changes = read.map_err(|error| match error {
            PullError::Unavailable(_) => slow_down(),
            PullError::NoFeed => expired("The bucket no longer keeps its changes."),
            PullError::Expired => expired("Changes after the cursor are no longer stored."),
        })?;
        if !changes.is_empty() || Instant::now() >= deadline {
            return Ok(changes);
        }
    }
}

/// Reads the next changes, waiting for them until the deadline, and moves the cursor past them.
async fn read(source: &Arc<dyn FeedSource>, cursor: &mut Cursor, deadline: Instant) -> Result<Vec<Change>, PullError> {
    let mut pages = available(source, cursor).await?;
    if pages.is_empty() && Instant::now() < deadline {
        pages.extend(timeout_at(deadline, first_new(source, cursor)).await.unwrap_or(Ok(None))?);
    }
    Ok(take(cursor, pages))
}

/// The pages that shards have ready. An unavailable shard is only an error if no other has changes.
async fn available(source: &Arc<dyn FeedSource>, cursor: &mut Cursor) -> Result<Vec<PulledPage>, PullError> {
    let mut pulls = ShardPulls::after(source, cursor, Duration::ZERO);
    let (mut pages, mut failure, until) = (Vec::new(), None, Instant::now() + GATHER_TIMEOUT);
    loop {
        let next = match pages.is_empty() {
            true => pulls.next().await,
            false => timeout_at(until, pulls.next()).await.unwrap_or(None),
        };
        match next {
            Some(Ok(page)) if page.changes.is_empty() => {
                cursor.advance(page.range, page.upto);
                // The shard has only examined changes of other prefixes so far.
                if page.more && Instant::now() < until {
                    pulls.request(page.range, page.upto, Duration::ZERO);
                }
            }
            Some(Ok(page)) => pages.push(page),
            Some(Err(error @ PullError::Unavailable(_))) => failure = Some(error),
            Some(Err(error)) => return Err(error),
            None => return failure.filter(|_| pages.is_empty()).map_or(Ok(pages), Err),
        }
    }
}

/// Waits for the first page with changes. It may be cancelled, because only empty pages move the cursor.
async fn first_new(source: &Arc<dyn FeedSource>, cursor: &mut Cursor) -> Result<Option<PulledPage>, PullError> {
    let mut pulls = ShardPulls::after(source, cursor, SHARD_WAIT);
    while let Some(page) = pulls.next().await.transpose()? {
        if !page.changes.is_empty() {
            return Ok(Some(page));
        }
        cursor.advance(page.range, page.upto);
        pulls.request(page.range, page.upto, SHARD_WAIT);
    }
    Ok(None)
}

/// Takes whole pages until the response is full, and moves the cursor past them. The oldest come first, so that a busy
/// range cannot starve the others.
fn take(cursor: &mut Cursor, mut pages: Vec<PulledPage>) -> Vec<Change> {
    pages.sort_by_key(|page| page.changes.first().map(|change| change.time_ms));
    let mut changes = Vec::new();
    for page in pages {
        if changes.len() >= PAGE_MAX as usize {
            break;
        }
        cursor.advance(page.range, page.upto);
        changes.extend(page.changes);
    }
    changes
}

#[cfg(test)]
mod tests;
