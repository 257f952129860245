//! How many further copies a separate index disk has room for.
//!
//! Nodes report the size of their whole index, with its inline bodies, but not that of a shard's rows. A copy is
//! therefore taken to need as much index for each of its bytes as the cluster has on average.

use holdfast_wire::heartbeat::IndexDisk;

use super::targets::{FULL, NEGLIGIBLE};
use crate::file::NodeSpace;

/// The bytes of all indexes, and of all the copies that they describe.
#[derive(Clone, Copy, Debug, Default)]
pub struct IndexDensity {
    pub index: f64,
    pub copies: f64,
}

impl IndexDensity {
    /// The bytes of copies that the planner may send to one of the `sharers` nodes that have their index on `disk`.
    pub fn room(&self, disk: Option<IndexDisk>, sharers: usize) -> f64 {
        self.copies_in(disk, |IndexDisk { free, total }| {
            let below_limit = free as f64 - (1.0 - FULL) * total as f64;
            below_limit.max(NEGLIGIBLE * free as f64) / sharers.max(1) as f64
        })
    }

    /// The bytes of copies whose index fits on `disk` at all.
    pub fn usable(&self, disk: Option<IndexDisk>) -> f64 {
        self.copies_in(disk, |disk| disk.free.saturating_sub(NodeSpace::index_reserve(disk.total)) as f64)
    }

    /// Infinite without a separate disk, and if its size or the density is unknown.
    fn copies_in(&self, disk: Option<IndexDisk>, bytes: impl FnOnce(IndexDisk) -> f64) -> f64 {
        let known = disk.filter(|disk| disk.total > 0 && self.index > 0.0 && self.copies > 0.0);
        known.map_or(f64::INFINITY, |disk| bytes(disk) * self.copies / self.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_divide_the_room_of_their_index_disk() {
        let density = IndexDensity { index: 1.0, copies: 50.0 };
        let disk = |free| Some(IndexDisk { free, total: 1000 });
        assert_eq!(density.room(disk(800), 12).round(), 2500.0, "600 bytes up to 80 %, so 50 for each node");
        assert_eq!(density.room(disk(100), 1).round(), 50.0, "only small copies go to a disk beyond 80 %");
        assert_eq!(density.usable(disk(100)), 2500.0);
        assert_eq!(density.room(None, 1), f64::INFINITY);
        assert_eq!(IndexDensity::default().room(disk(800), 1), f64::INFINITY);
    }
}
