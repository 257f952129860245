//! Finds the blobs that a salvage may use.

use std::path::{Path, PathBuf};

use holdfast_wire::id::ClusterId;

use super::SalvageError;
use crate::blob::marker::PairSide;
use crate::file::Files;
use crate::node::blob_dir::{self, BlobDirError, BlobDirState};
use crate::node::{NodeConfig, NodeIdentity};

/// Accepts the node's own blobs directory even if it is empty or of another time than the data directory, and then
/// returns a warning.
pub fn check_own(files: &dyn Files, config: &NodeConfig) -> Result<Option<String>, BlobDirError> {
    let what = match blob_dir::inspect(files, &config.data, config.blobs.as_deref()) {
        Ok(BlobDirState::Emptied) | Err(BlobDirError::Smaller { .. }) => {
            "is empty: only small objects, and blobs from --with, are salvaged"
        }
        Err(BlobDirError::BlobsRolledBack { .. }) => "is older than the data directory: newer blobs are missing",
        Err(BlobDirError::DataRolledBack { .. }) => {
            "is newer than the data directory: the files of newer objects will be deleted as orphans"
        }
        other => return other.map(|_| None),
    };
    Ok(Some(format!("blobs directory {} {what}", config.blob_dir().display())))
}

/// The cluster and the blob files of another node, given its data directory or its separate blobs directory.
pub fn find_other(files: &dyn Files, dir: &Path) -> Result<(ClusterId, PathBuf), SalvageError> {
    let Some(identity) = NodeIdentity::read(files, dir)? else {
        let owner = blob_dir::read(files, PairSide::Blobs, dir)?.and_then(|marker| marker.owner);
        return owner
            .map(|(cluster, _)| (cluster, dir.to_owned()))
            .ok_or_else(|| SalvageError::Nobodys(dir.to_owned()));
    };
    let Some(recorded) = blob_dir::read(files, PairSide::Data, dir)? else {
        return Ok((identity.cluster, blob_dir::path(dir, None)));
    };
    // On another machine, that path may well lead to the blobs of another node.
    match blob_dir::read(files, PairSide::Blobs, &recorded.blobs)? {
        Some(marker) if marker.pair == recorded.pair => Ok((identity.cluster, recorded.blobs)),
        _ => Err(SalvageError::BlobsElsewhere { path: dir.to_owned(), recorded: recorded.blobs }),
    }
}
