//! Restores objects of unversioned buckets that were recently deleted or overwritten.

pub mod command;
mod purged;
pub mod routes;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{DeletedObject, DeletedPage, ListDeleted, PurgedKeys, Undelete};
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::request::{Read, Refusal, Response, Write, WriteOutcome};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::purged::PurgedView;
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
fn newest(kept: Vec<DeletedObject>, replace: bool) -> Vec<(String, Option<Seq>)> {
    let mut wanted: Vec<(String, Option<Seq>)> = Vec::new();
    for found in kept {
        let another = wanted.last().is_none_or(|(key, _)| *key != found.key);
        if another && (replace || !found.covered) {
            wanted.push((found.key, Some(found.seq)));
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

    let mut results = Vec::new();
    if span.after.is_none() {
        let named = spec.keys.iter().map(|key| (key.clone(), version)).collect();
        results = restore_all(admin, &bucket, named, spec.replace).await?;
        explain_missing(admin, &bucket, &mut results).await;
    }
    if let Some(prefix) = &spec.prefix {
        let done = restore_prefix(admin, &bucket, prefix, spec, &span, &mut results).await?;
        // Purges are looked up last, because they go on during the restore.
        let mut lost = purged::find(admin, &bucket, prefix).await.unwrap_or_else(|error| {
            let outcome = format!("it is unknown whether objects with this prefix are gone: {error}");
            results.push(Undeleted { key: prefix.clone(), outcome, ..Default::default() });
            Vec::new()
        });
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

fn purged_result(PurgedView { key, outcome, .. }: PurgedView) -> Undeleted {
    Undeleted { key, outcome, purged: true, ..Default::default() }
}

/// Says which of the keys without a retained object were purged early. They have failed in any case.
async fn explain_missing(admin: &Admin, bucket: &Bucket, results: &mut [Undeleted]) {
    let not_kept = Refusal::NotKept.to_string();
    if results.iter().all(|result| result.outcome != not_kept) {
        return;
    }
    let Ok(mut lost) = purged::find(admin, bucket, "").await else { return };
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
    admin: &Admin,
    bucket: &Bucket,
    prefix: &str,
    spec: &UndeleteRequest,
    span: &RestoreSpan,
    results: &mut Vec<Undeleted>,
) -> Result<HandledSpan, AdminError> {
    let mut page = retained(admin, bucket, prefix, span.after.clone().map(after_all_versions)).await?;
    let mut done = HandledSpan { after: span.after.clone(), ..HandledSpan::default() };
    // The previous step saw more objects, so they may all have expired since.
    if span.after.is_some() && page.deleted.is_empty() {
        done.oldest_ms = Some(0);
    }

    let began = Instant::now();
    let is_over = |count: usize| count >= LIST_MAX as usize || span.is_step && began.elapsed() >= STEP_DURATION;
    let named: BTreeSet<&String> = spec.keys.iter().collect();
    loop {
        let after = page.deleted.last().filter(|_| page.more).map(|last| last.key.clone());
        let latest = page.deleted.chunk_by(|a, b| a.key == b.key).map(|versions| &versions[0]);
        let times = latest.filter(|found| !found.covered).map(|found| found.since_ms);
        done.oldest_ms = times.chain(done.oldest_ms).min();

        let mut wanted = newest(page.deleted, spec.replace);
        wanted.retain(|(key, _)| !named.contains(key));

        for (number, batch) in wanted.chunks(4 * CONCURRENCY).enumerate() {
            if number > 0 && is_over(results.len()) {
                return Ok(HandledSpan { end: results.last().map(|last| last.key.clone()), ..done });
            }
            results.extend(restore_all(admin, bucket, batch.to_vec(), spec.replace).await?);
        }
        if after.is_none() || is_over(results.len()) {
            return Ok(HandledSpan { end: after, ..done });
        }
        page = retained(admin, bucket, prefix, after.map(after_all_versions)).await?;
    }
}

async fn restore_all(
    admin: &Admin,
    bucket: &Bucket,
    wanted: Vec<(String, Option<Seq>)>,
    replace: bool,
) -> Result<Vec<Undeleted>, AdminError> {
    let work = wanted.into_iter().map(|(key, seq)| restore(admin, bucket, key, seq, replace));
    stream::iter(work).buffered(CONCURRENCY).collect::<Vec<_>>().await.into_iter().collect()
}

async fn restore(
    admin: &Admin,
    bucket: &Bucket,
    name: String,
    seq: Option<Seq>,
    replace: bool,
) -> Result<Undeleted, AdminError> {
    let key: ObjectKey = name.clone().try_into().map_err(|_| invalid("key", &name, "1 to 1024 bytes"))?;
    let write = Write::Undelete(Undelete { bucket: bucket.id, key: key.clone(), seq, replace });
    let (back, outcome) = match admin.cluster.write(bucket, &key, &write).await {
        Ok(WriteOutcome::Stored { seq, .. }) => (true, seq.to_string()),
        Ok(_) => return Err(OperationError::UnexpectedResponse.into()),
        Err(OperationError::Write(Refusal::InTheWay)) => {
            (false, "the key has a current object or a newer version: use --replace to overwrite it".to_owned())
        }
        Err(OperationError::Write(refusal)) => (false, refusal.to_string()),
        Err(error) => return Err(error.into()),
    };
    Ok(Undeleted { key: name, back, outcome, ..Default::default() })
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
        let keys = |found: Vec<(String, Option<Seq>)>| {
            found.into_iter().map(|(key, seq)| format!("{key}{}", seq.unwrap().index)).collect::<Vec<_>>()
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
