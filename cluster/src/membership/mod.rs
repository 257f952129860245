//! Subscribes to the heartbeats of every node and maintains the latest view of the cluster.
//!
//! Subscriptions to seeds are permanent: an address that does not resolve or respond is retried at least twice a
//! second. Subscriptions to other nodes last as long as the layout lists them. That to a removed node which still votes
//! lasts until it has left its groups or its stream ends. The replica in this process, if there is one, is subscribed to
//! and called directly.

mod holders;
mod link;
mod pressure;
mod progress;
mod readers;
mod shards;
pub mod time;
mod view;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::StreamExt;
use holdfast_wire::awake;
use holdfast_wire::backoff::{Backoff, jitter};
use holdfast_wire::balance::FailureDomain;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::seam::Seams;
use holdfast_wire::service::Service;
use holdfast_wire::split::Split;
use holdfast_wire::transport::{Client, PeerTarget};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::identity_copy::IdentityCopy;

pub use link::{Dial, NodeLink, OpenCall};
pub use progress::BUSY_DELAY;
pub use view::{
    ForeignHeartbeat, HeartbeatSource, KnownNode, LastHeartbeat, Leader, MembershipView, REPORT_AFTER, SUSPECT_AFTER,
};

/// The retry delays for an address, before jitter.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));
/// The retry delay for an address that turned out to be this process.
const OWN_ADDRESS: Duration = Duration::from_secs(30);
/// [`Membership::until_down`] waits for this many checks in a row, so that a few late heartbeats do not end long work.
const DOWN_CHECKS: u32 = 10;
const DOWN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Subscribes to the cluster's heartbeats until it is dropped.
pub struct Membership {
    shared: Arc<MembershipShared>,
    /// It is here because all routers of a process share this value.
    pub(crate) identities: IdentityCopy,
}

