//! Cluster-wide audit records: each process sends its recent records to every node, and searches query the nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_logging::AuditLog;
use holdfast_replica::protocol::{AUDIT_FIND, AUDIT_PUBLISH};
use holdfast_wire::audit::{AuditEntry, AuditFilter, page};
use holdfast_wire::endpoint::Endpoint;
use holdfast_wire::transport::{Client, PeerTarget};

use crate::cluster::{Cluster, status};

/// How often new records are sent. A user who was denied asks for the reason at once, perhaps on another gateway.
const INTERVAL: Duration = Duration::from_secs(1);
/// The delay after no node accepted the records, for example because the nodes are not upgraded yet.
const RETRY_DELAY: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(2);

/// Exchanges records with the nodes.
pub struct AuditExchange {
    log: AuditLog,
    cluster: Cluster,
    client: Client,
    name: String,
    /// The number of the last record that a node has accepted.
    last_sent: AtomicU64,
}

pub struct AuditSearchResult {
    /// Newest first.
    pub entries: Vec<AuditEntry>,
    /// Whether any node responded. If not, the entries come only from this process.
    pub everywhere: bool,
}

impl AuditExchange {
    /// `name` identifies this process in the records of `log`.
    pub fn new(log: AuditLog, cluster: Cluster, client: Client, name: String) -> Self {
        Self { log, cluster, client, name, last_sent: AtomicU64::new(0) }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends new records once. Returns `false` if no node accepted them. One node is enough, because searches query
    /// all.
    pub async fn publish(&self) -> bool {
        let entries = self.named(self.log.since(self.last_sent.load(Ordering::Relaxed)));
        let Some(last) = entries.last() else { return true };
        let taken = !self.call_nodes(AUDIT_PUBLISH, &entries).await.is_empty();
        if taken {
            self.last_sent.store(last.number, Ordering::Relaxed);
        }
        taken
    }

    /// A [`page`] of the matching records of all processes, without duplicates.
    pub async fn find(&self, filter: &AuditFilter) -> AuditSearchResult {
        let answers = self.call_nodes(AUDIT_FIND, filter).await;
        let everywhere = !answers.is_empty();
        let mut entries = self.named(self.log.find(filter));
        entries.extend(answers.into_iter().flatten());
        entries.sort_by(|a, b| (b.time_ms, b.number, &b.request).cmp(&(a.time_ms, a.number, &a.request)));
        entries.dedup();
        AuditSearchResult { entries: page(&entries, filter.limit), everywhere }
    }

    fn named(&self, own: Vec<AuditEntry>) -> Vec<AuditEntry> {
        own.into_iter().map(|entry| AuditEntry { gateway: self.name.clone(), ..entry }).collect()
    }

    /// Sends a request to all live nodes, and returns the successful responses.
    async fn call_nodes<Q, A>(&self, endpoint: Endpoint<Q, A>, request: &Q) -> Vec<A> {
        let Some(view) = self.cluster.view() else { return Vec::new() };
        let mut asks = Vec::new();
        for (heartbeat, age_ms) in &view.heartbeats {
            if status::is_alive(*age_ms) {
                let node = &heartbeat.node;
                let target =
                    PeerTarget { address: node.address.clone(), cluster: Some(view.cluster), node: Some(node.id) };
                asks.push(async move {
                    let answer = self.client.call_dedicated(&target, endpoint, request, TIMEOUT).await;
                    let path = endpoint.route.path;
                    answer.inspect_err(
                        |error| tracing::debug!(path, %error, "a node did not respond to an audit request"),
                    )
                });
            }
        }
        join_all(asks).await.into_iter().flatten().collect()
    }
}

/// The worker that sends new records to the nodes.
pub struct AuditForwarder(pub Arc<AuditExchange>);

impl Worker for AuditForwarder {
    const NAME: &'static str = "audit-forward";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        if self.0.publish().await {
            return Next::Interval;
        }
        activity.failed("no node accepted the audit records");
        Next::After(RETRY_DELAY)
    }
}
