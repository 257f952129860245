//! Finds and reads the blob files on simulated disks. A file with injected bit rot counts with its former bytes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_replica::blob::BlobForm;
use holdfast_replica::file::SimulatedFiles;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::id::{BlobId, GroupId, NodeId};

use super::BLOCK;
use crate::sim::cluster::{BLOBS, Cluster, Machine};

const TRAILER: usize = 52;
const MAGIC: &[u8] = b"HFBLOB\0";
/// The size of a block's checksum.
const SUM: usize = 4;

/// A complete copy or fragment.
#[derive(Clone)]
pub struct SimBlobFile {
    pub form: BlobForm,
    /// The length of the blob in bytes.
    pub len: u64,
    bytes: Arc<Vec<u8>>,
    /// Where the footer begins.
    end: usize,
}

impl SimBlobFile {
    /// Returns `None` if the bytes do not end in a footer that fits them.
    pub fn parse(bytes: Arc<Vec<u8>>) -> Option<Self> {
        let (before, trailer) = bytes.split_last_chunk::<TRAILER>()?;
        let len = u64::from_le_bytes(*trailer[32..].first_chunk()?);
        let sums = |bytes: usize| (len as usize).div_ceil(bytes) * SUM;
        let (form, tables) = match (trailer.strip_prefix(MAGIC)?[0], before.last_chunk::<2>()) {
            (1, _) => (BlobForm::Copy, sums(BLOCK)),
            (2, Some(&[k @ 2..=4, seat])) => {
                let kind = FragmentKind { k: CodeWidth(k), seat: Seat(seat) };
                (BlobForm::Fragment(kind), sums(usize::from(k) * BLOCK) + sums(BLOCK) + 2)
            }
            _ => return None,
        };
        let end = before.len().checked_sub(tables).filter(|end| form != BlobForm::Copy || *end as u64 == len)?;
        Some(Self { form, len, bytes, end })
    }

    /// The file that a node has of a blob of `group`, if it would survive a power cut and the node would serve it.
    pub fn on(cluster: &Cluster, node: NodeId, group: GroupId, blob: BlobId) -> Option<Self> {
        let mut dirs = directories(group);
        let Some(machine) = cluster.machine_of(node).map(|at| &cluster.machines[at]) else {
            let disk = cluster.lost.get(&node)?;
            return dirs.find_map(|under| Self::under(disk, under, blob));
        };
        // A node that is not running the shard is checked once it does.
        let finds = |under| machine.node.lock().as_ref().and_then(|node| node.finds_under(group, under));
        dirs.find_map(|under| Self::under(&machine.disk, under, blob).filter(|_| finds(under) != Some(false)))
    }

    /// Deletions are not synced, and new files may not be, so the file must exist both now and after a power cut. If
    /// the two differ, the lesser one counts.
    fn under(disk: &SimulatedFiles, under: GroupId, blob: BlobId) -> Option<Self> {
        let path = Self::path(under, blob);
        let (now, durable) = (Self::parse(disk.bytes_of(&path)?)?, Self::parse(disk.durable_bytes_of(&path)?)?);
        match now.form {
            BlobForm::Copy => Some(durable),
            form => (durable.form == form || durable.form == BlobForm::Copy).then_some(now),
        }
    }

    /// Where a node keeps a blob in the directory of the shard `under`.
    pub fn path(under: GroupId, blob: BlobId) -> PathBuf {
        let name = blob.to_string();
        PathBuf::from(format!("{BLOBS}/{under}/{}/{name}", &name[..2]))
    }

    /// The inverse of [`path`](Self::path).
    pub fn named_by(path: &Path) -> Option<(GroupId, BlobId)> {
        let mut names = path.strip_prefix(BLOBS).ok()?.iter().filter_map(|name| name.to_str());
        Some((GroupId(names.next()?.parse().ok()?), names.nth(1)?.parse().ok()?))
    }

    /// Every path at which a node may have a blob of `group`.
    pub fn paths(group: GroupId, blob: BlobId) -> impl Iterator<Item = PathBuf> {
        directories(group).map(move |under| Self::path(under, blob))
    }

    /// Which fragment this is; `None` for a copy.
    pub fn kind(&self) -> Option<FragmentKind> {
        match self.form {
            BlobForm::Copy => None,
            BlobForm::Fragment(kind) => Some(kind),
        }
    }

    /// The file without its footer.
    pub fn blocks(&self) -> &[u8] {
        &self.bytes[..self.end]
    }
}

impl Machine {
    pub fn has_file(&self, group: GroupId, blob: BlobId) -> bool {
        SimBlobFile::paths(group, blob).any(|path| self.disk.len_of(&path).is_some())
    }

    pub fn intact_files(&self, group: GroupId, blob: BlobId) -> impl Iterator<Item = BlobForm> {
        let intact = SimBlobFile::paths(group, blob).filter(|path| !self.disk.is_damaged(path));
        intact.filter_map(|path| Some(SimBlobFile::parse(self.disk.bytes_of(&path)?)?.form))
    }
}

/// After a split, a file may still be in the directory of an older shard.
fn directories(group: GroupId) -> impl Iterator<Item = GroupId> {
    (1..=group.0).rev().map(GroupId)
}
