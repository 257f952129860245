//! A cache tier in a directory, with one file per block. Files are not synced: a block damaged by a power failure fails
//! to decrypt and is a miss. An in-memory index tracks which files exist and which to evict.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_gateway_store::cache::BLOCK;
use holdfast_gateway_store::cache::tier::{BlockName, Tier, TierError};
use holdfast_replica::file::{self, Files, Lane, OpenMode};
use quick_cache::sync::Cache;
use quick_cache::{DefaultHashBuilder, Lifecycle, Weighter};

/// Number of files read or written concurrently. Operations on one file run in order.
const LANES: usize = 4;
/// A tenth of the file system, up to this many bytes, is left free for other users of the disk.
const RESERVE_MAX: u64 = 20 << 30;

/// Ends the name of every block. The digits alone look like the SHA-256 by which other programs name their files.
const SUFFIX: &str = ".holdfast";
/// The size of a whole block with its nonce and tag. Only this identifies a file of release 0.3.0, which had no suffix.
const SEALED_BLOCK: u64 = 12 + BLOCK + 16;

/// Files by name, with their lengths.
type FolderIndex = Cache<BlockName, u64, LengthWeighter, DefaultHashBuilder, EvictionListener>;

#[derive(Clone)]
struct LengthWeighter;

impl Weighter<BlockName, u64> for LengthWeighter {
    fn weight(&self, _: &BlockName, len: &u64) -> u64 {
        *len
    }
}

/// Collects the names of evicted files.
#[derive(Clone)]
struct EvictionListener;

impl Lifecycle<BlockName, u64> for EvictionListener {
    type RequestState = Vec<BlockName>;

    fn on_evict(&self, gone: &mut Vec<BlockName>, name: BlockName, _: u64) {
        gone.push(name);
    }
}

pub struct FolderTier {
    files: Arc<dyn Files>,
    path: PathBuf,
    index: FolderIndex,
    lanes: Vec<Lane>,
}

impl FolderTier {
    /// Indexes the blocks left by an earlier process. Files with other names are ignored.
    pub async fn open(files: Arc<dyn Files>, path: PathBuf, bytes: u64) -> io::Result<Self> {
        let lanes: Vec<_> = (0..LANES).map(|at| files.lane(&format!("cache-{at}"))).collect();
        let index = Cache::with(
            (bytes / BLOCK) as usize,
            bytes,
            LengthWeighter,
            DefaultHashBuilder::default(),
            EvictionListener,
        );
        let folder = Self { files, path, index, lanes };
        let files = folder.files.clone();
        let path = folder.path.clone();
        let found = folder.lanes[0].run(move || {
            files.create_dir_all(&path)?;
            files.read_dir(&path)
        });
        let mut unclaimed_bytes = 0;
        for entry in found.await? {
            if let Some(name) = entry.name.strip_suffix(SUFFIX).and_then(name_of) {
                folder.enter(name, entry.len).await;
            } else if let Some(name) = name_of(&entry.name).filter(|_| entry.len == SEALED_BLOCK) {
                let earlier = folder.path.join(&entry.name);
                folder.at(name, move |files, path| files.rename(&earlier, path)).await?;
                folder.enter(name, entry.len).await;
            } else if name_of(&entry.name).is_some() {
                unclaimed_bytes += entry.len;
            }
        }

        if unclaimed_bytes > 0 {
            tracing::warn!(
                path = %folder.path.display(),
                unclaimed_bytes,
                "the cache ignores files named by 64 hexadecimal digits; delete them if an earlier release wrote them"
            );
        }
        Ok(folder)
    }

    /// Adds a file to the index and removes the files that it evicts.
    async fn enter(&self, name: BlockName, len: u64) {
        let mut evicted = Vec::new();
        self.index.insert_with_lifecycle(name, len, &mut evicted);

        // A replaced entry is also reported as evicted.
        let gone = evicted.into_iter().filter(|gone| !self.index.contains_key(gone));
        for gone in gone {
            let removed = self.at(gone, |files, path| files.remove_file(path)).await;
            if let Err(error) = removed.or_else(absent) {
                tracing::warn!(path = %self.path.display(), %error, "failed to remove a cached block");
            }
        }
    }

    /// Runs `work` on a file, after all earlier operations on it.
    async fn at<T: Send + 'static>(
        &self,
        name: BlockName,
        work: impl FnOnce(&dyn Files, &Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let files = self.files.clone();
        let path = self.path.join(format!("{name}{SUFFIX}"));
        self.lanes[usize::from(name.0[0]) % LANES].run(move || work(&*files, &path)).await
    }
}

