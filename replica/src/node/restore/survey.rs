//! Measures how a shard's data is spread over its hash range, and divides the range by size.
//!
//! One pass over the records samples the borders of cells, and a second adds up each cell exactly. Neither reads the
//! inline bodies, and so neither verifies the file: a wrong size can cost room, but no data.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::id::GroupId;
use holdfast_wire::placement::HashRange;

use super::RestoreError;
use super::size::Size;
use super::source::{self, SourceStream};
use crate::file::Lane;
use crate::index::RowLocator;

/// The number of cells that a shard is meant to get for its index, and again for its files.
const CELLS: u64 = 2048;

/// The sizes of the cells of a shard.
pub struct Survey {
    range: HashRange,
    /// The rows that every part gets.
    common: Size,
    /// By their first hash. A blob that several objects share counts for each.
    cells: BTreeMap<u64, Size>,
}

/// Picks the hash of a row whenever the rows since the last pick have reached a size.
struct Sampler {
    step: Size,
    since: Size,
    points: BTreeSet<u64>,
}

impl Sampler {
    fn add(&mut self, point: Option<u64>, size: Size) {
        self.since = self.since.plus(size);
        if self.since.index > self.step.index || self.since.files > self.step.files {
            self.since = Size::default();
            self.points.extend(point);
        }
        // Shared blobs can make a shard look much larger than it is.
        if self.points.len() as u64 > 4 * CELLS {
            self.points = self.points.iter().copied().step_by(2).collect();
            self.step = self.step.plus(self.step);
        }
    }
}

impl Survey {
    /// Reads the rows that `open` streams, twice. `bound` is the shard's largest possible size.
    pub async fn take(
        open: impl Fn() -> SourceStream,
        (group, range): (GroupId, HashRange),
        bound: Size,
        k: CodeWidth,
        lane: &Lane,
    ) -> Result<Self, RestoreError> {
        let step = Size { index: bound.index / CELLS, files: bound.files / CELLS, ..Size::default() };
        let sampler = Sampler { step, since: Size::default(), points: BTreeSet::new() };
        let sampler = scan(open(), group, k, lane, sampler, Sampler::add).await?;
        let borders = sampler.points.into_iter().filter(|point| range.contains(*point)).chain([range.first]);
        let cells = borders.map(|first| (first, Size::default())).collect();
        scan(open(), group, k, lane, Self { range, common: Size::default(), cells }, Self::add).await
    }

    fn add(&mut self, point: Option<u64>, size: Size) {
        let cell = point.and_then(|point| self.cells.range_mut(..=point).next_back());
        let cell = cell.map_or(&mut self.common, |(_, cell)| cell);
        *cell = cell.plus(size);
    }

    /// Tiles the range with the fewest parts whose size `fits`. A single cell is a part even if it does not fit.
    pub fn divide(&self, fits: impl Fn(Size) -> bool) -> Vec<(HashRange, Size)> {
        let (mut parts, mut range, mut size) = (Vec::new(), self.range, Size::default());
        for (&first, &cell) in self.cells.iter().filter(|(_, cell)| **cell != Size::default()) {
            if size != Size::default()
                && !fits(size.plus(cell))
                && let Some((lower, upper)) = range.cut(first)
            {
                parts.push((lower, size.plus(self.common)));
                (range, size) = (upper, Size::default());
            }
            size = size.plus(cell);
        }
        parts.push((range, size.plus(self.common)));
        parts
    }
}

async fn scan<S: Send + 'static>(
    mut rows: SourceStream,
    group: GroupId,
    k: CodeWidth,
    lane: &Lane,
    state: S,
    add: fn(&mut S, Option<u64>, Size),
) -> Result<S, RestoreError> {
    let mut scanning = (RowLocator::default(), state);
    while let Some(chunk) = source::next(&mut rows).await? {
        let weigh = move || {
            let (mut locator, mut state) = scanning;
            let more = locator.weigh(chunk, |row| add(&mut state, row.point, Size::of_row(&row, k)));
            ((locator, state), more)
        };
        let (state, more) = lane.run(weigh).await;
        scanning = state;
        if !more.map_err(RestoreError::in_group(group))? {
            break;
        }
    }
    Ok(scanning.1)
}
