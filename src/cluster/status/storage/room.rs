//! Decides whether the disks have room for turning erasure coding off, or for a higher replication factor.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use holdfast_wire::erasure::CodeWidth;
use indicatif::HumanBytes;

use super::StorageSample;
use crate::cluster::status::ClusterStatus;

/// How full a change may make a disk. Shard leaders stop decoding at the same mark.
pub const FULL_PERCENT: u64 = 80;

/// The reason why a change might not fit on the disks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRoom {
    #[error(
        "the disk of {node} would be {percent} % full, and {FULL_PERCENT} % is the limit: it uses {} of {}, and would \
         need {} more. Expand the disks, add nodes, or delete objects",
        HumanBytes(*.used), HumanBytes(*.total), HumanBytes(*.more)
    )]
    Disk { node: String, percent: u64, used: u64, total: u64, more: u64 },
    #[error("{0} does not report its disk usage, so there may not be room. Start it, or replace it first")]
    Unreported(String),
}

/// Checks that every node can turn its fragments into copies.
pub fn for_copies(status: &ClusterStatus, sample: &StorageSample) -> Result<(), NoRoom> {
    let mut more: BTreeMap<u64, u64> = BTreeMap::new();
    for group in status.shards() {
        let report = sample.shard(group);
        if report.coded_bytes() == 0 && !report.members.is_empty() {
            continue;
        }
        for &node in group.voters.iter().chain(&group.arriving) {
            let stored = match (group.voters.contains(&node), report.members.contains_key(&node)) {
                (true, true) => report.stored_by(node),
                (true, false) => return Err(NoRoom::Unreported(status.short(node))),
                // Its report does not tell how much of the shard has arrived.
                (false, _) => 0,
            };
            *more.entry(node).or_default() += report.bytes().saturating_sub(stored);
        }
    }
    more.into_iter().try_for_each(|(node, more)| ProjectedDisk::of(status, node)?.check(more))
}

/// Checks that every shard can get `replicas` voters. Shards grow one by one, each onto the nodes with the most room.
/// A new voter first gets the share of the present code, and all shares shrink when the shard is coded anew.
pub fn for_replicas(status: &ClusterStatus, sample: &StorageSample, replicas: u8) -> Result<(), NoRoom> {
    let mut disks = BTreeMap::new();
    let mut unreported = None;
    for node in status.nodes.iter().filter(|node| !node.draining) {
        match ProjectedDisk::of(status, node.id) {
            Ok(disk) => drop(disks.insert(node.id, disk)),
            Err(error) => unreported = Some(error),
        }
    }
    let enabled = sample.setting.is_some_and(|setting| setting.enabled);
    let k = CodeWidth::for_voters(replicas.into()).filter(|_| enabled).unwrap_or_default();
    let mut shards: Vec<_> = status.shards().map(|group| (group, sample.shard(group))).collect();
    shards.sort_by_key(|(_, report)| Reverse(report.share()));
    for (group, report) in shards {
        if report.members.is_empty() {
            return Err(NoRoom::Unreported(group.title()));
        }
        let before = if enabled { report.share() } else { report.bytes() };
        let after = report.bytes() - report.coded_bytes() + report.coded_bytes() / u64::from(k.0);
        let mut voters = group.voters.clone();
        while voters.len() < usize::from(replicas) {
            let others = disks.iter_mut().filter(|(node, _)| !voters.contains(node));
            let Some((node, disk)) = others.max_by_key(|(_, disk)| disk.room()) else {
                // If all nodes report, they are too few, and the root group says so.
                return unreported.map_or(Ok(()), Err);
            };
            disk.check(before)?;
            disk.added += i128::from(before);
            voters.push(*node);
        }
        for (_, disk) in disks.iter_mut().filter(|(node, _)| enabled && voters.contains(node)) {
            disk.added -= i128::from(before.saturating_sub(after));
        }
    }
    Ok(())
}

/// A node's disk during a change, in bytes.
struct ProjectedDisk {
    node: String,
    used: u64,
    total: u64,
    /// What the earlier steps of the change have added, or freed if it is negative.
    added: i128,
}

impl ProjectedDisk {
    fn of(status: &ClusterStatus, id: u64) -> Result<Self, NoRoom> {
        let node = status.nodes.iter().find(|node| node.id == id && node.alive);
        let load = node.and_then(|node| node.load.as_ref()).filter(|load| load.disk_total_bytes > 0);
        let load = load.ok_or_else(|| NoRoom::Unreported(status.short(id)))?;
        let used = load.disk_total_bytes.saturating_sub(load.disk_free_bytes);
        Ok(Self { node: status.short(id), used, total: load.disk_total_bytes, added: 0 })
    }

    fn room(&self) -> i128 {
        i128::from(self.total) * i128::from(FULL_PERCENT) / 100 - i128::from(self.used) - self.added
    }

    /// A change that takes under 1 % of the free space fits on any disk, even one that other data has filled.
    fn check(&self, more: u64) -> Result<(), NoRoom> {
        let is_small = self.added + i128::from(more) < i128::from(self.total.saturating_sub(self.used) / 100);
        if more == 0 || is_small || i128::from(more) <= self.room() {
            return Ok(());
        }
        let Self { used, total, .. } = *self;
        let more = u64::try_from(self.added + i128::from(more)).unwrap_or(0);
        let percent = (u128::from(used.saturating_add(more)) * 100).div_ceil(total.into()) as u64;
        Err(NoRoom::Disk { node: self.node.clone(), percent, used, total, more })
    }
}
