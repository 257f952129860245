//! Keeps the [markers](super::marker) of a running node in step, and notices a blob disk that has gone.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_wire::id::{ClusterId, NodeId};
use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;

use super::error::{BlobError, write_error};
use super::marker::{Marker, PairMismatch, PairSide};
use super::store::BlobStore;
use crate::file::{File, Files, Lane, OpenMode, is_full, is_shortage};

/// A data directory and a blobs directory whose markers belong together.
pub struct DiskPair {
    files: Arc<dyn Files>,
    pub(super) data: PathBuf,
    pub(super) blobs: PathBuf,
    lane: Lane,
    /// Held while the markers are in use, because a lane may be inline.
    busy: Mutex<()>,
    /// The number of checkpoints that have begun, and the number of the last one that has succeeded.
    begun: AtomicU64,
    finished: AtomicU64,
    /// Why the directories can no longer be used.
    failure: Mutex<Option<String>>,
}

/// A marker and its file.
type OpenMarker = (Arc<dyn File>, Marker);

impl DiskPair {
    /// Takes a first checkpoint, so that no earlier copy of either directory is accepted from now on. Blocks.
    pub fn open(files: Arc<dyn Files>, data: PathBuf, blobs: PathBuf) -> io::Result<Self> {
        // A process that died may have renamed a marker without syncing its name.
        files.sync_dir(&data)?;
        files.sync_dir(&blobs)?;
        let lane = files.lane("blob-marker");
        let (busy, begun, finished, failure) = Default::default();
        let pair = Self { files, data, blobs, lane, busy, begun, finished, failure };
        match pair.advance() {
            Err(error) if !is_full(error.kind()) => Err(error),
            _ => Ok(pair),
        }
    }

    /// Opens both markers by their paths, which is what reveals an unmounted or exchanged disk.
    fn markers(&self) -> io::Result<(OpenMarker, OpenMarker)> {
        let open = |side: PairSide, dir: &Path| {
            let file = self.files.open(&side.marker_in(dir), OpenMode::Write)?;
            Marker::read_from(&*file).map(|marker| (file, marker))
        };
        let (data, blobs) = (open(PairSide::Data, &self.data)?, open(PairSide::Blobs, &self.blobs)?);
        match data.1.check_against(&blobs.1) {
            Ok(()) => Ok((data, blobs)),
            Err(_) if PlantedBug::MarkerIgnored.is_planted() => Ok((data, blobs)),
            Err(PairMismatch::Foreign) => Err(io::Error::other("another disk is mounted there")),
            Err(PairMismatch::RolledBack(_)) => Err(io::Error::other("one of the two has been rolled back")),
        }
    }

    fn advance(&self) -> io::Result<()> {
        let ((data, marker), (blobs, _)) = self.markers()?;
        // An odd counter is that of an interrupted checkpoint, whose writes are repeated.
        let begun = marker.counter | 1;
        marker.set_counter(&*data, PairSide::Data, begun)?;
        marker.set_counter(&*blobs, PairSide::Blobs, begun + 1)?;
        marker.set_counter(&*data, PairSide::Data, begun + 1)?;
        // Finishing an interrupted checkpoint does not tell a copy that was taken after the interruption from the disk.
        if marker.counter == begun { self.advance() } else { Ok(()) }
    }

    /// Takes a checkpoint, unless one has succeeded that began after the first `earlier` ones. All callers that wait
    /// share one, so that no number of them builds a queue.
    fn advance_after(&self, earlier: u64) -> io::Result<()> {
        if self.finished.load(Ordering::SeqCst) > earlier {
            return Ok(());
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        self.advance().map(|()| self.finished.store(number, Ordering::SeqCst))
    }

    fn set_owner(&self, owner: (ClusterId, NodeId)) -> io::Result<()> {
        let (_, (_, marker)) = self.markers()?;
        if marker.owner == Some(owner) {
            return Ok(());
        }
        Marker { owner: Some(owner), ..marker }.write(&*self.files, PairSide::Blobs, &self.blobs)
    }

    fn describe(&self, error: &io::Error) -> String {
        let why = match error.kind() {
            io::ErrorKind::NotFound => "a marker is gone, so a disk was unmounted or emptied".to_owned(),
            _ => error.to_string(),
        };
        let (blobs, data) = (self.blobs.display(), self.data.display());
        format!("blobs directory {blobs} can no longer be used with data directory {data}: {why}")
    }
}

impl BlobStore {
    /// Makes every copy of the blobs directory or of the data directory that was taken before this call unusable with
    /// the current other one: a node refuses to start on such a pair. Does nothing without the setting `blobs`.
    ///
    /// # Errors
    /// [`BlobError::SyncFailed`] if a disk has failed or gone. The store has then [failed](Self::failure) for good.
    pub async fn checkpoint(&self) -> Result<(), BlobError> {
        let earlier = self.0.pair.as_ref().map_or(0, |pair| pair.begun.load(Ordering::SeqCst));
        self.with_pair(move |pair| pair.advance_after(earlier)).await
    }

