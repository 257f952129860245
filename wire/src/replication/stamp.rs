//! The `revision` of an announcement. A standby stores the highest one of its era, and ignores lower ones. Pure.
//!
//! ```text
//! 1 (1 bit) | the bucket's revision (31 bits) | the primary's stored time, in Unix seconds (32 bits)
//! ```
//!
//! Unlike the recovery point, the time also advances while a key is parked or a pass is running. An older release sends
//! only the bucket's revision.

const HAS_TIME: u64 = 1 << 63;
const REVISION_MAX: u64 = (1 << 31) - 1;
const SECONDS_MAX: u64 = (1 << 32) - 1;

/// The default stands for no announcement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AnnouncementStamp(pub u64);

impl AnnouncementStamp {
    pub fn new(revision: u64, stored_ms: u64) -> Self {
        Self(HAS_TIME | (revision.min(REVISION_MAX) << 32) | (stored_ms / 1000).min(SECONDS_MAX))
    }

    /// The revision of the primary's bucket.
    pub fn revision(self) -> u64 {
        if self.time_ms().is_some() { (self.0 >> 32) & REVISION_MAX } else { self.0 }
    }

    /// The primary's stored time in Unix milliseconds, rounded down to a second.
    pub fn time_ms(self) -> Option<u64> {
        (self.0 >= HAS_TIME).then_some((self.0 & SECONDS_MAX) * 1000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_are_ordered_by_revision_and_then_by_time() {
        let stamp = AnnouncementStamp::new;
        let stamps = [AnnouncementStamp(9), stamp(7, 0), stamp(7, 5999), stamp(8, 1000)];
        assert!(stamps.is_sorted_by_key(|it| it.0));
        let parts = stamps.map(|it| (it.revision(), it.time_ms()));
        assert_eq!(parts, [(9, None), (7, Some(0)), (7, Some(5000)), (8, Some(1000))]);
    }
}
