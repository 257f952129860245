//! Bucket usage and quotas.

use serde::{Deserialize, Serialize};

use crate::id::BucketId;

/// The exact usage of a bucket, in one shard or in all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of current objects.
    pub objects: u64,
    /// The number of noncurrent versions and delete markers.
    pub versions: u64,
    /// The size in bytes, before encryption, of all versions and of the removed objects that a history holds.
    pub bytes: u64,
    /// The number of incomplete multipart uploads.
    pub uploads: u64,
    /// Bytes of their parts.
    pub part_bytes: u64,
}

impl Usage {
    /// Whether there is no object and no version, not even a delete marker.
    pub fn is_empty(&self) -> bool {
        self.objects == 0 && self.versions == 0
    }

    /// What a quota counts: objects and versions, and the bytes of all versions and parts.
    pub fn weight(&self) -> QuotaShare {
        QuotaShare {
            bytes: self.bytes.saturating_add(self.part_bytes),
            objects: self.objects.saturating_add(self.versions),
        }
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            versions: self.versions.saturating_add(other.versions),
            bytes: self.bytes.saturating_add(other.bytes),
            uploads: self.uploads.saturating_add(other.uploads),
            part_bytes: self.part_bytes.saturating_add(other.part_bytes),
        }
    }

    pub fn less(self, part: Self) -> Self {
        Self {
            objects: self.objects.saturating_sub(part.objects),
            versions: self.versions.saturating_sub(part.versions),
            bytes: self.bytes.saturating_sub(part.bytes),
            uploads: self.uploads.saturating_sub(part.uploads),
            part_bytes: self.part_bytes.saturating_sub(part.part_bytes),
        }
    }
}

/// A bucket's quota. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quota {
    /// Bytes of all versions and of the parts of open uploads.
    pub bytes: Option<u64>,
    /// Objects, older versions and delete markers.
    pub objects: Option<u64>,
}

impl Quota {
    /// Whether no limit is set.
    pub fn is_none(&self) -> bool {
        self.bytes.is_none() && self.objects.is_none()
    }

    /// Returns the limits as numbers, with [`u64::MAX`] for unlimited.
    pub fn whole(&self) -> QuotaShare {
        QuotaShare { bytes: self.bytes.unwrap_or(u64::MAX), objects: self.objects.unwrap_or(u64::MAX) }
    }
}

/// An amount of bytes and objects: a shard's share of a quota, or what a write needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaShare {
    pub bytes: u64,
    /// Objects and versions.
    pub objects: u64,
}

impl QuotaShare {
    /// Applies `f` to each dimension.
    fn each(self, other: Self, f: impl Fn(u64, u64) -> u64) -> Self {
        Self { bytes: f(self.bytes, other.bytes), objects: f(self.objects, other.objects) }
    }

    /// Saturating addition. Unlimited stays unlimited.
    pub fn plus(self, other: Self) -> Self {
        self.each(other, u64::saturating_add)
    }

    /// Saturating subtraction. Unlimited stays unlimited.
    pub fn less(self, other: Self) -> Self {
        self.each(other, |all, part| if all == u64::MAX { all } else { all.saturating_sub(part) })
    }

    /// The minimum in each dimension.
    pub fn min(self, other: Self) -> Self {
        self.each(other, Ord::min)
    }

    /// The maximum in each dimension.
    pub fn max(self, other: Self) -> Self {
        self.each(other, Ord::max)
    }

    /// Divides the amount into `parts` equal parts. Unlimited stays unlimited.
    pub fn part(self, parts: u64) -> Self {
        let part = |all: u64| if all == u64::MAX { all } else { all / parts.max(1) };
        Self { bytes: part(self.bytes), objects: part(self.objects) }
    }

    /// Whether `other` fits in both dimensions.
    pub fn holds(&self, other: Self) -> bool {
        other.bytes <= self.bytes && other.objects <= self.objects
    }
}

/// A bucket's usage in one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketUsage {
    pub bucket: BucketId,
    pub usage: Usage,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_unbounded_stays_so() {
        let all = Quota { bytes: Some(10), objects: None }.whole();
        let left = all.less(QuotaShare { bytes: 12, objects: 5 });
        assert_eq!(left, QuotaShare { bytes: 0, objects: u64::MAX });
        assert_eq!(all.part(4), QuotaShare { bytes: 2, objects: u64::MAX });
        assert!(
            all.holds(QuotaShare { bytes: 10, objects: 1 << 60 }) && !all.holds(QuotaShare { bytes: 11, objects: 0 })
        );
        assert_eq!(all.plus(QuotaShare { bytes: 1, objects: 1 }), QuotaShare { bytes: 11, objects: u64::MAX });
    }
}
