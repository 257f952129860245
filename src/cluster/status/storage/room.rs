//! Decides whether the disks have room for turning erasure coding off.

use std::collections::BTreeMap;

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

/// A node's disk during a change, in bytes.
struct ProjectedDisk {
    node: String,
    used: u64,
    total: u64,
}

impl ProjectedDisk {
    fn of(status: &ClusterStatus, id: u64) -> Result<Self, NoRoom> {
        let node = status.nodes.iter().find(|node| node.id == id && node.alive);
        let load = node.and_then(|node| node.load.as_ref()).filter(|load| load.disk_total_bytes > 0);
        let load = load.ok_or_else(|| NoRoom::Unreported(status.short(id)))?;
        let used = load.disk_total_bytes.saturating_sub(load.disk_free_bytes);
        Ok(Self { node: status.short(id), used, total: load.disk_total_bytes })
    }

    fn room(&self) -> i128 {
        i128::from(self.total) * i128::from(FULL_PERCENT) / 100 - i128::from(self.used)
    }

    /// A change that takes under 1 % of the free space fits on any disk, even one that other data has filled.
    fn check(&self, more: u64) -> Result<(), NoRoom> {
        let is_small = more < self.total.saturating_sub(self.used) / 100;
        if more == 0 || is_small || i128::from(more) <= self.room() {
            return Ok(());
        }
        let Self { used, total, .. } = *self;
        let percent = (u128::from(used.saturating_add(more)) * 100).div_ceil(total.into()) as u64;
        Err(NoRoom::Disk { node: self.node.clone(), percent, used, total, more })
    }
}
