//! Restores objects of unversioned buckets that were recently deleted or overwritten.

pub mod command;
pub mod routes;

use futures::{StreamExt, stream};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{DeletedObject, DeletedPage, ListDeleted, Undelete};
use holdfast_wire::id::{ObjectKey, Seq};
use holdfast_wire::request::{Read, Refusal, Response, Write, WriteOutcome};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::text::timestamp;

/// The maximum number of objects that one request lists or restores.
pub const LIST_MAX: u32 = 10_000;
const VERSION: &str = "a version shown by --list, together with a single key";
/// The number of concurrent writes.
const CONCURRENCY: usize = 16;

/// The objects to restore: individual keys, or all deleted keys with a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UndeleteRequest {
    #[serde(default)]
    pub keys: Vec<String>,
    /// Restore the newest version of each key with this prefix, up to 10,000 keys.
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Undeleted {
    pub key: String,
    pub back: bool,
    /// The new version number, or the reason why the key was not restored.
    pub outcome: String,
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

/// Merges the pages of all shards, sorted by key and then newest first.
fn merged(pages: Vec<DeletedPage>) -> Vec<DeletedObject> {
    let mut all: Vec<_> = pages.into_iter().flat_map(|page| page.deleted).collect();
    all.sort_by(|a, b| a.key.cmp(&b.key).then(b.seq.cmp(&a.seq)));
    all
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
    limit: u32,
) -> Result<Vec<DeletedObject>, AdminError> {
    let list = ListDeleted { bucket: bucket.id, prefix: prefix.to_owned(), after, limit };
    let answers = admin.cluster.every_shard(&Read::Deleted(list)).await?;
    let pages = answers.into_iter().map(|answer| match answer {
        Response::Deleted(page) => Ok(*page),
        _ => Err(AdminError::from(OperationError::UnexpectedResponse)),
    });
    let mut all = merged(pages.collect::<Result<_, _>>()?);
    all.truncate(limit as usize);
    Ok(all)
}

/// Lists up to `limit` objects that can be restored. `after` is the key and version after which to continue.
pub async fn deleted(
    admin: &Admin,
    name: &str,
    prefix: &str,
    after: Option<(String, String)>,
    limit: u32,
) -> Result<Vec<DeletedView>, AdminError> {
    let bucket = admin.bucket(name).await?;
    let behind = |(key, version): (String, String)| match version.parse::<Seq>() {
        Ok(seq) => Ok((key, seq)),
        Err(_) => Err(invalid("after-version", &version, "a version shown in the list")),
    };
    let kept = retained(admin, &bucket, prefix, after.map(behind).transpose()?, limit.min(LIST_MAX)).await?;
    Ok(kept.into_iter().map(view).collect())
}

pub async fn undelete(admin: &Admin, name: &str, spec: &UndeleteRequest) -> Result<Vec<Undeleted>, AdminError> {
    let bucket = admin.bucket(name).await?;
    let version = match &spec.version {
        None => None,
        Some(text) if spec.keys.len() == 1 && spec.prefix.is_none() => {
            Some(text.parse::<Seq>().map_err(|_| invalid("version", text, VERSION))?)
        }
        Some(text) => return Err(invalid("version", text, VERSION)),
    };
    let mut wanted: Vec<(String, Option<Seq>)> = spec.keys.iter().map(|key| (key.clone(), version)).collect();
    if let Some(prefix) = &spec.prefix {
        let kept = retained(admin, &bucket, prefix, None, LIST_MAX).await?;
        wanted.extend(newest(kept, spec.replace));
    }
    if wanted.len() > LIST_MAX as usize {
        return Err(invalid("keys", &format!("{} keys", wanted.len()), "at most 10000 at once"));
    }
    let work = wanted.into_iter().map(|(key, seq)| restore(admin, &bucket, key, seq, spec.replace));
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
            (false, "the key has a current object: use --replace to overwrite it".to_owned())
        }
        Err(OperationError::Write(refusal)) => (false, refusal.to_string()),
        Err(error) => return Err(error.into()),
    };
    Ok(Undeleted { key: name, back, outcome })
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
    fn the_newest_version_of_each_deleted_key_is_restored() {
        let page = |deleted| DeletedPage { deleted, more: false };
        let kept = merged(vec![
            page(vec![gone("a", 9, false), gone("a", 4, false), gone("c", 3, true)]),
            page(vec![gone("b", 5, false)]),
        ]);
        let keys = |found: Vec<(String, Option<Seq>)>| {
            found.into_iter().map(|(key, seq)| format!("{key}{}", seq.unwrap().index)).collect::<Vec<_>>()
        };
        assert_eq!(keys(newest(kept.clone(), false)), ["a9", "b5"]);
        assert_eq!(keys(newest(kept, true)), ["a9", "b5", "c3"]);
    }
}
