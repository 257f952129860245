//! A walk over one bucket's [pages of wrapped keys](super::rewrap::SealPage) in all shards.

use crate::placement::HashRange;

/// Where the next page begins.
#[derive(Clone, Debug)]
pub struct ScanPosition {
    pub point: u64,
    pub after: Vec<u8>,
    /// The number of points of the hash space whose shards have been read to their end.
    covered: u128,
}

impl ScanPosition {
    /// A walk that begins with the shard that holds `point`.
    pub fn new(point: u64) -> Self {
        Self { point, after: Vec::new(), covered: 0 }
    }

    pub fn has_ended(&self) -> bool {
        self.covered > u128::from(u64::MAX)
    }

    pub fn advance(&mut self, range: HashRange, next: Option<Vec<u8>>) {
        let is_shard_done = next.is_none();
        (self.point, self.after) = (range.first, next.unwrap_or_default());
        if is_shard_done {
            self.covered += u128::from(range.last.saturating_sub(range.first)) + 1;
            self.point = range.last.wrapping_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_from_any_point_reads_every_page_of_every_shard_once() {
        let third = u64::MAX / 3;
        let shards = [(0, third), (third + 1, 2 * third), (2 * third + 1, u64::MAX)];
        for point in [0, third + 7, u64::MAX] {
            let (mut position, mut pages) = (ScanPosition::new(point), Vec::new());
            while !position.has_ended() {
                let (first, last) = shards.into_iter().find(|(_, last)| position.point <= *last).unwrap();
                pages.push((first, position.after.clone()));
                position.advance(HashRange { first, last }, position.after.is_empty().then(|| vec![1]));
            }
            pages.sort();
            assert_eq!(pages, shards.map(|(first, _)| [(first, vec![]), (first, vec![1])]).concat());
        }
    }
}
