//! A set of blobs that takes a fixed amount of memory.
//!
//! What exceeds that goes to scratch files in the backup's location, one for each directory of blobs and each run. The
//! set is then read in windows of adjacent IDs, which the caller compares with a listing of their directory.
//!
//! ```text
//! scratch file   (blob u128 LE | length u64 LE | group u32 LE)… | trailer
//! ```

use std::ops::RangeInclusive;

use bytes::{Buf, BufMut};
use futures::{StreamExt, TryStreamExt};
use holdfast_replica::index::transplant;
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::Seams;
use indicatif::ProgressBar;

use super::chunk::RowsFile;
use super::store::BackupStore;
use super::trailer::{self, CheckedFile};
use super::{BackupError, names};
use crate::command::print::Stream::Stderr;

/// The most blobs in a window. Up to twice as many are in memory, at 32 bytes each.
const WINDOW: usize = if cfg!(test) { 4 } else { 1 << 20 };
const SCRATCH: &str = "scratch/";
const ENTRY: usize = 16 + 8 + 4;
/// The number of scratch files that are written, read or deleted concurrently.
const PARALLEL: usize = 8;

/// A blob, and a group that references it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedBlob {
    pub id: BlobId,
    pub len: u64,
    pub group: u32,
}

impl ListedBlob {
    pub fn all(group: u32, blobs: Vec<(BlobId, u64)>) -> Vec<Self> {
        blobs.into_iter().map(|(id, len)| Self { id, len, group }).collect()
    }

    fn directory(&self) -> u8 {
        (self.id.0 >> 120) as u8
    }
}

/// All blobs of the set within a range of IDs.
pub struct Window {
    /// The directory that has their files.
    pub directory: String,
    pub ids: RangeInclusive<u128>,
    /// In the order of their IDs.
    pub blobs: Vec<ListedBlob>,
}

impl Window {
    pub fn position(&self, id: BlobId) -> Option<usize> {
        self.blobs.binary_search_by_key(&id, |blob| blob.id).ok()
    }

    /// Whether this window shows that the blob is not in the set.
    pub fn rules_out(&self, id: BlobId) -> bool {
        self.ids.contains(&id.0) && self.position(id).is_none()
    }
}

/// Where the blobs go that exceed the fixed amount of memory.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BlobOverflow {
    Scratch,
    ScratchIfWritable,
    Memory,
}

/// A set that is first filled and then read.
pub struct BlobSet<'a> {
    store: &'a dyn BackupStore,
    scratch: String,
    buffer: Vec<ListedBlob>,
    /// The number of scratch files of each directory. A file that vanishes is an error, never an empty list.
    runs: [u32; 256],
    /// The first ID of the next window; `None` after the last.
    next: Option<u128>,
    overflow: BlobOverflow,
}

impl<'a> BlobSet<'a> {
    pub fn new(store: &'a dyn BackupStore, seams: &Seams) -> Self {
        let scratch = format!("{SCRATCH}{}-{:016x}/", seams.clock.unix_millis(), seams.random.next_u64());
        Self { store, scratch, buffer: Vec::new(), runs: [0; 256], next: Some(0), overflow: BlobOverflow::Scratch }
    }

    /// Lets the set grow in memory if its first scratch files cannot be written.
    pub fn allow_read_only(&mut self) {
        self.overflow = BlobOverflow::ScratchIfWritable;
    }

    pub async fn extend(&mut self, blobs: Vec<ListedBlob>) -> Result<(), BackupError> {
        for blob in blobs {
            self.buffer.push(blob);
            if self.buffer.len() == 2 * WINDOW && sort(&mut self.buffer) > WINDOW {
                self.make_room().await?;
            }
        }
        Ok(())
    }

