//! The node's identity, stored in the file `identity` in its data directory: a version byte, a postcard record, the
//! groups that the node has left if there are any, and an xxh3 checksum of all that.
//!
//! An empty directory has no identity. Under a known name it joins as a new node and replaces the old one. A Raft
//! member id is never given to a directory that has lost that member's votes and log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use holdfast_wire::handshake;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{ClusterId, GroupId, NodeId};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::file::{self, Files};
use crate::group::FormerGroup;

const VERSION: u8 = 1;

/// The identity of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub name: String,
    /// The bootstrap state, on nodes that took part in it.
    pub founding: Option<InitialLayout>,
    /// Groups that this node has left, and whose log and votes it has deleted.
    #[serde(skip)]
    pub left: BTreeMap<GroupId, FormerGroup>,
}

/// The initial layout of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitialLayout {
    /// The initial nodes and shard map.
    pub layout: Layout,
    /// The replication factor.
    pub replicas: u8,
    /// Whether every initial node has stored its identity, so that groups may be initialized.
    pub begun: bool,
}

/// Why the stored identity cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Reading or writing failed.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// The file is damaged or of another version.
    #[error("{0} is damaged or from another version; to replace this node, empty its data directory and start it")]
    Unreadable(PathBuf),
    /// A salvage was interrupted.
    #[error("data directory {0}: `holdfast salvage` was interrupted; run it again before starting this node")]
    HalfSalvaged(PathBuf),
    /// The directory belongs to a node of another name.
    #[error("the data directory belongs to node {found:?}, not {wanted:?}")]
    OtherName {
        /// The name stored in the directory.
        found: String,
        /// The configured name.
        wanted: String,
    },
}

/// The file that exists from the start of a salvage until the new identity is stored.
pub(super) fn salvage_mark(data: &Path) -> PathBuf {
    data.join("salvage")
}

impl NodeIdentity {
    /// The identity of a node that joins an existing cluster.
    pub fn joined(cluster: ClusterId, node: NodeId, name: String) -> Self {
        Self { cluster, node, name, founding: None, left: BTreeMap::new() }
    }

    fn path(data: &Path) -> PathBuf {
        data.join("identity")
    }

    /// Loads the identity in `data`, if there is one, for starting a node. Fails after an interrupted salvage.
    pub fn load(files: &dyn Files, data: &Path, name: &str) -> Result<Option<Self>, IdentityError> {
        match file::read(files, &salvage_mark(data)) {
            Ok(None) => Self::stamped(files, data, name),
            Ok(Some(_)) => Err(IdentityError::HalfSalvaged(data.to_owned())),
            Err(source) => Err(IdentityError::Io { path: data.to_owned(), source }),
        }
    }

    /// Loads the identity in `data`, whatever state the rest of the directory is in.
    pub(super) fn stamped(files: &dyn Files, data: &Path, name: &str) -> Result<Option<Self>, IdentityError> {
        let Some(identity) = Self::read(files, data)? else { return Ok(None) };
        if identity.name != name {
            return Err(IdentityError::OtherName { found: identity.name, wanted: name.to_owned() });
        }
        Ok(Some(identity))
    }

    /// Loads the identity in `data`, whichever node it belongs to.
    pub(super) fn read(files: &dyn Files, data: &Path) -> Result<Option<Self>, IdentityError> {
        let path = Self::path(data);
        let bytes = file::read(files, &path).map_err(|source| IdentityError::Io { path: path.clone(), source })?;
        bytes.map(|bytes| Self::decode(&bytes).ok_or(IdentityError::Unreadable(path))).transpose()
    }

    /// Whether `data` has an identity, readable or not.
    pub(super) fn exists(files: &dyn Files, data: &Path) -> std::io::Result<bool> {
        file::read(files, &Self::path(data)).map(|bytes| bytes.is_some())
    }

    /// The id of the node that owns `data`; `None` if its identity is missing or cannot be read.
    pub(crate) fn owner_of(files: &dyn Files, data: &Path) -> Option<NodeId> {
        Self::decode(&file::read(files, &Self::path(data)).ok()??).map(|identity| identity.node)
    }

    /// Durably writes the identity to `data`.
    pub fn save(&self, files: &dyn Files, data: &Path) -> Result<(), IdentityError> {
        let path = Self::path(data);
        file::replace(files, &path, &self.encode()).map_err(|source| IdentityError::Io { path, source })
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::serialize_with_flavor(self, vec![VERSION]).expect("an identity is always encodable");
        if !self.left.is_empty() {
            bytes = postcard::serialize_with_flavor(&self.left, bytes).expect("places are always encodable");
        }
        bytes.extend_from_slice(&xxh3_64(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (record, sum) = bytes.split_last_chunk::<8>()?;
        if xxh3_64(record).to_le_bytes() != *sum {
            return None;
        }
        match record.split_first()? {
            (&VERSION, record) => {
                let (identity, rest) = postcard::take_from_bytes::<Self>(record).ok()?;
                let left = if rest.is_empty() { BTreeMap::new() } else { postcard::from_bytes(rest).ok()? };
                Some(Self { left, ..identity })
            }
            _ => None,
        }
    }

    /// The identity that the node presents in handshakes.
    pub fn handshake(&self) -> handshake::PeerIdentity {
        handshake::PeerIdentity { cluster: Some(self.cluster), node: Some(self.node) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::position::{Ballot, Position};

    fn past(led: u64, voted: u64, index: u64) -> FormerGroup {
        let ballot = Ballot { term: voted, node: NodeId(2), committed: false };
        FormerGroup { ballot, reached: Position { term: led, node: NodeId(1), index } }
    }

    #[test]
    fn whoever_leaves_twice_remembers_the_newest_of_both() {
        assert_eq!(past(3, 7, 320).and(past(1, 4, 100)), past(3, 7, 320));
        assert_eq!(past(1, 7, 100).and(past(3, 9, 320)), past(3, 9, 320));
        assert_eq!(past(1, 7, 100).and(past(3, 4, 320)), past(3, 7, 320));
    }

    #[test]
    fn a_damaged_stamp_is_not_taken_for_another_one() {
        let left = BTreeMap::from([(GroupId(2), past(4, 5, 99))]);
        let settled = NodeIdentity::joined(ClusterId(7), NodeId(3), "n3".to_owned());
        let identity = NodeIdentity { left, ..settled.clone() };
        assert_eq!(NodeIdentity::decode(&settled.encode()), Some(settled));
        let bytes = identity.encode();
        assert_eq!(NodeIdentity::decode(&bytes), Some(identity));
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 4;
            assert_eq!(NodeIdentity::decode(&damaged), None, "byte {at}");
            assert_eq!(NodeIdentity::decode(&bytes[..at]), None, "cut at {at}");
        }
    }
}
