//! Syncs one block at intervals, so that a dead or hung disk is noticed even while its node is idle.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::file::{self, File, Files, OpenMode, RealFiles};

use super::link::Reporter;
use crate::command::{FAILED, print_error};
use crate::process::machine::message::Report;

pub const INTERVAL: Duration = Duration::from_secs(5);

/// Probes the working directory and `metadata` once, and then on a thread that ends the process at the first error.
pub fn start(reporter: Reporter, node: &str, metadata: Option<&Path>) -> io::Result<()> {
    let probe = |directory: &Path, what| Probe { path: directory.join(format!(".probe-{node}")), what, file: None };
    let mut probes = vec![probe(Path::new("."), "a test write".to_owned())];
    probes.extend(metadata.map(|path| probe(path, format!("a test write to disks-metadata {}", path.display()))));
    let mut round = move || probes.iter_mut().try_for_each(Probe::run).map(|()| reporter.send(&Report::Responsive));
    round()?;
    let repeat = move || {
        loop {
            std::thread::sleep(INTERVAL);
            if let Err(error) = round() {
                print_error(FAILED, &error);
                std::process::exit(FAILED.into());
            }
        }
    };
    std::thread::Builder::new().name("disk-probe".to_owned()).spawn(repeat).map(drop)
}

struct Probe {
    /// The file is deleted as soon as it is open.
    path: PathBuf,
    what: String,
    file: Option<Arc<dyn File>>,
}

impl Probe {
    fn run(&mut self) -> io::Result<()> {
        // A full disk works, and its node can still serve reads and deletes.
        let error = self.write().err().filter(|error| !file::is_full(error.kind()));
        error.map_or(Ok(()), |error| Err(io::Error::new(error.kind(), format!("{} failed: {error}", self.what))))
    }

    fn write(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(create(&self.path)?),
        };
        file.write_all_at(&[0; file::ALIGNED], 0)?;
        file.sync_data()
    }
}

fn create(path: &Path) -> io::Result<Arc<dyn File>> {
    let file = match RealFiles.open(path, OpenMode::Create) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => RealFiles.open(path, OpenMode::Write)?,
        created => created?,
    };
    RealFiles.remove_file(path)?;
    Ok(file)
}
