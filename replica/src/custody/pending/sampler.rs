//! Chooses the blobs of a [spot check](super::spot_check), in runs of adjacent IDs.
//!
//! [Timed IDs](BlobId::timed) fill only a narrow part of each directory's range, so a uniform point mostly leads to a
//! directory's oldest blobs. Three kinds of run therefore take turns:
//!
//! | A run begins | It finds |
//! |---|---|
//! | at a uniform point | directories that have vanished |
//! | at an age between a minute and some years | the loss of a period's files, such as the newest |
//! | at a cursor that moves through all blobs | any other loss, in the end |

use holdfast_wire::id::BlobId;

/// 2⁶⁴ divided by the golden ratio. Any number of its successive multiples is spread evenly.
const GOLDEN_STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;
/// Ages are spread evenly over this many doublings of [`AGE_MIN_MS`].
const AGE_DOUBLINGS: u128 = 21;
const AGE_MIN_MS: u64 = 1 << 16;

/// The sequence of runs in one group.
#[derive(Default)]
pub(super) struct Sampler {
    runs: u64,
    point: u64,
    cursor: Option<BlobId>,
}

impl Sampler {
    /// A sequence that differs with `shift`.
    pub fn shifted(shift: u64) -> Self {
        Self { runs: 0, point: shift, cursor: Some(at_point(shift)) }
    }

    /// Up to `len` blobs, in ascending order. After the last blob, a run continues with the first. `list` returns up to
    /// a number of the blobs that follow an ID.
    pub fn next_run<E>(
        &mut self,
        len: usize,
        now_ms: u64,
        list: impl Fn(Option<BlobId>, usize) -> Result<Vec<BlobId>, E>,
    ) -> Result<Vec<BlobId>, E> {
        let kind = self.runs % 3;
        self.runs += 1;
        if kind == 0 {
            self.point = self.point.wrapping_add(GOLDEN_STRIDE);
        }
        let after = match kind {
            0 => Some(at_point(self.point)),
            1 => Some(BlobId::timed(now_ms.saturating_sub(age_ms(self.point)), 0)),
            _ => self.cursor,
        };

        let mut blobs = list(after, len)?;
        if blobs.len() < len && after.is_some() {
            blobs.extend(list(None, len - blobs.len())?);
        }
        if kind == 2 {
            self.cursor = blobs.last().copied();
        }

        blobs.sort_unstable();
        blobs.dedup();
        Ok(blobs)
    }
}

fn at_point(point: u64) -> BlobId {
    BlobId(u128::from(point) << 64)
}

fn age_ms(point: u64) -> u64 {
    let least = AGE_MIN_MS << ((u128::from(point) * AGE_DOUBLINGS) >> 64);
    least + point % least
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::convert::Infallible;

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;
    const DAY_MS: u64 = 86_400_000;

    /// The IDs of `count` uploads, one in each `gap_ms` until now.
    fn uploads(count: u64, gap_ms: u64) -> BTreeSet<BlobId> {
        (0..count).map(|number| BlobId::timed(NOW_MS - number * gap_ms, 1)).collect()
    }

    fn sample(blobs: &BTreeSet<BlobId>, shift: u64, runs: usize) -> BTreeSet<BlobId> {
        let list = |after: Option<BlobId>, len: usize| {
            let first = BlobId(after.map_or(0, |after| after.0 + 1));
            Ok::<Vec<BlobId>, Infallible>(blobs.range(first..).take(len).copied().collect())
        };
        let mut sampler = Sampler::shifted(shift);
        (0..runs).flat_map(|_| sampler.next_run(16, NOW_MS, list).unwrap()).collect()
    }

    #[test]
    fn every_blob_of_one_burst_is_reached() {
        let burst = uploads(160, 1);
        assert_eq!(sample(&burst, 7, 30), burst);
    }

    #[test]
    fn a_sample_has_many_directories_and_some_of_the_newest_blobs() {
        let gap_ms = 60_000;
        let hundred_days = uploads(100 * DAY_MS / gap_ms, gap_ms);
        let last_day = uploads(DAY_MS / gap_ms, gap_ms);

        for shift in [0, 12_345, u64::MAX / 3] {
            let sample = sample(&hundred_days, shift, 63);
            let directories: BTreeSet<u128> = sample.iter().map(|blob| blob.0 >> 120).collect();
            assert!(directories.len() >= 21, "{directories:?}");
            assert!(sample.intersection(&last_day).count() >= 5);
        }
    }
}
