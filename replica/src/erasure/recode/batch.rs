//! How many blobs one entry codes or decodes.

use holdfast_wire::heartbeat::Load;
use holdfast_wire::id::BlobId;

pub const BLOBS_MAX: usize = 1000;
const BYTES_MAX: u64 = 256 << 20;
/// Nothing is decoded while a voter's disk is fuller than this many percent.
const DECODE_PERCENT_MAX: u64 = 80;

/// The limits of one batch, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRoom {
    /// For all blobs together, unless there is only one.
    shared: u64,
    /// For a blob that makes up the batch alone.
    single: u64,
}

impl BatchRoom {
    pub const ANY: Self = Self { shared: BYTES_MAX, single: u64::MAX };

    /// The room for copies on a disk that keeps `reserve` bytes free, while as many as `shards` decode at once. `coded`
    /// is what this shard has left to decode, in bytes.
    pub fn on_disk(load: &Load, reserve: u64, shards: u64, coded: u64) -> Self {
        // A disk that other data has filled beyond the mark can still take what hardly changes its free space.
        if load.disk_total == 0 || coded.saturating_mul(shards) <= load.disk_free.saturating_sub(reserve) / 100 {
            return Self::ANY;
        }
        let used = load.disk_total.saturating_sub(load.disk_free);
        match (load.disk_total / 100 * DECODE_PERCENT_MAX).checked_sub(used) {
            Some(left) => {
                Self { shared: BYTES_MAX.min(left / shards.max(1)), single: load.disk_free.saturating_sub(reserve) }
            }
            None => Self { shared: 0, single: 0 },
        }
    }

    /// How many of the first of `blobs`, each with its length, make a batch. It is 0 if the very first does not fit.
    pub fn count(self, blobs: &[(BlobId, u64)]) -> usize {
        let mut bytes = 0u64;
        let fits = |(at, (_, len)): &(usize, &(BlobId, u64))| {
            bytes += len;
            bytes <= if *at == 0 { self.single } else { self.shared }
        };
        blobs.iter().take(BLOBS_MAX).enumerate().take_while(fits).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn count(room: BatchRoom, mebibytes: &[u64]) -> usize {
        room.count(&mebibytes.iter().map(|len| (BlobId(0), len * MIB)).collect::<Vec<_>>())
    }

    #[test]
    fn a_batch_has_256_mib_or_one_blob_and_at_most_1000_blobs() {
        assert_eq!(count(BatchRoom::ANY, &[200, 56, 1]), 2);
        assert_eq!(count(BatchRoom::ANY, &[5000, 1]), 1);
        assert_eq!(count(BatchRoom::ANY, &[0; 1500]), BLOBS_MAX);
    }

    #[test]
    fn a_batch_of_copies_fits_on_the_disk() {
        let disk = |used: u64| {
            let load = Load { disk_total: 1000 * MIB, disk_free: (1000 - used) * MIB, ..Load::default() };
            BatchRoom::on_disk(&load, 50 * MIB, 4, 300 * MIB)
        };
        assert_eq!(count(disk(700), &[10, 10, 10]), 2, "four shards share what is left below 80 %");
        assert_eq!(count(disk(700), &[250, 1]), 1);
        assert_eq!(count(disk(700), &[251]), 0, "the reserve stays free");
        assert_eq!(count(disk(801), &[1]), 0);
        let crowded = Load { disk_total: 100_000 * MIB, disk_free: 10_000 * MIB, ..Load::default() };
        assert_eq!([25, 26].map(|coded| count(BatchRoom::on_disk(&crowded, 0, 4, coded * MIB), &[1])), [1, 0]);
    }
}
