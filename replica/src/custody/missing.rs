//! Identifies the objects whose blobs cannot be fetched. This scans the shard's index, so the result is cached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::scrub::UnreadableObject;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::Custody;
use super::wanted::RepairOutcome;
use crate::group::RaftGroup;
use crate::index::{BlobReference, Index};

/// A shard is scanned again after this many times the duration of its last scan, and at least the minimum.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// How long a request waits for a scan. A later request gets the result of a longer one.
const WAIT: Duration = Duration::from_millis(500);
/// The maximum number of objects reported per shard.
const LIMIT: usize = holdfast_wire::scrub::NAMED_PER_SHARD;
/// The same for the objects that hold up a handover, which are listed in one sentence.
const HANDOVER_LIMIT: usize = 10;

/// The scans of each shard, by the outcome of the blobs that they are for.
#[derive(Default)]
pub(super) struct MissingScanCache(Arc<Mutex<BTreeMap<(GroupId, RepairOutcome), MissingScan>>>);

#[derive(Default)]
struct MissingScan {
    /// When the next one may begin; `None` if there has been none.
    due: Option<Instant>,
    running: bool,
    /// The applied index before the scan.
    applied: u64,
    blobs: BTreeSet<BlobId>,
    objects: Vec<String>,
}

/// Describes some of the objects that reference one of `blobs`.
pub(super) async fn objects(custody: &Custody, group: &RaftGroup, blobs: BTreeSet<BlobId>) -> Vec<String> {
    let mut objects = scanned(custody, group, RepairOutcome::Failed, blobs).await;
    objects.truncate(HANDOVER_LIMIT);
    objects
}

/// Describes some of the objects, in all shards, whose data no node can supply or rebuild.
pub(crate) async fn lost_objects(custody: &Custody) -> Vec<String> {
    with_outcome(custody, RepairOutcome::Lost).await.into_iter().map(|object| object.name).collect()
}

/// As [`lost_objects`], followed by the objects that a silent node may still save.
pub(crate) async fn unreadable_objects(custody: &Custody) -> Vec<UnreadableObject> {
    join_all([RepairOutcome::Lost, RepairOutcome::Unreachable].map(|outcome| with_outcome(custody, outcome)))
        .await
        .concat()
}

async fn with_outcome(custody: &Custody, outcome: RepairOutcome) -> Vec<UnreadableObject> {
    let (groups, lost) = (custody.member.groups(), outcome == RepairOutcome::Lost);
    let scans = groups.iter().map(|group| async move {
        let names = scanned(custody, group, outcome, custody.repair.with_outcome(group.id(), outcome, LIMIT)).await;
        names.into_iter().map(|name| UnreadableObject { group: group.id(), name, lost }).collect::<Vec<_>>()
    });
    join_all(scans).await.concat()
}

async fn scanned(custody: &Custody, group: &RaftGroup, outcome: RepairOutcome, blobs: BTreeSet<BlobId>) -> Vec<String> {
    if blobs.is_empty() {
        return Vec::new();
    }
    let (key, cache, began) = ((group.id(), outcome), &custody.missing.0, Instant::now());
    let applied = group.applied();
    let due = {
        let mut cache = cache.lock();
        let scan = cache.entry(key).or_default();
        let is_current = scan.applied == applied && scan.blobs == blobs;
        let due = !scan.running && !is_current && scan.due.is_none_or(|due| due <= began);
        scan.running |= due;
        due
    };
    if due {
        let (index, cache, blobs) = (group.index().clone(), cache.clone(), blobs.clone());
        let scan = custody.lane.run(move || {
            let (started, objects) = (Instant::now(), describe(&index, &blobs));
            let due = Some(began + PAUSE_MIN.max(started.elapsed() * PAUSE_FACTOR));
            cache.lock().insert(key, MissingScan { due, running: false, applied, blobs, objects });
        });
        // The lane finishes the scan even if nobody waits for it.
        let _ = timeout(WAIT, scan).await;
    }
    // An earlier scan may name an object that has been saved since.
    let cache = cache.lock();
    cache.get(&key).filter(|scan| scan.blobs.is_subset(&blobs)).map(|scan| scan.objects.clone()).unwrap_or_default()
}

fn describe(index: &Index, blobs: &BTreeSet<BlobId>) -> Vec<String> {
    let names = match index.reader().names_of(blobs) {
        Ok(names) => names,
        Err(error) => return vec![format!("unknown objects ({error})")],
    };
    let describe = |reference: BlobReference| {
        let id = reference.bucket;
        reference.describe(&index.bucket(id).map_or_else(|| id.to_string(), |bucket| bucket.name.to_string()))
    };
    names.into_iter().take(LIMIT).map(describe).collect()
}
