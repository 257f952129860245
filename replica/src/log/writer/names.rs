//! Notices files of the log that another program removes, renames, replaces or truncates.
//!
//! Such a loss stops the log. A cleanup job tends to run on all machines at once, so the open files may hold the last
//! copies of acknowledged writes. The writer therefore copies them back to their names before the process exits.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::LogWriter;
use crate::file::{self, File, Files, OpenMode, check_in_place, is_shortage};
use crate::log::segment::Segment;
use crate::log::{LogShared, newest, salt_path};

/// The interval between checks of all files. The current segment is also checked with every batch.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for a heartbeat to report the loss before the process exits.
const REPORT_TIME: Duration = Duration::from_millis(250);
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

    /// The file with the log's salt, if it has one.
    pub fn salt(shared: &LogShared) -> io::Result<Option<Self>> {
        let path = salt_path(&shared.dir);
        match shared.files.open(&path, OpenMode::Read) {
            Ok(file) => Ok(Some(Self { len: file.len()?, file, path })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn check(&self) -> io::Result<()> {
        check_in_place(&*self.file, &self.path, self.len)
    }

    fn copy_back(&self, files: &dyn Files) -> io::Result<()> {
        if self.file.len()? < self.len {
            return Err(io::Error::other("a truncated file has lost its data"));
        }

        let beside = self.path.with_extension("new");
        file::remove(files, &beside)?;
        self.copy_to(files, &beside).inspect_err(|_| drop(files.remove_file(&beside)))?;
        files.rename(&beside, &self.path)?;
        files.sync_dir(self.path.parent().unwrap_or(Path::new(".")))
    }

    fn copy_to(&self, files: &dyn Files, path: &Path) -> io::Result<()> {
        let copy = files.open(path, OpenMode::Create)?;
        for offset in (0..self.len).step_by(CHUNK as usize) {
            let mut chunk = vec![0; (self.len - offset).min(CHUNK) as usize];
            self.file.read_exact_at(&mut chunk, offset)?;
            copy.write_all_at(&chunk, offset)?;
        }
        copy.sync_data()
    }
}

impl LogWriter {
    /// Records the current segment as the [`newest`]. Its first batch must be durable.
    pub(super) async fn record_newest(&mut self) -> io::Result<()> {
        let generation = self.current.generation;
        if self.recorded == generation {
            return Ok(());
        }

        let shared = self.shared.clone();
        match self.lane.run(move || newest::record(&*shared.files, &shared.dir, generation)).await {
            Ok(()) => self.recorded = generation,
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
        self.lane.run(move || all.iter().try_for_each(NamedFile::check)).await?;
        self.next_check = Instant::now() + CHECK_INTERVAL;
        Ok(())
    }

    /// Saves what can be saved after `loss`, and returns an error that tells both.
    pub(super) async fn rescue(&mut self, loss: io::Error) -> io::Error {
        let needed = self.needed_files();
        let shared = self.shared.clone();
        let rescue = move || {
            let outcome = match copy_back(&shared, &needed) {
                Ok(()) => "The log was saved from its open files, and is complete for the next start".to_owned(),
                Err(error) => format!("The log could not be saved: {error}"),
            };
            let description = format!("{loss}. {outcome}");
            if let Some(listener) = shared.loss_listener.get() {
                listener(&description);
            }
            description
        };
        let description = self.lane.run(rescue).await;

        sleep(REPORT_TIME).await;
        io::Error::other(format!("{description} (docs/runbooks.md, \"Log or index files have vanished\")"))
    }

    /// The files that a start reads.
    fn needed_files(&self) -> Vec<NamedFile> {
        let segments = self.shared.segments.lock();
        self.salt.iter().cloned().chain(segments.values().map(|held| NamedFile::of(&held.segment))).collect()
    }
}

fn copy_back(shared: &LogShared, needed: &[NamedFile]) -> io::Result<()> {
    let LogShared { files, dir, .. } = shared;
    // The path may now lead to an empty mount point, or to the files of another node.
    if !needed.iter().any(|named| named.file.has_name(&named.path).unwrap_or(false)) {
        return Err(io::Error::other("the data directory was emptied, moved or unmounted"));
    }

    // This comes first, so that an interrupted rescue does not look like a complete log.
    let generation = shared.segments.lock().keys().next_back().copied().unwrap_or(0);
    files.create_dir_all(dir)?;
    newest::record(&**files, dir, generation)?;

    needed.iter().filter(|named| named.check().is_err()).try_for_each(|named| named.copy_back(&**files))
}
