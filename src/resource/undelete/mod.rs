//! Restores objects that were recently deleted or overwritten.

pub mod command;
mod prefix;
mod purged;
mod restore;
pub mod routes;

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{DeletedObject, DeletedPage, ListDeleted, PurgedKeys};
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::id::Seq;
use holdfast_wire::request::{Read, Refusal, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use self::prefix::PrefixScan;
use self::purged::PurgedView;
use self::restore::{Choice, READ_WAIT, Restorer};
use super::history;
use super::history::check::RestoreCheck;
use super::history::times::BucketTimes;
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::text::timestamp;

/// The maximum number of objects that one request lists or restores.
pub const LIST_MAX: u32 = 10_000;
const VERSION: &str = "a version shown by --list, together with a single key";
/// The number of concurrent writes.
const CONCURRENCY: usize = 16;
/// The bounds on the number of objects that one read takes from a shard. Within them, the shards share [`LIST_MAX`].
const SHARD_PAGE_MIN: u32 = 50;
const SHARD_PAGE_MAX: u32 = 1000;
/// An expired object counts as part of the deletion that is undone if it was removed at most this long before the rest.
const SAME_DELETION_MS: u64 = 60_000;
/// How long a step restores objects. It is well below the timeout of a client.
const STEP_DURATION: Duration = Duration::from_secs(2);
/// Separates the start of a restore from the writes before and after it, whose leaders' clocks differ a little.
const START_MARGIN: Duration = Duration::from_millis(500);
const CONTINUE: &str = "the keys after this one were not attempted: repeat the request with this key as `after`";

/// The objects to restore: individual keys, or all deleted keys with a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UndeleteRequest {
    #[serde(default)]
    pub keys: Vec<String>,
    /// Restore the newest version of each key with this prefix. After about 10,000 keys, the response ends with `more`.
    #[serde(default)]
    pub prefix: Option<String>,
    /// Restore this version, as shown in the list. It requires exactly one key.
    #[serde(default)]
    pub version: Option<String>,
    /// Overwrite the current object, if there is one.
    #[serde(default)]
    pub replace: bool,
}

/// A deleted or overwritten object that can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedView {
    pub key: String,
    pub version: String,
    pub bytes: u64,
    /// The time of the write, in RFC 3339.
    pub written: String,
    /// The time at which it was deleted or overwritten, in RFC 3339.
    pub gone: String,
    /// `deleted`, `overwritten`, or `expired` by a lifecycle rule.
    pub why: String,
    /// Whether the key currently has another object.
    pub replaced: bool,
}

/// The result of restoring one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Undeleted {
    pub key: String,
    pub back: bool,
    /// The new version number, or the reason why the key was not restored.
    pub outcome: String,
    /// Whether this is a key, or the start of a range of keys, that was purged early or has just expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub purged: bool,
    /// Whether the nodes are still reading the object's data. Request this key again to restore it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pending: bool,
    /// The version to request for a pending key, because a write in the meantime changes which one is the newest.
    /// Without it, the key needs no `replace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Marks a last entry that is no result: the keys after `key` were not attempted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more: bool,
}

/// The part of a prefix that one request restores.
pub struct RestoreSpan {
    /// The key after which to continue. The named keys are then not restored again.
    pub after: Option<String>,
    /// Whether to respond after a few seconds.
    pub is_step: bool,
    /// Whether the client requests [pending](Undeleted::pending) keys again. Those of 0.3.0 do not.
    pub repeats_pending: bool,
    /// The [`RestoreStart`] of an interrupted restore.
    pub started: Option<String>,
}

/// The time at which a restore begins. With it, a repeated request does not replace a key twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreStart {
    /// In RFC 3339.
    pub started: String,
}

/// The part of a prefix that one request has handled.
#[derive(Default)]
struct HandledSpan {
    after: Option<String>,
    /// The key after which to continue; `None` at the end of the prefix.
    end: Option<String>,
    /// The earliest time at which one of the objects to restore was removed.
    oldest_ms: Option<u64>,
}

impl HandledSpan {
    /// Whether this request has to report the loss of `keys`.
    fn lacks(&self, keys: &PurgedKeys) -> bool {
        let reaches = |key: &String| self.end.as_ref().is_none_or(|end| key <= end);
        if Some(&keys.last) <= self.after.as_ref() {
            return false;
        }
        if keys.expired {
            return reaches(&keys.first) && self.oldest_ms.is_some_and(|ms| ms <= keys.since_ms + SAME_DELETION_MS);
        }
        reaches(&keys.last)
    }
}

