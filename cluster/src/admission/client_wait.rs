//! Frees the room of an upload while it waits for its client, so that slow clients cannot fill the window of a disk.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, stream};
use holdfast_wire::service::Body;
use tokio::time::sleep;

use super::gate::DiskPermit;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
/// The client sets an upload's pace if it is awaited in this many samples in a row.
const SAMPLES_MIN: u32 = 5;

/// Whether the reader of a body is waiting for its next piece.
#[derive(Default)]
pub struct ClientWait(Arc<AtomicBool>);

impl ClientWait {
    pub fn watch(&self, Body { len, stream: mut pieces }: Body) -> Body {
        let is_waiting = self.0.clone();
        let watched = stream::poll_fn(move |context| {
            let next = pieces.poll_next_unpin(context);
            is_waiting.store(next.is_pending(), Ordering::Relaxed);
            next
        });
        Body { len, stream: watched.boxed() }
    }

    /// Suspends and resumes `permit` until the future is dropped.
    pub async fn follow(&self, permit: &mut DiskPermit<'_>) -> Infallible {
        let mut samples = 0;
        loop {
            sleep(SAMPLE_INTERVAL).await;
            samples = if self.0.load(Ordering::Relaxed) { samples + 1 } else { 0 };
            if samples >= SAMPLES_MIN {
                permit.suspend();
            } else {
                permit.resume();
            }
        }
    }
}
