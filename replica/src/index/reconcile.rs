//! Reconciles the buckets of the root group and the shards after a restore or salvage, which recovers each group from a
//! different point in time.
//!
//! Bucket IDs only increase. A bucket that a shard has and root lacks was therefore deleted if root has already
//! assigned its ID. Otherwise it was created after root's copy was taken. That never happens in a backup, which
//! copies root last, so a restore can treat each shard on its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;

use super::key::{self, Table};
use super::record::RootRecord;
use super::{Index, IndexError, apply};

/// Gives root the newest state of every bucket, and removes deleted buckets and their contents from the shards.
/// Idempotent and durable on return. No group may be running on the indexes.
pub fn reconcile_buckets(root: &Index, shards: &[Index], now_ms: u64) -> Result<(), IndexError> {
    let mut next = root.root().ok_or(IndexError::Corrupt { table: Table::Root as u8 })?.next_bucket;
    let live = live(root.buckets(), shards.iter().flat_map(Index::buckets), next);
    for replaced in root.buckets().iter().filter(|bucket| !live.contains_key(&bucket.id)) {
        root.edit(now_ms, |draft| {
            draft.remove(key::bucket(Table::Migrations, replaced.id));
            draft.remove_progress(replaced.id);
            draft.remove_bucket(replaced.id);
            Ok(())
        })?;
    }
    for shard in shards {
        next = next.max(drop_deleted_buckets(shard, |id| live.contains_key(&id), now_ms)?);
    }
    let next_bucket = live.keys().map(|id| BucketId(id.0 + 1)).fold(next, BucketId::max);
    root.edit(now_ms, |draft| {
        live.values().for_each(|bucket| draft.put_bucket((**bucket).clone()));
        draft.put_root(RootRecord { next_bucket, ..draft.root() });
        Ok(())
    })?;
    root.persist()
}

/// Removes the buckets that are not live from a shard, with their contents, and lets it accept those that are. Returns
/// an ID above those of all buckets that it has removed. No group may be running on the index.
pub fn drop_deleted_buckets(
    shard: &Index,
    is_live: impl Fn(BucketId) -> bool,
    now_ms: u64,
) -> Result<BucketId, IndexError> {
    let deleted: BTreeSet<_> = shard
        .buckets()
        .iter()
        .map(|bucket| bucket.id)
        .filter(|id| !is_live(*id) && !PlantedBug::DeletedBucketKept.is_planted())
        .collect();
    if !deleted.is_empty() {
        shard.remove_where(now_ms, |bucket, _| deleted.contains(&bucket), drop)?;
    }
    for id in deleted {
        shard.edit(now_ms, |draft| apply::offline::remove_bucket(draft, id))?;
    }
    let mut next = BucketId(0);
    for row in shard.reader().rows().under(&key::table(Table::Gone)) {
        let (suffix, _) = row?;
        let id = key::read_bucket(&suffix).ok_or(IndexError::Corrupt { table: Table::Gone as u8 })?;
        next = BucketId(id.0 + 1);
        // The deletion has not reached root. This row would make the shard reject the bucket forever.
        if is_live(id) {
            shard.edit(now_ms, |draft| {
                draft.remove(suffix.to_vec());
                Ok(())
            })?;
        }
    }
    Ok(next)
}

/// The newest copy of each bucket that is not known to be deleted. Root has assigned all IDs below `next`.
fn live(
    of_root: Vec<Arc<Bucket>>,
    of_shards: impl Iterator<Item = Arc<Bucket>>,
    next: BucketId,
) -> BTreeMap<BucketId, Arc<Bucket>> {
    let mut by_name: BTreeMap<_, _> = of_root.into_iter().map(|bucket| (bucket.name.clone(), bucket)).collect();
    for copy in of_shards {
        let newer = match by_name.get(&copy.name) {
            Some(known) if known.id == copy.id => copy.revision > known.revision,
            // A name is reused only after its bucket was deleted.
            known => copy.id >= next && known.is_none_or(|known| known.id < copy.id),
        };
        if newer {
            by_name.insert(copy.name.clone(), copy);
        }
    }
    by_name.into_values().map(|bucket| (bucket.id, bucket)).collect()
}
