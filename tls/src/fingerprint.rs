//! Notices that files have been rotated.

use holdfast_replica::file;
use xxhash_rust::xxh3::Xxh3;

use super::Sources;

/// A fingerprint that changes when any of the files changes or becomes unreadable.
pub(super) fn print(sources: &Sources, paths: &[&std::path::PathBuf]) -> u64 {
    let mut print = Xxh3::new();
    for path in paths {
        match file::read(&*sources.files, path) {
            Ok(Some(bytes)) => {
                print.update(&(bytes.len() as u64).to_le_bytes());
                print.update(&bytes);
            }
            Ok(None) | Err(_) => print.update(&u64::MAX.to_le_bytes()),
        }
    }
    print.digest()
}
