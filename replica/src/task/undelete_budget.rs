//! How much space deleted objects may take while they can be undeleted. Beyond that, the oldest are purged early.

use holdfast_wire::deleted::RetainedUsage;

use crate::file::NodeSpace;

/// They may take a disk's space divided by this.
const DISK_DIVISOR: u64 = 20;
/// The most that one object is taken to keep in the index: the default of `inline-max`.
const INLINE_BYTES: u64 = 64 << 10;

/// The limit in bytes for one of a node's `groups`, which has `kept` these objects.
pub fn of_group(space: NodeSpace, groups: usize, kept: RetainedUsage) -> u64 {
    let part = |bytes: u64| bytes / DISK_DIVISOR / groups.max(1) as u64;
    // The bytes of inline bodies are not counted apart, so this is an upper bound.
    let inline = kept.bytes.min(kept.objects.saturating_mul(INLINE_BYTES));
    // A part of the free space, unlike one of the size, shrinks with what the other nodes on an index disk take.
    let allowed = space.index.map(|disk| part(disk.free)).filter(|allowed| *allowed < inline);
    let by_index = allowed.map(|allowed| (u128::from(kept.bytes) * u128::from(allowed) / u128::from(inline)) as u64);
    part(space.blobs.total).min(by_index.unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::DiskSpace;

    #[test]
    fn small_objects_count_against_the_index_disk_and_large_ones_against_the_blob_disk() {
        let disk = |gib: u64| DiskSpace { total: gib << 30, free: gib << 30 };
        let limit = |index, objects, gib: u64| {
            of_group(NodeSpace { blobs: disk(16_000), index }, 2, RetainedUsage { objects, bytes: gib << 30 }) >> 30
        };
        assert_eq!(limit(None, 10_000_000, 100), 400);
        assert_eq!(limit(Some(disk(400)), 1000, 100), 400);
        assert_eq!(limit(Some(disk(400)), 10_000_000, 100), 10);
    }
}
