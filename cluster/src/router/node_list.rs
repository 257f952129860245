//! Lists many shards with one request to each node, which merges the pages of its shards.
//!
//! If a node fails or is slow, its shards are queried one by one, with the retries and hedges of any other read.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures::future::try_join_all;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::request::{ListShards, ListedShard, Read, Request, Response};
use tokio::time::{Instant, sleep};

use super::core::{LatencyClass, RouterCore};
use super::query::POLL_INTERVAL;
use super::read::freshness;
use super::{RequestModes, RouteError, metrics};
use crate::balance;
use crate::membership::NodeLink;

type Shards = Vec<(GroupId, HashRange)>;

impl RouterCore {
    /// Responses that together cover `shards`.
    pub(super) async fn ask_nodes(
        self: &Arc<Self>,
        shards: &[(GroupId, HashRange)],
        modes: RequestModes,
        read: &Read,
        deadline: Instant,
    ) -> Result<Vec<Response>, RouteError> {
        let asks =
            self.assign(shards).into_iter().map(|(node, shards)| self.ask_node(node, shards, modes, read, deadline));
        Ok(try_join_all(asks).await?.into_iter().flatten().collect())
    }

    /// Chooses a replica of each shard as for a single read. `None` has the shards of which none is known.
    fn assign(&self, shards: &[(GroupId, HashRange)]) -> BTreeMap<Option<NodeId>, Shards> {
        let view = self.view();
        let now = Instant::now();
        let mut assigned: BTreeMap<_, Shards> = BTreeMap::new();
        for &(group, range) in shards {
            let candidates = view.candidates(group, &[], now);
            let node = balance::choose(&candidates, self.next_random()).map(|at| candidates[at].node);
            assigned.entry(node).or_default().push((group, range));
        }
        assigned
    }

    async fn ask_node(
        self: &Arc<Self>,
        node: Option<NodeId>,
        shards: Shards,
        modes: RequestModes,
        read: &Read,
        deadline: Instant,
    ) -> Result<Vec<Response>, RouteError> {
        let one_by_one = self.ask_each_shard(&shards, modes, read, node.as_slice(), deadline);
        let Some(link) = node.and_then(|node| self.view().link(node).cloned()) else { return one_by_one.await };

        let mut together = pin!(self.list_on(&link, &shards, modes, read, deadline));
        tokio::select! {
            biased;
            page = &mut together => {
                if let Some(page) = page {
                    return Ok(vec![page]);
                }
                metrics::count(&self.metrics.retries);
                return one_by_one.await;
            }
            () = self.until_overdue(link.node, &shards) => {}
        }
        tokio::select! {
            biased;
            Some(page) = together => Ok(vec![page]),
            pages = one_by_one => pages,
        }
    }

    /// The node's response; `None` if the request has failed.
    async fn list_on(
        &self,
        link: &Arc<NodeLink>,
        shards: &[(GroupId, HashRange)],
        modes: RequestModes,
        read: &Read,
        deadline: Instant,
    ) -> Option<Response> {
        metrics::count(&self.metrics.reads);
        self.budget.lock().earn();

        let started = Instant::now();
        let (first_shard, _) = *shards.first()?;
        let within = self.read_timeout(first_shard, link.node, started, deadline);
        let shards = shards
            .iter()
            .map(|&(group, range)| ListedShard { group, freshness: freshness(modes, group), range })
            .collect();
        let request = ListShards { shards, deadline_ms: within.as_millis() as u32, read: read.clone() };
        match self.call_reader(first_shard, link, Request::ListShards(request), within).await {
            Ok((response, ..)) => {
                self.observe(LatencyClass::NodePage, started.elapsed());
                Some(response)
            }
            Err(error) => {
                tracing::debug!(node = %link.node, %error, "a listing on a node failed; querying its shards one by one");
                None
            }
        }
    }

    /// Resolves when a node is slow and the budget allows a hedge, or when it is down.
    async fn until_overdue(&self, node: NodeId, shards: &[(GroupId, HashRange)]) {
        sleep(self.pace(LatencyClass::NodePage).hedge_after()).await;
        loop {
            if !self.view().node(node).is_some_and(|node| node.alive(Instant::now())) {
                return metrics::count(&self.metrics.retries);
            }
            let is_useless =
                shards.iter().any(|(group, _)| self.view().has_no_prompter_replica(*group, node, Instant::now()));
            if !is_useless && self.budget.lock().spend() {
                return metrics::count(&self.metrics.hedges);
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
