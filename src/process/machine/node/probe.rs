//! Syncs one block at intervals, so that a dead or hung disk is noticed even while its node is idle.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use holdfast_replica::file::{self, File, Files, OpenMode, RealFiles};

use super::link::Reporter;
use crate::command::{FAILED, print_error};
use crate::process::machine::message::Report;

pub const INTERVAL: Duration = Duration::from_secs(5);
/// The file is deleted as soon as it is open.
const PATH: &str = "./disk-probe";

/// Probes the working directory once, and then on a thread that ends the process at the first error.
pub fn start(reporter: Reporter) -> io::Result<()> {
    let mut probe = Probe { reporter, file: None };
    probe.run()?;
    let repeat = move || {
        loop {
            std::thread::sleep(INTERVAL);
            if let Err(error) = probe.run() {
                print_error(FAILED, &error);
                std::process::exit(FAILED.into());
            }
        }
    };
    std::thread::Builder::new().name("disk-probe".to_owned()).spawn(repeat).map(drop)
}

struct Probe {
    reporter: Reporter,
    file: Option<Arc<dyn File>>,
}

impl Probe {
    fn run(&mut self) -> io::Result<()> {
        match self.write() {
            // A full disk works, and its node can still serve reads and deletes.
            Err(error) if !file::is_full(error.kind()) => {
                return Err(io::Error::new(error.kind(), format!("a test write failed: {error}")));
            }
            _ => self.reporter.send(&Report::Responsive),
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(create(Path::new(PATH))?),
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