/// Treats removing a missing file as success.
fn absent(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

fn name_of(text: &str) -> Option<BlockName> {
    let mut name = BlockName([0; 32]);
    hex::decode_to_slice(text, &mut name.0).ok()?;
    Some(name)
}

fn write(files: &dyn Files, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let space = files.space(path.parent().unwrap_or(path))?;
    if space.available() < (space.total / 10).min(RESERVE_MAX) + bytes.len() as u64 {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the file system is nearly full"));
    }
    files.remove_file(path).or_else(absent)?;
    files.open(path, OpenMode::Create)?.write_all_at(bytes, 0)
}

#[async_trait::async_trait]
impl Tier for FolderTier {
    fn label(&self) -> &'static str {
        "folder"
    }

    async fn get(&self, name: BlockName) -> Result<Option<Vec<u8>>, TierError> {
        if self.index.get(&name).is_none() {
            return Ok(None);
        }
        let read = self.at(name, file::read).await;
        if !matches!(read, Ok(Some(_))) {
            self.index.remove(&name);
        }
        read.map_err(|error| TierError(error.to_string()))
    }

    async fn put(&self, name: BlockName, sealed: Vec<u8>) -> Result<(), TierError> {
        let len = sealed.len() as u64;
        self.at(name, move |files, path| write(files, path, &sealed))
            .await
            .map_err(|error| TierError(error.to_string()))?;
        self.enter(name, len).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;

    use super::*;

    fn name(number: u8) -> BlockName {
        BlockName([number; 32])
    }

    fn bytes(number: u8) -> Vec<u8> {
        vec![number; BLOCK as usize]
    }

    #[tokio::test]
    async fn a_folder_keeps_what_fits_and_is_found_again() {
        let dir = tempfile::tempdir().unwrap();
        let files: Arc<dyn Files> = Arc::new(RealFiles);
        let path = dir.path().join("a/b");
        let open = async || FolderTier::open(files.clone(), path.clone(), 16 * BLOCK).await.unwrap();
        let folder = open().await;
        for number in 0..40 {
            folder.put(name(number), bytes(number)).await.unwrap();
        }
        let stranger = path.join("notes.txt");
        files.open(&stranger, OpenMode::Create).unwrap();
        let there = || files.read_dir(&path).unwrap().len() - 1;
        assert!((8..=16).contains(&there()), "{}", there());
        drop(folder);
        let folder = open().await;
        let mut found = 0;
        for number in 0..40 {
            if let Some(read) = folder.get(name(number)).await.unwrap() {
                assert!(read == bytes(number));
                found += 1;
            }
        }
        assert_eq!(found, there());
        files.open(&stranger, OpenMode::Read).expect("files of others are left alone");
    }

    #[tokio::test]
    async fn what_was_replaced_or_removed_is_not_given() {
        let dir = tempfile::tempdir().unwrap();
        let files: Arc<dyn Files> = Arc::new(RealFiles);
        let path = dir.path().to_owned();
        let folder = FolderTier::open(files.clone(), path.clone(), 64 * BLOCK).await.unwrap();
        folder.put(name(99), bytes(1)).await.unwrap();
        folder.put(name(99), bytes(2)).await.unwrap();
        assert!(folder.get(name(99)).await.unwrap() == Some(bytes(2)));
        files.remove_file(&path.join(format!("{}{SUFFIX}", name(99)))).unwrap();
        assert!(folder.get(name(99)).await.unwrap().is_none());
    }

    #[tokio::test]
    async fn foreign_files_that_are_named_by_a_hash_are_not_evicted() {
        let dir = tempfile::tempdir().unwrap();
        let foreign: Vec<_> = (0..8).map(|number| dir.path().join(name(number).to_string())).collect();
        for path in &foreign {
            file::replace(&RealFiles, path, &vec![7; 700_001]).unwrap();
        }

        FolderTier::open(Arc::new(RealFiles), dir.path().to_owned(), 2 * BLOCK).await.unwrap();
        assert!(foreign.iter().all(|path| path.exists()));
    }

    #[tokio::test]
    async fn the_whole_blocks_of_an_earlier_release_are_adopted() {
        let dir = tempfile::tempdir().unwrap();
        let sealed = vec![7; SEALED_BLOCK as usize];
        file::replace(&RealFiles, &dir.path().join(name(1).to_string()), &sealed).unwrap();

        let folder = FolderTier::open(Arc::new(RealFiles), dir.path().to_owned(), 64 * BLOCK).await.unwrap();
        assert!(folder.get(name(1)).await.unwrap() == Some(sealed));
    }
}
