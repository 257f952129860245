//! How far one node's restore has come.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The time after which the rate is good enough for an estimate.
const ESTIMATE_AFTER: Duration = Duration::from_secs(2);

/// The progress of a restore, in bytes that are read from the backup and in blobs.
#[derive(Default)]
pub struct RestoreProgress(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    doing: String,
    began: Option<Instant>,
    total_bytes: u64,
    total_blobs: u64,
    done_bytes: u64,
    done_blobs: u64,
    /// The bytes that were read since `began`. An earlier process may have done the others.
    read_bytes: u64,
}

impl RestoreProgress {
    /// The bytes that are done, and their total; 0 while that is unknown.
    pub fn bytes(&self) -> (u64, u64) {
        let counts = self.0.lock();
        (counts.done_bytes.min(counts.total_bytes), counts.total_bytes)
    }

    pub(super) fn begin(&self, doing: String, total_bytes: u64, total_blobs: u64) {
        *self.0.lock() = Counts { doing, began: Some(Instant::now()), total_bytes, total_blobs, ..Counts::default() };
    }

    /// Counts bytes as they arrive.
    pub(super) fn read(&self, bytes: u64) {
        let mut counts = self.0.lock();
        counts.read_bytes += bytes;
        counts.done_bytes += bytes;
    }

    /// Takes back bytes that were read in vain.
    pub(super) fn discard(&self, bytes: u64) {
        self.0.lock().done_bytes -= bytes;
    }

    /// Counts finished blobs, and bytes that did not have to be read.
    pub(super) fn done(&self, bytes: u64, blobs: u64) {
        let mut counts = self.0.lock();
        counts.done_bytes += bytes;
        counts.done_blobs += blobs;
    }
}

impl fmt::Display for RestoreProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.0.lock();
        let Counts { total_bytes, total_blobs, read_bytes, .. } = *counts;
        f.write_str(&counts.doing)?;
        if total_bytes == 0 {
            return Ok(());
        }
        let (bytes, blobs) = (counts.done_bytes.min(total_bytes), counts.done_blobs.min(total_blobs));
        let percent = (100.0 * bytes as f64 / total_bytes as f64) as u64;
        let (done, total) = (bytes >> 20, total_bytes.div_ceil(1 << 20));
        write!(f, ": {done} of {total} MiB ({percent} %), {blobs} of {total_blobs} blobs")?;
        let elapsed = counts.began.map_or(Duration::ZERO, |began| began.elapsed());
        if elapsed < ESTIMATE_AFTER || read_bytes == 0 {
            return Ok(());
        }
        match (elapsed.as_secs_f64() * (total_bytes - bytes) as f64 / read_bytes as f64).ceil() as u64 {
            seconds @ ..120 => write!(f, ", about {seconds} s left"),
            seconds @ ..7200 => write!(f, ", about {} min left", seconds / 60),
            seconds => write!(f, ", about {} h {} min left", seconds / 3600, seconds / 60 % 60),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_estimate_counts_only_what_this_process_has_read() {
        let progress = RestoreProgress::default();
        progress.begin("restoring".to_owned(), 1000 << 20, 10);
        progress.done(400 << 20, 4);
        assert_eq!(progress.to_string(), "restoring: 400 of 1000 MiB (40 %), 4 of 10 blobs");
        progress.read(100 << 20);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(progress.to_string(), "restoring: 500 of 1000 MiB (50 %), 4 of 10 blobs, about 5 min left");
    }
}
