//! The format version of the data directory, stored as a number and a newline in the file `format`. It increases with
//! every change that an older release could not read. An older directory is upgraded, and a newer one is refused.
//!
//! The version is raised just before the first log entry or snapshot that requires it, and when the node learns that the
//! [cluster's format](holdfast_wire::format) is higher. Until then, the older release can still open the directory.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};

use holdfast_wire::format::BASELINE;
use holdfast_wire::handshake::ClusterSecret;
use parking_lot::Mutex;

use crate::file::{self, Files, Lane, OpenMode};

/// The format version of a new directory.
pub const FORMAT: u32 = 1;
/// The newest format version that this release reads.
pub const NEWEST: u32 = holdfast_wire::format::NEWEST as u32;

/// Why a data directory is refused. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// A downgrade would lose data that the newer release wrote.
    #[error(
        "data directory {}: a newer version of Holdfast wrote it (format {found}, this version supports up to \
         {known}). Run the newer version again; a downgrade is not possible", path.display()
    )]
    Newer {
        path: PathBuf,
        /// The directory's format version.
        found: u32,
        /// The newest format version that this release supports.
        known: u32,
    },
    /// The file does not contain a valid version.
    #[error(
        "data directory {}: the file `format` is damaged; to replace this node, empty its data directory and start it",
        .0.display()
    )]
    Damaged(PathBuf),
    /// Reading or writing failed.
    #[error("data directory {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
}

/// Checks that this release may open `data`, and raises its format version to `written`, the version of new
/// directories. Must be called before anything else in the directory is opened.
pub fn check(files: &dyn Files, data: &Path, written: u32) -> Result<(), FormatError> {
    match check_readable(files, data, written.max(NEWEST))? {
        Some(found) if found >= written => Ok(()),
        Some(_) | None => stamp(files, data, written).map_err(|error| FormatError::Io { path: data.to_owned(), error }),
    }
}

/// Returns the format version of `data`, unless it is newer than `known`. Writes nothing.
pub(crate) fn check_readable(files: &dyn Files, data: &Path, known: u32) -> Result<Option<u32>, FormatError> {
    match read_stored_version(files, data)? {
        Some(found) if found > known => Err(FormatError::Newer { path: data.to_owned(), found, known }),
        found => Ok(found),
    }
}

fn stamp(files: &dyn Files, data: &Path, version: u32) -> io::Result<()> {
    let path = data.join("format");
    let text = format!("{version}\n");

    match file::replace(files, &path, text.as_bytes()) {
        // A node with a full disk must survive an upgrade, and go on serving reads and deletes.
        Err(error) if file::is_full(error.kind()) => overwrite(files, &path, text.as_bytes()).map_err(|_| error),
        result => result,
    }
}

/// Needs no space. The few bytes are within one sector, so a power cut leaves either the old or the new version.
fn overwrite(files: &dyn Files, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let file = files.open(path, OpenMode::Write)?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()
}

fn read_stored_version(files: &dyn Files, data: &Path) -> Result<Option<u32>, FormatError> {
    let bytes = file::read(files, &data.join("format"));
    let Some(bytes) = bytes.map_err(|error| FormatError::Io { path: data.to_owned(), error })? else { return Ok(None) };
    let number = std::str::from_utf8(&bytes).ok().and_then(|text| text.trim_end().parse().ok());
    number.filter(|number| *number != 0).map(Some).ok_or_else(|| FormatError::Damaged(data.to_owned()))
}

/// The format version of an open data directory, and what its node knows about that of the cluster.
pub struct Format {
    files: Arc<dyn Files>,
    data: PathBuf,
    /// Heartbeats read it, so reading never waits for the disk.
    version: AtomicU32,
    /// The cluster's format, or 0 until the node has learned it. The directory may be ahead of it, because an entry is
    /// appended before it is committed.
    cluster: AtomicU8,
    raising: Mutex<()>,
    secret: ClusterSecret,
}

impl Format {
    /// Reads the format version of `data`. If older releases cannot read it, `secret` refuses their protocol versions.
    pub fn open(files: Arc<dyn Files>, data: PathBuf, secret: ClusterSecret) -> Result<Self, FormatError> {
        let version = read_stored_version(&*files, &data)?.unwrap_or(FORMAT);
        let format = Self {
            files,
            data,
            version: AtomicU32::new(version),
            cluster: AtomicU8::new(0),
            raising: Mutex::default(),
            secret,
        };
        format.speak(version);
        Ok(format)
    }

    /// The current format version.
    pub fn version(&self) -> u32 {
        self.version.load(Ordering::Acquire)
    }

