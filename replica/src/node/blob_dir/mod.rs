//! Where the blobs of a data directory are, and whether the two belong together. The server and every offline command
//! ask here.
//!
//! ```text
//! marker in data   in blobs        identity
//! none             none, no setting           Inside
//! none             none, empty     no         New
//! yes              none, empty     no         New: the first start was interrupted
//! yes              none, empty     yes        Emptied: the node joins as a new one (node/replacement.rs)
//! yes              the same pair              Paired, unless the counters show a rollback
//! yes              an earlier id   yes        refused, but the node offers its files (node/former_disk.rs)
//! anything else                               refused, and nothing is written
//! ```
//! An empty directory counts only on a disk of its own, since an unused mount point is an empty directory too.

mod error;
mod relocate;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::format::SEPARATE_BLOBS_FORMAT;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::{Random, Seams};

use super::{NodeConfig, NodeIdentity};
use crate::blob::marker::{Marker, PairMismatch, PairSide};
use crate::blob::{BlobOptions, BlobStore, DiskPair};
use crate::file::{self, Files, NodeSpace};
use crate::format::Format;

pub use error::BlobDirError;
pub use relocate::{BlobMove, BlobMoveError};

/// The file that tests whether an empty directory is writable.
const PROBE: &str = "probe";
/// What a directory may contain and still be empty.
const NO_CONTENT: [&str; 3] = ["lost+found", "staging", "marker.new"];

/// How a node can start with its blobs directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobDirState {
    /// The blobs are in the data directory.
    Inside,
    /// Neither directory belongs to a node yet.
    New,
    Paired,
    /// The blob disk has been exchanged for an empty one. The node must not run under its id.
    Emptied,
}

/// The directory with the blob files of `data`, given the setting `blobs`.
pub fn path(data: &Path, blobs: Option<&Path>) -> PathBuf {
    blobs.map_or_else(|| data.join("blobs"), Path::to_owned)
}

/// The separate blobs directory for an offline command: the `configured` one, or else the one that `data` has recorded.
pub fn locate(files: &dyn Files, data: &Path, configured: Option<&Path>) -> Result<Option<PathBuf>, BlobDirError> {
    match configured {
        Some(blobs) => Ok(Some(blobs.to_owned())),
        None => Ok(read(files, PairSide::Data, data)?.map(|marker| marker.blobs)),
    }
}

/// Checks `data` against the setting `blobs`, and writes nothing.
pub fn inspect(files: &dyn Files, data: &Path, blobs: Option<&Path>) -> Result<BlobDirState, BlobDirError> {
    let recorded = read(files, PairSide::Data, data)?;
    let elsewhere =
        |stored| BlobDirError::Elsewhere { data: data.to_owned(), stored, configured: blobs.map(Path::to_owned) };
    let Some(dir) = blobs else {
        return recorded.map_or_else(|| check_inside(files, data), |recorded| Err(elsewhere(recorded.blobs)));
    };
    let is_node = NodeIdentity::exists(files, data).map_err(failed(data))?;
    let (blobs, data) = (dir.to_owned(), data.to_owned());
    match (recorded, read(files, PairSide::Blobs, dir)?) {
        (None, Some(marker)) if is_node && marker.counter > 0 => Err(in_use(files, data, blobs, &marker)),
        (None, _) if is_node => Err(elsewhere(path(&data, None))),
        (None, Some(marker)) => Err(BlobDirError::DataMissing { blobs, data, owner: marker.describe_owner() }),
        (Some(recorded), Some(marker)) => match recorded.check_against(&marker) {
            Ok(()) => Ok(BlobDirState::Paired),
            Err(_) if PlantedBug::MarkerIgnored.is_planted() => Ok(BlobDirState::Paired),
            Err(PairMismatch::Foreign) => Err(unpaired(files, data, blobs, &marker)),
            Err(PairMismatch::RolledBack(PairSide::Blobs)) => Err(BlobDirError::BlobsRolledBack { blobs, data }),
            Err(PairMismatch::RolledBack(PairSide::Data)) => Err(BlobDirError::DataRolledBack { blobs, data }),
        },
        (Some(recorded), None) if is_node => {
            if recorded.blobs != absolute(dir)? {
                return Err(elsewhere(recorded.blobs));
            }
            let mount = own_mount(files, &data, dir)?;
            // The directory that the disk was mounted on may itself be on a disk other than the root file system.
            if mount != recorded.mount && recorded.mount.starts_with(&mount) {
                return Err(BlobDirError::Unmounted { blobs, mount });
            }
            check_empty(files, dir)?;
            match (disk_total(files, dir)?, recorded.disk_total) {
                (total, before) if total < before / 2 => Err(BlobDirError::Smaller { blobs, total, before }),
                _ => Ok(BlobDirState::Emptied),
            }
        }
        (_, None) => {
            own_mount(files, &data, dir)?;
            check_empty(files, dir).map(|()| BlobDirState::New)
        }
    }
}

