//! Whether groups of known sizes fit on the disks of a new cluster, and how much is lacking if not. Pure.

use std::collections::BTreeMap;
use std::fmt;

use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::GroupId;
use holdfast_wire::request::JoinReport;
use serde::{Deserialize, Serialize};

use super::size::Size;
use crate::plan::first;
use crate::plan::targets::FULL;

const MIB: u64 = 1 << 20;

/// The bytes that a node can store beside its reserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// For blobs, and for the index unless that has its own file system.
    pub blobs: u64,
    pub index: Option<u64>,
}

impl Room {
    /// The bytes that are lacking for `size`, on both file systems together.
    pub fn lacks(self, size: Size) -> u64 {
        match self.index {
            Some(index) => size.files.saturating_sub(self.blobs) + size.index.saturating_sub(index),
            None => size.files.saturating_add(size.index).saturating_sub(self.blobs),
        }
    }

    pub fn map(self, change: impl Fn(u64) -> u64) -> Self {
        Self { blobs: change(self.blobs), index: self.index.map(&change) }
    }
}

/// The nodes of a new cluster, by name. Of a [`JoinReport`], only the failure domain is used.
#[derive(Clone, Debug)]
pub struct Disks(BTreeMap<String, (JoinReport, Room)>);

impl Disks {
    /// The nodes of a machine are taken to share the file system of their indexes.
    pub fn new(mut nodes: BTreeMap<String, (JoinReport, Room)>) -> Self {
        let sharing = nodes.values().filter(|(_, room)| room.index.is_some());
        let domains: Vec<_> = sharing.map(|(report, _)| report.domain()).filter(|it| !it.machine.is_empty()).collect();
        for (report, room) in nodes.values_mut() {
            let sharers = domains.iter().filter(|domain| **domain == report.domain()).count().max(1);
            room.index = room.index.map(|index| index / sharers as u64);
        }
        Self(nodes)
    }

    /// The same nodes with other amounts of room.
    pub fn map(&self, change: impl Fn(u64) -> u64) -> Self {
        Self(self.0.iter().map(|(name, (report, room))| (name.clone(), (report.clone(), room.map(&change)))).collect())
    }

    /// The room of all nodes together. The index counts separately only if every node keeps it apart.
    pub fn total(&self) -> Room {
        let rooms = || self.0.values().map(|(_, room)| room);
        Room { blobs: rooms().map(|room| room.blobs).sum(), index: rooms().map(|room| room.index).sum() }
    }

    /// Gives the groups of `layout` their voters; `None` if they do not fit.
    pub fn place(&self, mut layout: Layout, sizes: &BTreeMap<GroupId, Size>) -> Option<Layout> {
        // Placement fills a disk to `FULL`, so that share of the disk which it is shown is the room.
        let shown = |(name, (report, room)): (&String, &(JoinReport, Room))| {
            let disk = (room.blobs as f64 / FULL) as u64 + 1;
            let JoinReport { zone, machine, .. } = report.clone();
            (name.clone(), JoinReport { zone, machine, disk_total: disk, disk_free: disk, ..JoinReport::default() })
        };
        let is_apart = self.total().index.is_some();
        let bytes = |size: &Size| size.files.saturating_add(if is_apart { 0 } else { size.index });
        let bytes = sizes.iter().map(|(group, size)| (*group, bytes(size))).collect();
        first::place(&mut layout, &self.0.iter().map(shown).collect(), &bytes).ok()?;
        let fits = layout.nodes.iter().all(|node| {
            let own = layout.map.groups.iter().filter(|place| place.voters.contains(&node.id));
            let size = own.filter_map(|place| sizes.get(&place.group).copied()).sum();
            self.0.get(&node.name).is_some_and(|(_, room)| room.lacks(size) == 0)
        });
        fits.then_some(layout)
    }

    /// A shard of `layout` whose fragments the loss of one zone or machine would destroy.
    pub fn exposed_shard(&self, layout: &Layout) -> Option<GroupId> {
        let reports = self.0.iter().map(|(name, (report, _))| (name.clone(), report.clone())).collect();
        first::check_coding(layout, &reports).err().map(|refusal| refusal.group)
    }

    /// The bytes that every file system needs in addition for the groups to fit, to the next MiB.
    pub fn lack_each(&self, layout: &Layout, sizes: &BTreeMap<GroupId, Size>) -> u64 {
        let all: Size = sizes.values().copied().sum();
        let (mut fails, mut fits) = (0, all.files.saturating_add(all.index).div_ceil(MIB) + 1);
        while fits - fails > 1 {
            let more = fails + (fits - fails) / 2;
            match self.map(|room| room + more * MIB).place(layout.clone(), sizes) {
                Some(_) => fits = more,
                None => fails = more,
            }
        }
        fits * MIB
    }
}

/// A backup does not fit. All sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Shortage {
    /// All nodes together are too small.
    Total { needed: u64, lacking: u64, nodes: usize, voters: usize, k: CodeWidth },
    /// They have the room, but the shards cannot be spread to use it.
    Uneven { each: u64, largest: GroupId, bytes: u64 },
    /// This node has less room than the plan expects.
    Node { lacking: u64 },
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mib = |bytes: u64| bytes.div_ceil(MIB);
        match *self {
            Self::Total { needed, lacking, nodes: 1, .. } => write!(
                f,
                "a single node must hold a whole copy of every object, which needs {} MiB, and {} MiB are lacking. \
                 Use a larger disk, or restore onto several nodes with the setting `restore-from` \
                 (docs/disaster-recovery.md, \"Restore from a backup\")",
                mib(needed),
                mib(lacking)
            ),
            Self::Total { needed, lacking, nodes, voters, k } => {
                let (form, advice) = match usize::from(k.0) {
                    1 => (format!("`replicas = {voters}` and no erasure coding"), ", or set `restore-erasure = on`"),
                    k => (format!("erasure coding {k}+{}", voters - k), ""),
                };
                write!(
                    f,
                    "with {form}, the backup needs {} MiB, and the {nodes} nodes lack {} MiB. Use larger disks or \
                     more `peers`{advice}",
                    mib(needed),
                    mib(lacking)
                )
            }
            Self::Uneven { each, largest, bytes } => write!(
                f,
                "every node needs {} MiB more for the shards to fit. The largest takes {} MiB on each of its voters, \
                 and comes from group {largest} of the backup",
                mib(each),
                mib(bytes)
            ),
            Self::Node { lacking } => write!(f, "this node lacks {} MiB for its share of the restore", mib(lacking)),
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::ClusterId;
    use holdfast_wire::request::TrailingField;

    use super::*;
    use crate::node::{NodeConfig, bootstrap};

    #[test]
    fn six_fragments_are_exposed_on_two_machines_but_not_on_three() {
        for (machines, is_exposed) in [(2, true), (3, false)] {
            let node = |number: usize| {
                let machine = TrailingField(Some(format!("m{}", number % machines)));
                (
                    format!("n{number}"),
                    (JoinReport { machine, ..JoinReport::default() }, Room { blobs: MIB, index: None }),
                )
            };
            let disks = Disks::new((0..6).map(node).collect());
            let peers = disks.0.keys().map(|name| (name.clone(), name.clone())).collect();
            let config = NodeConfig { peers, replicas: 6, ..NodeConfig::default() };
            let layout = bootstrap::draw(&config, ClusterId(1), &BTreeMap::new()).founding.unwrap().layout;
            assert_eq!(disks.exposed_shard(&layout).is_some(), is_exposed);
        }
    }
}
