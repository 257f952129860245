//! Reports the keys whose deleted objects this node has recently seen purged.

use holdfast_wire::deleted::{PurgedKeys, PurgedQuery};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::placement;

use crate::index::IndexError;
use crate::member::Member;

pub async fn find(member: &Member, query: PurgedQuery) -> Result<Vec<PurgedKeys>, IndexError> {
    let groups = member.groups();
    let view = member.view();
    let mut found = Vec::new();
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
            found.push(keys);
        }
        tokio::task::yield_now().await;
    }
    Ok(found)
}
