//! Splits the stream of a group's rows into chunks.

use bytes::{Buf, Bytes, BytesMut};
use holdfast_replica::index::IndexError;

use super::store::BackupStore;
use super::trailer::CheckedFile;
use super::{BackupError, manifest};

/// The maximum size of a chunk, in bytes.
const CHUNK_MAX: usize = 64 << 20;

/// Decodes `length u32 LE | chunk` records from bytes that arrive in pieces of any size.
#[derive(Default)]
pub struct ChunkDecoder(BytesMut);

impl ChunkDecoder {
    pub fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    /// Returns the next chunk once it is complete.
    pub fn next(&mut self) -> Result<Option<Bytes>, IndexError> {
        let Some(len) = self.0.first_chunk::<4>() else { return Ok(None) };
        let len = u32::from_le_bytes(*len) as usize;
        if len > CHUNK_MAX {
            return Err(IndexError::BrokenSnapshot);
        }
        if self.0.len() < 4 + len {
            return Ok(None);
        }
        self.0.advance(4);
        Ok(Some(self.0.split_to(len).freeze()))
    }

    /// Checks that the stream did not end inside a chunk.
    pub fn end(&self) -> Result<(), IndexError> {
        if self.0.is_empty() { Ok(()) } else { Err(IndexError::BrokenSnapshot) }
    }
}

/// Reads the stored rows of a group.
pub struct RowsFile {
    group: u32,
    file: CheckedFile,
    chunks: ChunkDecoder,
}

impl RowsFile {
    pub async fn open(store: &dyn BackupStore, backup: &str, group: u32) -> Result<Self, BackupError> {
        let file = CheckedFile::open(store, manifest::group_path(backup, group)).await?;
        Ok(Self { group, file, chunks: ChunkDecoder::default() })
    }

    /// The error for rows that cannot be decoded. It reads the rest of the file to tell damage from an unknown format.
    pub async fn undecodable(&mut self, source: IndexError) -> BackupError {
        loop {
            match self.file.next().await {
                Ok(Some(_)) => {}
                Ok(None) => return BackupError::Rows { group: self.group, source },
                Err(error) => return error,
            }
        }
    }

    /// Returns the next chunk; `None` once the whole file has been read and verified.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        let group = self.group;
        let wrong = |source| BackupError::Rows { group, source };
        loop {
            match self.chunks.next() {
                Ok(None) => {}
                Ok(chunk) => return Ok(chunk),
                Err(source) => return Err(self.undecodable(source).await),
            }
            match self.file.next().await? {
                Some(bytes) => self.chunks.push(&bytes),
                None => return self.chunks.end().map(|()| None).map_err(wrong),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_come_out_whole_however_the_bytes_come() {
        let bytes = [&[2, 0, 0, 0, 7, 8, 0, 0, 0, 0, 1, 0, 0, 0, 9][..]].concat();
        for step in 1..bytes.len() {
            let (mut chunks, mut found) = (ChunkDecoder::default(), Vec::new());
            for part in bytes.chunks(step) {
                chunks.push(part);
                while let Some(chunk) = chunks.next().unwrap() {
                    found.push(chunk.to_vec());
                }
            }
            chunks.end().unwrap();
            assert_eq!(found, [vec![7, 8], vec![], vec![9]]);
        }
        let mut cut = ChunkDecoder::default();
        cut.push(&bytes[..5]);
        assert!(cut.next().unwrap().is_none() && cut.end().is_err());
    }
}
