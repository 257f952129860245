//! Previews or applies a rewind, a few seconds at a time. Each page of a shard's plan becomes one write, during
//! which the next page is read. No key is on two pages, so the write does not change that page.

use std::time::Duration;

use futures::future::join;
use holdfast_wire::bucket::{AckMode, Bucket};
use holdfast_wire::history::{
    HistoryQuery, HistoryResponse, LEAD_MAX_MS, PlannedStep, Rewind, RewindPlan, RewindQuery,
};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{Refusal, Write, WriteOutcome};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::check::RestoreCheck;
use super::cursor::RewindCursor;
use super::review::{NOT_KEPT, PlanReview, ReviewedStep};
use super::times::BucketTimes;
use super::{HistoryError, ask_shard, require_window, totals};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::text::timestamp;

/// A request reads no further page after this long, or once it lists this many keys.
const REQUEST_DURATION: Duration = Duration::from_secs(2);
const LISTED_KEYS: usize = 1000;
/// How often a page is sent before the keys that splits have moved count as failed.
const SEND_ATTEMPTS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RewindRequest {
    /// A time in RFC 3339 with a time zone, or an age such as `2h`.
    pub to: String,
    /// Rewind only keys with this prefix.
    #[serde(default)]
    pub prefix: String,
    /// Keep the objects of keys that had none at that time.
    #[serde(default)]
    pub keep_new: bool,
    /// The `next` of the previous response. It takes the place of `to`.
    #[serde(default)]
    pub cursor: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewindMode {
    Preview,
    Apply,
}

/// One page of a rewind. The counts are those of this page.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RewindReport {
    /// The time, in RFC 3339.
    pub to: String,
    /// The time to which a second rewind undoes this one.
    pub undo_to: String,
    #[serde(flatten)]
    pub counts: RewindCounts,
    /// Every key of a preview, and otherwise only the failed ones. If keys may be missing that cannot be named, the last
    /// page has a failed entry whose key is the prefix followed by `*`.
    pub keys: Vec<RewoundKey>,
    /// The keys whose objects come back with less access than their records give.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restricted: Vec<RestrictedKey>,
    /// An estimate from 0 to 1.
    pub progress: f64,
    /// The cursor of the next page; null at the end.
    pub next: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RewindCounts {
    /// Keys that had an object then, and have none now.
    pub restored: u64,
    /// Keys that have another object now.
    pub replaced: u64,
    /// Keys that had no object then.
    pub deleted: u64,
    /// Keys that cannot be or were not rewound. They are not in the other counts.
    pub failed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RewoundKey {
    pub key: String,
    pub action: RewindAction,
    /// The size of the object that comes back, or of the one that is deleted.
    pub bytes: u64,
    /// Why the key has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestrictedKey {
    pub key: String,
    /// The grants and tags that differ.
    pub change: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RewindAction {
    Restore,
    Replace,
    Delete,
}

impl RewindCounts {
    pub fn add(&mut self, page: Self) {
        self.restored += page.restored;
        self.replaced += page.replaced;
        self.deleted += page.deleted;
        self.failed += page.failed;
    }
}

impl RewindReport {
    fn add(&mut self, ReviewedStep { planned, verdict, .. }: ReviewedStep, mode: RewindMode) {
        let PlannedStep { step, size, .. } = planned;
        let action = match (step.current, step.target) {
            (_, None) => RewindAction::Delete,
            (None, Some(_)) => RewindAction::Restore,
            (Some(_), Some(_)) => RewindAction::Replace,
        };
        let count = match action {
            _ if verdict.is_err() => &mut self.counts.failed,
            RewindAction::Restore => &mut self.counts.restored,
            RewindAction::Replace => &mut self.counts.replaced,
            RewindAction::Delete => &mut self.counts.deleted,
        };
        *count += 1;

        if let Ok(Some(restriction)) = &verdict {
            self.restricted.push(RestrictedKey { key: step.key.to_string(), change: restriction.description.clone() });
        }
        if verdict.is_err() || mode == RewindMode::Preview {
            self.keys.push(RewoundKey { key: step.key.into(), action, bytes: size, error: verdict.err() });
        }
    }
}

fn explain(refusal: Refusal) -> String {
    match refusal {
        Refusal::SourceChanged => "a client changed the key during the rewind".to_owned(),
        Refusal::NotKept => NOT_KEPT.to_owned(),
        refusal => refusal.to_string(),
    }
}

pub async fn rewind(
    admin: &Admin,
    name: &str,
    request: &RewindRequest,
    mode: RewindMode,
) -> Result<RewindReport, AdminError> {
    let bucket = admin.bucket(name).await?;
    let times = BucketTimes::read(admin, &bucket).await?;
    let mut cursor = match &request.cursor {
        Some(text) => resume(&bucket, text)?,
        None => begin(admin, &bucket, &request.to, &times).await?,
    };
    let review = PlanReview::new(RestoreCheck::new(admin, &bucket, times.now_ms)?).await?;
    let mut report = RewindReport {
        to: timestamp::format_exact(cursor.to_ms),
        undo_to: timestamp::format_exact(cursor.undo_ms),
        ..RewindReport::default()
    };

    let began = Instant::now();
    let mut unapplied = Vec::new();
    while let Some((point, after)) = cursor.position() {
        if began.elapsed() >= REQUEST_DURATION || report.keys.len() + report.restricted.len() >= LISTED_KEYS {
            report.next = Some(cursor.encode());
            break;
        }

        let prefix = request.prefix.clone();
        let query = RewindQuery { bucket: bucket.id, to_ms: cursor.to_ms, prefix, keep_new: request.keep_new, after };
        let applying = apply(admin, &bucket, cursor.undo_ms, std::mem::take(&mut unapplied), &mut report);
        let (applied, page) = join(applying, read_page(admin, &bucket, point, query, mode)).await;
        applied?;

        let (mut plan, shard) = page?;
        let next = plan.next.take();
        let Some(steps) = review.steps(plan, mode == RewindMode::Preview).await? else {
            report.next = Some(cursor.encode());
            break;
        };

        cursor.advance(shard, next);
        for reviewed in steps {
            if mode == RewindMode::Apply && reviewed.verdict.is_ok() {
                unapplied.push(reviewed);
            } else {
                report.add(reviewed, mode);
            }
        }
    }

    // The cursor is already past this page.
    apply(admin, &bucket, cursor.undo_ms, unapplied, &mut report).await?;
    if report.next.is_none()
        && let Some(gap) = totals(admin, &bucket).await?.gap_at(cursor.to_ms, &times.setbacks)
    {
        let key = format!("{}*", request.prefix);
        report.keys.push(RewoundKey { key, action: RewindAction::Restore, bytes: 0, error: Some(gap) });
        report.counts.failed += 1;
    }
    report.progress = cursor.progress();
    Ok(report)
}

/// Checks that every shard can rewind to the time, so that a rewind which cannot finish changes nothing.
async fn begin(admin: &Admin, bucket: &Bucket, to: &str, times: &BucketTimes) -> Result<RewindCursor, AdminError> {
    let now_ms = if timestamp::parse_duration(to).is_some() { times.certain_ms()? } else { times.now_ms };
    let to_ms = timestamp::parse_past(to, now_ms).map_err(AdminError::invalid)?;
    let totals = totals(admin, bucket).await?;

    // The newest change may be dated in the future, or at a time to which no rewind is complete.
    let newest_ms = totals.latest_ms.max(totals.horizon_ms);
    let is_usable = newest_ms <= now_ms + LEAD_MAX_MS && totals.gap_at(newest_ms, &times.setbacks).is_none();
    let undo_ms = if is_usable { newest_ms } else { now_ms };

    // The clock of a shard's leader may be ahead of this one.
    if to_ms > now_ms.max(undo_ms) {
        return Err(AdminError::invalid(HistoryError::Future(timestamp::format_exact(to_ms))));
    }
    if to_ms < totals.horizon_ms {
        return Err(too_old(to_ms, totals.earliest_ms(require_window(bucket)?, now_ms)));
    }
    Ok(RewindCursor::new(bucket.id, to_ms, undo_ms))
}

fn resume(bucket: &Bucket, text: &str) -> Result<RewindCursor, AdminError> {
    require_window(bucket)?;
    let cursor = RewindCursor::decode(text).filter(|cursor| cursor.bucket == bucket.id);
    let expected = "the `next` of a response about this bucket";
    cursor.ok_or_else(|| InvalidInput::Value { what: "cursor".to_owned(), value: text.to_owned(), expected }.into())
}

fn too_old(to_ms: u64, earliest_ms: u64) -> AdminError {
    let to = timestamp::format_exact(to_ms);
    AdminError::conflict(HistoryError::TooOld { to, earliest: timestamp::format_exact(earliest_ms) })
}

async fn read_page(
    admin: &Admin,
    bucket: &Bucket,
    point: u64,
    query: RewindQuery,
    mode: RewindMode,
) -> Result<(RewindPlan, HashRange), AdminError> {
    let to_ms = query.to_ms;
    let mut response = None;
    if mode == RewindMode::Apply && bucket.ack() == AckMode::All {
        response = ask_shard(admin, bucket, point, HistoryQuery::DurablePlan(query.clone())).await?;
    }
    // A leader of 0.3.0 knows only the plain query, and does not wait for the data of a rewind anyway.
    holdfast_wire::needed_for_protocol!(5);
    if response.is_none() {
        response = ask_shard(admin, bucket, point, HistoryQuery::Plan(query)).await?;
    }

    match response {
        Some((HistoryResponse::Plan(plan), shard)) => Ok((plan, shard)),
        Some((HistoryResponse::TooOld { horizon_ms }, _)) => Err(too_old(to_ms, horizon_ms)),
        Some((HistoryResponse::Off, _)) => Err(AdminError::conflict(HistoryError::Off(bucket.name.to_string()))),
        _ => Err(OperationError::UnexpectedResponse.into()),
    }
}

/// Sends the steps to the shard of the first one, and then again those that a split has moved to another.
async fn apply(
    admin: &Admin,
    bucket: &Bucket,
    undo_ms: u64,
    mut open: Vec<ReviewedStep>,
    report: &mut RewindReport,
) -> Result<(), AdminError> {
    for attempt in 1..=SEND_ATTEMPTS {
        let Some(first) = open.first() else { break };
        let steps = open.iter().map(|reviewed| reviewed.planned.step.clone()).collect();
        let rewind = Rewind { bucket: bucket.id, undo_ms, steps };
        let reviews: Vec<_> = open.iter().map(ReviewedStep::access).collect();
        let write = if reviews.iter().any(Option::is_some) {
            Write::RestrictedRewind(rewind, reviews)
        } else {
            Write::Rewind(rewind)
        };

        let results = match admin.cluster.write(bucket, &first.planned.step.key, &write).await? {
            WriteOutcome::Deleted { keys, .. } if keys.len() == open.len() => keys,
            _ => return Err(OperationError::UnexpectedResponse.into()),
        };

        for (reviewed, result) in std::mem::take(&mut open).into_iter().zip(results) {
            match result {
                Err(Refusal::WrongShard) if attempt < SEND_ATTEMPTS => open.push(reviewed),
                Err(refusal) => {
                    report.add(ReviewedStep { verdict: Err(explain(refusal)), ..reviewed }, RewindMode::Apply)
                }
                Ok(_) => report.add(reviewed, RewindMode::Apply),
            }
        }
    }
    Ok(())
}
