//! The staging file of a blob, which gets its final name only once all data is on disk. All of this runs on lanes.
//!
//! Data is written with direct I/O, which saves a memory allocation and a copy, and leaves the page cache to the log
//! and the index. The footer, and data too short to justify its own device write, go through the page cache. A direct
//! write allocates at once, so space is reserved ahead of it. Concurrent uploads would otherwise interleave on the disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use super::buffer::{BufferBatch, RUN};
use super::error::{BlobError, write_error};
use super::stats::count;
use super::store::BlobStoreShared;
use super::stored::BlobForm;
use super::{format, fragment};
use crate::file::{self, ALIGNED, File, OpenMode, check_in_place, is_full};

/// The minimum size of a direct write.
pub(super) const DIRECT_FROM: usize = 128 << 10;
/// After this many bytes, free space is checked and writeback is started for any data that went through the page cache.
const WRITEBACK: u64 = 2 << 20;
/// The most bytes that are reserved beyond a write.
const RESERVED_AHEAD: u64 = 16 << 20;
/// A file of unknown length reserves this multiple of what it has so far.
const GROWTH: u64 = 4;

/// What a file is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StagingPurpose {
    /// A new blob, which must not exist yet.
    New,
    /// A copy that replaces any existing file of the blob.
    Replace,
    /// A fragment that replaces any existing file of the blob.
    Fragment,
}

/// How the last data of a file reaches the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastWriteMode {
    /// Saves CPU time. The footer needs a second request.
    Direct,
    /// Saves a request, because the data is written back together with the footer.
    Cached,
    /// As `Cached` for up to a [`RUN`]. Longer data is written directly, because its copy costs more than the request.
    CachedIfShort,
}

/// A file in the staging directory, created on the first write. It is removed if dropped unfinished.
pub(super) struct StagedFile {
    shared: Arc<BlobStoreShared>,
    group: GroupId,
    id: BlobId,
    purpose: StagingPurpose,
    part: PathBuf,
    file: Option<Arc<dyn File>>,
    len: u64,
    /// Writeback has been started for everything before this offset.
    begun: u64,
    /// The final length, if it is known. It only guides reservations.
    expected_len: Option<u64>,
    /// Space may be reserved up to this offset.
    reserved: u64,
    /// Whether it may use half of the reserve, because it frees more than it takes.
    makes_room: bool,
    finished: bool,
}

impl StagedFile {
    pub fn new(shared: Arc<BlobStoreShared>, group: GroupId, id: BlobId, purpose: StagingPurpose) -> Self {
        let part = shared.part_path(group, id);
        Self {
            shared,
            group,
            id,
            purpose,
            part,
            file: None,
            len: 0,
            begun: 0,
            expected_len: None,
            reserved: 0,
            makes_room: false,
            finished: false,
        }
    }

    /// Announces that the file will hold a blob of `len` bytes in this form, which must be valid.
    pub fn expect_blob(&mut self, len: u64, form: BlobForm) {
        self.expected_len = Some(match form {
            BlobForm::Copy => len.saturating_add(format::footer_len(len)),
            BlobForm::Fragment(kind) => {
                fragment::blocks_len(len, kind).saturating_add(fragment::footer_len(len, kind.k))
            }
        });
    }

    pub fn is_made(&self) -> bool {
        self.file.is_some()
    }

    /// Fails if the store cannot take the file. A fragment that replaces a file is how a full disk gets room again.
    pub fn admit(&mut self) -> Result<(), BlobError> {
        if self.shared.failed.load(Ordering::Relaxed) {
            return Err(BlobError::SyncFailed);
        }
        self.makes_room = self.purpose == StagingPurpose::Fragment && self.is_name_taken()?;
        self.check_space()
    }

    fn check_space(&self) -> Result<(), BlobError> {
        if self.makes_room { self.shared.check_space_within_reserve() } else { self.shared.check_space() }
    }

    fn is_name_taken(&self) -> Result<bool, BlobError> {
        self.shared.is_there(self.group, self.id).map_err(|e| write_error("looking up a blob", e))
    }

