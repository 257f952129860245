//! Decides which unreferenced files Holdfast wrote. A blob's name is no proof, because other programs store files by
//! their MD5 in the same way.
//!
//! An empty file has no trailer. It counts as a truncated blob unless the pass finds a sign that another program uses
//! such names in this location.

use futures::StreamExt;

use super::store::BackupStore;
use super::{BackupError, trailer};
use crate::command::print::Stream::Stderr;

/// The number of files that are read concurrently.
const PARALLEL: usize = 8;
/// The most unrecognized files that a pass names.
const NAMED_MAX: u64 = 20;
/// The most empty files that a pass remembers. The others wait for the next prune.
const EMPTY_MAX: usize = 100_000;
/// The name of the only empty file that such a program has.
const EMPTY_MD5: &str = "d41d8cd98f00b204e9800998ecf8427e";

/// A file with the name of a blob that no remaining backup references.
pub struct Orphan {
    pub path: String,
    pub size: u64,
    /// Whether a backup that this pass has deleted referenced it.
    pub is_released: bool,
}

impl Orphan {
    /// `None` if the file is gone.
    async fn is_own(&self, store: &dyn BackupStore) -> Result<Option<bool>, BackupError> {
        if self.is_released {
            return Ok(Some(true));
        }
        trailer::is_present(store, &self.path, self.size).await
    }
}

/// Remembers the files that have to stay.
#[derive(Default)]
pub struct OrphanFilter {
    unrecognized: u64,
    /// The empty files, which are judged at the end of the pass.
    empty: Vec<String>,
    /// One file that cannot be read must not keep the others from being deleted.
    read_error: Option<BackupError>,
}

impl OrphanFilter {
    /// The paths and sizes of the files that may be deleted.
    pub async fn own_files(&mut self, store: &dyn BackupStore, orphans: &[Orphan]) -> Vec<(String, u64)> {
        let checks = orphans.iter().map(|orphan| orphan.is_own(store));
        let results: Vec<_> = futures::stream::iter(checks).buffered(PARALLEL).collect().await;

        let mut own = Vec::new();
        for (Orphan { path, size, .. }, is_own) in orphans.iter().zip(results) {
            match is_own {
                Ok(None) => {}
                Ok(Some(true)) => own.push((path.clone(), *size)),
                Ok(Some(false)) if *size > 0 || path.ends_with(EMPTY_MD5) => self.keep(path),
                Ok(Some(false)) if self.empty.len() < EMPTY_MAX => self.empty.push(path.clone()),
                Ok(Some(false)) => {}
                Err(error) => self.read_error = Some(error),
            }
        }
        own
    }

    /// The empty files that may be deleted. Call it after all files have passed [`own_files`](Self::own_files).
    pub fn own_empty_files(&mut self) -> Vec<(String, u64)> {
        let empty = std::mem::take(&mut self.empty);
        if self.unrecognized > 0 || self.read_error.is_some() {
            empty.iter().for_each(|path| self.keep(path));
            return Vec::new();
        }
        empty.into_iter().map(|path| (path, 0)).collect()
    }

    fn keep(&mut self, path: &str) {
        self.unrecognized += 1;
        if self.unrecognized <= NAMED_MAX {
            Stderr.line(format!("warning: kept {path}, which is truncated or belongs to another program"));
        }
    }

    /// The number of files that were not recognized. Fails if any could not be read.
    pub fn finish(self) -> Result<u64, BackupError> {
        self.read_error.map_or(Ok(self.unrecognized), |error| Err(BackupError::UnreadableOrphan(Box::new(error))))
    }
}
