//! Counts the padding of a shard's coded blobs after a change that did not come entry by entry.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::worker::{Activity, Throttle};

use crate::group::RaftGroup;
use crate::worker::GroupWorker;

const THROTTLE: Throttle = Throttle::Fixed(Duration::from_millis(20));

pub struct PaddingCounter;

impl GroupWorker for PaddingCounter {
    const NAME: &'static str = "padding-count";
    const INTERVAL: Duration = Duration::from_secs(2);
    const THROTTLE: Option<Throttle> = Some(THROTTLE);

    fn is_due(&self, group: &RaftGroup) -> bool {
        group.index().padding().is_none()
    }

    async fn work(&self, group: &Arc<RaftGroup>, activity: &Activity) {
        activity.progress(format!("group {}", group.id()));
        loop {
            match group.index().count_padding() {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => return activity.failed_in(group.id(), error),
            }
            THROTTLE.pause().await;
        }
    }
}
