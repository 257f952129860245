//! Which backups are the newest. A backup's date comes from the clock of the machine that made it and may be wrong. Its
//! log indexes do not depend on a clock, but order only the backups of one cluster, and go back if a single node's
//! volume is restored from a snapshot. So neither is trusted alone.

use std::collections::{BTreeMap, BTreeSet};

use super::manifest::Manifest;

/// Grows with every write to the cluster. Backups with equal indexes have equal contents; a plausible date then wins.
fn progress(backup: &Manifest, now_ms: u64) -> (u128, bool, u64) {
    let indexes = backup.groups.iter().map(|group| u128::from(group.index)).sum();
    (indexes, backup.created_ms <= now_ms, backup.created_ms)
}

/// The backups of each cluster, in the order of their log indexes.
pub fn by_cluster(backups: &[Manifest], now_ms: u64) -> Vec<Vec<&Manifest>> {
    let mut clusters: BTreeMap<&str, Vec<&Manifest>> = BTreeMap::new();
    backups.iter().for_each(|backup| clusters.entry(&backup.cluster).or_default().push(backup));
    clusters.values_mut().for_each(|cluster| cluster.sort_by_key(|backup| progress(backup, now_ms)));
    clusters.into_values().collect()
}

/// The names of the backups that `prune --keep` removes. Of each cluster, the `keep` backups with the highest log
/// indexes stay, and the `keep` with the latest dates that are not in the future. With correct clocks these are the
/// same.
pub fn expired(backups: &[Manifest], keep: usize, now_ms: u64) -> BTreeSet<String> {
    let mut expired: BTreeSet<String> = backups.iter().map(|backup| backup.name.clone()).collect();
    for by_index in by_cluster(backups, now_ms) {
        let mut by_date: Vec<_> = by_index.iter().copied().filter(|backup| backup.created_ms <= now_ms).collect();
        by_date.sort_by_key(|backup| backup.created_ms);
        for kept in [&by_index, &by_date].into_iter().flat_map(|order| order.iter().rev().take(keep)) {
            expired.remove(&kept.name);
        }
    }
    expired
}

/// The backup that `restore` takes by default: the latest. One that is dated in the future counts only if its log
/// indexes show that it is newer.
pub fn newest(backups: &[Manifest], now_ms: u64) -> Option<&Manifest> {
    let latest = backups.iter().max_by_key(|backup| (backup.created_ms <= now_ms, backup.created_ms))?;
    let future = backups.iter().filter(|backup| backup.cluster == latest.cluster && backup.created_ms > now_ms);
    future.chain([latest]).max_by_key(|backup| progress(backup, now_ms))
}

#[cfg(test)]
mod tests {
    use super::super::manifest::ManifestGroup;
    use super::*;

    const NOW: u64 = 100;

    /// Backups called 0, 1, …, each with its cluster, date and log index.
    fn backups(all: &[(&str, u64, u64)]) -> Vec<Manifest> {
        let one = |(name, &(cluster, created_ms, index)): (usize, &(&str, u64, u64))| Manifest {
            format: 1,
            name: name.to_string(),
            cluster: cluster.to_owned(),
            version: "0".to_owned(),
            created_ms,
            groups: vec![ManifestGroup { id: 1, index, rows_bytes: 0, blobs: 0, blob_bytes: 0 }],
            copied_blobs: 0,
            copied_bytes: 0,
            missing_objects: 0,
        };
        all.iter().enumerate().map(one).collect()
    }

    #[test]
    fn the_newest_backups_of_each_cluster_stay_whatever_the_clocks_say() {
        for (case, all, removed, restored) in [
            ("correct clocks", &[("a", 1, 10), ("a", 2, 20), ("a", 3, 30)][..], "0", "2"),
            ("a second cluster", &[("a", 1, 90), ("b", 2, 5), ("b", 3, 6), ("b", 4, 7)], "1", "3"),
            ("an old one dated in the future", &[("a", 999, 10), ("a", 2, 20), ("a", 3, 30)], "0", "2"),
            ("the same in an idle cluster", &[("a", 999, 10), ("a", 2, 10), ("a", 3, 10)], "0", "2"),
            ("the newest dated in the future", &[("a", 1, 10), ("a", 2, 20), ("a", 999, 30)], "", "2"),
            ("this clock is behind", &[("a", 201, 10), ("a", 202, 20), ("a", 203, 30)], "0", "2"),
            ("the newest dated in the past", &[("a", 5, 10), ("a", 6, 20), ("a", 7, 30), ("a", 1, 40)], "0", "2"),
            ("the log went back", &[("a", 1, 80), ("a", 2, 90), ("a", 3, 10), ("a", 4, 20)], "", "3"),
        ] {
            let all = backups(all);
            assert_eq!(expired(&all, 2, NOW).into_iter().collect::<String>(), removed, "{case}");
            assert_eq!(newest(&all, NOW).unwrap().name, restored, "{case}");
        }
    }
}
