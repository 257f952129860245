//! A machine with several `disks`: this process serves the ports, and supervises one child process for each disk.
//!
//! ```text
//! S3, admin, ops, console ──▶ supervisor ── settings, orders ──▶ holdfast disk-node host1-disk1 ──▶ /srv/holdfast/disk1
//! peer port ────────────────▶     │      ── accepted sockets ──▶
//!                                 │      ◀── reports, log ──────
//!                                 └───────────────────────────▶ holdfast disk-node host1-disk2 ──▶ /srv/holdfast/disk2
//! ```
//! The supervisor never opens a disk, so a hung one cannot block it, and it never keeps one from being unmounted.
//!
//! Read `layout` (the checks at startup), `slot` and `keeper` (the life of one disk), `peers` (which nodes the machines
//! stand for) and `port`. `child` and `message` connect them to `node`, which runs in the child process.

mod child;
mod descriptor;
mod flapping;
mod keeper;
mod layout;
mod message;
mod metrics;
pub mod node;
mod peers;
mod port;
mod slot;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::membership::Dial;
use holdfast_cluster::worker::Workers;
use holdfast_wire::id::ClusterId;
use holdfast_wire::seam::{Listener, Seams};
use holdfast_wire::transport::{self, Client};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::keeper::DiskKeeper;
use self::layout::{DiskLayout, MountWatcher};
use self::message::{Order, Report};
use self::peers::{NodeList, OwnClusterDial, PeerResolver};
use self::port::{MachineHandler, PeerPort};
use self::slot::DiskSlot;
use crate::cluster::Cluster;
use crate::cluster::status::disks::{DiskState, MachineReport};
use crate::command::AnyError;
use crate::config::{Config, DisksConfig};
use crate::process::sockets::{BindError, Sockets};

/// A node that takes longer is left out of the scrape.
const METRICS_TIMEOUT: Duration = Duration::from_secs(2);
/// A node gives up on its leadership transfers after two seconds.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Machine {
    config: Config,
    disks: DisksConfig,
    layout: DiskLayout,
    slots: Vec<DiskSlot>,
    port: PeerPort,
    /// The bound address of the peer port.
    listen: SocketAddr,
    /// `None` until the machines in `peers` have been asked once.
    nodes: watch::Sender<Option<NodeList>>,
    /// The cluster of the last process that has dialled the machine's own address.
    caller: Mutex<Option<ClusterId>>,
    keepers: TaskTracker,
    stop_nodes: CancellationToken,
    /// The tasks of the peer port, which the nodes need until they have stopped.
    servers: TaskTracker,
    stop_servers: CancellationToken,
}

impl Machine {
    /// Checks the disks and binds the peer port. Writes nothing.
    pub async fn open(config: &mut Config, disks: DisksConfig, sockets: &Sockets) -> Result<Arc<Self>, AnyError> {
        let (layout, slots) = layout::check(config, &disks).await?;
        let failed = |error| BindError { address: config.peer_listen.clone(), purpose: "peers", error };
        let (port, own) = PeerPort::bind(&config.peer_listen).await.map_err(failed)?;
        let listen = own.local_addr().map_err(failed)?;
        sockets.adopt(&config.peer_listen, Box::new(own));
        if config.peer_address.ends_with(":0") {
            config.peer_address = listen.to_string();
        }
        Ok(Arc::new(Self {
            config: config.clone(),
            disks,
            layout,
            slots,
            port,
            listen,
            nodes: watch::Sender::new(None),
            caller: Mutex::default(),
            keepers: TaskTracker::new(),
            stop_nodes: CancellationToken::new(),
            servers: TaskTracker::new(),
            stop_servers: CancellationToken::new(),
        }))
    }

    /// Starts the nodes, and serves the peer port. `own` yields the connections that are for the machine itself.
    pub fn start(
        self: &Arc<Self>,
        own: Box<dyn Listener>,
        (cluster, client): (&Cluster, &Client),
        seams: &Seams,
        workers: &Workers,
    ) {
        let handler = Arc::new(MachineHandler {
            machine: self.clone(),
            cluster: cluster.clone(),
            client: client.clone(),
            addresses: seams.addresses.clone(),
        });
        let (secret, stop) = (self.config.shared_secret(), self.stop_servers.clone());
        self.servers.spawn(transport::serve(own, seams.clone(), secret, handler.clone(), handler, stop));
        self.servers.spawn(self.stop_servers.clone().run_until_cancelled_owned(port::route(self.clone())));
        workers.spawn(MountWatcher(self.clone()));
        workers.spawn(PeerResolver::new(self.clone(), cluster.clone(), client.clone()));
        for at in 0..self.slots.len() {
            self.keepers.spawn(DiskKeeper::new(self.clone(), at, cluster.clone()).run());
        }
    }

    /// Reaches only nodes of the cluster that the disks belong to, so that the gateway never serves another.
    pub fn dial(&self, client: Client) -> Arc<dyn Dial> {
        Arc::new(OwnClusterDial { client, cluster: self.layout.cluster })
    }

    pub fn report(&self) -> MachineReport {
        let (name, address) = (self.config.name.clone(), self.config.peer_address.clone());
        let disks = self.slots.iter().map(|slot| slot.view(&name, &address)).collect();
        MachineReport { name, address, disks }
    }

    /// Why the machine is not ready. It waits once for each node that was in service, but not for a failed disk. If most
    /// disks fail, the cause is probably a common one, and a rollout must not go on to the next machine.
    pub fn waiting(&self) -> Option<String> {
        let mut reasons: Vec<_> = self.slots.iter().filter_map(DiskSlot::awaited).collect();
        if 2 * self.slots.iter().filter(|slot| slot.has_failed()).count() > self.slots.len() {
            reasons.extend(self.failures());
        }
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// The failed disks with their causes.
    fn failures(&self) -> impl Iterator<Item = String> {
        let failed = self.report().disks.into_iter().filter(|disk| disk.state == DiskState::Failed);
        failed.map(|disk| format!("disk {} has failed: {}", disk.path, disk.detail.unwrap_or_default()))
    }

    /// Adds the metrics of the nodes to those of this process.
    pub async fn with_node_metrics(&self, own: &str) -> String {
        let pages = self.slots.iter().map(|slot| async move {
            match slot.ask(Order::Metrics, METRICS_TIMEOUT).await {
                Some(Report::Metrics(page)) => Some((slot.node.as_str(), page)),
                _ => None,
            }
        });
        metrics::merge(own, &join_all(pages).await.into_iter().flatten().collect::<Vec<_>>())
    }

    /// Makes all nodes transfer their leaderships. They keep serving requests.
    pub async fn hand_over(&self) {
        join_all(self.slots.iter().map(|slot| slot.ask(Order::HandOver, HAND_OVER_TIMEOUT))).await;
    }

    /// Stops the nodes gracefully, and then the peer port.
    pub async fn stop(&self) {
        for (stop, tasks) in [(&self.stop_nodes, &self.keepers), (&self.stop_servers, &self.servers)] {
            stop.cancel();
            tasks.close();
            tasks.wait().await;
        }
    }
}