fn view(found: DeletedObject) -> DeletedView {
    DeletedView {
        key: found.key,
        version: found.seq.to_string(),
        bytes: found.size,
        written: timestamp::format(found.modified_ms),
        gone: timestamp::format(found.since_ms),
        why: found.why.as_str().to_owned(),
        replaced: found.covered,
    }
}

fn invalid(what: &str, value: &str, expected: &'static str) -> AdminError {
    InvalidInput::Value { what: what.to_owned(), value: value.to_owned(), expected }.into()
}

/// Merges the pages of all shards, sorted by key and then newest first. The result ends with the first page that has a
/// successor, because that shard may have keys that precede the rest.
fn merged(pages: Vec<DeletedPage>) -> DeletedPage {
    let end = pages.iter().filter(|page| page.more).filter_map(|page| Some(page.deleted.last()?.key.clone())).min();
    let mut deleted: Vec<_> = pages.into_iter().flat_map(|page| page.deleted).collect();
    deleted.retain(|found| end.as_ref().is_none_or(|end| found.key <= *end));
    deleted.sort_by(|a, b| a.key.cmp(&b.key).then(b.seq.cmp(&a.seq)));
    DeletedPage { deleted, more: end.is_some() }
}

/// The newest version of each key. Keys that have a current object are included only with `replace`.
fn newest(kept: Vec<DeletedObject>, replace: bool) -> Vec<(String, Seq)> {
    let mut wanted: Vec<(String, Seq)> = Vec::new();
    for found in kept {
        let another = wanted.last().is_none_or(|(key, _)| *key != found.key);
        if another && (replace || !found.covered) {
            wanted.push((found.key, found.seq));
        }
    }
    wanted
}

async fn retained(
    admin: &Admin,
    bucket: &Bucket,
    prefix: &str,
    after: Option<(String, Seq)>,
) -> Result<DeletedPage, AdminError> {
    let shards = admin.cluster.known_view()?.map().shards().count().max(1) as u32;
    let limit = (LIST_MAX / shards).clamp(SHARD_PAGE_MIN, SHARD_PAGE_MAX);
    let list = ListDeleted { bucket: bucket.id, prefix: prefix.to_owned(), after, limit };
    let answers = admin.cluster.every_shard(&Read::Deleted(list)).await?;
    let pages = answers.into_iter().map(|answer| match answer {
        Response::Deleted(page) => Ok(*page),
        _ => Err(AdminError::from(OperationError::UnexpectedResponse)),
    });
    Ok(merged(pages.collect::<Result<_, _>>()?))
}

/// Lists up to `limit` objects that can be restored. `after` is the key and version after which to continue.
pub async fn deleted(
    admin: &Admin,
    name: &str,
    prefix: &str,
    after: Option<(String, Option<String>)>,
    limit: u32,
) -> Result<Vec<DeletedView>, AdminError> {
    let bucket = admin.bucket(name).await?;
    let behind = |(key, version): (String, Option<String>)| match version {
        None => Ok(after_all_versions(key)),
        Some(version) => match version.parse() {
            Ok(seq) => Ok((key, seq)),
            Err(_) => Err(invalid("after-version", &version, "a version shown in the list")),
        },
    };
    let mut after = after.map(behind).transpose()?;
    let limit = limit.min(LIST_MAX) as usize;

    let mut listed = Vec::new();
    loop {
        let page = retained(admin, &bucket, prefix, after).await?;
        after = page.deleted.last().map(|last| (last.key.clone(), last.seq));
        listed.extend(page.deleted.into_iter().take(limit - listed.len()).map(view));
        if !page.more || listed.len() == limit {
            return Ok(listed);
        }
    }
}

/// Versions are listed newest first, and no object has the lowest sequence number.
fn after_all_versions(key: String) -> (String, Seq) {
    (key, Seq::default())
}

pub async fn start(admin: &Admin, name: &str) -> Result<RestoreStart, AdminError> {
    let bucket = admin.bucket(name).await?;
    let now_ms = BucketTimes::read(admin, &bucket).await?.certain_ms()?;
    sleep(2 * START_MARGIN).await;
    Ok(RestoreStart { started: timestamp::format_exact(now_ms + START_MARGIN.as_millis() as u64) })
}

