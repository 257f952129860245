//! Stores backups in a directory. Each file is written under a temporary name, synced and renamed.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use holdfast_replica::file::{self, DirEntry, File, Files, Lane, OpenMode};
use holdfast_wire::seam::{Random, Seams};

use super::store::{BackupStore, BackupStoreError, BackupWriter};
use super::{names, overlap};

/// The size of one read, in bytes.
const READ: usize = 1 << 20;
/// The suffix of temporary files.
const PART: &str = "part";

/// A backup store in a local directory.
pub struct DirectoryStore {
    url: String,
    root: PathBuf,
    files: Arc<dyn Files>,
    lane: Lane,
    /// Names the temporary files. A process ID would not do, because it is the same in every container.
    random: Arc<dyn Random>,
}

impl DirectoryStore {
    /// Uses the directory `path`, which is created on the first write.
    pub fn new(path: &str, files: Arc<dyn Files>) -> Self {
        let lane = files.lane("backup");
        Self { url: path.to_owned(), root: PathBuf::from(path), files, lane, random: Seams::real().random }
    }

    /// Takes the names of temporary files from `random` instead of the operating system.
    pub fn with_random(self, random: Arc<dyn Random>) -> Self {
        Self { random, ..self }
    }

    /// The files of a directory and of each directory below it, with their names in the store.
    fn walk(&self, directory: &str) -> BoxStream<'_, Result<Vec<DirEntry>, BackupStoreError>> {
        let page = move |mut directories: Vec<String>| async move {
            let Some(directory) = directories.pop() else { return Ok(None) };
            let (files, path) = (self.files.clone(), self.root.join(&directory));
            let failed = failed(&path);
            let entries = self.lane.run(move || files.read_dir(&path)).await;
            let entries = file::if_exists(entries).map_err(failed)?.unwrap_or_default();

            let mut page = Vec::new();
            for entry in entries {
                let name = format!("{directory}{}", entry.name);
                if entry.is_dir {
                    directories.push(name + "/");
                } else {
                    page.push(DirEntry { name, ..entry });
                }
            }
            Ok(Some((page, directories)))
        };
        futures::stream::try_unfold(vec![directory.to_owned()], page).boxed()
    }
}

/// Opens a file so that reads reach the device. Cached pages would hide its damage from a verification or a prune.
fn open_uncached(files: &dyn Files, path: &Path) -> io::Result<Arc<dyn File>> {
    let file = files.open(path, OpenMode::Read)?;
    file.forget_cached()?;
    Ok(file)
}

fn failed(path: &Path) -> impl Fn(io::Error) -> BackupStoreError + use<> {
    let path = path.to_owned();
    move |source| BackupStoreError::File { path: path.clone(), source }
}

#[async_trait]
impl BackupStore for DirectoryStore {
    fn url(&self) -> &str {
        &self.url
    }

    async fn check_overlap(&self) -> Result<(), BackupStoreError> {
        let files = self.files.clone();
        let root = self.root.clone();
        self.lane.run(move || overlap::check(&*files, &root)).await
    }

    /// Each directory is a page.
    fn pages(&self, directory: &str) -> BoxStream<'_, Result<Vec<(String, u64)>, BackupStoreError>> {
        let finished = |file: DirEntry| (!file.name.ends_with(PART)).then_some((file.name, file.len));
        self.walk(directory).map_ok(move |page| page.into_iter().filter_map(finished).collect()).boxed()
    }

    async fn modified_ms(&self, name: &str) -> Result<Option<u64>, BackupStoreError> {
        let path = self.root.join(name);
        let failed = failed(&path);
        let files = self.files.clone();
        let stat = self.lane.run(move || files.stat(&path)).await;
        Ok(file::if_exists(stat).map_err(failed)?.map(|stat| stat.modified_ms))
    }

    async fn remove_abandoned_writes(&self, before_ms: u64) -> Result<(), BackupStoreError> {
        // The root may also have directories that are not ours, such as `lost+found`.
        for directory in names::DIRECTORIES {
            let mut pages = self.walk(directory);
            while let Some(page) = pages.try_next().await? {
                for file in page {
                    if names::is_temporary(&file.name) && file.modified_ms < before_ms {
                        self.remove(&file.name).await?;
                    }
                }
            }
        }
        Ok(())
    }

    async fn create(&self, name: &str) -> Result<Box<dyn BackupWriter>, BackupStoreError> {
        let path = self.root.join(name);
        let part = path.with_extension(format!("{:016x}.{PART}", self.random.next_u64()));
        let (files, beside) = (self.files.clone(), part.clone());
        let opened = self.lane.run(move || {
            files.create_dir_all(beside.parent().unwrap_or(Path::new(".")))?;
            files.open(&beside, OpenMode::Create)
        });
        let file = opened.await.map_err(failed(&part))?;
        let (files, lane) = (self.files.clone(), self.lane.clone());
        Ok(Box::new(PartFile { files, lane, file, part, path, len: 0, finished: false }))
    }

    async fn remove(&self, name: &str) -> Result<(), BackupStoreError> {
        let path = self.root.join(name);
        let (files, of) = (self.files.clone(), path.clone());
        self.lane.run(move || file::remove(&*files, &of)).await.map_err(failed(&path))
    }

    async fn peek(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, BackupStoreError> {
        // The top directories may be links to another disk.
        let (top, rest) = name.split_once('/').unwrap_or(("", name));
        let top = self.root.join(top);
        let rest = rest.to_owned();
        let files = self.files.clone();
        let read = move || -> io::Result<Option<Vec<u8>>> {
            let path = files.real_path(&top)?.join(rest);
            if files.real_path(&path)? != path {
                return Ok(None);
            }

            let mut bytes = vec![0; (range.end - range.start) as usize];
            files.open(&path, OpenMode::Read)?.read_exact_at(&mut bytes, range.start)?;
            Ok(Some(bytes))
        };

        let bytes = self.lane.run(read).await;
        Ok(file::if_exists(bytes).map_err(failed(&self.root.join(name)))?.flatten())
    }

    async fn read(
        &self,
        name: &str,
    ) -> Result<Option<BoxStream<'static, Result<Bytes, BackupStoreError>>>, BackupStoreError> {
        let path = self.root.join(name);
        let (files, of) = (self.files.clone(), path.clone());
        let opened = self.lane.run(move || open_uncached(&*files, &of)).await;
        let Some(file) = file::if_exists(opened).map_err(failed(&path))? else { return Ok(None) };
        let lane = self.lane.clone();
        let stream = futures::stream::try_unfold((file, lane, 0), move |(file, lane, at)| {
            let failed = failed(&path);
            async move {
                let reading = file.clone();
                let read = lane.run(move || {
                    let mut buffer = vec![0; READ];
                    let count = reading.read_at(&mut buffer, at)?;
                    buffer.truncate(count);
                    Ok(buffer)
                });
                let buffer = read.await.map_err(failed)?;
                let next = at + buffer.len() as u64;
                Ok((!buffer.is_empty()).then(|| (Bytes::from(buffer), (file, lane, next))))
            }
        });
        Ok(Some(stream.boxed()))
    }
}

