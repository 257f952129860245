//! Counts the pending reads of an index engine that opens its files itself.
//!
//! Writes are not counted, because they also wait for compactions and for free space. The probe finds a disk that takes
//! none.
//!
//! A read that fails for lack of a resource is repeated. The wait in between does not count against the disk.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::DiskWatchdog;
use crate::file::blocking;
use crate::file::exhaustion::retry;
use crate::index::engine::{
    Durability, Engine, EngineError, EngineFile, EngineOutage, EngineRow, EngineStats, EngineView, KeySpace, Mutation,
    SeekResult,
};

type Rows<'a> = Box<dyn Iterator<Item = EngineRow> + Send + 'a>;

/// An engine, or a snapshot of one.
pub struct WatchedEngine<E: ?Sized> {
    pub inner: Arc<E>,
    pub watchdog: Arc<DiskWatchdog>,
}

impl<E: EngineView + ?Sized> WatchedEngine<E> {
    fn read<T>(&self, read: impl FnOnce() -> T) -> T {
        let _call = self.watchdog.index_reads.enter();
        self.watchdog.workers.run(read)
    }

    fn rows<'a>(&'a self, mut rows: Rows<'a>) -> Rows<'a> {
        Box::new(std::iter::from_fn(move || retry(|| self.read(|| rows.next()).transpose()).transpose()))
    }
}

impl<E: EngineView + ?Sized> EngineView for WatchedEngine<E> {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        retry(|| self.read(|| self.inner.get(space, key)))
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Rows<'a> {
        self.rows(self.inner.range(space, from, to))
    }

    fn seek(&self, from: &[u8], to: &[u8]) -> SeekResult<'_> {
        match self.read(|| self.inner.seek(from, to)) {
            SeekResult::Rows(rows) => SeekResult::Rows(self.rows(rows)),
            first @ SeekResult::First(..) => first,
        }
    }
}

impl Engine for WatchedEngine<dyn Engine> {
    fn write(&self, batch: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        let write = || self.inner.write(batch, durability);
        if durability == Durability::Synced { blocking(write) } else { self.watchdog.workers.run(write) }
    }

    fn snapshot(&self) -> Arc<dyn EngineView> {
        Arc::new(WatchedEngine { inner: self.inner.snapshot(), watchdog: self.watchdog.clone() })
    }

    fn stats(&self) -> EngineStats {
        self.read(|| self.inner.stats())
    }

    fn stored(&self) -> Vec<EngineFile> {
        blocking(|| self.inner.stored())
    }

    fn vanished_file(&self) -> Option<PathBuf> {
        blocking(|| self.inner.vanished_file())
    }

    fn finish(&self) -> Result<(), EngineError> {
        blocking(|| self.inner.finish())
    }

    fn reclaim(&self, bytes: u64) {
        self.watchdog.workers.run(|| self.inner.reclaim(bytes));
    }

    fn opens_files(&self) -> bool {
        self.inner.opens_files()
    }

    fn leave(&self) {
        self.inner.leave();
    }

    /// Each read that hangs holds a thread, so gateways must turn to other nodes long before the disk counts as hung.
    fn current_outage(&self) -> Option<EngineOutage> {
        self.inner.current_outage().or_else(|| {
            let since = self.watchdog.tick_interval() * self.watchdog.index_reads.stalled_ticks()?;
            Some(EngineOutage::Silent { since, reason: format!("{} does not respond", self.watchdog.disks[0].name) })
        })
    }
}
