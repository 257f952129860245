//! Moves the blobs of a stopped node to where the setting `blobs` says, or back into the data directory.
//!
//! The files are copied, synced and read back, and then one write to the data directory switches over. Until then the
//! node runs with its old setting, and a repeated move keeps the intact copies. The old files are left to the operator.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::format::SEPARATE_BLOBS_FORMAT;
use holdfast_wire::seam::Random;

use super::{BlobDirError, BlobDirState, absolute, entries, failed, inspect, path, read, write};
use crate::blob::marker::{Marker, PairSide};
use crate::blob::{BlobOptions, DiskPair};
use crate::file::{self, DirEntry, File, Files, NodeSpace, OpenMode};
use crate::format::{Format, FormatError};
use crate::node::{IdentityError, NodeConfig, NodeIdentity, Salvage};

/// The number of files that are written before any is synced, so that they share the disk's work.
const BATCH: usize = 64;
/// The bytes that are copied at once.
const CHUNK: u64 = 1 << 20;

/// Why the blobs were not moved.
#[derive(Debug, thiserror::Error)]
pub enum BlobMoveError {
    #[error("{} is not a node's data directory", .0.display())]
    NoNode(PathBuf),
    #[error("blobs directory {}: it is inside {}, which holds the blobs now", to.display(), from.display())]
    Nested { from: PathBuf, to: PathBuf },
    #[error(
        "blobs directory {}: the blobs need {} MiB, but only {} MiB are available",
        to.display(), needed.div_ceil(1 << 20), available >> 20
    )]
    NoRoom { to: PathBuf, needed: u64, available: u64 },
    #[error(transparent)]
    Directory(#[from] BlobDirError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// A move that has been checked, and has written nothing yet.
pub struct BlobMove {
    files: Arc<dyn Files>,
    config: NodeConfig,
    identity: NodeIdentity,
    pub from: PathBuf,
    pub to: PathBuf,
    /// Whether both are the same directory, so that only the markers change.
    pub in_place: bool,
    /// The bytes of all files.
    pub bytes: u64,
}

impl BlobMove {
    /// Plans the move to the directory that `config` names; `None` if the blobs are there already.
    pub fn plan(files: Arc<dyn Files>, config: NodeConfig) -> Result<Option<Self>, BlobMoveError> {
        let (disk, data) = (&*files, &config.data);
        let identity = NodeIdentity::read(disk, data)?.ok_or_else(|| BlobMoveError::NoNode(data.clone()))?;
        if let Ok(BlobDirState::Inside | BlobDirState::Paired) = inspect(disk, data, config.blobs.as_deref()) {
            return Ok(None);
        }
        let recorded = super::locate(disk, data, None)?;
        let (from, to) = (absolute(&path(data, recorded.as_deref()))?, absolute(&config.blob_dir())?);
        if inspect(disk, data, recorded.as_deref())? == BlobDirState::Emptied {
            return Err(BlobDirError::Emptied { blobs: from, data: data.clone() }.into());
        }
        let real = |path: &Path| disk.real_path(path).ok();
        let in_place = from == to || real(&from).is_some_and(|from| Some(from) == real(&to));
        if !in_place && to.starts_with(&from) {
            return Err(BlobMoveError::Nested { from, to });
        }
        if config.blobs.is_some() {
            super::own_mount(disk, data, &to)?;
        }
        match read(disk, PairSide::Blobs, &to)? {
            _ if in_place => {}
            Some(marker) if marker.counter > 0 => return Err(super::in_use(disk, data.clone(), to, &marker).into()),
            Some(marker) if marker.owner != Some((identity.cluster, identity.node)) => {
                let owner = marker.describe_owner();
                return Err(BlobDirError::Foreign { blobs: to, data: data.clone(), owner }.into());
            }
            None if config.blobs.is_some() => super::check_empty(disk, &to)?,
            _ => {}
        }
        let mut planned = Self { files, config, identity, from, to, in_place, bytes: 0 };
        if !in_place {
            planned.bytes = planned.check_room()?;
        }
        Ok(Some(planned))
    }

    /// Copies the files and switches over. `progress` gets the size of each file. Blocks.
    pub fn run(&self, random: &dyn Random, progress: &dyn Fn(u64)) -> Result<(), BlobMoveError> {
        let (files, data, to) = (&*self.files, &self.config.data, &self.to);
        files.create_dir_all(&to.join("staging")).map_err(failed(to))?;
        if self.config.blobs.is_none() {
            self.copy_all(progress)?;
            // The marker of the data directory is the switch. One in the target is stale unless that is the source too.
            let mut markers = [(PairSide::Blobs, to), (PairSide::Data, data)];
            if self.in_place {
                markers.reverse();
            }
            for (side, dir) in markers {
                let removed = file::remove(files, &side.marker_in(dir)).and_then(|()| files.sync_dir(dir));
                removed.map_err(failed(dir))?;
            }
            return self.release_source();
        }
        // No data directory knows this pair yet. The owner lets a repeated move recognize its own files.
        let marker = super::new_marker(files, self.identity.name.clone(), to, random)?;
        let marker = Marker { owner: Some((self.identity.cluster, self.identity.node)), ..marker };
        write(files, &marker, PairSide::Blobs, to)?;
        self.copy_all(progress)?;
        let format = Format::open(self.files.clone(), data.clone(), self.config.secret.clone())?;
        format.need(SEPARATE_BLOBS_FORMAT.into()).map_err(failed(data))?;
        write(files, &marker, PairSide::Data, data)?;
        DiskPair::open(self.files.clone(), data.clone(), to.clone()).map_err(failed(to))?;
        self.release_source()
    }

    /// Marks the former directory as unused, so that the blobs may move back there.
    fn release_source(&self) -> Result<(), BlobMoveError> {
        let marker = read(&*self.files, PairSide::Blobs, &self.from)?.filter(|_| !self.in_place);
        let Some(marker) = marker else { return Ok(()) };
        Ok(write(&*self.files, &Marker { counter: 0, ..marker }, PairSide::Blobs, &self.from)?)
    }

    /// Returns the bytes of all files.
    fn check_room(&self) -> Result<u64, BlobMoveError> {
        let (mut bytes, mut needed) = (0, 0);
        self.walk(|dir, listed| {
            let copied = self.lengths(dir)?;
            for file in listed {
                bytes += file.len;
                needed += if copied.get(&file.name) == Some(&file.len) { 0 } else { file.len };
            }
            Ok(())
        })?;
        let space = NodeSpace::measure(&*self.files, &self.to, None).map_err(failed(&self.to))?.blobs;
        let available = space.free.saturating_sub(BlobOptions::default().reserve_of(space.total));
        // Some network file systems do not report their size.
        if space.total > 0 && needed > available {
            return Err(BlobMoveError::NoRoom { to: self.to.clone(), needed, available });
        }
        Ok(bytes)
    }

    /// Visits each directory that has blob files, by its relative path.
    fn walk(&self, mut visit: impl FnMut(&Path, &[DirEntry]) -> Result<(), BlobDirError>) -> Result<(), BlobDirError> {
        let list = |dir: &Path| entries(&*self.files, &self.from.join(dir)).map(Option::unwrap_or_default);
        let has_blobs = |entry: &DirEntry| entry.name.parse::<u32>().is_ok() || entry.name == Salvage::LOST_FRAGMENTS;
        let top = list(Path::new(""))?.into_iter().filter(has_blobs);
        let mut open: Vec<PathBuf> = top.map(|entry| entry.name.into()).collect();
        while let Some(dir) = open.pop() {
            let (below, listed): (Vec<_>, Vec<_>) = list(&dir)?.into_iter().partition(|entry| entry.is_dir);
            open.extend(below.iter().map(|entry| dir.join(&entry.name)));
            if !listed.is_empty() {
                visit(&dir, &listed)?;
            }
        }
        Ok(())
    }

    /// The lengths of the files that the target has in `dir`.
    fn lengths(&self, dir: &Path) -> Result<BTreeMap<String, u64>, BlobDirError> {
        let listed = entries(&*self.files, &self.to.join(dir))?;
        Ok(listed.into_iter().flatten().map(|entry| (entry.name, entry.len)).collect())
    }

    fn copy_all(&self, progress: &dyn Fn(u64)) -> Result<(), BlobDirError> {
        if self.in_place {
            return Ok(());
        }
        self.walk(|dir, listed| {
            let (copied, target) = (self.lengths(dir)?, self.to.join(dir));
            self.files.create_dir_all(&target).map_err(failed(&target))?;
            for batch in listed.chunks(BATCH) {
                let mut staged = Vec::new();
                for DirEntry { name, len, .. } in batch {
                    let (from, to) = (self.from.join(dir).join(name), target.join(name));
                    if copied.get(name) != Some(len) || !self.is_copy(&from, &to)? {
                        let part = self.to.join("staging").join(format!("move-{}.part", staged.len()));
                        staged.push((self.copy(&from, &part, *len)?, from, part, to));
                    }
                    progress(*len);
                }
                for (file, from, part, to) in staged {
                    file.sync_data().map_err(failed(&to))?;
                    if !self.is_copy(&from, &part)? {
                        return Err(failed(&to)(io::Error::other("the disk returns other bytes than were written")));
                    }
                    self.files.rename(&part, &to).map_err(failed(&to))?;
                }
            }
            self.files.sync_dir(&target).map_err(failed(&target))
        })
    }

    /// Whether the device has the bytes of `from` at `to`.
    fn is_copy(&self, from: &Path, to: &Path) -> Result<bool, BlobDirError> {
        let source = self.files.open(from, OpenMode::Read).map_err(failed(from))?;
        let target = self.files.open(to, OpenMode::Read).map_err(failed(to))?;
        target.forget_cached().map_err(failed(to))?;

        let len = source.len().map_err(failed(from))?;
        for offset in (0..len).step_by(CHUNK as usize) {
            let mut expected = vec![0; (len - offset).min(CHUNK) as usize];
            let mut stored = expected.clone();
            source.read_exact_at(&mut expected, offset).map_err(failed(from))?;
            target.read_direct_at(&mut stored, offset).map_err(failed(to))?;
            if stored != expected {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn copy(&self, from: &Path, part: &Path, len: u64) -> Result<Arc<dyn File>, BlobDirError> {
        let source = self.files.open(from, OpenMode::Read).map_err(failed(from))?;
        file::remove(&*self.files, part).map_err(failed(part))?;
        let file = self.files.open(part, OpenMode::Create).map_err(failed(part))?;
        let mut buffer = vec![0; len.min(CHUNK) as usize];
        for offset in (0..len).step_by(CHUNK as usize) {
            let chunk = &mut buffer[..(len - offset).min(CHUNK) as usize];
            source.read_exact_at(chunk, offset).map_err(failed(from))?;
            file.write_all_at(chunk, offset).map_err(failed(part))?;
        }
        file.start_writeback(0, len).map_err(failed(part))?;
        Ok(file)
    }
}