pub async fn undelete(
    admin: &Admin,
    name: &str,
    spec: &UndeleteRequest,
    span: RestoreSpan,
) -> Result<Vec<Undeleted>, AdminError> {
    let bucket = admin.bucket(name).await?;
    let version = match &spec.version {
        None => None,
        Some(text) if spec.keys.len() == 1 && spec.prefix.is_none() => {
            Some(text.parse::<Seq>().map_err(|_| invalid("version", text, VERSION))?)
        }
        Some(text) => return Err(invalid("version", text, VERSION)),
    };
    if spec.keys.len() > LIST_MAX as usize {
        return Err(invalid("keys", &format!("{} keys", spec.keys.len()), "at most 10000 at once"));
    }
    if let (Some(after), None) = (&span.after, &spec.prefix) {
        return Err(invalid("after", after, "a key, together with a prefix"));
    }

    let needs_time = bucket.configuration.lifecycle.is_some() || span.started.is_some();
    let times = if needs_time { Some(BucketTimes::read(admin, &bucket).await) } else { None };
    // Named keys do not depend on other shards, and make do with an estimate of the time.
    let times = times.filter(|times| times.is_ok() || spec.prefix.is_some()).transpose()?;
    let now_ms = times.map_or_else(|| admin.seams.clock.unix_millis(), |times| times.now_ms);
    let restorer = Restorer {
        check: RestoreCheck::new(admin, &bucket, now_ms)?,
        replace: spec.replace,
        started_ms: span.started.as_deref().map(|text| parse_start(text, now_ms)).transpose()?,
        repeats_pending: span.repeats_pending,
        wait_until: Instant::now() + READ_WAIT,
    };

    let mut results = Vec::new();
    if span.after.is_none() {
        let choice = version.map_or(Choice::Newest, Choice::Retained);
        results = restorer.restore_named(&spec.keys, choice).await?;
        explain_missing(admin, &bucket, &mut results).await;
    }
    if let Some(prefix) = &spec.prefix {
        let history = match HistoryWindow::of(&bucket) {
            Some(_) => Some(history::totals(admin, &bucket).await?),
            None => None,
        };
        let scan = PrefixScan { restorer: &restorer, prefix, horizon_ms: history.map(|history| history.horizon_ms) };
        let done = restore_prefix(&scan, spec, &span, &mut results).await?;

        // Purges are looked up last, because they go on during the restore.
        let (doubt, mut lost) = match purged::find(admin, &bucket, prefix).await {
            Ok(purges) => (purges.doubt(&bucket, done.oldest_ms).filter(|_| done.end.is_none()), purges.keys),
            Err(error) => {
                (Some(format!("it is unknown whether objects with this prefix are gone: {error}")), Vec::new())
            }
        };
        let gap = history.filter(|_| done.end.is_none()).and_then(|history| history.gap_at(history.horizon_ms, &[]));
        results.extend(doubt.or(gap).map(|outcome| Undeleted { key: prefix.clone(), outcome, ..Default::default() }));

        let handled: BTreeSet<&String> = results.iter().map(|result| &result.key).chain(&spec.keys).collect();
        lost.retain(|keys| {
            done.lacks(keys) && (spec.replace || !keys.covered) && !(keys.is_one_key() && handled.contains(&keys.first))
        });
        results.extend(lost.iter().map(|keys| purged_result(PurgedView::of(keys, prefix))));
        results.extend(done.end.map(|key| Undeleted {
            key,
            outcome: CONTINUE.to_owned(),
            more: true,
            ..Default::default()
        }));
    }
    Ok(results)
}

/// Refuses an age, and a time in the future, since neither shows which keys the interrupted restore has written.
fn parse_start(text: &str, now_ms: u64) -> Result<u64, AdminError> {
    let started_ms = timestamp::parse_past(text, now_ms).map_err(AdminError::invalid)?;
    if timestamp::parse_duration(text).is_some() || started_ms > now_ms {
        return Err(invalid("started", text, "the past time that the interrupted restore has printed"));
    }
    Ok(started_ms)
}

fn purged_result(PurgedView { key, outcome, .. }: PurgedView) -> Undeleted {
    Undeleted { key, outcome, purged: true, ..Default::default() }
}