/// The error for a blobs directory that a node has been using, and of which `data` knows nothing. If that node is the
/// same, `data` is from before its blobs were moved.
fn in_use(files: &dyn Files, data: PathBuf, blobs: PathBuf, marker: &Marker) -> BlobDirError {
    let own = NodeIdentity::read(files, &data).ok().flatten().map(|identity| (identity.cluster, identity.node));
    match own.is_some() && own == marker.owner {
        true => BlobDirError::DataRolledBack { blobs, data },
        false => unpaired(files, data, blobs, marker),
    }
}

/// The error for a blobs directory of another data directory. IDs only increase, so one with this node's name and a
/// lower ID is that of a node which the cluster has replaced.
fn unpaired(files: &dyn Files, data: PathBuf, blobs: PathBuf, marker: &Marker) -> BlobDirError {
    if let Ok(Some(own)) = NodeIdentity::read(files, &data)
        && let Some((cluster, node)) = marker.owner
        && own.cluster == cluster
        && own.name == marker.name
        && node < own.node
    {
        return BlobDirError::Former { blobs, cluster, node };
    }
    BlobDirError::Foreign { blobs, data, owner: marker.describe_owner() }
}

/// Refuses a data directory whose `blobs` is the separate blobs directory of another one.
fn check_inside(files: &dyn Files, data: &Path) -> Result<BlobDirState, BlobDirError> {
    let blobs = path(data, None);
    // A marker that has had no checkpoint is left from a move that was interrupted.
    match read(files, PairSide::Blobs, &blobs)?.filter(|marker| marker.counter > 0) {
        Some(marker) => Err(BlobDirError::DataMissing { blobs, data: data.to_owned(), owner: marker.describe_owner() }),
        None => Ok(BlobDirState::Inside),
    }
}

/// Opens the blob store of a node. New directories are paired first.
///
/// # Errors
/// What [`inspect`] refuses, and [`BlobDirError::Emptied`].
pub async fn open(
    config: &NodeConfig,
    seams: &Seams,
    files: &Arc<dyn Files>,
    format: &Format,
    options: BlobOptions,
) -> Result<BlobStore, BlobDirError> {
    let (data, blobs, clock) = (&config.data, config.blob_dir(), seams.clock.clone());
    match inspect(&**files, data, config.blobs.as_deref())? {
        BlobDirState::Inside => return Ok(BlobStore::open_with(files.clone(), blobs, clock, options).await?),
        BlobDirState::Emptied => return Err(BlobDirError::Emptied { blobs, data: data.clone() }),
        BlobDirState::New => {
            check_writable(&**files, &blobs)?;
            format.need(SEPARATE_BLOBS_FORMAT.into()).map_err(failed(data))?;
            finish_pairing(&**files, &begin_pairing(&**files, config, &*seams.random)?)?;
        }
        BlobDirState::Paired => record_location(&**files, data, &blobs)?,
    }
    let pair = DiskPair::open(files.clone(), data.clone(), blobs.clone()).map_err(failed(&blobs))?;
    Ok(BlobStore::open_paired(files.clone(), pair, clock, options).await?)
}

/// Creates an empty blobs directory if necessary, and tests that it takes a file.
pub(super) fn check_writable(files: &dyn Files, blobs: &Path) -> Result<(), BlobDirError> {
    let probe = blobs.join(PROBE);
    let written = files.create_dir_all(blobs).and_then(|()| file::replace(files, &probe, PROBE.as_bytes()));
    written.and_then(|()| files.remove_file(&probe)).map_err(failed(blobs))
}

/// Gives the data directory the marker of a new pair. From then on, no existing blobs directory belongs to it.
pub(super) fn begin_pairing(
    files: &dyn Files,
    config: &NodeConfig,
    random: &dyn Random,
) -> Result<Marker, BlobDirError> {
    let marker = new_marker(files, config.name.clone(), &config.blob_dir(), random)?;
    write(files, &marker, PairSide::Data, &config.data).map(|()| marker)
}

/// Gives the blobs directory its marker, unless the disk has changed since it was found empty.
pub(super) fn finish_pairing(files: &dyn Files, marker: &Marker) -> Result<(), BlobDirError> {
    let mount = files.mount_point(&marker.blobs).map_err(failed(&marker.blobs))?;
    if mount != marker.mount {
        return Err(BlobDirError::Unmounted { blobs: marker.blobs.clone(), mount });
    }
    check_empty(files, &marker.blobs)?;
    write(files, marker, PairSide::Blobs, &marker.blobs)
}

