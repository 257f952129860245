//! A dump of an engine's rows in one file. An external engine is rebuilt from the dump and the log entries after it.
//!
//! ```text
//! file    "HFDUMP\0" | version 01 | owner u128 LE | number u64 LE | frame… | end
//! frame   length u32 LE (> 0) | xxh3_64 of the chunk u64 LE | chunk (index/chunk.rs)
//! end     0 u32 LE | rows u64 LE | xxh3_64 of the header, all frame checksums and the row count, u64 LE
//! ```

use std::path::Path;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{Durability, Engine, EngineError, EngineView, KeySpace, Mutation};
use crate::file::{self, File, Files, OpenMode};
use crate::index::chunk;

const MAGIC: &[u8; 8] = b"HFDUMP\0\x01";
const HEAD: u64 = 8 + 16 + 8;
/// A frame ends with the row that brings it to this many bytes.
const FRAME: usize = 1 << 20;
/// The largest frame that is accepted, in bytes.
const FRAME_MAX: u32 = 64 << 20;

/// The dump's header: whose rows it holds, and as of which batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DumpHeader {
    /// The ID of the data directory; see the stamp in `redis/layout.rs`.
    pub owner: u128,
    /// The newest batch in the dump.
    pub number: u64,
}

/// The dump file is corrupt or incomplete.
#[derive(Debug, thiserror::Error)]
#[error(
    "the index dump {} is corrupt or incomplete; to replace this node, empty its data directory and restart it",
    .0.display()
)]
pub struct CorruptDump(pub std::path::PathBuf);

/// Durably writes all rows of `view` to `path` and returns the number of bytes written. The previous file is replaced
/// atomically, and only if `sound` succeeds after the rows have been written.
pub fn write(
    files: &dyn Files,
    path: &Path,
    head: DumpHeader,
    view: &dyn EngineView,
    sound: &dyn Fn() -> Result<(), EngineError>,
) -> Result<u64, EngineError> {
    let beside = path.with_extension("new");
    file::remove(files, &beside)?;
    let file = files.open(&beside, OpenMode::Create)?;
    let mut out = DumpWriter { file, at: 0, sums: Xxh3::new(), rows: 0 };
    let written = out.all(head, view).and_then(|()| {
        sound()?;
        out.file.sync_data()?;
        files.rename(&beside, path)?;
        Ok(files.sync_dir(path.parent().unwrap_or(Path::new(".")))?)
    });
    if let Err(error) = written {
        // Best effort: the next dump removes it too.
        let _ = files.remove_file(&beside);
        return Err(error);
    }
    Ok(out.at)
}

struct DumpWriter {
    file: Arc<dyn File>,
    at: u64,
    sums: Xxh3,
    rows: u64,
}

impl DumpWriter {
    fn put(&mut self, bytes: &[u8]) -> Result<(), EngineError> {
        self.file.write_all_at(bytes, self.at)?;
        self.at += bytes.len() as u64;
        Ok(())
    }

    fn all(&mut self, head: DumpHeader, view: &dyn EngineView) -> Result<(), EngineError> {
        let mut first = MAGIC.to_vec();
        first.put_u128_le(head.owner);
        first.put_u64_le(head.number);
        self.sums.update(&first);
        self.put(&first)?;
        let mut frame = chunk::begin(FRAME + (FRAME >> 2));
        for space in KeySpace::ALL {
            for row in view.range(space, b"", b"") {
                let (key, value) = row?;
                chunk::put_row(&mut frame, space, &key, &value);
                self.rows += 1;
                if frame.len() >= FRAME {
                    self.frame(&frame)?;
                    frame = chunk::begin(FRAME + (FRAME >> 2));
                }
            }
        }
        self.frame(&frame)?;
        let mut end = BytesMut::new();
        end.put_u32_le(0);
        end.put_u64_le(self.rows);
        self.sums.update(&self.rows.to_le_bytes());
        end.put_u64_le(self.sums.digest());
        self.put(&end)
    }

    fn frame(&mut self, chunk: &[u8]) -> Result<(), EngineError> {
        let sum = xxh3_64(chunk).to_le_bytes();
        self.sums.update(&sum);
        let mut head = Vec::with_capacity(12);
        head.put_u32_le(chunk.len() as u32);
        head.put_slice(&sum);
        self.put(&head)?;
        self.put(chunk)
    }
}

/// Reads the header of the dump at `path`. Returns `None` if the file does not exist.
pub fn head(files: &dyn Files, path: &Path) -> Result<Option<DumpHeader>, EngineError> {
    let Some(file) = file::if_exists(files.open(path, OpenMode::Read))? else { return Ok(None) };
    read_head(&*file, path).map(Some)
}

fn read_head(file: &dyn File, path: &Path) -> Result<DumpHeader, EngineError> {
    let damaged = || EngineError(Box::new(CorruptDump(path.to_owned())));
    let mut bytes = [0; HEAD as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|_| damaged())?;
    let Some(rest) = bytes.strip_prefix(MAGIC) else { return Err(damaged()) };
    let (owner, number) = rest.split_at(16);
    Ok(DumpHeader {
        owner: u128::from_le_bytes(owner.try_into().expect("16 bytes")),
        number: u64::from_le_bytes(number.try_into().expect("8 bytes")),
    })
}

