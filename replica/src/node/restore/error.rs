//! Why a restore cannot continue.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_wire::id::GroupId;

use super::fit::Shortage;
use super::source::SourceError;
use crate::blob::BlobError;
use crate::format::FormatError;
use crate::index::IndexError;
use crate::node::{IdentityError, NodeError};

/// Why a restore cannot continue. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("{} already has the data of a node; restore into an empty directory", .0.display())]
    Taken(PathBuf),
    #[error(
        "data directory {} has an unfinished restore of backup {backup}. To finish it, set `restore-from` or repeat \
         `holdfast backup restore`. Otherwise empty the directory",
        path.display()
    )]
    Unfinished { path: PathBuf, backup: String },
    /// The settings contradict a plan that is being carried out.
    #[error(
        "a restore with {0} has begun, but this node's settings differ. Correct them, or stop all nodes and empty \
         their directories to start again"
    )]
    OtherPlan(String),
    #[error(
        "an earlier release, which does not pause expiry, has begun this restore. Finish it with that release, or \
         restore onto empty directories with this release on every node"
    )]
    OlderPlan,
    #[error("`restore-erasure = on` needs `replicas` from 3 to 7, but it is {0}")]
    Uncodable(u8),
    #[error(
        "with erasure coding on these nodes, the loss of one zone or machine would destroy the objects of shard {0}. Add \
         machines or zones, set `restore-erasure = off`, or accept the risk with `restore-allow-shared-zones = true`"
    )]
    Exposed(GroupId),
    #[error("not enough disk space: {0}")]
    Room(#[from] Shortage),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("the backup has no snapshot of group {0}")]
    NoGroup(GroupId),
    #[error("group {group}: {source}")]
    Rows { group: GroupId, source: IndexError },
    #[error(
        "the backup has damaged or missing blobs ({count} so far), such as {first}. Put intact files in their place, \
         or set `restore-skip-damaged = true` to lose their objects"
    )]
    DamagedBlobs { count: usize, first: String },
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The log or the blob store cannot be opened.
    #[error(transparent)]
    Open(#[from] NodeError),
}

impl RestoreError {
    pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io { path: path.clone(), source }
    }

    pub(super) fn in_group(group: GroupId) -> impl Fn(IndexError) -> Self + Copy {
        move |source| Self::Rows { group, source }
    }

    /// Whether the node has to stop. Otherwise it reports the error and tries again, so that its peers can name it.
    pub(super) fn is_fatal(&self) -> bool {
        match self {
            Self::Rows { source, .. } => matches!(source, IndexError::Engine(_)),
            Self::Blob(error) => !matches!(error, BlobError::NoSpace),
            Self::Unfinished { .. } | Self::Io { .. } | Self::Format(_) | Self::Identity(_) | Self::Open(_) => true,
            Self::Taken(_)
            | Self::OtherPlan(_)
            | Self::OlderPlan
            | Self::Uncodable(_)
            | Self::Exposed(_)
            | Self::Room(_)
            | Self::Source(_)
            | Self::NoGroup(_)
            | Self::DamagedBlobs { .. } => false,
        }
    }
}
