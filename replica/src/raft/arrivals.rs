//! Shows a leader whether its entries are reaching this follower.
//!
//! A long append has a connection of its own, on which the leader cannot tell a slow link or disk from a lost connection.

use std::sync::Arc;

use futures::StreamExt;
use holdfast_wire::service::Body;
use parking_lot::Mutex;

use crate::protocol::AppendProgress;

#[derive(Default)]
pub struct AppendArrivals(Arc<Mutex<AppendProgress>>);

/// Counts an append as waiting for the disk until it is dropped.
pub struct StoringAppend<'a>(&'a AppendArrivals);

impl AppendArrivals {
    pub fn progress(&self) -> AppendProgress {
        *self.0.lock()
    }

    /// Counts the bytes of `payload` as they arrive.
    pub fn watch(&self, Body { len, stream }: Body) -> Body {
        let progress = self.0.clone();
        let counted = stream.inspect(move |piece| {
            progress.lock().received += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        });
        Body { len, stream: counted.boxed() }
    }

    pub fn begin_storing(&self) -> StoringAppend<'_> {
        self.0.lock().storing += 1;
        StoringAppend(self)
    }
}

impl Drop for StoringAppend<'_> {
    fn drop(&mut self) {
        self.0.0.lock().storing -= 1;
    }
}