/// Loads the dump at `path` into `engine`, with one buffered batch per frame. Returns the number of rows.
pub fn load(files: &dyn Files, path: &Path, engine: &dyn Engine) -> Result<u64, EngineError> {
    each(files, path, &mut |batch| engine.write(batch, Durability::Buffered))
}

/// Passes the rows of the dump at `path` to `take`, one batch per frame. Returns the number of rows.
pub fn each(
    files: &dyn Files,
    path: &Path,
    take: &mut dyn FnMut(Vec<Mutation>) -> Result<(), EngineError>,
) -> Result<u64, EngineError> {
    let damaged = || EngineError(Box::new(CorruptDump(path.to_owned())));
    let file = files.open(path, OpenMode::Read)?;
    file.forget_cached()?;
    let mut head = [0; HEAD as usize];
    file.read_direct_at(&mut head, 0).map_err(|_| damaged())?;
    if !head.starts_with(MAGIC) {
        return Err(damaged());
    }
    let (mut at, mut sums, mut rows) = (HEAD, Xxh3::new(), 0u64);
    sums.update(&head);
    loop {
        let mut head = [0; 12];
        file.read_direct_at(&mut head, at).map_err(|_| damaged())?;
        let len = u32::from_le_bytes(head[..4].try_into().expect("4 bytes"));
        let sum: [u8; 8] = head[4..].try_into().expect("8 bytes");
        if len == 0 {
            let mut last = [0; 8];
            file.read_direct_at(&mut last, at + 12).map_err(|_| damaged())?;
            sums.update(&sum);
            let whole = u64::from_le_bytes(sum) == rows && u64::from_le_bytes(last) == sums.digest();
            return if whole { Ok(rows) } else { Err(damaged()) };
        }
        if len > FRAME_MAX {
            return Err(damaged());
        }
        let mut frame = vec![0; len as usize];
        file.read_direct_at(&mut frame, at + 12).map_err(|_| damaged())?;
        if xxh3_64(&frame).to_le_bytes() != sum {
            return Err(damaged());
        }
        sums.update(&sum);
        at += 12 + u64::from(len);
        let mut batch = Vec::new();
        for row in chunk::rows(Bytes::from(frame)).map_err(|_| damaged())? {
            let (space, key, value) = row.map_err(|_| damaged())?;
            batch.push(Mutation::Put(space, key.into(), value));
        }
        rows += batch.len() as u64;
        if !batch.is_empty() {
            take(batch)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::RealFiles;
    use crate::index::engine::MemoryEngine;

    fn filled() -> MemoryEngine {
        let engine = MemoryEngine::new();
        for number in 0..3000u32 {
            let key = number.to_be_bytes().to_vec();
            let batch = vec![
                Mutation::Put(KeySpace::Records, key.clone(), Bytes::from(vec![1; 100])),
                Mutation::Put(KeySpace::Bodies, key, Bytes::from(vec![2; 900])),
            ];
            engine.write(batch, Durability::Buffered).unwrap();
        }
        engine
    }

    fn rows(view: &dyn EngineView) -> Vec<(KeySpace, Bytes, Bytes)> {
        let of = |space| view.range(space, b"", b"").map(move |row| row.map(|(k, v)| (space, k, v)).unwrap());
        KeySpace::ALL.into_iter().flat_map(of).collect()
    }

    #[test]
    fn a_dump_reads_back_and_nothing_but_all_of_it_does() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("index.dump");
        assert_eq!(head(&RealFiles, &path).unwrap(), None);
        let (engine, stamped) = (filled(), DumpHeader { owner: 5, number: 6 });
        let bytes = write(&RealFiles, &path, stamped, &engine, &|| Ok(())).unwrap();
        assert_eq!(head(&RealFiles, &path).unwrap(), Some(stamped));
        let unsound = write(&RealFiles, &path, DumpHeader { owner: 5, number: 7 }, &MemoryEngine::new(), &|| {
            Err(EngineError("unsound".into()))
        });
        assert!(unsound.is_err());
        let again = MemoryEngine::new();
        assert_eq!(load(&RealFiles, &path, &again).unwrap(), 6000);
        assert_eq!(rows(&again), rows(&engine));

        let file = RealFiles.open(&path, OpenMode::Write).unwrap();
        assert_eq!(file.len().unwrap(), bytes);
        for at in [0, 7, 9, HEAD - 1, HEAD + 2, HEAD + 40, bytes / 2, bytes - 9, bytes - 1] {
            let mut byte = [0];
            file.read_exact_at(&mut byte, at).unwrap();
            file.write_all_at(&[byte[0] ^ 1], at).unwrap();
            let error = load(&RealFiles, &path, &MemoryEngine::new()).unwrap_err().to_string();
            assert!(error.contains("is corrupt or incomplete") && error.contains("index.dump"), "{error}");
            file.write_all_at(&byte, at).unwrap();
        }
        file.set_len(bytes - 1).unwrap();
        assert!(load(&RealFiles, &path, &MemoryEngine::new()).is_err());
    }
}
