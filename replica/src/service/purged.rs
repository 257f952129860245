//! Reports the keys whose deleted objects this node has recently seen purged.

use holdfast_wire::deleted::{PurgeReport, PurgedQuery};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::placement;
use holdfast_wire::trailing::TrailingField;

use crate::index::IndexError;
use crate::member::Member;

pub async fn find(member: &Member, query: PurgedQuery) -> Result<PurgeReport, IndexError> {
    let groups = member.groups();
    let view = member.view();
    let mut gaps = Vec::new();
    // A replica that awaits its first snapshot has no gap yet, but does not know the bucket either.
    for group in groups.iter().filter(|group| group.index().bucket(query.bucket).is_some()) {
        gaps.push((group.id(), group.index().purge_gap(member.now_ms())?));
    }

    let mut found = PurgeReport { keys: Vec::new(), gaps: TrailingField(Some(gaps)) };
    // All groups share one engine, which also has the notes of the shards that have moved away.
    let Some((index, bucket)) = groups.iter().find_map(|it| Some((it.index(), it.index().bucket(query.bucket)?)))
    else {
        return Ok(found);
    };

    for place in &view.map().groups {
        for mut keys in index.purged_keys(place.group, &query, member.now_ms())? {
            // The key may have been written again since.
            if keys.is_one_key()
                && !keys.covered
                && let Ok(key) = keys.first.parse::<ObjectKey>()
                && let Some(shard) = view.shard_of(placement::hash(bucket.id, bucket.placement, &key))
                && let Ok(group) = member.group(shard)
            {
                keys.covered = group.index().object(bucket.id, &key)?.is_some();
            }
            found.keys.push(keys);
        }
        tokio::task::yield_now().await;
    }
    Ok(found)
}
