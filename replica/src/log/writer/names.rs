//! Notices files of the log that another program removes, renames, replaces or truncates.
//!
//! Such a loss stops the log. A cleanup job tends to run on all machines at once, so the open files may hold the last
//! copies of acknowledged writes. The writer therefore copies them back to their names before the process exits.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::LogWriter;
use crate::file::{self, File, Files, OpenMode, check_in_place, is_shortage};
use crate::log::segment::Segment;
use crate::log::{LogOwner, LogShared, newest};

/// The interval between checks of all files. The current segment is also checked with every batch.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A rescue ends when no file has vanished for this long, because a job removes them one by one. A heartbeat reports the
/// loss meanwhile.
const QUIET_TIME: Duration = Duration::from_secs(1);
const RESCUE_ROUNDS_MAX: usize = 10;
/// The bytes that are copied at once.
const CHUNK: u64 = 1 << 20;

/// An open file, and the name and length that it must have.
#[derive(Clone)]
pub(super) struct NamedFile {
    file: Arc<dyn File>,
    path: PathBuf,
    len: u64,
}

impl NamedFile {
    fn of(segment: &Segment) -> Self {
        Self { file: segment.direct.clone(), path: segment.path.clone(), len: segment.len }
    }

    /// `None` if there is no such file.
    pub fn open(files: &dyn Files, path: PathBuf) -> io::Result<Option<Self>> {
        let Some(file) = file::if_exists(files.open(&path, OpenMode::Read))? else { return Ok(None) };
        Ok(Some(Self { len: file.len()?, file, path }))
    }

    fn check(&self) -> io::Result<()> {
        if PlantedBug::LogLossUnnoticed.is_planted() {
            Ok(())
        } else {
            check_in_place(&*self.file, &self.path, self.len)
        }
    }

    fn copy_back(&mut self, files: &dyn Files) -> io::Result<()> {
        if self.file.len()? < self.len {
            return Err(io::Error::other("a truncated file has lost its data"));
        }

        let beside = self.path.with_extension("new");
        file::remove(files, &beside)?;
        let copy = self.copy_to(files, &beside).inspect_err(|_| drop(files.remove_file(&beside)))?;
        files.rename(&beside, &self.path)?;
        files.sync_dir(self.path.parent().unwrap_or(Path::new(".")))?;
        self.file = copy;
        Ok(())
    }

    fn copy_to(&self, files: &dyn Files, path: &Path) -> io::Result<Arc<dyn File>> {
        let copy = files.open(path, OpenMode::Create)?;
        for offset in (0..self.len).step_by(CHUNK as usize) {
            let mut chunk = vec![0; (self.len - offset).min(CHUNK) as usize];
            self.file.read_exact_at(&mut chunk, offset)?;
            copy.write_all_at(&chunk, offset)?;
        }
        copy.sync_data().map(|()| copy)
    }
}

impl LogWriter {
    /// Records the current segment as the [`newest`]. Its first batch must be durable.
    pub(super) async fn record_newest(&mut self) -> io::Result<()> {
        if self.newest.is_some() {
            return Ok(());
        }

        let shared = self.shared.clone();
        let generation = self.current.generation;
        let record = move || {
            newest::record(&*shared.files, &shared.dir, generation)?;
            NamedFile::open(&*shared.files, newest::path(&shared.dir, generation))
        };
        match self.lane.run(record).await {
            Ok(newest) => self.newest = newest,
            // A node must be able to log the deletes that free its disk. The next batch tries again.
            Err(error) if is_shortage(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Fails with `NotFound` if any file has lost its name or its length.
    pub(super) async fn check_names(&mut self) -> io::Result<()> {
        let mut all = self.needed_files();
        all.extend(self.spares.iter().map(NamedFile::of));
        let newest = self.newest.take();
        let check =
            move || all.iter().try_for_each(NamedFile::check).map(|()| newest.filter(|named| named.check().is_ok()));
        self.newest = self.lane.run(check).await?;

        self.next_check = Instant::now() + CHECK_INTERVAL;
        self.record_newest().await
    }

    /// Saves what can be saved after `loss`, and returns an error that tells both.
    pub(super) async fn rescue(&mut self, loss: io::Error) -> io::Error {
        let Some(owner) = self.shared.owner.get().cloned() else { return loss };
        let outcome = match self.copy_back_until_quiet(owner, loss.to_string()).await {
            Ok(()) => "The log was saved from its open files".to_owned(),
            Err(error) => format!("The log could not be saved: {error}"),
        };
        io::Error::other(format!("{loss}. {outcome} (docs/runbooks.md, \"Log or index files have vanished\")"))
    }

    async fn copy_back_until_quiet(&mut self, owner: Arc<dyn LogOwner>, loss: String) -> io::Result<()> {
        let shared = self.shared.clone();
        let needed = Arc::new(Mutex::new(self.needed_files()));
        let round = move || {
            let copied = copy_back(&shared, &*owner, &mut needed.lock());
            owner.on_loss(&loss);
            copied
        };

        // The job is probably still running, and may take a half-written copy too.
        if let Err(error) = self.lane.run(round.clone()).await {
            tracing::warn!(%error, "failed to save the log from its open files; will retry");
        }
        for _ in 0..RESCUE_ROUNDS_MAX {
            sleep(QUIET_TIME).await;
            if self.lane.run(round.clone()).await? == 0 {
                return Ok(());
            }
        }
        Err(io::Error::other("its files keep vanishing"))
    }

    /// The files that a start reads.
    fn needed_files(&self) -> Vec<NamedFile> {
        let segments = self.shared.segments.lock();
        self.salt.iter().cloned().chain(segments.values().map(|held| NamedFile::of(&held.segment))).collect()
    }
}

/// Returns the number of files that had to be copied.
fn copy_back(shared: &LogShared, owner: &dyn LogOwner, needed: &mut [NamedFile]) -> io::Result<usize> {
    let LogShared { files, dir, .. } = shared;
    if !owner.has_directory() {
        return Err(io::Error::other("the data directory was emptied, moved or unmounted"));
    }

    // This comes first, so that an interrupted rescue does not look like a complete log.
    let generation = shared.segments.lock().keys().next_back().copied().unwrap_or(0);
    files.create_dir_all(dir)?;
    newest::record(&**files, dir, generation)?;

    // One truncated segment must not cost the others, which a salvage can use.
    let lost = needed.iter_mut().filter(|named| named.check().is_err());
    let copies: Vec<io::Result<()>> = lost.map(|named| named.copy_back(&**files)).collect();
    copies.into_iter().try_fold(0, |count, copied| copied.map(|()| count + 1))
}