    /// Adds the blobs that the stored rows of a group reference.
    pub async fn extend_from_rows(&mut self, backup: &str, group: u32, bar: &ProgressBar) -> Result<(), BackupError> {
        let mut rows = RowsFile::open(self.store, backup, group).await?;
        while let Some(chunk) = rows.next().await? {
            bar.inc(chunk.len() as u64);
            match transplant::blobs(&chunk) {
                Ok(blobs) => self.extend(ListedBlob::all(group, blobs)).await?,
                Err(source) => return Err(rows.undecodable(source).await),
            }
        }
        Ok(())
    }

    /// The windows cover all IDs, in ascending order.
    pub async fn next_window(&mut self) -> Result<Option<Window>, BackupError> {
        let Some(first) = self.next.take() else { return Ok(None) };
        sort(&mut self.buffer);
        if self.runs == [0; 256] {
            let blobs = std::mem::take(&mut self.buffer);
            return Ok(Some(Window { directory: "blobs/".to_owned(), ids: 0..=u128::MAX, blobs }));
        }
        self.spill().await?;
        self.buffer = Vec::new();
        let directory = (first >> 120) as u8;
        let (mut blobs, mut last) = (Vec::new(), first | (u128::MAX >> 8));
        let runs = (0..self.runs[usize::from(directory)]).map(|run| read(self.store, self.path(directory, run)));
        let mut runs = futures::stream::iter(runs).buffer_unordered(PARALLEL);
        while let Some(run) = runs.try_next().await? {
            for blob in run {
                blobs.extend((first..=last).contains(&blob.id.0).then_some(blob));
                if blobs.len() == 2 * WINDOW && sort(&mut blobs) > WINDOW {
                    blobs.truncate(WINDOW);
                    last = blobs[WINDOW - 1].id.0;
                }
            }
        }
        drop(runs);
        sort(&mut blobs);
        self.next = last.checked_add(1);
        Ok(Some(Window { directory: format!("blobs/{directory:02x}/"), ids: first..=last, blobs }))
    }

    /// Deletes the scratch files. Any that stay are deleted by a later removal of backups.
    pub async fn discard(mut self) {
        self.clear().await;
    }

    /// Empties a set that has not been read yet. It is then usable even after an error.
    pub async fn clear(&mut self) {
        if self.runs != [0; 256]
            && let Err(error) = remove_all(self.store, &self.scratch, |_| true).await
        {
            Stderr.line(format!("warning: failed to delete scratch files; `backup prune` deletes them: {error}"));
        }
        self.runs = [0; 256];
        self.buffer.clear();
    }

    /// Deletes the scratch files of commands that started before this time, and those of earlier releases.
    pub async fn discard_abandoned(store: &dyn BackupStore, before_ms: u64) -> Result<(), BackupError> {
        let started_ms = |path: &str| path.strip_prefix(SCRATCH)?.split('-').next()?.parse::<u64>().ok();
        remove_all(store, SCRATCH, |path| started_ms(path).is_none_or(|started| started < before_ms)).await
    }

    async fn make_room(&mut self) -> Result<(), BackupError> {
        match self.overflow {
            BlobOverflow::Scratch => self.spill().await?,
            BlobOverflow::ScratchIfWritable => {
                self.overflow = BlobOverflow::Scratch;
                if let Err(error) = self.spill().await {
                    Stderr.line(format!("warning: cannot write scratch files, so blobs are listed in memory: {error}"));
                    self.runs = [0; 256];
                    self.overflow = BlobOverflow::Memory;
                }
            }
            BlobOverflow::Memory => {}
        }
        Ok(())
    }

    /// Empties the sorted buffer into scratch files.
    async fn spill(&mut self) -> Result<(), BackupError> {
        let mut writes = Vec::new();
        for blobs in self.buffer.chunk_by(|a, b| a.directory() == b.directory()) {
            let directory = blobs[0].directory();
            writes.push(write(self.store, self.path(directory, self.runs[usize::from(directory)]), blobs));
            self.runs[usize::from(directory)] += 1;
        }
        futures::stream::iter(writes).buffer_unordered(PARALLEL).try_collect::<()>().await?;
        self.buffer.clear();
        Ok(())
    }

