//! The failure domains and the disks of a simulated cluster's machines, drawn from the seed.

use std::time::Duration;

use holdfast_replica::file::DiskSpeed;

use super::plan::{Kind, Plan, Setting};

/// The maximum number of nodes at one time.
pub const NODES_MAX: usize = 7;
/// The maximum number of machines in a run, including retired ones.
pub const MACHINES_MAX: usize = 9;
/// The size of a small disk in bytes. No shard fits on it.
const SMALL_DISK: u64 = 64 << 10;

impl Plan {
    /// The settings `zone` and `machine` of node `at`, as numbers. Nodes with the same `machine` fail independently.
    pub fn domain(&self, at: usize) -> [Option<u8>; 2] {
        if !self.has(Kind::Domains) {
            return [Some(at as u8 % 3), None];
        }

        let first_sets: &[u8] = if self[Setting::Nodes] == 4 { &[0, 0, 1, 2] } else { &[0, 1, 2] };
        let set = first_sets.get(at).copied().unwrap_or_else(|| self.rng(&format!("set {at}")).below(3) as u8);
        match self.seed % 4 {
            1 => [None, Some(set)],
            3 => [Some(set.min(1)), Some(set)],
            _ => [Some(set), None],
        }
    }

    /// The size of the disk of machine `at` in bytes, if it is limited. Only those that join later may be small, because
    /// the shard has its data by then.
    pub fn disk_size(&self, at: usize) -> Option<u64> {
        let may_be_small = self.has(Kind::Rearrange) && at as u64 >= self[Setting::Nodes];
        (may_be_small && self.rng(&format!("size {at}")).percent(35)).then_some(SMALL_DISK)
    }

    /// The speed of the disk of machine `at`, unless a fault throttles it.
    pub fn disk_speed(&self, at: usize) -> DiskSpeed {
        if self[Setting::SyncMs] == 0 {
            return DiskSpeed::INSTANT;
        }

        let mut rng = self.rng(&format!("speed {at}"));
        let sync = Duration::from_millis(self[Setting::SyncMs] / rng.pick(&[1, 1, 2]));
        DiskSpeed {
            sync: sync / 2,
            jitter: sync,
            read: Duration::from_millis(*rng.pick(&[0, 0, 1])),
            bytes_per_second: 125_000_000,
            iops: 3000,
        }
    }

    /// The time per blob of the disk of machine `at`, in milliseconds.
    pub fn blob_ms(&self, at: usize) -> u64 {
        self[Setting::BlobMs] / self.rng(&format!("blobs {at}")).pick(&[1, 1, 2, 10])
    }
}
