//! Identifies the objects whose blobs cannot be fetched. This scans the shard's index, so the result is cached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::id::{BlobId, GroupId};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::Custody;
use crate::group::RaftGroup;
use crate::index::{BlobReference, Index, ReferenceKind};

/// The minimum interval between scans of one shard.
const SCAN_INTERVAL: Duration = Duration::from_secs(15);
/// How long a request waits for a scan. A later request gets the result of a longer one.
const WAIT: Duration = Duration::from_millis(500);
/// The maximum number of objects reported per shard.
const LIMIT: usize = 10;

#[derive(Default)]
pub(super) struct MissingScanCache {
    failing: MissingScans,
    /// Kept apart, because a blob that fails to be fetched need not be lost.
    lost: MissingScans,
}

type MissingScans = Arc<Mutex<BTreeMap<GroupId, MissingScan>>>;

#[derive(Default)]
struct MissingScan {
    /// When it began; `None` if there has been none.
    began: Option<Instant>,
    running: bool,
    objects: Vec<String>,
}

/// Describes some of the objects that reference one of `blobs`.
pub(super) async fn objects(custody: &Custody, group: &RaftGroup, blobs: BTreeSet<BlobId>) -> Vec<String> {
    scanned(custody, &custody.missing.failing, group, blobs).await
}

/// Describes some of the objects, in all shards, whose data no node can supply or rebuild.
pub(crate) async fn lost_objects(custody: &Custody) -> Vec<String> {
    let groups = custody.member.groups();
    let scans = groups.iter().map(|group| {
        scanned(custody, &custody.missing.lost, group, custody.repair.lost(group.id()).into_iter().collect())
    });
    join_all(scans).await.concat()
}

async fn scanned(custody: &Custody, cache: &MissingScans, group: &RaftGroup, blobs: BTreeSet<BlobId>) -> Vec<String> {
    if blobs.is_empty() {
        return Vec::new();
    }
    let id = group.id();
    let due = {
        let mut cache = cache.lock();
        let scan = cache.entry(id).or_default();
        let due = !scan.running && scan.began.is_none_or(|began| began.elapsed() >= SCAN_INTERVAL);
        if due {
            (scan.began, scan.running) = (Some(Instant::now()), true);
        }
        due
    };
    if due {
        let (index, cache) = (group.index().clone(), cache.clone());
        let scan = custody.lane.run(move || {
            let objects = describe(&index, &blobs);
            cache.lock().entry(id).and_modify(|scan| (scan.running, scan.objects) = (false, objects));
        });
        // The lane finishes the scan even if nobody waits for it.
        let _ = timeout(WAIT, scan).await;
    }
    cache.lock().get(&id).map(|scan| scan.objects.clone()).unwrap_or_default()
}

fn describe(index: &Index, blobs: &BTreeSet<BlobId>) -> Vec<String> {
    let names = match index.reader().names_of(blobs) {
        Ok(names) => names,
        Err(error) => return vec![format!("unknown objects ({error})")],
    };
    let describe = |BlobReference { bucket, key, named }| {
        let detail = match named {
            ReferenceKind::Version(summary) if summary.versioned => format!(" (version {})", summary.version()),
            ReferenceKind::Version(_) => String::new(),
            ReferenceKind::Deleted(_) => " (deleted, kept for `undelete`)".to_owned(),
            ReferenceKind::Upload(_) => " (open multipart upload)".to_owned(),
        };
        let bucket = index.bucket(bucket).map_or_else(|| bucket.to_string(), |bucket| bucket.name.to_string());
        // Keys may contain control characters, and this text ends up on terminals.
        format!("s3://{bucket}/{}{detail}", key.as_str().escape_debug())
    };
    names.into_iter().take(LIMIT).map(describe).collect()
}
