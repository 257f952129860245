//! Delivers the changes of buckets to their notification targets and to the destination of replication, which are both
//! called *target* here: at least once, and in order for each key.
//!
//! The `worker` claims readers from all nodes and runs one `sender` for each. A sender is a thin shell: it talks to the
//! shard's `leader`, and through an `outlet` to the target, within the gateway's `slots`. All decisions are made by the
//! pure `window`, from the `outcome` of each send and the `policy` for its kind of reader:
//!
//! | part | decides |
//! |---|---|
//! | `lanes` | which key is next, and when a change is parked |
//! | `ledger` | how far the cursor may move |
//! | `health` | whether the target is down, and when to probe it |
//! | `scout` | what to probe with if the window holds only bad events |
//! | `rounds` | when parked keys are retried |

mod counters;
mod health;
mod lanes;
mod leader;
mod ledger;
mod outcome;
mod outlet;
mod policy;
mod rounds;
mod scout;
mod sender;
mod slots;
mod window;
mod worker;

use std::sync::Arc;

use holdfast_cluster::router::Router;
use holdfast_cluster::worker::Worker;
use holdfast_wire::seam::Seams;
use holdfast_wire::transport::LogThrottle;

pub use self::counters::DeliveryCounters;
use self::slots::SlotRegistry;
use self::worker::DeliveryWorker;
use super::targets::TargetRegistry;
use crate::replication::Replicator;

/// A gateway's share in the delivery of events and in replication.
pub struct Delivery {
    router: Router,
    targets: Arc<TargetRegistry>,
    replicator: Replicator,
    region: String,
    counters: Arc<DeliveryCounters>,
    seams: Seams,
    slots: SlotRegistry,
    throttle: LogThrottle,
}

impl Delivery {
    /// `region` is the one that events name.
    pub fn new(
        router: Router,
        targets: Arc<TargetRegistry>,
        replicator: Replicator,
        region: String,
        counters: Arc<DeliveryCounters>,
        seams: Seams,
    ) -> Self {
        Self {
            router,
            targets,
            replicator,
            region,
            counters,
            seams,
            slots: SlotRegistry::default(),
            throttle: LogThrottle::default(),
        }
    }

    /// The worker that sends the changes of the readers that no other gateway holds.
    pub fn worker(self) -> impl Worker {
        DeliveryWorker::new(Arc::new(self))
    }
}