/// Pairs the directories of a salvage as they are, although one may be older than the other, or the blobs gone. That
/// is safe only because a salvage looks at every blob, and gives the node a new cluster.
pub(super) fn pair_as_found(files: &dyn Files, config: &NodeConfig, random: &dyn Random) -> Result<(), BlobDirError> {
    let Some(blobs) = &config.blobs else { return Ok(()) };
    match (read(files, PairSide::Data, &config.data)?, read(files, PairSide::Blobs, blobs)?) {
        (Some(recorded), Some(marker)) => {
            let counter = (recorded.counter.max(marker.counter) + 2).next_multiple_of(2);
            write(files, &Marker { counter, ..marker }, PairSide::Blobs, blobs)?;
            write(files, &Marker { counter, ..recorded }, PairSide::Data, &config.data)
        }
        _ => finish_pairing(files, &begin_pairing(files, config, random)?),
    }
}

/// Follows a disk that has grown, or is mounted at another path than before.
fn record_location(files: &dyn Files, data: &Path, blobs: &Path) -> Result<(), BlobDirError> {
    let Some(recorded) = read(files, PairSide::Data, data)? else { return Ok(()) };
    let mount = files.mount_point(blobs).map_err(failed(blobs))?;
    let current = Marker { blobs: absolute(blobs)?, mount, disk_total: disk_total(files, blobs)?, ..recorded.clone() };
    match (current != recorded).then(|| write(files, &current, PairSide::Data, data)) {
        // A node must be able to start on a full disk, to free space.
        Some(Err(BlobDirError::Io { error, .. })) if file::is_full(error.kind()) => Ok(()),
        written => written.unwrap_or(Ok(())),
    }
}

fn new_marker(files: &dyn Files, name: String, blobs: &Path, random: &dyn Random) -> Result<Marker, BlobDirError> {
    let mount = files.mount_point(blobs).map_err(failed(blobs))?;
    Ok(Marker {
        pair: random.next_u128(),
        name,
        owner: None,
        blobs: absolute(blobs)?,
        mount,
        disk_total: disk_total(files, blobs)?,
        counter: 0,
    })
}

fn disk_total(files: &dyn Files, blobs: &Path) -> Result<u64, BlobDirError> {
    Ok(NodeSpace::measure(files, blobs, None).map_err(failed(blobs))?.blobs.total)
}

/// The mount point of `blobs`, which must be neither on the root file system nor on that of `data`. A directory that has
/// yet to be created must be directly below it.
fn own_mount(files: &dyn Files, data: &Path, blobs: &Path) -> Result<PathBuf, BlobDirError> {
    let unmounted = |mount: &Path| BlobDirError::Unmounted { blobs: blobs.to_owned(), mount: mount.to_owned() };
    // Sandboxes and containers bind-mount directories, so a mount point alone proves nothing.
    for other in [Path::new("/"), data] {
        if files.share_file_system(blobs, other).map_err(failed(blobs))? {
            return Err(unmounted(other));
        }
    }
    let mount = files.mount_point(blobs).map_err(failed(blobs))?;
    let parent = absolute(blobs)?.parent().and_then(|parent| files.real_path(parent).ok());
    let is_stray = entries(files, blobs)?.is_none() && parent.as_ref() != Some(&mount);
    if is_stray { Err(unmounted(&mount)) } else { Ok(mount) }
}

fn check_empty(files: &dyn Files, blobs: &Path) -> Result<(), BlobDirError> {
    let is_probe =
        |entry: &file::DirEntry| [PROBE, "probe.new"].contains(&&entry.name[..]) && entry.len <= PROBE.len() as u64;
    // `holdfast doctor` and the watchdog test the disk with such files.
    let is_test_file = |name: &str| name.starts_with("doctor-") || name.starts_with(".probe-");
    let is_content = |entry: &file::DirEntry| {
        !NO_CONTENT.contains(&&entry.name[..]) && !is_probe(entry) && !is_test_file(&entry.name)
    };
    let content = entries(files, blobs)?.into_iter().flatten().find(is_content);
    content.map_or(Ok(()), |entry| Err(BlobDirError::NotEmpty { blobs: blobs.to_owned(), entry: entry.name }))
}

/// `None` if the directory does not exist.
fn entries(files: &dyn Files, dir: &Path) -> Result<Option<Vec<file::DirEntry>>, BlobDirError> {
    file::if_exists(files.read_dir(dir)).map_err(failed(dir))
}

pub(super) fn read(files: &dyn Files, side: PairSide, dir: &Path) -> Result<Option<Marker>, BlobDirError> {
    Marker::read(files, side, dir).map_err(failed(&side.marker_in(dir)))
}

fn write(files: &dyn Files, marker: &Marker, side: PairSide, dir: &Path) -> Result<(), BlobDirError> {
    marker.write(files, side, dir).map_err(failed(&side.marker_in(dir)))
}

fn absolute(path: &Path) -> Result<PathBuf, BlobDirError> {
    std::path::absolute(path).map_err(failed(path))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> BlobDirError + use<> {
    let path = path.to_owned();
    move |error| BlobDirError::Io { path, error }
}
