//! How many more bytes of objects fit, if they spread evenly over the hash range and no copy moves.
//!
//! Each disk receives a fixed part of every new byte, so the disk that fills first decides. The sum of all free space
//! would promise room that no shard can use.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use holdfast_wire::erasure::CodeWidth;
use indicatif::HumanBytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::diagnosis::DISK_PART;
use super::{ClusterStatus, NodeLoad, NodeView, RaftGroupView};

/// The space for objects, in bytes as clients count them, until the first disk is 95 % full. Rebalancing can add to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UsableSpace {
    pub free_bytes: u64,
    /// What would fit if the disks were empty.
    pub total_bytes: u64,
    /// Whether the figures assume erasure coding, from which only large objects gain.
    pub coded: bool,
}

/// Identifies the file system with a node's blobs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum FileSystem {
    OfNode(u64),
    /// Nodes on loopback addresses run on one host. They are taken to share a file system if its size is the same.
    Local {
        total_bytes: u64,
    },
}

/// The room on a file system, and how many bytes it stores for each new byte of objects.
struct DiskShare {
    free_bytes: u64,
    total_bytes: u64,
    share: f64,
}

impl UsableSpace {
    /// `None` if a live voter has not measured its disk, or no voter of a shard has. A voter that is down counts with
    /// its last report, because it has to catch up.
    pub(super) fn of(status: &ClusterStatus) -> Option<Self> {
        let nodes: BTreeMap<u64, &NodeView> = status.nodes.iter().map(|node| (node.id, node)).collect();
        let is_erasure_on = status.storage.as_ref().is_some_and(|storage| storage.erasure);
        let mut disks: BTreeMap<FileSystem, DiskShare> = BTreeMap::new();
        let mut coded = false;

        for shard in status.groups.iter().filter(|group| group.range.is_some()) {
            let voters = || shard.voters.iter().filter_map(|id| nodes.get(id).copied());
            let is_known = |node: &NodeView| measured(node).is_some();
            if !voters().any(is_known) || voters().any(|node| node.alive && !is_known(node)) {
                return None;
            }

            // Nothing is coded while a voter is away.
            let is_coding = is_erasure_on && voters().filter(|node| node.alive).count() == shard.voters.len();
            let code = CodeWidth::for_voters(shard.voters.len()).filter(|_| is_coding);
            coded |= code.is_some();

            let share = part_of_keys(shard)? / code.map_or(1.0, |code| f64::from(code.0));
            for node in voters() {
                let Some(load) = measured(node) else { continue };
                let disk = disks.entry(FileSystem::of(node, load)).or_insert_with(|| DiskShare::new(node, load));
                disk.share += share;
            }
        }

        let fitting =
            |room: fn(&DiskShare) -> u64| disks.values().map(|disk| (room(disk) as f64 / disk.share) as u64).min();
        Some(Self {
            free_bytes: fitting(|disk| disk.free_bytes)?,
            total_bytes: fitting(|disk| disk.total_bytes)?,
            coded,
        })
    }
}

impl FileSystem {
    fn of(node: &NodeView, load: &NodeLoad) -> Self {
        // The address of one of a machine's `disks` has a suffix, and so is not a socket address.
        if node.address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback()) {
            Self::Local { total_bytes: load.disk_total_bytes }
        } else {
            Self::OfNode(node.id)
        }
    }
}

impl DiskShare {
    fn new(node: &NodeView, load: &NodeLoad) -> Self {
        let reserve = load.disk_total_bytes / DISK_PART;
        // A node also stops taking objects when its index disk is full.
        let free_bytes = if node.full { 0 } else { load.disk_free_bytes.saturating_sub(reserve) };
        Self { free_bytes, total_bytes: load.disk_total_bytes - reserve, share: 0.0 }
    }
}

fn measured(node: &NodeView) -> Option<&NodeLoad> {
    node.load.as_ref().filter(|load| load.disk_total_bytes > 0)
}

/// The part of the hash range that a shard owns.
fn part_of_keys(shard: &RaftGroupView) -> Option<f64> {
    let (first, last) = shard.range.as_ref()?;
    let width = u64::from_str_radix(last, 16).ok()?.checked_sub(u64::from_str_radix(first, 16).ok()?)?;
    Some((width as f64 + 1.0) / u64::MAX as f64)
}

impl fmt::Display for UsableSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "usable space: {} of {} left", HumanBytes(self.free_bytes), HumanBytes(self.total_bytes))?;
        if self.coded {
            f.write_str(" for erasure-coded objects")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::storage::tests::CodedCluster;
    use crate::cluster::status::tests::healthy;

    const GIB: u64 = 1 << 30;

    /// Disks of 100 GiB, of which 90 are free, each on its own host.
    fn on_hosts(voters: u64, nodes: u64) -> CodedCluster {
        let mut cluster = CodedCluster::new(voters, nodes);
        for (heartbeat, _) in &mut cluster.view.heartbeats {
            heartbeat.node.address = format!("{}:9003", heartbeat.node.name);
        }
        cluster
    }

    fn free_gib(status: &ClusterStatus) -> Option<u64> {
        UsableSpace::of(status).map(|space| space.free_bytes / GIB)
    }

    #[test]
    fn the_fullest_voter_decides_and_a_node_without_copies_adds_nothing() {
        let mut status = ClusterStatus::of(&on_hosts(3, 4).view);
        assert_eq!(status.space.unwrap().to_string(), "usable space: 85.00 GiB of 95.00 GiB left");

        status.nodes[1].load.as_mut().unwrap().disk_free_bytes = 25 * GIB;
        assert_eq!(free_gib(&status), Some(20));
        status.nodes[1].alive = false;
        assert_eq!(free_gib(&status), Some(20), "it will have to catch up");
        status.nodes[0].full = true;
        assert_eq!(free_gib(&status), Some(0));
    }

    #[test]
    fn shards_on_different_nodes_add_up() {
        let mut status = ClusterStatus::of(&on_hosts(3, 6).view);
        let mut upper = status.groups[1].clone();
        upper.voters = vec![4, 5, 6];
        upper.range = Some(("8000000000000000".into(), "ffffffffffffffff".into()));
        status.groups[1].range = Some(("0000000000000000".into(), "7fffffffffffffff".into()));
        status.groups.push(upper);
        assert_eq!(free_gib(&status), Some(170));
    }

    #[test]
    fn erasure_coding_counts_while_it_is_on_and_all_voters_are_up() {
        let space = on_hosts(6, 6).status().space.unwrap();
        assert_eq!(space.to_string(), "usable space: 340.00 GiB of 380.00 GiB left for erasure-coded objects");
        assert_eq!(free_gib(&on_hosts(3, 3).status()), Some(170));
        assert_eq!(free_gib(&on_hosts(3, 3).turn_off().status()), Some(85));

        let mut cluster = on_hosts(3, 3);
        cluster.stop(3);
        assert_eq!(free_gib(&cluster.status()), Some(85));
    }

    #[test]
    fn nodes_on_loopback_share_their_file_system() {
        assert_eq!(free_gib(&ClusterStatus::of(&healthy())), Some(85 / 3));
    }

    #[test]
    fn nothing_is_claimed_without_a_measurement() {
        let mut view = healthy();
        view.heartbeats[0].0.load.disk_total = 0;
        assert_eq!(ClusterStatus::of(&view).space, None);
        view.heartbeats.clear();
        assert_eq!(ClusterStatus::of(&view).space, None);
    }
}