    fn path(&self, directory: u8, run: u32) -> String {
        format!("{}{directory:02x}-{run}", self.scratch)
    }
}

/// Sorts by ID, removes duplicates, and returns the number left.
fn sort(blobs: &mut Vec<ListedBlob>) -> usize {
    blobs.sort_unstable_by_key(|blob| blob.id);
    blobs.dedup_by_key(|blob| blob.id);
    blobs.len()
}

async fn write(store: &dyn BackupStore, path: String, blobs: &[ListedBlob]) -> Result<(), BackupError> {
    let mut bytes = Vec::with_capacity(blobs.len() * ENTRY);
    for blob in blobs {
        bytes.put_u128_le(blob.id.0);
        bytes.put_u64_le(blob.len);
        bytes.put_u32_le(blob.group);
    }
    trailer::write(store, &path, bytes).await
}

async fn read(store: &dyn BackupStore, path: String) -> Result<Vec<ListedBlob>, BackupError> {
    let content = CheckedFile::open(store, path).await?.content().await?;
    let entry =
        |mut it: &[u8]| ListedBlob { id: BlobId(it.get_u128_le()), len: it.get_u64_le(), group: it.get_u32_le() };
    Ok(content.as_chunks::<ENTRY>().0.iter().map(|bytes| entry(bytes)).collect())
}

async fn remove_all(
    store: &dyn BackupStore,
    directory: &str,
    chosen: impl Fn(&str) -> bool,
) -> Result<(), BackupError> {
    let mut pages = store.pages(directory);
    while let Some(page) = pages.try_next().await? {
        let files = page.iter().filter(|(path, _)| names::is_scratch(path) && chosen(path));
        let removing = files.map(|(path, size)| async move {
            if trailer::is_present(store, path, *size).await? == Some(true) {
                store.remove(path).await?;
            }
            Ok::<_, BackupError>(())
        });
        futures::stream::iter(removing).buffer_unordered(PARALLEL).try_collect::<()>().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_replica::file::SimulatedFiles;

    use super::super::directory::DirectoryStore;
    use super::*;

    /// Blobs in three directories, in no order, including the lowest and the highest ID.
    fn blobs(count: u128) -> Vec<ListedBlob> {
        let id = |number: u128| [number, (0x7f << 120) + number * 7919 % 101, u128::MAX - number][number as usize % 3];
        (0..count).map(|number| ListedBlob { id: BlobId(id(number)), len: number as u64, group: 9 }).collect()
    }

    #[tokio::test]
    async fn small_windows_cover_every_id_once_and_have_every_blob() {
        for count in [0, 3, 9, 100] {
            let store = DirectoryStore::new("/backups", Arc::new(SimulatedFiles::new(1)));
            let (mut set, mut all) = (BlobSet::new(&store, &Seams::real()), blobs(count));
            set.extend([all.clone(), all.clone()].concat()).await.unwrap();
            let (mut found, mut next) = (Vec::new(), Some(0));
            while let Some(window) = set.next_window().await.unwrap() {
                assert!(window.blobs.len() < 2 * WINDOW && Some(*window.ids.start()) == next);
                next = window.ids.end().checked_add(1);
                found.extend(window.blobs);
            }
            sort(&mut all);
            assert_eq!((found, next), (all, None), "{count}");
        }
    }

    #[tokio::test]
    async fn a_scratch_file_that_vanishes_is_an_error() {
        let store = DirectoryStore::new("/backups", Arc::new(SimulatedFiles::new(1)));
        let mut set = BlobSet::new(&store, &Seams::real());
        set.extend(blobs(20)).await.unwrap();
        BlobSet::discard_abandoned(&store, u64::MAX).await.unwrap();
        assert!(matches!(set.next_window().await, Err(BackupError::Damaged { .. })));
    }
}