    /// Checks that both disks are still mounted, without writing. Fails like [`checkpoint`](Self::checkpoint).
    pub async fn check_markers(&self) -> Result<(), BlobError> {
        self.with_pair(|pair| pair.markers().map(drop)).await
    }

    /// Records in a separate blobs directory which node uses it.
    pub async fn set_owner(&self, cluster: ClusterId, node: NodeId) -> Result<(), BlobError> {
        self.with_pair(move |pair| pair.set_owner((cluster, node))).await
    }

    /// The directory, if it is separate from the data directory.
    pub fn separate_dir(&self) -> Option<&Path> {
        self.0.pair.as_ref().map(|pair| pair.blobs.as_path())
    }

    /// Why the store takes no more writes and the process should end, if that is so.
    pub fn failure(&self) -> Option<String> {
        let of_pair = || self.0.pair.as_ref()?.failure.lock().clone();
        let of_sync = || match self.separate_dir() {
            Some(dir) => format!("blobs directory {}: a sync of the blob store has failed", dir.display()),
            None => "a sync of the blob store has failed".to_owned(),
        };
        self.has_failed().then(|| of_pair().unwrap_or_else(of_sync))
    }

    async fn with_pair(
        &self,
        work: impl FnOnce(&DiskPair) -> io::Result<()> + Send + 'static,
    ) -> Result<(), BlobError> {
        let Some(pair) = &self.0.pair else { return Ok(()) };
        let (shared, on_lane) = (self.0.clone(), pair.clone());
        let guarded = move || {
            let _alone = on_lane.busy.lock();
            if shared.failed.load(Ordering::Relaxed) {
                return Err(BlobError::SyncFailed);
            }
            work(&on_lane).map_err(|error| {
                if is_shortage(&error) {
                    return write_error("updating the markers of the blobs directory", error);
                }
                *on_lane.failure.lock() = Some(on_lane.describe(&error));
                shared.failed.store(true, Ordering::Relaxed);
                BlobError::SyncFailed
            })
        };
        pair.lane.run(guarded).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures::FutureExt;
    use holdfast_wire::seam::SystemClock;

    use super::*;
    use crate::blob::BlobOptions;
    use crate::file::SimulatedFiles;

    #[tokio::test]
    async fn callers_that_wait_share_a_checkpoint_and_a_later_one_gets_its_own() {
        let (disk, (data, blobs)) = (SimulatedFiles::new(1), (PathBuf::from("/data"), PathBuf::from("/hdd")));
        let (name, mount) = (String::new(), blobs.clone());
        let marker = Marker { pair: 1, name, owner: None, blobs: blobs.clone(), mount, disk_total: 0, counter: 0 };
        for (side, dir) in [(PairSide::Data, &data), (PairSide::Blobs, &blobs)] {
            disk.create_dir_all(dir).and_then(|()| marker.write(&disk, side, dir)).unwrap();
        }
        let (jobs, queue) = mpsc::channel();
        let pair = DiskPair::open(Arc::new(disk.clone()), data, blobs.clone()).unwrap();
        let (files, pair) = (Arc::new(disk.clone()), DiskPair { lane: Lane::queued(jobs), ..pair });
        let store = BlobStore::open_paired(files, pair, Arc::new(SystemClock), BlobOptions::default()).await.unwrap();
        for (callers, counter) in [(100, 4), (1, 6)] {
            (0..callers).for_each(|_| assert!(store.checkpoint().now_or_never().is_none()));
            queue.try_iter().for_each(|job| job());
            assert_eq!(Marker::read(&disk, PairSide::Blobs, &blobs).unwrap().unwrap().counter, counter);
        }
    }
}
