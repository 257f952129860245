//! How many more bytes of objects fit, if they spread evenly over the hash range and no copy moves.
//!
//! Each disk receives a fixed part of every new byte, so the disk that fills first decides. The sum of all free space
//! would promise room that no shard can use.

use std::collections::BTreeMap;
use std::fmt;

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
    /// Whether a drain, or the rebuild of a node that is down, can put more data on the other disks.
    pub may_shrink: bool,
}

// For `OfNode`.
holdfast_wire::needed_for_protocol!(5);

/// Identifies the file system with a node's blobs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum FileSystem<'a> {
    Reported(&'a str),
    /// A node of release 0.2.0 is taken to have its own.
    OfNode(u64),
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
        let mut disks: BTreeMap<FileSystem<'_>, DiskShare> = BTreeMap::new();
        let mut coded = false;
        let mut may_shrink = false;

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

            let is_staying = |node: &&NodeView| node.alive && !node.draining;
            let has_successor = || status.nodes.iter().filter(is_staying).any(|node| !shard.voters.contains(&node.id));
            may_shrink = may_shrink || (voters().filter(is_staying).count() < shard.voters.len() && has_successor());

            let share = part_of_keys(shard)? / code.map_or(1.0, |code| f64::from(code.0));
            for node in voters() {
                let Some(load) = measured(node) else { continue };
                let file_system = node.file_system.as_deref().map_or(FileSystem::OfNode(node.id), FileSystem::Reported);
                disks.entry(file_system).or_insert(DiskShare::UNLIMITED).add(node, load, share);
            }
        }

        let fitting =
            |room: fn(&DiskShare) -> u64| disks.values().map(|disk| (room(disk) as f64 / disk.share) as u64).min();
        Some(Self {
            free_bytes: fitting(|disk| disk.free_bytes)?,
            total_bytes: fitting(|disk| disk.total_bytes)?,
            coded,
            may_shrink,
        })
    }
}

impl DiskShare {
    const UNLIMITED: Self = Self { free_bytes: u64::MAX, total_bytes: u64::MAX, share: 0.0 };

    /// Adds the `share` of one voter. If the nodes of a file system disagree about its room, the least counts.
    fn add(&mut self, node: &NodeView, load: &NodeLoad, share: f64) {
        let reserve = load.disk_total_bytes / DISK_PART;
        // A node also stops taking objects when its index disk is full.
        let free_bytes = if node.full { 0 } else { load.disk_free_bytes.saturating_sub(reserve) };

        self.free_bytes = self.free_bytes.min(free_bytes);
        self.total_bytes = self.total_bytes.min(load.disk_total_bytes - reserve);
        self.share += share;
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
        f.write_str(", if objects spread evenly")?;
        if self.may_shrink {
            f.write_str("; a drain or rebuild can reduce it")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::NodeId;

    use super::*;
    use crate::cluster::status::storage::tests::CodedCluster;
    use crate::cluster::status::tests::healthy;

    const GIB: u64 = 1 << 30;

    /// The fixtures have disks of 100 GiB, of which 90 are free.
    fn free_gib(status: &ClusterStatus) -> Option<u64> {
        UsableSpace::of(status).map(|space| space.free_bytes / GIB)
    }

    #[test]
    fn the_fullest_voter_decides_and_a_node_without_copies_adds_nothing() {
        let mut status = ClusterStatus::of(&CodedCluster::new(3, 4).view);
        assert_eq!(
            status.space.unwrap().to_string(),
            "usable space: 85.00 GiB of 95.00 GiB left, if objects spread evenly"
        );

        status.nodes[1].load.as_mut().unwrap().disk_free_bytes = 25 * GIB;
        assert_eq!(free_gib(&status), Some(20));
        status.nodes[1].alive = false;
        assert_eq!(free_gib(&status), Some(20), "it will have to catch up");
        status.nodes[0].full = true;
        assert_eq!(free_gib(&status), Some(0));
    }

    #[test]
    fn shards_on_different_nodes_add_up() {
        let mut status = ClusterStatus::of(&CodedCluster::new(3, 6).view);
        let mut upper = status.groups[1].clone();
        upper.voters = vec![4, 5, 6];
        upper.range = Some(("8000000000000000".into(), "ffffffffffffffff".into()));
        status.groups[1].range = Some(("0000000000000000".into(), "7fffffffffffffff".into()));
        status.groups.push(upper);
        assert_eq!(free_gib(&status), Some(170));
    }

    #[test]
    fn erasure_coding_counts_while_it_is_on_and_all_voters_are_up() {
        let space = CodedCluster::new(6, 6).status().space.unwrap();
        assert_eq!(
            space.to_string(),
            "usable space: 340.00 GiB of 380.00 GiB left for erasure-coded objects, if objects spread evenly"
        );
        assert_eq!(free_gib(&CodedCluster::new(3, 3).status()), Some(170));
        assert_eq!(free_gib(&CodedCluster::new(3, 3).turn_off().status()), Some(85));

        let mut cluster = CodedCluster::new(3, 3);
        cluster.stop(3);
        assert_eq!(free_gib(&cluster.status()), Some(85));
    }

    #[test]
    fn a_shared_file_system_counts_once_with_its_lowest_report() {
        let mut view = healthy();
        view.heartbeats.iter_mut().for_each(|(heartbeat, _)| heartbeat.files.file_system = Some(7));
        assert_eq!(free_gib(&ClusterStatus::of(&view)), Some(85 / 3));

        view.heartbeats[2].0.load.disk_free = 35 * GIB;
        assert_eq!(free_gib(&ClusterStatus::of(&view)), Some(10));
        view.heartbeats[0].0.files.file_system = Some(8);
        assert_eq!(free_gib(&ClusterStatus::of(&view)), Some(15));
    }

    #[test]
    fn copies_that_will_move_to_other_disks_are_announced() {
        let may_shrink = |cluster: &CodedCluster| cluster.status().space.unwrap().may_shrink;
        let mut draining = CodedCluster::new(3, 4);
        assert!(!may_shrink(&draining));
        draining.view.layout.draining.push(NodeId(3));
        assert!(may_shrink(&draining));

        for (nodes, expected) in [(3, false), (4, true)] {
            let mut cluster = CodedCluster::new(3, nodes);
            cluster.stop(3);
            assert_eq!(may_shrink(&cluster), expected, "{nodes} nodes");
        }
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
