//! Finds the blobs and logs that a salvage may use.

use std::path::{Path, PathBuf};

use holdfast_wire::id::ClusterId;

use super::SalvageError;
use crate::blob::marker::PairSide;
use crate::file::Files;
use crate::format;
use crate::log::LogOptions;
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

/// The cluster and the blob files of another node, given its data directory, its separate blobs directory, or the disk
/// that has that directory.
pub fn find_other(files: &dyn Files, dir: &Path) -> Result<(ClusterId, PathBuf), SalvageError> {
    let Some(identity) = NodeIdentity::read(files, dir)? else {
        for blobs in [dir.to_owned(), blob_dir::path(dir, None)] {
            if let Some((cluster, _)) = blob_dir::read(files, PairSide::Blobs, &blobs)?.and_then(|marker| marker.owner)
            {
                return Ok((cluster, blobs));
            }
        }
        return Err(SalvageError::Nobodys(dir.to_owned()));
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

/// The cluster and the log's options of another node's data directory.
pub fn log_options(files: &dyn Files, data: &Path) -> Result<(ClusterId, LogOptions), SalvageError> {
    let identity = NodeIdentity::read(files, data)?.ok_or_else(|| SalvageError::Nobodys(data.to_owned()))?;
    // After an interrupted salvage, its groups would seem newer than all others.
    NodeIdentity::load(files, data, &identity.name)?;
    format::check_readable(files, data, format::NEWEST)?;

    let failed = |source| SalvageError::Data { path: data.to_owned(), source };
    let salt = files.read_whole(&data.join("log.salt")).map_err(failed)?;
    let salt = salt.try_into().map_err(|_| failed(std::io::Error::other("log.salt is damaged")))?;
    let options = LogOptions { salt: u64::from_le_bytes(salt), ..LogOptions::default() };
    Ok((identity.cluster, options))
}
