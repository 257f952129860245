//! Cluster backups. They are taken from a running cluster through its admin API, stored in a directory or an S3 bucket,
//! and restored onto empty nodes.
//!
//! ```text
//! holdfast-backup                      format marker
//! blobs/<2 hex>/<32 hex>               data of large objects, by blob ID; written once and shared by all backups
//! backups/<name>/started-<cluster>-…   empty; claims the name for one run
//! backups/<name>/group-<id>            a group's rows: chunks as the admin API streams them
//! backups/<name>/missing               the objects that could not be saved, if any
//! backups/<name>/manifest.json         written last; commits the backup
//! backups/<name>/incomplete.json       takes the place of manifest.json if objects are missing
//! deleting/<random>                    announces files that a prune is about to delete
//! spare/<32 hex>/<random>              a blob that was needed while its file was announced
//! damaged/<path>                       empty; marks a blob's file that failed verification
//! scratch/<command>/<2 hex>-<run>      lists of blobs that a running command cannot keep in memory
//! ```
//! Every file of rows and every blob ends with a trailer: the SHA-256 and length of its content, and an eight-byte
//! magic number. A file that does not match its trailer is never restored.
//!
//! A location may also hold other people's files. A file is deleted only if it has one of the [`names`] above, and a
//! trailer or the other files of its backup show that Holdfast wrote it.
//!
//! Commands take no lock. [`sweep`] and [`remove`](mod@remove) explain why they can overlap.

mod blob_files;
mod blob_set;
mod chunk;
pub mod command;
mod copy;
mod create;
mod directory;
mod draft;
mod hold;
mod listing;
mod manifest;
mod missing;
mod name_file;
mod names;
mod order;
mod origin;
mod orphans;
mod overlap;
mod reader;
mod remove;
mod restorable;
mod restore;
pub mod routes;
mod s3;
pub mod simulation;
mod source;
mod store;
mod summary;
mod sweep;
#[cfg(test)]
mod tests;
mod trailer;
mod verify;

use std::path::PathBuf;

use holdfast_replica::index::IndexError;
use holdfast_replica::index::engine::EngineError;
use holdfast_replica::node::RestoreError;

use crate::admin::client::ClientError;
use crate::data_dir::lock::LockError;

pub use create::create;
pub use manifest::{Manifest, list};
pub use reader::restore_config;
pub use remove::{BackupSelection, remove};
pub use restore::{Restored, restore};
pub use store::{BackupStore, BackupStoreError, open};

/// The content of `holdfast-backup`.
const FORMAT: &[u8] = b"holdfast-backup 1\n";

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Store(#[from] BackupStoreError),
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// This version cannot read the index rows that the cluster sent.
    #[error("group {group}: {source}")]
    Rows { group: u32, source: IndexError },
    #[error("blob {blob} of group {group}: received {found} bytes, but expected {wanted}")]
    Length { group: u32, blob: String, found: u64, wanted: u64 },
    /// Rows from before and after a split do not fit together.
    #[error("a shard was split during the backup: start the backup again")]
    Split,
    /// No member of its shard has a blob that the backup needs.
    #[error("blob {blob} cannot be read: {reason}")]
    Unavailable { blob: String, reason: String },
    #[error("{0} contains something other than backups of this format")]
    OtherFormat(String),
    #[error("{name}: the file is missing, damaged or truncated")]
    Damaged { name: String },
    #[error("the backup {name} is damaged: the file group-{group} is not the snapshot that its manifest describes")]
    Mismatch { name: String, group: u32 },
    #[error("there is no backup {0:?} (`holdfast backup list` shows the backups)")]
    NoSuchBackup(String),
    #[error(
        "more than {} blobs are lost or unreachable, so no backup was made: see `holdfast cluster status`",
        missing::MISSING_MAX
    )]
    TooManyMissing,
    #[error("the backup {0} was deleted by `backup prune` or `backup remove` before it finished")]
    Removed(String),
    #[error("{0}: other commands keep changing the backups; try again")]
    Busy(String),
    #[error("unreferenced files were kept, because they cannot be read to confirm that Holdfast wrote them: {0}")]
    UnreadableOrphan(Box<BackupError>),
    /// Blobs that exist now may be deleted in a moment.
    #[error(
        "{0}: old backups are being removed by an earlier release; try again afterwards. If that command was killed, \
         delete the file `removing`, or wait until it is {hours} hours old",
        hours = sweep::OLD_MARKER_HOURS
    )]
    Removing(String),
    #[error("there is no backup in {0}")]
    Empty(String),
    #[error(
        "{path}: the file is not a manifest of a known version. Unless a newer release wrote it, \
         it is damaged: delete that backup with `holdfast backup remove LOCATION {name}`. The others can still be \
         verified and restored by name"
    )]
    Manifest { name: String, path: String },
    /// The data directory is in use.
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error("data directory {}: {source}", path.display())]
    Index { path: PathBuf, source: EngineError },
    #[error(transparent)]
    Restore(#[from] RestoreError),
}
