//! A cluster whose nodes keep their blobs on loop devices that cgroups throttle. It needs root.

use std::path::Path;

use super::Measured;
use crate::cluster::Options;
use crate::cluster::disk::{self, Disk};
use crate::cluster::throttle::DiskThrottle;

/// A disk for each node, as yet without a limit. The nodes must have exited before it is dropped.
pub struct ThrottledDisks {
    pub throttles: Vec<DiskThrottle>,
    pub disks: Vec<Disk>,
}

impl ThrottledDisks {
    /// Makes `count` disks of 1 GiB in `dir`.
    pub fn make(dir: &Path, count: usize) -> Measured<Self> {
        let disk = |at| Disk::make(dir, &format!("disk{at}"), disk::Kind::Ext4, 1 << 30);
        let disks = (0..count).map(disk).collect::<Result<Vec<_>, _>>()?;
        let name = |at| format!("holdfast-bench-{}-{at}", std::process::id());
        let throttles = disks.iter().enumerate().map(|(at, disk)| DiskThrottle::make(&name(at), disk.path()));
        let throttles = throttles.collect::<Result<_, _>>()?;
        Ok(Self { throttles, disks })
    }

    /// The options of a cluster with a node on each disk.
    pub fn options(&self, options: &Options) -> Options {
        let mut options = Options { nodes: self.disks.len(), ..options.clone() };
        // Many nodes share the cores, which must not cause elections.
        let all = [("THREADS", "1"), ("HEARTBEAT_MS", "500"), ("ELECTION_MIN_MS", "2000"), ("ELECTION_MAX_MS", "3000")];
        options.env.splice(..0, all.map(|(name, value)| (format!("HOLDFAST_{name}"), value.to_owned())));

        let blobs = |(at, disk): (usize, &Disk)| (at, "HOLDFAST_BLOBS".to_owned(), disk.path().display().to_string());
        options.env_of.extend(self.disks.iter().enumerate().map(blobs));
        options
    }

    /// Limits the reads, and the writes, of each node's process.
    pub fn limit(&self, pids: &[u32], bytes_per_second: u64) -> std::io::Result<()> {
        pids.iter().zip(&self.throttles).try_for_each(|(pid, throttle)| throttle.limit(*pid, bytes_per_second))
    }
}
