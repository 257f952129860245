//! Finds the objects that were purged within the undelete window, because space was short, or have just expired.

use std::collections::BTreeMap;

use futures::future::join_all;
use holdfast_replica::protocol::PURGED;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::deleted::{PurgeGap, PurgedKeys, PurgedQuery};
use holdfast_wire::history::HistoryWindow;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::admin::{Admin, AdminError};
use crate::cluster::{OperationError, READ_TIMEOUT};
use crate::text::timestamp;

/// A key, or some of the keys in a range, whose objects can no longer be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PurgedView {
    /// The key, or the start of the range.
    pub key: String,
    /// Whether other objects have taken their place.
    pub replaced: bool,
    /// What is known about the loss.
    pub outcome: String,
}

impl PurgedView {
    /// It names no key outside `prefix`, which may be all that the caller is allowed to list.
    pub(super) fn of(keys: &PurgedKeys, prefix: &str) -> Self {
        let PurgedKeys { first, last, count, .. } = keys;
        let time = timestamp::format(keys.since_ms);
        let outcome = if keys.expired && keys.is_one_key() {
            format!("its undelete window has ended; it was removed at {time}")
        } else if keys.expired {
            format!(
                "keys from here on that were removed by {time} may be gone, because their undelete window has ended"
            )
        } else if keys.is_one_key() {
            format!("purged early to free disk space; it was removed at {time}")
        } else if first.starts_with(prefix) && last.starts_with(prefix) {
            format!(
                "up to {count} keys from here to \"{last}\", removed by {time}, were purged early to free disk space"
            )
        } else {
            format!("keys from here on that were removed by {time} may have been purged early to free disk space")
        };
        Self { key: first.as_str().max(prefix).to_owned(), replaced: keys.covered, outcome }
    }
}

pub async fn list(admin: &Admin, name: &str, prefix: &str) -> Result<Vec<PurgedView>, AdminError> {
    let bucket = admin.bucket(name).await?;
    let purges = find(admin, &bucket, prefix).await?;

    let doubt =
        purges.doubt(&bucket, None).map(|outcome| PurgedView { key: format!("{prefix}*"), replaced: false, outcome });
    let known = purges.keys.iter().filter(|keys| !keys.expired).map(|keys| PurgedView::of(keys, prefix));
    Ok(doubt.into_iter().chain(known).collect())
}

/// What all nodes together know.
pub(super) struct Purges {
    pub keys: Vec<PurgedKeys>,
    /// The latest gap that all replicas of some shard have.
    gap: Option<PurgeGap>,
}

impl Purges {
    /// The reason why more keys may be gone. `oldest_ms` is the earliest removal among the objects that were restored.
    pub fn doubt(&self, bucket: &Bucket, oldest_ms: Option<u64>) -> Option<String> {
        // A history is never purged early.
        let gap = self.gap.filter(|gap| gap.until_ms > bucket.created_ms && HistoryWindow::of(bucket).is_none())?;
        (gap.is_recent || oldest_ms.is_some_and(|oldest_ms| oldest_ms < gap.until_ms)).then(|| {
            format!(
                "it is unknown whether objects with this prefix were purged before {}, when a shard was restored or \
                 moved to other nodes",
                timestamp::format(gap.until_ms)
            )
        })
    }
}

/// Queries all live nodes, because a shard's leader may have received its copy after a purge. Every leader must respond.
pub(super) async fn find(admin: &Admin, bucket: &Bucket, prefix: &str) -> Result<Purges, AdminError> {
    let view = admin.cluster.known_view()?;
    let query = &PurgedQuery { bucket: bucket.id, prefix: prefix.to_owned() };
    let leaders: Vec<_> = view.map().shards().filter_map(|place| Some(view.leader(place.group)?.node)).collect();
    let nodes = view.nodes().filter(|node| node.alive(Instant::now()) || leaders.contains(&node.link.node));
    let nodes: Vec<_> = nodes.map(|node| node.link.node).collect();
    let calls = nodes.iter().map(|node| admin.cluster.call(*node, PURGED, query, READ_TIMEOUT));
    let responses = join_all(calls).await;

    let mut found = Vec::new();
    let mut gaps = BTreeMap::new();
    for (node, response) in nodes.into_iter().zip(responses) {
        match response {
            Ok(report) => {
                found.extend(report.keys);
                for (shard, gap) in report.gaps.0.unwrap_or_default() {
                    let shortest = gaps.entry(shard).or_insert(gap);
                    *shortest = gap.min(*shortest);
                }
            }
            Err(error) if leaders.contains(&node) => {
                let reason = format!("node {node} has not reported whether objects were purged early: {error}");
                return Err(OperationError::Unanswered(reason).into());
            }
            Err(_) => {}
        }
    }

    // The newest note about a key counts.
    found.sort_by(|a, b| b.cmp(a));
    found.dedup_by(|a, b| {
        a.first == b.first && a.last == b.last && (a.is_one_key() || a.covered == b.covered && a.expired == b.expired)
    });
    found.reverse();
    let gap = view.map().shards().filter_map(|place| *gaps.get(&place.group)?).max();
    Ok(Purges { keys: found, gap })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_reveals_no_key_outside_the_prefix() {
        let keys = PurgedKeys {
            first: "a/x".into(),
            last: "c/y".into(),
            since_ms: 0,
            covered: false,
            count: 7,
            expired: false,
        };
        assert!(PurgedView::of(&keys, "").outcome.starts_with("up to 7 keys from here to \"c/y\""));
        let inside = PurgedView::of(&keys, "b/");
        assert!(inside.key == "b/" && inside.outcome.contains("may have") && !inside.outcome.contains("c/y"));
    }
}
