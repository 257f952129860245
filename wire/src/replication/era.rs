//! Eras, which keep the version IDs of two sites apart.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::id::{GroupId, Seq};

/// The number of bits of a version's group that identify the shard. The era has the others.
const SHARD_BITS: u32 = 20;

/// A period in which one site writes. It rises with every promotion; one site takes the even eras, and the other the odd
/// ones. It is the top 12 bits of a version's sequence number, so versions of later eras sort as newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Era(pub u16);

impl Era {
    pub const MAX: Self = Self((1 << (32 - SHARD_BITS)) - 1);

    /// The highest era that the bucket knows. A bucket that was never paired is in era 0.
    pub fn of(bucket: &Bucket) -> Self {
        bucket.configuration.relations.era.unwrap_or_default()
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }

    /// Whether the bucket is or was paired. Its sequence numbers may then be positions in another cluster's log.
    pub fn is_used_by(bucket: &Bucket) -> bool {
        bucket.configuration.relations.era.is_some()
    }

    pub fn store_in(self, bucket: &mut Bucket) {
        bucket.configuration.relations.era = Some(self);
    }

    pub fn is_odd(self) -> bool {
        self.0 % 2 == 1
    }

    /// The first later era of the site that takes the `odd` or the even ones; `None` if there is none left.
    pub fn next(self, odd: bool) -> Option<Self> {
        Some(Self(self.0.checked_add(if self.is_odd() == odd { 2 } else { 1 })?)).filter(|next| *next <= Self::MAX)
    }
}

impl fmt::Display for Era {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Seq {
    /// The sequence number of a version that is written at this log position in `era`.
    pub fn in_era(self, era: Era) -> Self {
        Self { group: GroupId(self.position().group.0 | u32::from(era.0) << SHARD_BITS), ..self }
    }

    pub fn era(self) -> Era {
        Era((self.group.0 >> SHARD_BITS) as u16)
    }

    /// The shard and log index at which the version was written, in the cluster that wrote it.
    pub fn position(self) -> Self {
        Self { group: GroupId(self.group.0 % (1 << SHARD_BITS)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_later_eras_sort_as_newer() {
        let (late, early) = (Seq { group: GroupId(900), index: u64::MAX }, Seq { group: GroupId(1), index: 1 });
        assert_eq!(late.in_era(Era(0)), late);
        assert!(early.in_era(Era(1)) > late && early.in_era(Era::MAX) > late.in_era(Era(4094)));
        assert_eq!((late.in_era(Era::MAX).era(), late.in_era(Era::MAX).position()), (Era::MAX, late));
    }

    #[test]
    fn the_two_sites_never_take_the_same_era() {
        assert_eq!([Era(0).next(false), Era(0).next(true)], [Some(Era(2)), Some(Era(1))]);
        assert_eq!([Era(3).next(false), Era(3).next(true)], [Some(Era(4)), Some(Era(5))]);
        assert_eq!([Era(4094).next(false), Era(4094).next(true)], [None, Some(Era::MAX)]);
    }
}