    /// Raises the directory to at least `version`. The change is durable on return.
    pub fn need(&self, version: u32) -> io::Result<()> {
        // Every append comes here, and must not wait for another group's raise.
        if self.version() >= version {
            return Ok(());
        }

        let _raising = self.raising.lock();
        if self.version() < version {
            stamp(&*self.files, &self.data, version)?;
            self.speak(version);
            self.version.store(version, Ordering::Release);
        }
        Ok(())
    }

    /// Like [`need`](Self::need), with the syncs on `lane`.
    pub async fn need_on(self: &Arc<Self>, lane: &Lane, version: u32) -> io::Result<()> {
        if self.version() >= version {
            return Ok(());
        }
        let format = self.clone();
        lane.run(move || format.need(version)).await
    }

    /// The newest format that this process reads.
    pub fn newest(&self) -> u8 {
        self.secret.versions().newest().min(holdfast_wire::format::NEWEST)
    }

    /// The format with which a cluster begins that this directory has helped to bootstrap.
    pub fn founding(&self) -> u8 {
        u8::try_from(self.version()).unwrap_or(u8::MAX).min(self.newest()).max(BASELINE)
    }

    /// The cluster's format, as far as this node has learned it.
    pub fn cluster(&self) -> Option<u8> {
        Some(self.cluster.load(Ordering::Acquire)).filter(|format| *format > 0)
    }

    /// Records that the cluster has at least `format`, and raises the directory to it.
    pub fn adopt(&self, format: u8) -> io::Result<()> {
        if format > self.newest() {
            return Err(io::Error::other(format!("this release does not read the cluster's format {format}")));
        }
        self.need(format.into())?;
        self.cluster.fetch_max(format, Ordering::Release);
        Ok(())
    }

    /// The addresses from which processes of an older release are connected to this one.
    pub fn older_callers(&self) -> Vec<IpAddr> {
        self.secret.versions().older_callers()
    }

    fn speak(&self, version: u32) {
        self.secret.versions().none_before(u8::try_from(version.min(NEWEST)).unwrap_or(u8::MAX));
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "it damages real files")]
mod tests {
    use super::*;
    use crate::file::{PowerCut, RealFiles, SimulatedFiles};

    #[test]
    fn a_directory_is_stamped_and_what_is_newer_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let check = || check(&RealFiles, dir.path(), 1);
        check().unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join("format")).unwrap(), "1\n");
        check().unwrap();
        let newer = NEWEST + 1;
        std::fs::write(dir.path().join("format"), format!("{newer}\n")).unwrap();
        let refusal = check().unwrap_err().to_string();
        assert!(
            refusal.contains("newer version")
                && refusal.contains(&format!("format {newer}, this version supports up to {NEWEST}")),
            "{refusal}"
        );
        for damaged in ["", "one", "0", "1 2", "-1"] {
            std::fs::write(dir.path().join("format"), damaged).unwrap();
            assert!(matches!(check(), Err(FormatError::Damaged(_))), "{damaged:?}");
        }
        std::fs::write(dir.path().join("format"), "1\n").unwrap();
        super::check(&RealFiles, dir.path(), newer).unwrap();
        assert!(
            matches!(check(), Err(FormatError::Newer { found, known: NEWEST, .. }) if found == newer),
            "there is no way back"
        );
    }

    #[test]
    fn a_full_disk_is_raised_durably() {
        let disk = SimulatedFiles::new(1);
        let data = Path::new("/data");
        disk.process().create_dir_all(data).unwrap();
        check(&disk.process(), data, FORMAT).unwrap();
        disk.set_capacity(disk.used());

        let open = || Format::open(Arc::new(disk.process()), data.to_owned(), ClusterSecret::new("s")).unwrap();
        open().adopt(5).unwrap();
        disk.power_cut(PowerCut::Clean);
        assert_eq!(open().version(), 5);
    }

    #[test]
    fn a_directory_is_stamped_anew_only_when_something_needs_it() {
        let dir = tempfile::tempdir().unwrap();
        let version = || std::fs::read_to_string(dir.path().join("format")).unwrap();
        check(&RealFiles, dir.path(), FORMAT).unwrap();
        let open = |secret| Format::open(Arc::new(RealFiles), dir.path().to_owned(), secret).unwrap();
        let format = open(ClusterSecret::new("s"));
        format.need(1).unwrap();
        assert_eq!(version(), "1\n");
        format.need(2).unwrap();
        assert_eq!((version(), format.version()), ("2\n".to_owned(), 2));
        check(&RealFiles, dir.path(), FORMAT).unwrap();
        assert_eq!(version(), "2\n", "it stays what it is");
        open(ClusterSecret::new("s")).need(2).unwrap();
    }
}