struct PartFile {
    files: Arc<dyn Files>,
    lane: Lane,
    file: Arc<dyn File>,
    part: PathBuf,
    path: PathBuf,
    len: u64,
    finished: bool,
}

#[async_trait]
impl BackupWriter for PartFile {
    async fn write(&mut self, bytes: Bytes) -> Result<(), BackupStoreError> {
        let (file, at) = (self.file.clone(), self.len);
        self.len += bytes.len() as u64;
        self.lane.run(move || file.write_all_at(&bytes, at)).await.map_err(failed(&self.part))
    }

    async fn finish(mut self: Box<Self>) -> Result<(), BackupStoreError> {
        let (files, file) = (self.files.clone(), self.file.clone());
        let (part, path) = (self.part.clone(), self.path.clone());
        let done = self.lane.run(move || {
            file.sync_data()?;
            files.rename(&part, &path)?;
            files.sync_dir(path.parent().unwrap_or(Path::new(".")))
        });
        done.await.map_err(failed(&self.path))?;
        self.finished = true;
        Ok(())
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = self.files.remove_file(&self.part)
        {
            tracing::debug!(path = %self.part.display(), %error, "an unfinished file stays");
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_replica::file::RealFiles;

    use super::*;

    #[tokio::test]
    async fn a_file_is_there_when_it_is_finished_and_not_before() {
        let dir = tempfile::tempdir().unwrap();
        let store = DirectoryStore::new(dir.path().to_str().unwrap(), Arc::new(RealFiles));
        let mut writer = store.create("blobs/ab/abcd").await.unwrap();
        writer.write(Bytes::from_static(b"one ")).await.unwrap();
        writer.write(Bytes::from_static(b"two")).await.unwrap();
        assert!(store.list("blobs/").await.unwrap().is_empty());
        assert!(store.read("blobs/ab/abcd").await.unwrap().is_none());
        writer.finish().await.unwrap();
        assert_eq!(store.list("blobs/").await.unwrap(), [("blobs/ab/abcd".to_owned(), 7)]);
        let read: Vec<Bytes> = store.read("blobs/ab/abcd").await.unwrap().unwrap().try_collect().await.unwrap();
        assert_eq!(read.concat(), b"one two");

        let mut dropped = store.create("blobs/ab/other").await.unwrap();
        dropped.write(Bytes::from_static(b"x")).await.unwrap();
        drop(dropped);
        let left = RealFiles.read_dir(&dir.path().join("blobs/ab")).unwrap();
        assert_eq!(left.len(), 1, "{left:?}");
        assert!(store.list("nothing/").await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn the_temporary_file_of_a_killed_writer_is_no_obstacle_and_is_deleted_when_it_is_old() {
        let dir = tempfile::tempdir().unwrap();
        let open = || DirectoryStore::new(dir.path().to_str().unwrap(), Arc::new(RealFiles));
        let name = format!("blobs/ab/{}", "ab".repeat(16));
        let _killed = open().create(&name).await.unwrap();
        open().put(&name, Bytes::new()).await.unwrap();

        for (before_ms, files) in [(1, 2), (u64::MAX, 1)] {
            open().remove_abandoned_writes(before_ms).await.unwrap();
            assert_eq!(RealFiles.read_dir(&dir.path().join("blobs/ab")).unwrap().len(), files);
        }
    }
}
