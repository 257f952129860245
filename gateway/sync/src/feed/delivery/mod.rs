//! Delivers the changes of buckets to their notification targets and to the destination of replication, which are both
//! called *target* here: at least once, and in order for each key.
//!
//! This file claims readers from all nodes and runs one `sender` for each. A sender is a thin shell: it talks to the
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

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use holdfast_cluster::router::Router;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{Assignment, ReaderRef, SenderId};
use holdfast_wire::id::NodeId;
use holdfast_wire::seam::Seams;
use holdfast_wire::transport::LogThrottle;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

pub use self::counters::DeliveryCounters;
use self::slots::SlotRegistry;
use super::targets::TargetRegistry;
use crate::replication::Replicator;

/// How long a node may hold a claim. It is also the longest time for which a dead connection goes unnoticed.
const CLAIM_WAIT: Duration = Duration::from_secs(5);
const CLAIM_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The delay before a node whose release has no feeds is asked again.
const OLD_NODE_DELAY: Duration = Duration::from_secs(10);
/// The interval between checks for nodes that have come up.
const NODES_INTERVAL: Duration = Duration::from_secs(1);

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

    /// Sends the changes of the readers that no other gateway holds, until the future is dropped.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(Arc::new(self).claim_from_all())
    }

    async fn claim_from_all(self: Arc<Self>) {
        self.targets.until_any().await;
        let id = SenderId(self.seams.random.next_u64());
        let mut senders = Senders { delivery: self.clone(), id, tasks: JoinSet::new(), running: BTreeMap::new() };
        let (mut claims, mut asked) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            let alive: Vec<NodeId> = {
                let (view, now) = (self.router.membership().view(), Instant::now());
                view.nodes().filter(|node| node.alive(now)).map(|node| node.link.node).collect()
            };
            for node in alive {
                if asked.insert(node) {
                    claims.push(self.claim(node, id));
                }
            }
            tokio::select! {
                biased;
                Some(_) = senders.tasks.join_next() => senders.reap(),
                Some((node, assignments)) = claims.next() => {
                    asked.remove(&node);
                    assignments.into_iter().for_each(|assignment| senders.start(assignment));
                }
                () = sleep(NODES_INTERVAL) => {}
            }
        }
    }

    /// Makes one claim, and pauses if it fails.
    async fn claim(&self, node: NodeId, id: SenderId) -> (NodeId, Vec<Assignment>) {
        let error = match self.router.claim_readers(node, id, CLAIM_WAIT).await {
            Ok(assignments) => return (node, assignments),
            Err(error) => error,
        };
        tracing::debug!(%node, %error, "failed to ask a node for changes to deliver; will retry");
        sleep(if matches!(error, CallError::Malformed { .. }) { OLD_NODE_DELAY } else { CLAIM_RETRY_DELAY }).await;
        (node, Vec::new())
    }
}

/// The sender tasks of a gateway: at most one for each reader and shard.
struct Senders {
    delivery: Arc<Delivery>,
    id: SenderId,
    tasks: JoinSet<()>,
    running: BTreeMap<ReaderRef, RunningSender>,
}

struct RunningSender {
    task: AbortHandle,
    /// An assignment that arrived while the task ran. The task may have released the reader just before.
    successor: Option<Assignment>,
}

impl Senders {
    fn start(&mut self, assignment: Assignment) {
        if let Some(running) = self.running.get_mut(&assignment.reader) {
            running.successor = Some(assignment);
            return;
        }
        let reader = assignment.reader.clone();
        let sender = sender::run(self.delivery.clone(), self.id, assignment);
        let task = self.tasks.spawn(self.delivery.seams.turns.light(sender));
        self.running.insert(reader, RunningSender { task, successor: None });
    }

    fn reap(&mut self) {
        let ended = self.running.extract_if(.., |_, running| running.task.is_finished());
        let successors: Vec<_> = ended.filter_map(|(_, running)| running.successor).collect();
        successors.into_iter().for_each(|assignment| self.start(assignment));
    }
}