    /// Appends full runs, of which there may be none.
    pub fn write(&mut self, runs: &BufferBatch) -> Result<(), BlobError> {
        let file = self.file()?;
        self.reserve_ahead(&*file, self.len + runs.len() as u64);
        file.write_runs_at(&runs.slices(0..runs.len()), self.len).map_err(unwritten)?;
        self.len += runs.len() as u64;
        count(&self.shared.counters.bytes_written, runs.len() as u64);
        let unbegun = self.len - self.begun;
        if unbegun >= WRITEBACK {
            self.check_space()?;
            file.start_writeback(self.begun, unbegun).map_err(unwritten)?;
            self.begun = self.len;
        }
        Ok(())
    }

    /// Reserves space beyond a write that ends at `end`, unless that could bring the disk near its reserve.
    fn reserve_ahead(&mut self, file: &dyn File, end: u64) {
        if end <= self.reserved {
            return;
        }

        let remaining = self.expected_len.map_or(end.saturating_mul(GROWTH), |len| len.saturating_sub(end));
        let until = end + remaining.min(RESERVED_AHEAD);
        if self.shared.can_spare(until - self.len) {
            self.reserve(file, until);
        }
    }

    /// Errors are left to the write, which may need less space. A reservation that fails may still have taken some.
    fn reserve(&mut self, file: &dyn File, until: u64) {
        let from = self.reserved.max(self.len);
        if from < until {
            drop(file.reserve(from, until - from));
            self.reserved = until;
        }
    }

    /// Writes the remaining data and the footer. The file is then ready for its [commit](super::commit).
    pub fn write_last(mut self, left: BufferBatch, footer: &[u8], mode: LastWriteMode) -> Result<Self, BlobError> {
        let file = self.file()?;
        let final_len = self.len + (left.len() + footer.len()) as u64;
        let is_direct = match mode {
            LastWriteMode::Direct => left.len() >= DIRECT_FROM,
            LastWriteMode::CachedIfShort => left.len() > RUN,
            LastWriteMode::Cached => false,
        };

        // The file system itself keeps a file together that takes one write through the page cache.
        if self.len > 0 || is_direct {
            self.reserve(&*file, final_len);
        }
        self.write_end(&*file, left, footer, is_direct).map_err(unwritten)?;
        self.len = final_len;

        if self.reserved > final_len {
            // Truncating a file to its own length frees the space beyond its end.
            self.file()?.set_len(final_len).map_err(unwritten)?;
        }
        Ok(self)
    }

    /// Syncs the file, renames it and syncs the directory.
    pub fn commit_alone(self) -> Result<(), BlobError> {
        self.sync()?;
        self.rename()?;
        let named = sync_names(&self.shared, &self.directory());
        self.confirm(named)
    }

    pub fn start_writeback(&self) -> Result<(), BlobError> {
        self.written().start_writeback(self.begun, self.len - self.begun).map_err(unwritten)
    }

    pub fn await_writeback(&self) -> Result<(), BlobError> {
        synced(&self.shared, self.written().await_writeback())
    }

    pub fn sync(&self) -> Result<(), BlobError> {
        let shared = &*self.shared;
        count(&shared.counters.syncs, 1);
        let unsynced = self.purpose == StagingPurpose::Fragment && PlantedBug::FragmentUnsynced.is_planted();
        if !unsynced && !PlantedBug::BlobUnsynced.is_planted() {
            let began = Instant::now();
            synced(shared, self.written().sync_data())?;
            shared.counters.sync_times.record(began.elapsed());
        }
        Ok(())
    }

    /// Gives the synced file its name. It must then be [confirmed](Self::confirm).
    pub fn rename(&self) -> Result<(), BlobError> {
        let shared = &*self.shared;
        synced(shared, shared.prepare(self.group))?;

        let path = shared.path(self.group, self.id);
        check_in_place(self.written(), &self.part, self.len).map_err(unwritten)?;
        let renamed = shared.in_directories(Some(self.group), || shared.files.rename(&self.part, &path));
        renamed.map_err(|e| write_error("renaming a staged blob", e))
    }

    /// The directory of the file's final name.
    pub fn directory(&self) -> PathBuf {
        let mut path = self.shared.path(self.group, self.id);
        path.pop();
        path
    }

