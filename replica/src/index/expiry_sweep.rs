//! Lets the buckets of a shard take turns at lifecycle expiration.
//!
//! The expiry table is ordered by time and then by bucket, so one bucket's millions of overdue rows precede the row that
//! has just become due in another. A sweep passes over everything that is due, and gives each bucket one batch. It skips
//! the rest of a *run*, the rows of one time and bucket, with one seek. Most times are midnights, so there are few runs.

use std::collections::BTreeMap;

use holdfast_wire::id::BucketId;

use super::IndexError;
use super::batch::{PIECES, pieces_of_expiry};
use super::command::ExpiryRun;
use super::engine::{KeySpace, behind};
use super::key::{self, ExpiryKey, Table};
use super::reader::IndexReader;

/// The maximum number of runs that one step looks at.
const RUNS_MAX: usize = 256;

/// The progress of a sweep. Only the leader has it, and losing it merely begins another sweep.
#[derive(Debug, Default)]
pub struct ExpirySweep {
    /// The key from which it continues; empty at the start.
    position: Vec<u8>,
    /// The number of rows that each bucket has had.
    served: BTreeMap<BucketId, u32>,
}

impl ExpirySweep {
    /// Chooses at most `limit` rows that are due at `now_ms`. It may find none although the sweep has not ended.
    pub fn step(&mut self, reader: &IndexReader, now_ms: u64, limit: u32) -> Result<Vec<ExpiryRun>, IndexError> {
        let rows = reader.rows();
        let mut runs = Vec::new();
        let mut left = limit;
        let mut pieces = 0;
        for _ in 0..RUNS_MAX {
            let Some(ExpiryKey { time_ms, bucket, .. }) = self.next_row(reader, now_ms)? else {
                *self = Self::default();
                break;
            };

            let prefix = key::expiry_run(time_ms, bucket);
            let served = self.served.entry(bucket).or_default();
            let mut count = 0;
            for row in rows.under(&prefix).take(limit.saturating_sub(*served).min(left) as usize) {
                count += 1;
                pieces += pieces_of_expiry(rows, &row?.0)?;
                if pieces >= PIECES {
                    break;
                }
            }
            *served += count;
            left -= count;
            runs.extend((count > 0).then_some(ExpiryRun { due_ms: time_ms, bucket, limit: count }));

            // The next step begins with what is then left of this run.
            if left == 0 || pieces >= PIECES {
                break;
            }
            self.position = behind(&prefix);
        }
        Ok(runs)
    }

    fn next_row(&self, reader: &IndexReader, now_ms: u64) -> Result<Option<ExpiryKey>, IndexError> {
        let start = key::table(Table::Expiry);
        let from = if self.position.is_empty() { &start[..] } else { &self.position[..] };
        let to = key::timed_from(Table::Expiry, now_ms.saturating_add(1));
        if from >= &to[..] {
            return Ok(None);
        }

        let Some(row) = reader.rows().range(KeySpace::Records, from, &to).next() else { return Ok(None) };
        key::read_expiry(&row?.0).map(Some).ok_or(IndexError::Corrupt { table: Table::Expiry as u8 })
    }
}
