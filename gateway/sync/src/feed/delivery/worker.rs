//! Claims readers from all nodes, and runs one sender task for each reader and shard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::feed::{Assignment, ReaderRef, SenderId};
use holdfast_wire::id::NodeId;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::{Delivery, sender};

/// How long a node may hold a claim. It is also the longest time for which a dead connection goes unnoticed.
const CLAIM_WAIT: Duration = Duration::from_secs(5);
const CLAIM_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The interval between checks for nodes that have come up.
const NODES_INTERVAL: Duration = Duration::from_secs(1);

pub struct DeliveryWorker {
    delivery: Arc<Delivery>,
    id: SenderId,
    /// Resolves when the cluster has its first target. Nothing is claimed before that.
    first_target: Option<BoxFuture<'static, ()>>,
    claims: FuturesUnordered<BoxFuture<'static, (NodeId, Vec<Assignment>)>>,
    /// The nodes that have a request in `claims`.
    claiming: BTreeSet<NodeId>,
    /// The assignments that the next round starts.
    claimed: Vec<Assignment>,
    tasks: JoinSet<()>,
    running: BTreeMap<ReaderRef, RunningSender>,
}

struct RunningSender {
    task: AbortHandle,
    /// An assignment that arrived while the task ran. The task may have released the reader just before.
    successor: Option<Assignment>,
}

impl DeliveryWorker {
    pub fn new(delivery: Arc<Delivery>) -> Self {
        let targets = delivery.targets.clone();
        Self {
            id: SenderId(delivery.seams.random.next_u64()),
            delivery,
            first_target: Some(Box::pin(async move { targets.until_any().await })),
            claims: FuturesUnordered::new(),
            claiming: BTreeSet::new(),
            claimed: Vec::new(),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
        }
    }

    fn start_sender(&mut self, assignment: Assignment, activity: &Activity) {
        if let Some(running) = self.running.get_mut(&assignment.reader) {
            running.successor = Some(assignment);
            return;
        }
        let reader = assignment.reader.clone();
        let (delivery, id, busy) = (self.delivery.clone(), self.id, activity.begin());
        let task = self.tasks.spawn(self.delivery.seams.turns.light(async move {
            let _busy = busy;
            sender::run(delivery, id, assignment).await;
        }));
        self.running.insert(reader, RunningSender { task, successor: None });
    }

    fn claim_from_live_nodes(&mut self, activity: &Activity) {
        let (view, now) = (self.delivery.router.membership().view(), Instant::now());
        for node in view.nodes().filter(|node| node.alive(now)).map(|node| node.link.node) {
            if self.claiming.insert(node) {
                self.claims.push(Box::pin(claim(self.delivery.clone(), node, self.id, activity.clone())));
            }
        }
    }
}

impl Worker for DeliveryWorker {
    const NAME: &'static str = "delivery";

    fn interval(&self) -> Option<Duration> {
        Some(NODES_INTERVAL)
    }

    /// Only queues the claims, which then run during [`wait`](Self::wait).
    async fn work(&mut self, activity: &Activity) -> Next {
        if self.first_target.is_some() {
            return Next::Interval;
        }
        let ended = self.running.extract_if(.., |_, running| running.task.is_finished());
        let mut assignments: Vec<_> = ended.filter_map(|(_, running)| running.successor).collect();
        assignments.append(&mut self.claimed);
        for assignment in assignments {
            self.start_sender(assignment, activity);
        }
        if !self.running.is_empty() {
            activity.progress(format!("running senders: {}", self.running.len()));
        }
        self.claim_from_live_nodes(activity);
        Next::Interval
    }

    async fn wait(&mut self) {
        if let Some(first_target) = &mut self.first_target {
            first_target.await;
            self.first_target = None;
            return;
        }
        tokio::select! {
            biased;
            Some(_) = self.tasks.join_next() => {}
            Some((node, assignments)) = self.claims.next() => {
                self.claiming.remove(&node);
                self.claimed.extend(assignments);
            }
            else => std::future::pending().await,
        }
    }
}

/// Makes one claim, and pauses if it fails.
async fn claim(delivery: Arc<Delivery>, node: NodeId, id: SenderId, activity: Activity) -> (NodeId, Vec<Assignment>) {
    let error = match delivery.router.claim_readers(node, id, CLAIM_WAIT).await {
        Ok(assignments) => return (node, assignments),
        Err(error) => error,
    };
    tracing::debug!(%node, %error, "failed to ask a node for changes to deliver; will retry");
    activity.failed(format_args!("node {node}: {error}"));
    sleep(CLAIM_RETRY_DELAY).await;
    (node, Vec::new())
}