struct MembershipShared {
    dial: Arc<dyn Dial>,
    local: Option<Arc<dyn Service>>,
    seams: Seams,
    view: ArcSwap<MembershipView>,
    /// Counts the changes of the view that a request could wait for.
    changed: watch::Sender<u64>,
    /// The subscribed addresses: `None` for seeds, and a token that cancels the subscription for others. The lock also
    /// serializes updates of the view.
    listening: Mutex<BTreeMap<Arc<str>, Option<CancellationToken>>>,
    /// Interrupts the retry delays.
    wake: Notify,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Membership {
    /// Listens to `local`, if given, and to the peers at `seeds` (`host:port`).
    pub fn start(client: Client, local: Option<Arc<dyn Service>>, seeds: Vec<String>, seams: Seams) -> Arc<Self> {
        Self::start_with(Arc::new(client), local, seeds, seams)
    }

    /// Like [`start`](Self::start), with a custom way to create service clients.
    pub fn start_with(
        dial: Arc<dyn Dial>,
        local: Option<Arc<dyn Service>>,
        seeds: Vec<String>,
        seams: Seams,
    ) -> Arc<Self> {
        let shared = Arc::new(MembershipShared {
            dial,
            local,
            seams,
            view: ArcSwap::default(),
            changed: watch::Sender::new(0),
            listening: Mutex::default(),
            wake: Notify::new(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        });
        if shared.local.is_some() {
            shared.tasks.spawn(shared.clone().listen(HeartbeatSource::Local, shared.stop.clone()));
        }
        let mut listening = shared.listening.lock();
        for seed in seeds {
            let address: Arc<str> = seed.into();
            if listening.insert(address.clone(), None).is_none() {
                shared.tasks.spawn(shared.clone().listen(HeartbeatSource::Address(address), shared.stop.clone()));
            }
        }
        drop(listening);
        Arc::new(Self { shared, identities: IdentityCopy::default() })
    }

    /// Also subscribes to `address`, until a layout arrives that does not list it.
    pub fn listen_to(&self, address: &str) {
        self.shared.listen_to(address, &mut self.shared.listening.lock());
    }

    pub fn view(&self) -> Arc<MembershipView> {
        self.shared.view.load_full()
    }

    /// Signals when leaders, the layout or the reachability of nodes change, but not on every heartbeat.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.changed.subscribe()
    }

    /// Waits until the view satisfies `enough`.
    pub async fn until(&self, enough: impl Fn(&MembershipView) -> bool) {
        let mut changes = self.changes();
        loop {
            if enough(&self.shared.view.load()) {
                return;
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Resolves once `node` has been down for about ten seconds. It ends the wait for a request with a long timeout.
    pub async fn until_down(&self, node: NodeId) {
        let mut missed = 0;
        while missed < DOWN_CHECKS {
            tokio::time::sleep(DOWN_CHECK_INTERVAL).await;
            let is_alive = self.view().alive(node, Instant::now()).is_some();
            missed = if is_alive { 0 } else { missed + 1 };
        }
    }

    /// Processes a heartbeat that did not arrive on a stream, such as the first one of the local replica. Addresses
    /// that have not responded yet are retried immediately, because the nodes of a new cluster start sending heartbeats
    /// together.
    ///
    /// # Errors
    /// Fails if the heartbeat does not belong to this cluster.
    pub fn hear(&self, heartbeat: Heartbeat, source: HeartbeatSource, at: Instant) -> Result<(), ForeignHeartbeat> {
        self.shared.apply_heartbeat(heartbeat, source, at, at, Weak::new())?;
        self.retry_now();
        Ok(())
    }

    /// Ends the retry delays of all addresses that do not respond.
    pub fn retry_now(&self) {
        self.shared.wake.notify_waiters();
    }

    /// Records a split that a shard has reported. The next layout replaces this information.
    pub(crate) fn learn(&self, split: Split) {
        let listening = self.shared.listening.lock();
        let Some(next) = self.shared.view.load().after_split(split) else { return };
        self.shared.view.store(Arc::new(next));
        drop(listening);
        self.shared.changed.send_modify(|count| *count += 1);
    }

    /// Records the failure domains of the nodes, by which their clocks are counted.
    pub fn learn_domains(&self, domains: impl IntoIterator<Item = (NodeId, FailureDomain)>) {
        self.shared.edit_view(|view| Arc::make_mut(&mut view.domains).extend(domains));
    }

    /// Cancels all subscriptions, even if other references exist. The last view remains available.
    pub fn close(&self) {
        self.shared.stop.cancel();
    }

    /// Cancels all subscriptions and waits for their tasks to end. The last view remains available.
    pub async fn stop(&self) {
        self.shared.stop.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.shared.stop.cancel();
    }
}

impl MembershipShared {
    /// Listens to one source until `stop`.
    async fn listen(self: Arc<Self>, source: HeartbeatSource, stop: CancellationToken) {
        stop.run_until_cancelled(async {
            let mut backoff = BACKOFF;
            loop {
                let again = match self.hear(&source).await {
                    Some(again) => {
                        backoff = BACKOFF;
                        again
                    }
                    None => {
                        backoff = backoff.after(1);
                        backoff.delay()
                    }
                };
                // Add jitter, so that gateways that lost the same node do not all reconnect at once.
                let again = jitter(again, self.seams.random.next_u64());
                if tokio::time::timeout(again, self.wake.notified()).await.is_ok() {
                    backoff = BACKOFF;
                }
            }
        })
        .await;
        // A node that left the layout no longer counts as alive.
        self.mark_source_lost(&source);
    }

    /// Consumes one heartbeat stream to its end. Returns the delay before reconnecting, or `None` if no heartbeat was
    /// accepted.
    async fn hear(self: &Arc<Self>, source: &HeartbeatSource) -> Option<Duration> {
        let service = match (source, &self.local) {
            (HeartbeatSource::Local, Some(local)) => local.clone(),
            (HeartbeatSource::Local, None) => return None,
            (HeartbeatSource::Address(address), _) => {
                let cluster = self.view.load().cluster();
                self.dial.dial(PeerTarget { address: address.to_string(), cluster, node: None })
            }
        };
        let requested = Instant::now();
        let mut measured_at = requested;
        let mut heartbeats = service.heartbeats();
        let (mut heard, mut is_removed) = (None, false);
        let mut awaited = Arc::new(());
        loop {
            let mut next = pin!(heartbeats.next());
            let next = match awake::timeout(SUSPECT_AFTER, next.as_mut()).await {
                Ok(next) => next,
                Err(_) => {
                    awaited = Arc::new(());
                    next.await
                }
            };
            let Some(heartbeat) = next else { break };

            if is_misdirected(&heartbeat, source) {
                break;
            }
            let (node, runs_groups) = (heartbeat.node.id, !heartbeat.groups.is_empty());
            match self.apply_heartbeat(heartbeat, source.clone(), requested, Instant::now(), Arc::downgrade(&awaited)) {
                Ok(is_clock_read) => {
                    heard = Some(BACKOFF.delay());
                    if !is_clock_read && measured_at.elapsed() >= time::DELAY_MAX {
                        measured_at = Instant::now();
                        self.tasks.spawn(self.clone().measure_clock(service.clone()));
                    }
                }
                // A replica that has just started sends its identity later on the same stream.
                Err(ForeignHeartbeat::Nobody) => {
                    heard = Some(BACKOFF.delay());
                    awaited = Arc::new(());
                }
                Err(error @ ForeignHeartbeat::OtherCluster(_)) => {
                    tracing::warn!(?source, %error, "rejected heartbeats from another cluster");
                    return None;
                }
            }
            let view = self.view.load();
            if *source != HeartbeatSource::Local && view.link(node).is_some_and(|link| link.local) {
                return Some(OWN_ADDRESS);
            }
            is_removed = view.layout().version > 0 && view.node(node).is_some_and(|known| !known.listed);
            if is_removed && !runs_groups {
                self.unsubscribe(source);
            }
        }
        if is_removed {
            self.unsubscribe(source);
        }
        if heard.is_some() {
            self.mark_source_lost(source);
        }
        heard
    }

    /// Reads a node's clock from the first heartbeat of a new stream, which is not older than the request.
    async fn measure_clock(self: Arc<Self>, service: Arc<dyn Service>) {
        let requested = Instant::now();
        let mut heartbeats = service.heartbeats();
        let first = tokio::time::timeout(time::DELAY_MAX, heartbeats.next());
        let Some(Ok(Some(heartbeat))) = self.stop.run_until_cancelled(first).await else { return };

        self.edit_view(|view| {
            if view.cluster() == Some(heartbeat.cluster) {
                let own_ms = self.seams.clock.unix_millis();
                view.read_clock(heartbeat.node.id, heartbeat.clock_ms, own_ms, requested, Instant::now());
            }
        });
    }

    /// Makes a change for which no request waits.
    fn edit_view(&self, edit: impl FnOnce(&mut MembershipView)) {
        let _listening = self.listening.lock();
        let mut next = MembershipView::clone(&self.view.load());
        edit(&mut next);
        self.view.store(Arc::new(next));
    }

    /// Returns the result of [`MembershipView::read_clock`].
    fn apply_heartbeat(
        self: &Arc<Self>,
        heartbeat: Heartbeat,
        source: HeartbeatSource,
        requested: Instant,
        at: Instant,
        awaited: Weak<()>,
    ) -> Result<bool, ForeignHeartbeat> {
        let mut listening = self.listening.lock();
        let view = self.view.load();
        let mut link = |cluster, node, source: &HeartbeatSource| self.link(cluster, node, source);
        let sender = heartbeat.node.id;
        let clock_ms = heartbeat.clock_ms;
        let (mut next, material) = view.after(heartbeat, source, at, &mut link)?;
        next.await_next_heartbeat(sender, awaited);
        let is_clock_read = next.read_clock(sender, clock_ms, self.seams.clock.unix_millis(), requested, at);
        let layout_changed = !Arc::ptr_eq(next.layout(), view.layout());
        let next = Arc::new(next);
        self.view.store(next.clone());
        if layout_changed {
            self.follow(&next, &mut listening);
        }
        drop(listening);
        if material {
            self.changed.send_modify(|count| *count += 1);
        }
        Ok(is_clock_read)
    }

    fn mark_source_lost(&self, source: &HeartbeatSource) {
        let listening = self.listening.lock();
        let next = self.view.load().after_silence(source);
        self.view.store(Arc::new(next));
        drop(listening);
        self.changed.send_modify(|count| *count += 1);
    }

    fn link(&self, cluster: ClusterId, node: NodeId, source: &HeartbeatSource) -> Arc<NodeLink> {
        let (address, service) = match (source, &self.local) {
            (HeartbeatSource::Local, Some(local)) => (String::new(), local.clone()),
            (HeartbeatSource::Local, None) => unreachable!("a local heartbeat requires a local replica"),
            (HeartbeatSource::Address(address), _) => {
                let target = PeerTarget { address: address.to_string(), cluster: Some(cluster), node: Some(node) };
                (address.to_string(), self.dial.dial(target))
            }
        };
        Arc::new(NodeLink::new(node, *source == HeartbeatSource::Local, address, service))
    }

    /// Ends the subscription to a removed node, unless its address is a seed or that of a listed node.
    fn unsubscribe(&self, source: &HeartbeatSource) {
        let HeartbeatSource::Address(address) = source else { return };
        let mut listening = self.listening.lock();
        if self.view.load().layout().nodes.iter().all(|info| *info.address != **address)
            && let Some(Some(stop)) = listening.get(address)
        {
            stop.cancel();
            listening.remove(address);
        }
    }

    /// Subscribes to the nodes that the layout lists, and unsubscribes from the others unless they still vote.
    fn follow(self: &Arc<Self>, view: &MembershipView, listening: &mut BTreeMap<Arc<str>, Option<CancellationToken>>) {
        let removed_voters = || view.nodes().filter(|node| !node.listed && view.belongs(node, Instant::now()));
        let wanted = |address: &str| {
            view.layout().nodes.iter().any(|info| info.address == address)
                || removed_voters().any(|node| node.link.address == address)
        };
        listening.retain(|address, stop| match stop {
            Some(stop) if !wanted(address) => {
                stop.cancel();
                false
            }
            _ => true,
        });
        for info in &view.layout().nodes {
            let local = view.link(info.id).is_some_and(|link| link.local);
            if !local {
                self.listen_to(&info.address, listening);
            }
        }
    }

    fn listen_to(self: &Arc<Self>, address: &str, listening: &mut BTreeMap<Arc<str>, Option<CancellationToken>>) {
        if !address.is_empty() && !listening.contains_key(address) {
            let (address, stop) = (Arc::<str>::from(address), self.stop.child_token());
            listening.insert(address.clone(), Some(stop.clone()));
            self.tasks.spawn(self.clone().listen(HeartbeatSource::Address(address), stop));
        }
    }
}

/// Whether the heartbeat came from the address of another node. That happens when an outdated DNS record points to an
/// IP address that has been reused. Staying subscribed would hide the right node for as long as the stream lasts.
fn is_misdirected(heartbeat: &Heartbeat, source: &HeartbeatSource) -> bool {
    let HeartbeatSource::Address(address) = source else { return false };
    let mut nodes = heartbeat.layout.nodes.iter();
    heartbeat.node.address != **address && nodes.any(|node| node.address == **address && node.id != heartbeat.node.id)
}

#[cfg(test)]
mod size_tests;
#[cfg(test)]
mod tests;
