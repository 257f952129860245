//! Accounts for the rows of the backlog that are not in memory.
//!
//! They return to the window in *passes*, in the order of their IDs, so each gets its turn however many others fail.
//!
//! ```text
//!        behind            loaded_to            ahead
//! ├── for the next pass ──────┼───── still in this pass ──────┤
//! ```

use holdfast_wire::id::BlobId;
use holdfast_wire::planted::PlantedBug;

use super::shortfall::{Lack, Shortfall};

#[derive(Debug, Default)]
pub(super) struct Parked {
    behind: Shortfall,
    /// It is empty only if `behind` is too.
    ahead: Shortfall,
    /// The last row that this pass has read.
    pub loaded_to: Option<BlobId>,
    /// The rows ahead may have findings that no longer count, such as those of an earlier process.
    is_first_pass: bool,
}

impl Parked {
    /// The rows that are found at a start.
    pub fn inherited(count: u64) -> Self {
        Self { ahead: Shortfall::unknown(count), is_first_pass: count > 0, ..Self::default() }
    }

    pub fn expire_verdicts(&mut self) {
        if self.ahead.has_verdicts() || self.behind.has_verdicts() {
            *self = Self::inherited(self.count());
        }
    }

    pub fn count(&self) -> u64 {
        self.ahead.count() + self.behind.count()
    }

    /// The number of rows that this pass has yet to take.
    pub fn ahead_count(&self) -> u64 {
        self.ahead.count()
    }

    pub fn shortfall(&self) -> Shortfall {
        let mut all = Shortfall::default();
        if !PlantedBug::ParkedUnreported.is_planted() {
            all.merge(&self.ahead);
            all.merge(&self.behind);
        }
        all
    }

    /// Counts a row whose blob leaves memory.
    pub fn add(&mut self, blob: BlobId, row: Lack) {
        let (side, lack) = self.place(blob, row);
        side.add(&lack);
    }

    /// Stops counting a row whose blob returns to memory. Returns what is known about the blob.
    pub fn take(&mut self, blob: BlobId, row: Lack) -> Lack {
        let (side, lack) = self.place(blob, row);
        side.remove(&lack);
        if self.ahead.count() == 0 {
            *self = Self { ahead: std::mem::take(&mut self.behind), ..Self::default() };
        }
        lack
    }

    fn place(&mut self, blob: BlobId, row: Lack) -> (&mut Shortfall, Lack) {
        match Some(blob) <= self.loaded_to {
            true => (&mut self.behind, row),
            false if self.is_first_pass => (&mut self.ahead, Lack { corrupt: row.corrupt, ..Lack::UNKNOWN }),
            false => (&mut self.ahead, row),
        }
    }
}
