//! Batches read confirmation queries. The queries of all groups for one node go into one request, a *round*, and only
//! one round per node is in flight. A query that arrives during a round goes into the next one, so a response is always
//! produced after its query arrived.
//!
//! With more than three voters, a leader must query others before it can respond. Those queries have rounds of their
//! own. Behind a round that waits for another leader, they would form a cycle that only a timeout ends.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::transport::Client;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::gather::gather;
use crate::log::GroupLog;
use crate::peers::Peers;
use crate::protocol::{ROUND, RoundQuery, RoundRequest, RoundResponse};

/// A node that takes longer than this for a round counts as slow, and is queried last where there is a choice.
pub const SLOW_THRESHOLD: Duration = Duration::from_millis(20);
/// How long a node counts as slow.
const SLOW_PENALTY: Duration = Duration::from_secs(2);

/// Who waits for the response to a query.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum RoundKind {
    OwnRead,
    /// The round of a follower.
    Nested,
}

/// Sends queries to nodes in rounds. Cheap to clone.
#[derive(Clone)]
pub struct ReadRounds {
    shared: Arc<RoundsShared>,
}

struct RoundsShared {
    own: NodeId,
    client: Client,
    peers: Peers,
    within: Duration,
    lines: Mutex<HashMap<(NodeId, RoundKind), PeerQueue>>,
}

/// The queue of queries for one node.
struct PeerQueue {
    asks: mpsc::UnboundedSender<RoundWaiter>,
    /// When the last round failed or became slow, if it did.
    slow: Arc<Mutex<Option<Instant>>>,
    /// The task that sends the rounds. It is aborted on drop.
    _asking: AbortOnDropHandle<()>,
}

struct RoundWaiter {
    log: GroupLog,
    answer: oneshot::Sender<RoundResponse>,
}

impl ReadRounds {
    /// Creates the rounds of node `own`. `within` is the timeout of each round.
    pub fn new(own: NodeId, client: Client, peers: Peers, within: Duration) -> Self {
        Self { shared: Arc::new(RoundsShared { own, client, peers, within, lines: Mutex::default() }) }
    }

    /// Queries `node` about the group of `log`. Returns [`RoundResponse::No`] if the node does not respond.
    pub async fn ask(&self, node: NodeId, kind: RoundKind, log: &GroupLog) -> RoundResponse {
        let (answer, answered) = oneshot::channel();
        let asker = RoundWaiter { log: log.clone(), answer };
        let sent = self.line(node, kind, |line| line.asks.send(asker).is_ok());
        if !sent {
            return RoundResponse::No;
        }
        answered.await.unwrap_or(RoundResponse::No)
    }

    /// Whether the last such round to `node` failed or was slow, so that it should be queried last.
    pub fn is_slow(&self, node: NodeId, kind: RoundKind) -> bool {
        self.line(node, kind, |line| line.slow.lock().is_some_and(|since| since.elapsed() < SLOW_PENALTY))
    }

    fn line<T>(&self, node: NodeId, kind: RoundKind, with: impl FnOnce(&PeerQueue) -> T) -> T {
        let mut lines = self.shared.lines.lock();
        with(lines.entry((node, kind)).or_insert_with(|| {
            let (asks, queue) = mpsc::unbounded_channel();
            let slow = Arc::default();
            let RoundsShared { own, client, peers, within, .. } = &*self.shared;
            let asking = rounds(*own, node, client.clone(), peers.clone(), *within, Arc::clone(&slow), queue);
            PeerQueue { asks, slow, _asking: AbortOnDropHandle::new(tokio::spawn(asking)) }
        }))
    }
}

async fn rounds(
    own: NodeId,
    node: NodeId,
    client: Client,
    peers: Peers,
    within: Duration,
    slow: Arc<Mutex<Option<Instant>>>,
    mut queue: mpsc::UnboundedReceiver<RoundWaiter>,
) {
    let mut askers = Vec::new();
    while queue.recv_many(&mut askers, usize::MAX).await > 0 {
        // A round costs the same for one query as for many.
        gather(|| queue.len()).await;
        while let Ok(asker) = queue.try_recv() {
            askers.push(asker);
        }
        let mut questions: Vec<RoundQuery> = Vec::new();
        for asker in &askers {
            let group = asker.log.id();
            if questions.iter().all(|question| question.group != group)
                // Read the vote after the queries arrived, so that any later vote comes after them too.
                && let Some(ballot) = asker.log.ballot()
            {
                questions.push(RoundQuery { group, term: ballot.term, leader: ballot.node });
            }
        }
        let mut round = pin!(put(own, node, &client, &peers, within, questions));
        let quick = timeout(SLOW_THRESHOLD, &mut round).await;
        // Mark the node now, so that later reads do not wait for it as well.
        *slow.lock() = matches!(quick, Ok(None) | Err(_)).then(Instant::now);
        let answers = match quick {
            Ok(answers) => answers,
            Err(_) => round.await,
        };
        let answers = answers.unwrap_or_default();
        for asker in askers.drain(..) {
            let answer = answers.get(&asker.log.id()).copied().unwrap_or(RoundResponse::No);
            // The caller may have been cancelled.
            asker.answer.send(answer).ok();
        }
    }
}

async fn put(
    own: NodeId,
    node: NodeId,
    client: &Client,
    peers: &Peers,
    within: Duration,
    questions: Vec<RoundQuery>,
) -> Option<HashMap<GroupId, RoundResponse>> {
    let target = peers.target(node)?;
    let ask = RoundRequest { from: own, questions };
    let answers = client.call(&target, ROUND, &ask, within).await.ok()?;
    Some(ask.questions.iter().map(|question| question.group).zip(answers).collect())
}
