//! The configuration of a storage node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::balance::FailureDomain;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::request::{JoinReport, TrailingField};
use holdfast_wire::seam::split_disk;

use super::faults::FaultInjector;
use super::restore::RestoreConfig;
use crate::custody::wanted::RepairLimits;
use crate::file::{Files, NodeSpace};
use crate::group::Timings;
use crate::log::LogOptions;
use crate::plan::Cooldowns;
use crate::watchdog::{DiskWatchdog, HUNG_AFTER};

/// Whether a node with an empty data directory may take part in creating a new cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bootstrap {
    /// Bootstrap if all peers are empty and no member of an existing cluster connects.
    #[default]
    Auto,
    /// Only join an existing cluster.
    Never,
}

/// The configuration of a storage node.
#[derive(Clone)]
pub struct NodeConfig {
    /// The node's name, unique in the cluster.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// The directory of blob files, if it is outside `data`.
    pub blobs: Option<PathBuf>,
    /// The name and address of every initial node, including this one. Empty for a single-node cluster.
    pub peers: Vec<(String, String)>,
    /// Whether the node may create a new cluster.
    pub bootstrap: Bootstrap,
    /// How long the bootstrapping node waits for members of an existing cluster after all peers have reported that they
    /// are empty.
    pub bootstrap_wait: Duration,
    /// The backup that the node restores in place of bootstrapping an empty cluster.
    pub restore: Option<RestoreConfig>,
    /// Where to listen for peers.
    pub listen: String,
    /// Where peers reach this node, `host:port`.
    pub address: String,
    /// The shared secret that authenticates nodes and gateways.
    pub secret: ClusterSecret,
    /// The initial number of shards in a new cluster.
    pub shards: u32,
    /// The replication factor: the number of voters that each group should have.
    pub replicas: u8,
    pub timings: Timings,
    /// A restarted member waits out the lease that it may have granted before it takes part. Without that, linearizable
    /// reads can be stale if there are other nodes.
    pub silence_after_restart: bool,
    /// The software version that the node reports.
    pub version: String,
    /// The commit that the program was built from, if that is known.
    pub commit: Option<String>,
    pub log: LogOptions,
    /// Log bytes kept for followers that fall behind, over all groups.
    pub log_retain_bytes: u64,
    /// Log entries kept for followers that fall behind, per group.
    pub log_retain_entries: u64,
    /// How long deleted and overwritten objects can be restored.
    pub undelete: Duration,
    /// How long unreferenced blobs are kept before garbage collection.
    pub gc_grace: Duration,
    /// The maximum time from an upload's first byte to its log entry. Older blobs without an entry never get one.
    pub upload_max: Duration,
    /// The interval between garbage collection runs.
    pub gc_every: Duration,
    /// The interval between the end of one search of a shard for orphans and the start of the next.
    pub orphan_search_every: Duration,
    pub repair: RepairLimits,
    /// An upload whose sender is silent for this long is abandoned.
    pub upload_silence: Duration,
    /// The interval between the end of one scrub and the start of the next.
    pub scrub_every: Duration,
    /// The read rate limit of a scrub.
    pub scrub_bytes_per_second: u64,
    /// The age at which a blob is coded while erasure coding is on.
    pub erasure_delay: Duration,
    /// The node's failure domain; empty if it shares none with other nodes.
    pub zone: String,
    /// The machine within the zone; empty if the node shares none with other nodes.
    pub machine: String,
    /// The node's share of the cluster, relative to the other nodes' weights.
    pub weight: u32,
    /// The CPU limit in millicores; 0 if unknown.
    pub cpu_millis: u32,
    /// The memory limit of the process's cgroup in bytes, if it has one.
    pub memory_limit: Option<u64>,
    /// The cooldowns between moves of groups.
    pub rests: Cooldowns,
    /// How long a node may be down before its copies are rebuilt on other nodes. Zero turns that off.
    pub replace_after: Duration,
    /// A shard with more objects and versions than this is split. 0 disables automatic splits.
    pub split_rows: u64,
    /// The space for change feeds in bytes, over all groups. `None` selects a default for the disk and the index engine.
    pub changes_max: Option<u64>,
    /// How long a disk may leave a call unanswered before the node counts as down.
    pub disk_hung_after: Duration,
    /// The watchdog of the node's disks, if the process has started it already.
    pub watchdog: Option<Arc<DiskWatchdog>>,
    /// Enables fault injection, if set.
    pub faults: Option<Arc<FaultInjector>>,
}

impl NodeConfig {
    /// Whether `address` is that of this node's machine or of one of its nodes, which share a peer port.
    pub fn shares_port_with(&self, address: &str) -> bool {
        matches!(split_disk(&self.address), (port, Some(_)) if port == split_disk(address).0)
    }

    /// The directory that holds the node's blob files.
    pub fn blob_dir(&self) -> PathBuf {
        super::blob_dir::path(&self.data, self.blobs.as_deref())
    }

    /// The space of the node's file systems. Its directories need not exist yet.
    pub fn space(&self, files: &dyn Files) -> std::io::Result<NodeSpace> {
        NodeSpace::measure(files, &self.blob_dir(), self.blobs.as_ref().map(|_| self.data.as_path()))
    }

    pub fn domain(&self) -> FailureDomain {
        FailureDomain { zone: self.zone.clone(), machine: self.machine.clone() }
    }

    /// What placement needs to know about this node before it has an identity.
    pub fn join_report(&self, files: &dyn Files) -> JoinReport {
        let space = self.space(files).ok();
        let (disk_total, disk_free) = space.map_or((0, 0), |space| (space.blobs.total, space.blobs.free));
        JoinReport {
            zone: self.zone.clone(),
            disk_total,
            disk_free,
            index_disk: TrailingField(space.and_then(|space| space.index_disk())),
            machine: TrailingField(Some(self.machine.clone())),
        }
    }
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            name: "n1".to_owned(),
            data: PathBuf::from("holdfast-data"),
            blobs: None,
            peers: Vec::new(),
            bootstrap: Bootstrap::Auto,
            bootstrap_wait: Duration::from_secs(3),
            restore: None,
            listen: "127.0.0.1:9003".to_owned(),
            address: "127.0.0.1:9003".to_owned(),
            secret: ClusterSecret::new(Vec::new()),
            shards: 4,
            replicas: 3,
            timings: Timings::default(),
            silence_after_restart: true,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: None,
            log: LogOptions::default(),
            log_retain_bytes: 256 << 20,
            log_retain_entries: 50_000,
            undelete: Duration::from_secs(3600),
            gc_grace: Duration::from_secs(300),
            upload_max: Duration::from_secs(24 * 3600),
            gc_every: Duration::from_secs(15),
            orphan_search_every: Duration::from_secs(24 * 3600),
            repair: RepairLimits::default(),
            upload_silence: crate::blob::BlobOptions::default().silence,
            scrub_every: Duration::from_secs(7 * 24 * 3600),
            scrub_bytes_per_second: 32 << 20,
            erasure_delay: Duration::from_secs(60),
            zone: String::new(),
            machine: String::new(),
            weight: 100,
            cpu_millis: 0,
            memory_limit: None,
            rests: Cooldowns::default(),
            replace_after: Duration::from_secs(30 * 60),
            split_rows: 4_000_000,
            changes_max: None,
            disk_hung_after: HUNG_AFTER,
            watchdog: None,
            faults: None,
        }
    }
}
