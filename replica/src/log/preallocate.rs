//! Creates a spare segment while the log is in use.
//!
//! Zeros make the later syncs cheaper, because those then change no metadata. A slow disk would need minutes for them,
//! so there the rest of the segment is only allocated. It reads as zeros too.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::LogShared;
use super::segment::{STEP, Segment};
use crate::file::{Lane, after_io};

/// The size of the first step in bytes. It grows after each step that takes less than [`QUICK_STEP`].
const FIRST_STEP: u64 = 64 << 10;
const QUICK_STEP: Duration = Duration::from_millis(60);
/// A disk is slow once the zeros have fallen [`LAG_MAX`] behind this many bytes per second.
const RATE_MIN: u64 = 16 << 20;
const LAG_MAX: Duration = Duration::from_millis(300);

/// Durably creates a segment of `len` bytes on `lane`. If the disk is full, it leaves no file behind.
pub(super) async fn spare(shared: Arc<LogShared>, lane: Lane, generation: u64, len: u64) -> io::Result<Segment> {
    let (done, result) = oneshot::channel();
    lane.clone().submit(Box::new(move || {
        match Segment::create_empty(&*shared.files, &shared.dir, generation, shared.options.salt) {
            Ok(segment) => Filling { shared, lane, segment, len, step: FIRST_STEP, lag: Duration::ZERO, done }.run(),
            Err(error) => drop(done.send(Err(error))),
        }
    }));
    result.await.expect("work on a lane does not panic")
}

/// Each step submits the next, because the log's writer polls nothing during its own syncs.
struct Filling {
    shared: Arc<LogShared>,
    lane: Lane,
    segment: Segment,
    len: u64,
    step: u64,
    lag: Duration,
    done: oneshot::Sender<io::Result<Segment>>,
}

impl Filling {
    fn run(mut self) {
        let began = Instant::now();
        let filled = self.extend();
        if filled.is_err() || self.segment.len >= self.len {
            let Self { shared, segment, done, .. } = self;
            let created = segment.finish_creation(&*shared.files, &shared.dir, filled);
            return after_io(move || drop(done.send(created)));
        }

        after_io(move || {
            self.observe(began.elapsed());
            self.lane.clone().submit(Box::new(move || self.run()));
        });
    }

    fn extend(&mut self) -> io::Result<()> {
        if self.lag > LAG_MAX {
            match self.segment.allocate(self.len) {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
                allocated => return allocated,
            }
        }
        self.segment.grow(self.len.min(self.segment.len + self.step))
    }

    fn observe(&mut self, took: Duration) {
        self.lag = (self.lag + took).saturating_sub(Duration::from_micros(self.step * 1_000_000 / RATE_MIN));
        if took < QUICK_STEP {
            self.step = (4 * self.step).min(STEP as u64);
        }
    }
}
