//! Announces this node's IP address to its peers, learns theirs, and reports the nodes that this process cannot reach.
//!
//! A starting process swaps announcements with every node. Afterwards it is silent unless a node is unreachable. It
//! then tries that node, which may not reach anyone itself, and asks one live node, which may have its new address.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, select_ok};
use holdfast_cluster::membership::{Membership, MembershipView};
use holdfast_replica::protocol::ANNOUNCE;
use holdfast_wire::id::NodeId;
use holdfast_wire::seam::{Seams, local_ip_towards};
use holdfast_wire::transport::{AddressHint, Announcement, Client, PeerTarget, ReachReport};
use tokio::time::{Instant, sleep, timeout};

/// The interval between rounds while a node is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_millis(400);
/// The timeout of one round. With the interval, it is shorter than the lifetime of a report.
const ROUND_TIMEOUT: Duration = Duration::from_millis(600);

/// The part of a process that sends announcements. The peer port answers those of others.
pub struct Announcer {
    /// The name of this process in reports.
    pub name: String,
    /// The listen address of the peer port, if the process has one node.
    pub listen: Option<SocketAddr>,
    /// The addresses of the other nodes in `peers`.
    pub seeds: Vec<String>,
    pub membership: Arc<Membership>,
    pub client: Client,
    pub seams: Seams,
}

/// The peers of one round, by address.
type Targets = BTreeMap<String, PeerTarget>;

impl Announcer {
    /// Sets the hint for this process's node. Returns false if its identity or IP address is not known yet.
    pub async fn set_own_hint(&self) -> bool {
        let Some(listen) = self.listen else { return true };
        let view = self.membership.view();
        let Some(own) = view.nodes().find(|node| node.link.local).and_then(|node| node.heard.as_ref()) else {
            return false;
        };
        let ip = if listen.ip().is_unspecified() { self.outgoing_ip(&view).await } else { Some(listen.ip()) };
        let Some(ip) = ip else { return false };
        let (cluster, node) = (own.heartbeat.cluster, &own.heartbeat.node);
        let hint = AddressHint { cluster, node: node.id, ip, version: self.seams.clock.unix_millis() };
        self.seams.addresses.set_own(node.address.clone(), hint);
        true
    }

    /// The IP address from which this machine reaches its peers. An outdated DNS record gives the same route.
    async fn outgoing_ip(&self, view: &MembershipView) -> Option<IpAddr> {
        let peers = self.everyone(view);
        let lookups: Vec<_> = peers.keys().map(|address| local_ip_towards(address)).collect();
        if lookups.is_empty() {
            return None;
        }
        timeout(ROUND_TIMEOUT, select_ok(lookups)).await.ok()?.ok().map(|(ip, _)| ip)
    }

    /// Swaps announcements with every node, and returns the reports of other processes.
    pub async fn ask_everyone(&self) -> Vec<ReachReport> {
        let view = self.membership.view();
        self.publish_report(&view);
        let targets = self.everyone(&view);
        let reports = join_all(targets.values().map(|target| self.ask(target))).await.into_iter().flatten().flatten();
        reports.filter(|report| report.process != self.name).collect()
    }

    /// Looks for the addresses of unreachable nodes. Never returns.
    pub async fn follow(&self) {
        let mut changes = self.membership.changes();
        let mut turn = self.seams.random.next_u64() as usize >> 1;
        let (mut reported, mut asked) = (Vec::new(), self.everyone(&self.membership.view()));
        loop {
            changes.borrow_and_update();
            let view = self.membership.view();
            let (live, unreachable) = self.publish_report(&view);
            let informant = live.get(turn % live.len().max(1)).filter(|_| !unreachable.is_empty());
            let informant = informant.and_then(|node| view.target(*node));
            let mut targets = by_address(unreachable.iter().filter_map(|node| view.target(*node)));
            if live.is_empty() && !unreachable.is_empty() {
                targets = self.everyone(&view);
            }
            // The nodes that have the previous report get the new one, and a node that has returned gets the hints.
            let earlier = std::mem::replace(&mut asked, targets.clone());
            if reported != unreachable {
                targets.extend(earlier);
            }
            if let Some(informant) = &informant {
                targets.remove(&informant.address);
                asked.insert(informant.address.clone(), informant.clone());
            }
            let informed = join_all(informant.iter().map(|target| self.ask(target)));
            let (informed, _) = tokio::join!(informed, join_all(targets.values().map(|target| self.ask(target))));
            // The node may run a release without announcements.
            turn += informed.iter().filter(|answer| answer.is_none()).count();
            reported = unreachable;
            if !reported.is_empty() {
                sleep(RETRY_INTERVAL).await;
            } else if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Ends the retry delays of heartbeat subscriptions whenever a hint arrives. Never returns.
    pub async fn reconnect(&self) {
        let mut changes = self.seams.addresses.changes();
        while changes.changed().await.is_ok() {
            self.membership.retry_now();
        }
        std::future::pending().await
    }

    /// Updates this process's report. Returns the other nodes that are alive, and those that are not.
    fn publish_report(&self, view: &MembershipView) -> (Vec<NodeId>, Vec<NodeId>) {
        let now = Instant::now();
        let (live, unreachable): (Vec<_>, Vec<_>) = others(view).partition(|node| view.alive(*node, now).is_some());
        self.seams.addresses.set_report(ReachReport { process: self.name.clone(), unreachable: unreachable.clone() });
        (live, unreachable)
    }

    /// The other nodes of the layout. While none is alive, the layout may be outdated, so any node at a seed will do.
    fn everyone(&self, view: &MembershipView) -> Targets {
        let mut targets = by_address(others(view).filter_map(|node| view.target(node)));
        if others(view).all(|node| view.alive(node, Instant::now()).is_none()) {
            let cluster = view.cluster();
            targets.extend(by_address(self.seeds.iter().cloned().map(|address| PeerTarget {
                address,
                cluster,
                node: None,
            })));
        }
        targets
    }

    /// Swaps announcements with one node. Returns the reports in its response.
    async fn ask(&self, target: &PeerTarget) -> Option<Vec<ReachReport>> {
        let request = self.seams.addresses.announcement();
        let response: Announcement = self.client.call(target, ANNOUNCE, &request, ROUND_TIMEOUT).await.ok()?;
        self.seams.addresses.learn(response.hints);
        Some(response.reports)
    }
}

/// The nodes of the layout, without the one in this process.
fn others(view: &MembershipView) -> impl Iterator<Item = NodeId> {
    let nodes = view.layout().nodes.iter().map(|node| node.id);
    nodes.filter(|node| view.link(*node).is_none_or(|link| !link.local))
}

fn by_address(targets: impl Iterator<Item = PeerTarget>) -> Targets {
    targets.map(|target| (target.address.clone(), target)).collect()
}
