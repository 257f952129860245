//! Reads paths that are not regular files: pipes, `/dev/stdin`, terminals and the process substitutions of a shell.
//!
//! They report no length, and give their content only once. A second read would find them empty or block, so the
//! process keeps what it has read. That state belongs to the process as a whole, like the descriptors themselves.
#![expect(clippy::disallowed_types, reason = "this is the file seam")]

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// The most that is read from a stream, which may be endless.
const STREAM_MAX: u64 = 64 << 20;

/// A device and an inode.
type StreamId = (u64, u64);

/// The first name and the content of each stream that was read.
static CONSUMED: Mutex<BTreeMap<StreamId, (PathBuf, Vec<u8>)>> = Mutex::new(BTreeMap::new());

/// Whether `path` is a pipe, a socket or a character device.
pub fn is_stream(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|about| describes_stream(&about))
}

/// A stream that this process has read, and that another process therefore cannot read.
pub fn consumed_stream() -> Option<PathBuf> {
    CONSUMED.lock().values().find(|(_, bytes)| !bytes.is_empty()).map(|(path, _)| path.clone())
}

/// Reads to the end, whatever length the file reports. Those of `/proc` and `/sys` report a wrong one.
pub(super) fn read_whole(path: &Path) -> io::Result<Vec<u8>> {
    let (about, mut bytes) = (fs::metadata(path)?, Vec::new());
    if !describes_stream(&about) {
        fs::File::open(path)?.read_to_end(&mut bytes)?;
        return Ok(bytes);
    }
    let mut consumed = CONSUMED.lock();
    if let Some((_, bytes)) = consumed.get(&id(&about)) {
        return Ok(bytes.clone());
    }
    open(path, &about)?.take(STREAM_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > STREAM_MAX {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the input is longer than 64 MiB"));
    }
    consumed.insert(id(&about), (path.to_owned(), bytes.clone()));
    Ok(bytes)
}

/// The standard input cannot be opened by its name if it is a socket, or a pipe of another user as in a container.
fn open(path: &Path, about: &Metadata) -> io::Result<fs::File> {
    let input = io::stdin().as_fd().try_clone_to_owned().map(fs::File::from);
    match input {
        Ok(input) if input.metadata().is_ok_and(|own| id(&own) == id(about)) => Ok(input),
        Ok(_) | Err(_) => fs::File::open(path),
    }
}

fn describes_stream(about: &Metadata) -> bool {
    let kind = about.file_type();
    kind.is_fifo() || kind.is_socket() || kind.is_char_device()
}

fn id(about: &Metadata) -> StreamId {
    (about.dev(), about.ino())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    use super::*;
    use crate::file::{self, RealFiles};

    #[test]
    fn a_pipe_is_read_to_its_end_and_keeps_its_content_under_every_name() {
        let (reader, mut writer) = io::pipe().unwrap();
        // It exceeds the buffer of a pipe.
        let content = vec![7; 1 << 20];
        let names = ["/dev/fd", "/proc/self/fd"].map(|dir| Path::new(dir).join(reader.as_raw_fd().to_string()));
        std::thread::scope(|scope| {
            let content = &content;
            scope.spawn(move || writer.write_all(content).unwrap());
            for name in &names {
                assert!(is_stream(name));
                assert!(file::read(&RealFiles, name).unwrap().as_ref() == Some(content), "{}", name.display());
            }
        });
        assert!(consumed_stream().is_some());
    }

    #[test]
    fn kernel_files_are_read_whole_and_endless_devices_are_refused() {
        let read = |path: &str| file::read(&RealFiles, Path::new(path));
        assert!(read("/proc/self/status").unwrap().unwrap().starts_with(b"Name:"));
        assert_eq!(read("/dev/null").unwrap(), Some(Vec::new()));
        assert_eq!(read("/proc/self/none").unwrap(), None);
        assert_eq!(read("/dev/zero").unwrap_err().kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(read("/proc").unwrap_err().kind(), io::ErrorKind::IsADirectory);
    }
}
