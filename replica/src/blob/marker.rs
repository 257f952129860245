//! The two markers that tie a data directory to a blobs directory on another disk.
//!
//! ```text
//! DATA/blobs.marker, BLOBS/marker
//! 0      counter u64 LE | xxh3_64 of it, seeded with the pair id      two slots, overwritten in turn, so that a torn
//! 4096   the same                                                     write or a full disk loses nothing
//! 8192   version 01 | postcard record | xxh3_64 of both, u64 LE
//! ```
//!
//! A checkpoint is three synced writes: the data side goes to `2n + 1`, the blob side to `2n + 2`, and the data side to
//! `2n + 2`. After a crash the counters differ by at most one. A copy of either side from before a checkpoint is at
//! least two behind once that has finished.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_wire::id::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::file::{self, ALIGNED, File, Files};

const VERSION: u8 = 1;
const RECORD_OFFSET: usize = 2 * ALIGNED;
/// No marker is longer: its record has two paths and a name.
const LEN_MAX: u64 = 64 << 10;

/// One of a node's two directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PairSide {
    Data,
    Blobs,
}

impl PairSide {
    /// The path of the marker in this side's directory.
    pub fn marker_in(self, dir: &Path) -> PathBuf {
        dir.join(match self {
            Self::Data => "blobs.marker",
            Self::Blobs => "marker",
        })
    }
}

/// The content of either marker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// Random, and the same on both sides. It outlasts a change of the node's id.
    pub pair: u128,
    /// The node's name.
    pub name: String,
    /// The cluster and the node that last ran with the directories.
    pub owner: Option<(ClusterId, NodeId)>,
    /// The absolute path of the blobs directory.
    pub blobs: PathBuf,
    /// Where its file system was mounted.
    pub mount: PathBuf,
    /// The size of that file system in bytes; 0 if it is unknown.
    pub disk_total: u64,
    /// 0 in a blobs directory that no node is using: a move has not finished with it, or has left it.
    #[serde(skip)]
    pub counter: u64,
}

/// Why two markers do not belong together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PairMismatch {
    Foreign,
    /// This side is older than the other.
    RolledBack(PairSide),
}

impl Marker {
    /// Reads the marker in `dir`; `None` if there is none. A damaged one is an `InvalidData` error.
    pub fn read(files: &dyn Files, side: PairSide, dir: &Path) -> io::Result<Option<Self>> {
        match files.open(&side.marker_in(dir), file::OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => Self::read_from(&*opened?).map(Some),
        }
    }

    pub(super) fn read_from(file: &dyn File) -> io::Result<Self> {
        let mut bytes = vec![0; file.len()?.min(LEN_MAX) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Self::decode(&bytes).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the marker is damaged"))
    }

    /// Replaces the marker in `dir`, atomically and durably.
    pub fn write(&self, files: &dyn Files, side: PairSide, dir: &Path) -> io::Result<()> {
        file::replace(files, &side.marker_in(dir), &self.encode()?)
    }

    /// Durably sets the counter in the open marker of `side`, in the slot that does not hold its predecessor.
    pub(super) fn set_counter(&self, file: &dyn File, side: PairSide, counter: u64) -> io::Result<()> {
        let writes = if side == PairSide::Data { counter } else { counter / 2 };
        file.write_all_at(&self.slot(counter), writes % 2 * ALIGNED as u64)?;
        file.sync_data()
    }

    /// Compares the marker of a data directory with that of a blobs directory.
    pub fn check_against(&self, blobs: &Self) -> Result<(), PairMismatch> {
        match () {
            () if self.pair != blobs.pair => Err(PairMismatch::Foreign),
            () if self.counter.abs_diff(blobs.counter) <= 1 => Ok(()),
            () if self.counter < blobs.counter => Err(PairMismatch::RolledBack(PairSide::Data)),
            () => Err(PairMismatch::RolledBack(PairSide::Blobs)),
        }
    }

    /// Names the node for an operator.
    pub fn describe_owner(&self) -> String {
        match self.owner {
            Some((cluster, node)) => format!("node {} (id {node}) of cluster {cluster}", self.name),
            None => format!("node {}", self.name),
        }
    }

    fn slot(&self, counter: u64) -> Vec<u8> {
        let counter = counter.to_le_bytes();
        [counter, xxh3_64_with_seed(&counter, self.pair as u64).to_le_bytes()].concat()
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        let record = postcard::serialize_with_flavor(self, vec![VERSION])
            .map_err(|_| io::Error::other("a path is not UTF-8"))?;
        let mut block = self.slot(self.counter);
        block.resize(ALIGNED, 0);
        Ok([&block[..], &block, &record, &xxh3_64(&record).to_le_bytes()].concat())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (slots, rest) = bytes.split_at_checked(RECORD_OFFSET)?;
        let (record, sum) = rest.split_last_chunk::<8>()?;
        let record = record.strip_prefix(&[VERSION]).filter(|_| xxh3_64(record).to_le_bytes() == *sum)?;
        let marker: Self = postcard::from_bytes(record).ok()?;
        let intact = |block: &[u8]| {
            let counter = u64::from_le_bytes(*block.first_chunk()?);
            block.starts_with(&marker.slot(counter)).then_some(counter)
        };
        let counter = slots.chunks(ALIGNED).filter_map(intact).max()?;
        Some(Self { counter, ..marker })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_damaged_slot_is_survived_and_a_damaged_record_is_refused() {
        let (blobs, mount) = ("/hdd/blobs".into(), "/hdd".into());
        let marker = Marker { pair: 7, name: "n1".into(), owner: None, blobs, mount, disk_total: 9, counter: 6 };
        let bytes = marker.encode().unwrap();
        for at in (0..16).chain(ALIGNED..ALIGNED + 16).chain(RECORD_OFFSET..bytes.len()) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 4;
            assert_eq!(Marker::decode(&damaged).as_ref(), (at < RECORD_OFFSET).then_some(&marker), "byte {at}");
            assert_eq!(Marker::decode(&bytes[..at]), None, "cut at {at}");
        }
    }
}
