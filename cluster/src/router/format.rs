//! Tells whether the cluster has a [data format](holdfast_wire::format).

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Router;

/// How long heartbeats may take to show that the cluster has just been bootstrapped or finalized.
const FORMAT_WAIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Router {
    /// Whether the cluster has at least `format`. If no node has reported that yet, it waits briefly for one to do so.
    pub async fn reaches_format(&self, format: u8) -> bool {
        let deadline = Instant::now() + FORMAT_WAIT;
        while !self.core.view().has_format(format) {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
        true
    }
}
