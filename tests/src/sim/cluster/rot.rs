//! Follows rotten files from disk to disk. A successor copies what is left of an unreadable blob as it is, and its disk
//! would otherwise take the new file for an intact one.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use holdfast_replica::file::SimulatedFiles;

use crate::sim::coding::file::SimBlobFile;
use crate::sim::disk::NamedFile;

/// The former bytes of each rotten file, by its present ones.
#[derive(Default)]
pub struct RottenFiles(BTreeMap<Vec<u8>, Arc<Vec<u8>>>);

impl RottenFiles {
    pub fn corrupt(&mut self, disk: &SimulatedFiles, path: &Path, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        disk.corrupt(path, |bytes| {
            let former = Arc::new(bytes.clone());
            change(bytes);
            self.0.insert(bytes.clone(), former);
        })
    }

    /// Returns whether a new file is the copy of a rotten one, which its disk then knows.
    pub fn recognize(&self, disk: &SimulatedFiles, file: &NamedFile) -> bool {
        let Some(former) = self.0.get(&*file.bytes) else { return false };
        let path = SimBlobFile::path(file.group, file.blob);
        if disk.bytes_of(&path).as_ref() == Some(&file.bytes) {
            disk.mark_corrupt(&path, former.clone()).expect("the file exists");
        }
        true
    }
}