    /// Ends the commit of a renamed file. `named` is the result of syncing its directory.
    pub fn confirm(mut self, named: io::Result<()>) -> Result<(), BlobError> {
        let (shared, group, id) = (&*self.shared, self.group, self.id);
        match named {
            Ok(()) => {}
            // The old file is gone, so the new one has to stay. A power failure may bring back either, so neither counts
            // until the next start has synced the directory.
            Err(error) if self.purpose != StagingPurpose::New && error.kind() != io::ErrorKind::NotFound => {
                shared.unsynced.lock().insert((group, id));
                return Err(give_up(shared, &error));
            }
            Err(error) => {
                // The name may not survive a power failure, and the blob has not been acknowledged to anyone.
                let failed = synced(shared, Err(error));
                if self.purpose == StagingPurpose::New {
                    drop(shared.files.remove_file(&shared.path(group, id)));
                }
                return failed;
            }
        }
        if self.purpose != StagingPurpose::New && shared.damaged.lock().remove(&(group, id)) {
            count(&shared.counters.repaired, 1);
        }
        count(&shared.counters.finished, 1);
        self.finished = true;
        Ok(())
    }

    fn write_end(&self, file: &dyn File, left: BufferBatch, footer: &[u8], is_direct: bool) -> io::Result<()> {
        let direct = if is_direct { left.len() - left.len() % ALIGNED } else { 0 };
        if direct > 0 {
            file.write_runs_at(&left.slices(0..direct), self.len)?;
        }
        let mut tail = left.slices(direct..left.len());
        tail.push(footer);
        file.write_all_at(&tail.concat(), self.len + direct as u64)?;
        count(&self.shared.counters.bytes_written, (left.len() + footer.len()) as u64);
        Ok(())
    }

    fn written(&self) -> &dyn File {
        self.file.as_deref().expect("the last write has created the file")
    }

    fn file(&mut self) -> Result<Arc<dyn File>, BlobError> {
        if let Some(file) = &self.file {
            // The next write would give a truncated file its length back, with a hole in place of the data.
            check_in_place(&**file, &self.part, self.len).map_err(unwritten)?;
            return Ok(file.clone());
        }
        let (shared, group, id) = (&*self.shared, self.group, self.id);
        if self.purpose == StagingPurpose::New && self.is_name_taken()? {
            return Err(BlobError::Exists { group, id });
        }
        let created = shared.in_directories(None, || shared.files.try_open(&self.part, OpenMode::Create));
        let file = created.map_err(|e| write_error("creating a blob file", e))?;
        Ok(self.file.insert(file).clone())
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        count(&self.shared.counters.discarded, 1);
        let Some(file) = self.file.take() else { return };
        let (files, part) = (self.shared.files.clone(), std::mem::take(&mut self.part));
        self.shared.writing.detach(move || {
            drop(file);
            if let Err(error) = file::remove(&*files, &part) {
                tracing::warn!(%error, part = %part.display(), "failed to remove a staged blob");
            }
        });
    }
}

/// Makes the names of the files durable that have been renamed into `directory`.
pub(super) fn sync_names(shared: &BlobStoreShared, directory: &Path) -> io::Result<()> {
    if PlantedBug::NameUnsynced.is_planted() { Ok(()) } else { shared.sync_dir(directory) }
}

fn unwritten(error: io::Error) -> BlobError {
    write_error("writing a blob", error)
}

/// A failed sync is never retried, because the kernel may have discarded the unwritten pages or marked them clean.
pub(super) fn synced(shared: &BlobStoreShared, result: io::Result<()>) -> Result<(), BlobError> {
    result.map_err(|error| {
        if is_full(error.kind()) {
            return BlobError::NoSpace;
        }
        // No sync was attempted: the group left this node, and its directory was deleted during the upload.
        if error.kind() == io::ErrorKind::NotFound {
            return write_error("opening the directory of a blob", error);
        }
        give_up(shared, &error)
    })
}

fn give_up(shared: &BlobStoreShared, error: &io::Error) -> BlobError {
    tracing::error!(%error, "failed to sync the blob store; it accepts no more writes");
    shared.failed.store(true, Ordering::Relaxed);
    BlobError::SyncFailed
}
