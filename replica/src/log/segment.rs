//! Segment files: their names, preallocation and recycling.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::record::{BLOCK, Mask};
use crate::file::{self, ALIGNED, File, Files, OpenMode};

/// Zeros are written and synced in steps of this many bytes, so that preallocating a segment never delays the log's own
/// fdatasync for long.
pub const STEP: usize = 1 << 20;

/// A segment file. Its generation is its file name, is never reused, and is mixed into every checksum in it.
pub struct Segment {
    /// Increases with each segment.
    pub generation: u64,
    /// The handle for reads.
    pub file: Arc<dyn File>,
    /// The handle for writes, which bypass the page cache. Recent entries are read from the log's own cache, and
    /// allocating pages would cost more than the write itself.
    pub direct: Arc<dyn File>,
    pub path: PathBuf,
    pub mask: Mask,
    /// The allocated size in bytes.
    pub len: u64,
}

/// The path of the segment with this generation.
pub fn path(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{generation:016x}.log"))
}

/// Parses the generation from a file name.
pub fn generation(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".log")?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok()).flatten().filter(|generation| *generation > 0)
}

/// The generations of the segments in `dir`, oldest first.
pub fn generations(files: &dyn Files, dir: &Path) -> io::Result<Vec<u64>> {
    let mut generations: Vec<u64> = file::names(files, dir)?.iter().filter_map(|name| generation(name)).collect();
    generations.sort_unstable();
    Ok(generations)
}

impl Segment {
    /// Opens an existing segment. It can be written only if `mode` allows that.
    pub fn open(files: &dyn Files, dir: &Path, generation: u64, salt: u64, mode: OpenMode) -> io::Result<Self> {
        let path = path(dir, generation);
        let (file, direct) = (files.open(&path, OpenMode::Read)?, files.open(&path, mode)?);
        let len = file.len()?;
        Ok(Self { generation, file, direct, path, mask: Mask::new(generation, salt), len })
    }

    /// Durably creates a segment of `len` zero bytes. If the disk is full, it leaves no file behind.
    pub fn create(files: &dyn Files, dir: &Path, generation: u64, salt: u64, len: u64) -> io::Result<Self> {
        let mut segment = Self::create_empty(files, dir, generation, salt)?;
        let filled = segment.grow(len);
        segment.finish_creation(files, dir, filled)
    }

    pub fn create_empty(files: &dyn Files, dir: &Path, generation: u64, salt: u64) -> io::Result<Self> {
        let path = path(dir, generation);
        let direct = files.open(&path, OpenMode::Create)?;
        let file = files.open(&path, OpenMode::Read)?;
        Ok(Self { generation, file, direct, path, mask: Mask::new(generation, salt), len: 0 })
    }

    /// Makes the name of a new segment durable, or removes the segment if it could not be `filled`.
    pub fn finish_creation(self, files: &dyn Files, dir: &Path, filled: io::Result<()>) -> io::Result<Self> {
        if let Err(error) = filled {
            files.remove_file(&self.path)?;
            return Err(error);
        }
        files.sync_dir(dir)?;
        Ok(self)
    }

    /// Reuses an obsolete segment under a new generation. The rename is durable on return.
    pub fn recycle(self: Arc<Self>, files: &dyn Files, dir: &Path, generation: u64, salt: u64) -> io::Result<Self> {
        let path = path(dir, generation);
        files.rename(&self.path, &path)?;
        files.sync_dir(dir)?;
        // Open new handles, because readers may still hold the old ones.
        Self::open(files, dir, generation, salt, OpenMode::Write)
    }

    /// As [`grow`](Self::grow), without writing the zeros. Not every file system supports it.
    pub fn allocate(&mut self, len: u64) -> io::Result<()> {
        let len = len.next_multiple_of(BLOCK);
        self.direct.allocate(len)?;
        self.direct.sync_data()?;
        self.len = len;
        Ok(())
    }

    /// Appends zeros until there are `len` bytes, durably.
    pub fn grow(&mut self, len: u64) -> io::Result<()> {
        let len = len.next_multiple_of(BLOCK);
        let zeros = vec![0; STEP.min(len.saturating_sub(self.len) as usize) + ALIGNED];
        let zeros = &zeros[zeros.as_ptr().align_offset(ALIGNED)..];
        while self.len < len {
            let step = (len - self.len).min(STEP as u64);
            self.direct.write_direct_at(&zeros[..step as usize], self.len)?;
            self.direct.sync_data()?;
            self.len += step;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_generations() {
        let name = path(Path::new(""), 0x2a).to_string_lossy().into_owned();
        assert_eq!(name, "000000000000002a.log");
        assert_eq!(generation(&name), Some(0x2a));
        for other in ["0000000000000000.log", "2a.log", "000000000000002a.new", "00000000000000zz.log", ""] {
            assert_eq!(generation(other), None, "{other}");
        }
    }
}
