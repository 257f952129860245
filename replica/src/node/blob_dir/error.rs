//! Why a data directory and a blobs directory are refused. Each message is one line, and says what to do.

use std::io;
use std::path::PathBuf;

use holdfast_wire::id::{ClusterId, NodeId};

use crate::blob::BlobError;

const RUNBOOK: &str = "(docs/runbooks.md, \"The blobs directory is refused\")";

/// The blobs of a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BlobDirError {
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    /// The directory has no marker, and is not on a disk of its own.
    #[error(
        "blobs directory {}: no disk is mounted there; it would be on the file system of {}. Mount the disk {RUNBOOK}",
        blobs.display(), mount.display()
    )]
    Unmounted { blobs: PathBuf, mount: PathBuf },
    /// In a container, this is how a disk looks that the host has not mounted.
    #[error(
        "blobs directory {}: it is empty, and its file system has {} MiB where the node's disk had {} MiB, so that disk \
         may only be unmounted. Mount it. To use a smaller disk instead, empty the data directory too {RUNBOOK}",
        blobs.display(), total >> 20, before >> 20
    )]
    Smaller { blobs: PathBuf, total: u64, before: u64 },
    #[error(
        "blobs directory {}: it has no marker, but is not empty (it contains `{entry}`). Mount this node's disk or an \
         empty one {RUNBOOK}",
        blobs.display()
    )]
    NotEmpty { blobs: PathBuf, entry: String },
    #[error(
        "blobs directory {}: it belongs to another data directory than {}, that of {owner}. Mount each disk at its own \
         path, or mount an empty one {RUNBOOK}",
        blobs.display(), data.display()
    )]
    Foreign { blobs: PathBuf, data: PathBuf, owner: String },
    /// A starting node offers the files of this disk to its cluster, and does nothing else.
    #[error(
        "blobs directory {}: it is the disk that this node had before it was replaced (id {node}), and can only supply \
         files that the other nodes lack. When the objects can be read again, mount the current disk and restart the \
         node (docs/runbooks.md, \"An object is lost or unreadable\")",
        blobs.display()
    )]
    Former { blobs: PathBuf, cluster: ClusterId, node: NodeId },
    /// The blobs directory is in use, and the data directory is new.
    #[error(
        "blobs directory {}: it holds the blobs of {owner}, but data directory {} does not have their index. Mount the \
         disk of the data directory. If that is lost, wait until `holdfast cluster status` reports no unreadable \
         objects, and empty the blobs directory {RUNBOOK}",
        blobs.display(), data.display()
    )]
    DataMissing { blobs: PathBuf, data: PathBuf, owner: String },
    #[error(
        "blobs directory {}: it is older than data directory {}, so it lacks objects that this node has acknowledged. \
         Mount the current disk, or set this one aside and mount an empty one {RUNBOOK}",
        blobs.display(), data.display()
    )]
    BlobsRolledBack { blobs: PathBuf, data: PathBuf },
    #[error(
        "data directory {}: it is older than blobs directory {}, so it lacks writes that this node has acknowledged. \
         Mount the current disk, or set both aside and start the node on empty ones {RUNBOOK}",
        data.display(), blobs.display()
    )]
    DataRolledBack { blobs: PathBuf, data: PathBuf },
    /// The setting `blobs` was added, removed or changed, and the files have not been moved.
    #[error(
        "data directory {}: its blobs are in {}, but the setting `blobs` {}. Restore the setting, or run `holdfast \
         move-blobs` with the new one {RUNBOOK}",
        data.display(), stored.display(),
        configured.as_ref().map_or("is not set".to_owned(), |blobs| format!("is {}", blobs.display()))
    )]
    Elsewhere { data: PathBuf, stored: PathBuf, configured: Option<PathBuf> },
    /// Only a starting node can do something about this, by joining as a new node.
    #[error("blobs directory {}: it is empty, so the blobs of data directory {} are missing", blobs.display(), data.display())]
    Emptied { blobs: PathBuf, data: PathBuf },
    #[error(transparent)]
    Store(#[from] BlobError),
}