/// Says which of the keys without a retained object were purged early. They have failed in any case.
async fn explain_missing(admin: &Admin, bucket: &Bucket, results: &mut [Undeleted]) {
    let not_kept = Refusal::NotKept.to_string();
    if results.iter().all(|result| result.outcome != not_kept) {
        return;
    }
    let Ok(mut lost) = purged::find(admin, bucket, "").await.map(|purges| purges.keys) else { return };
    lost.retain(|keys| !keys.expired);

    let ranges: Vec<_> = lost.iter().filter(|keys| !keys.is_one_key()).collect();
    for result in results.iter_mut().filter(|result| result.outcome == not_kept) {
        if let Ok(at) = lost.binary_search_by_key(&(&result.key, &result.key), |keys| (&keys.first, &keys.last)) {
            *result = purged_result(PurgedView::of(&lost[at], ""));
        } else if ranges.iter().any(|keys| keys.contains(&result.key)) {
            result.outcome += "; it may have been purged early to free disk space";
        }
    }
}

/// Adds to `results`, and returns how far it got.
async fn restore_prefix(
    scan: &PrefixScan<'_>,
    spec: &UndeleteRequest,
    span: &RestoreSpan,
    results: &mut Vec<Undeleted>,
) -> Result<HandledSpan, AdminError> {
    let mut done = HandledSpan { after: span.after.clone(), end: span.after.clone(), oldest_ms: None };
    let began = Instant::now();
    let is_over = |count: usize| count >= LIST_MAX as usize || span.is_step && began.elapsed() >= STEP_DURATION;
    let named: BTreeSet<&String> = spec.keys.iter().collect();
    loop {
        let mut page = scan.page(done.end.clone()).await?;
        done.oldest_ms = page.oldest_ms.into_iter().chain(done.oldest_ms).min();
        page.wanted.retain(|(key, _)| !named.contains(key));

        for (number, batch) in page.wanted.chunks(4 * CONCURRENCY).enumerate() {
            if number > 0 && is_over(results.len()) {
                return Ok(done);
            }
            results.extend(scan.restorer.restore_all(batch.to_vec()).await?);
            done.end = batch.last().map(|(key, _)| key.clone());
        }
        done.end = page.end;
        if done.end.is_none() || is_over(results.len()) {
            return Ok(done);
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::deleted::DeletionCause;
    use holdfast_wire::id::GroupId;

    use super::*;

    fn gone(key: &str, index: u64, covered: bool) -> DeletedObject {
        DeletedObject {
            key: key.to_owned(),
            seq: Seq { group: GroupId(1), index },
            size: 1,
            etag: "e".to_owned(),
            modified_ms: 1,
            since_ms: 2,
            why: DeletionCause::Deleted,
            covered,
        }
    }

    #[test]
    fn a_merged_page_ends_before_the_keys_that_a_shard_has_not_listed_yet() {
        let page = |keys: [&str; 2], more| DeletedPage { deleted: keys.map(|key| gone(key, 1, false)).into(), more };
        let merged = merged(vec![page(["a", "d"], true), page(["b", "f"], true), page(["c", "e"], false)]);
        assert!(merged.more && merged.deleted.iter().map(|found| &found.key).eq(["a", "b", "c", "d"]));
    }

    #[test]
    fn the_newest_version_of_each_deleted_key_is_restored() {
        let page = |deleted| DeletedPage { deleted, more: false };
        let kept = merged(vec![
            page(vec![gone("a", 9, false), gone("a", 4, false), gone("c", 3, true)]),
            page(vec![gone("b", 5, false)]),
        ])
        .deleted;
        let keys = |found: Vec<(String, Seq)>| {
            found.into_iter().map(|(key, seq)| format!("{key}{}", seq.index)).collect::<Vec<_>>()
        };
        assert_eq!(keys(newest(kept.clone(), false)), ["a9", "b5"]);
        assert_eq!(keys(newest(kept, true)), ["a9", "b5", "c3"]);
    }

    #[test]
    fn expired_keys_are_a_loss_only_if_they_were_deleted_with_the_restored_ones() {
        let keys =
            PurgedKeys { first: "a".into(), last: "c".into(), since_ms: 5, covered: false, count: 3, expired: true };
        let span = |oldest_ms| HandledSpan { oldest_ms, ..HandledSpan::default() };
        assert!(span(Some(5 + SAME_DELETION_MS)).lacks(&keys));
        assert!(!span(Some(6 + SAME_DELETION_MS)).lacks(&keys));
        assert!(!span(None).lacks(&keys));
        assert!(span(None).lacks(&PurgedKeys { expired: false, ..keys }));
    }
}
