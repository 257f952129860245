//! The integrity trailer at the end of a backup file: `SHA-256 of the content (32) | length u64 LE | "HFSEAL1\n"`.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use sha2::{Digest, Sha256};

use super::BackupError;
use super::store::{BackupStore, BackupStoreError};

const MARK: &[u8; 8] = b"HFSEAL1\n";
/// The length of a trailer, in bytes.
pub const TRAILER: u64 = 48;

/// Computes the trailer of streamed content.
#[derive(Default)]
pub struct TrailerHasher {
    hash: Sha256,
    len: u64,
}

impl TrailerHasher {
    /// Adds bytes to the hash.
    pub fn update(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.len += bytes.len() as u64;
    }

    /// Returns the number of bytes hashed so far.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns the trailer for the bytes hashed so far.
    pub fn trailer(self) -> Bytes {
        let mut trailer = BytesMut::with_capacity(TRAILER as usize);
        trailer.extend_from_slice(&self.hash.finalize());
        trailer.extend_from_slice(&self.len.to_le_bytes());
        trailer.extend_from_slice(MARK);
        trailer.freeze()
    }
}

/// Streams a file's content without its trailer, and verifies the trailer at the end.
pub struct CheckedFile {
    name: String,
    stream: BoxStream<'static, Result<Bytes, BackupStoreError>>,
    held: BytesMut,
    trailer: TrailerHasher,
}

impl CheckedFile {
    /// Opens a file. One that is missing is [`BackupError::Damaged`].
    pub async fn open(store: &dyn BackupStore, name: String) -> Result<Self, BackupError> {
        match store.read(&name).await? {
            Some(stream) => Ok(Self::new(name, stream)),
            None => Err(BackupError::Damaged { name }),
        }
    }

    /// Wraps the store's stream of the file `name`.
    fn new(name: String, stream: BoxStream<'static, Result<Bytes, BackupStoreError>>) -> Self {
        Self { name, stream, held: BytesMut::new(), trailer: TrailerHasher::default() }
    }

    /// Returns the next bytes; `None` once the whole file has been read and verified.
    ///
    /// # Errors
    /// Returns [`BackupError::Damaged`] at the end if verification fails. The bytes returned earlier must then be
    /// discarded.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        while let Some(chunk) = self.stream.next().await.transpose()? {
            self.held.extend_from_slice(&chunk);
            let whole = self.held.len().saturating_sub(TRAILER as usize);
            if whole > 0 {
                let bytes = self.held.split_to(whole).freeze();
                self.trailer.update(&bytes);
                return Ok(Some(bytes));
            }
        }
        let trailer = std::mem::take(&mut self.trailer);
        if trailer.trailer() == self.held { Ok(None) } else { Err(BackupError::Damaged { name: self.name.clone() }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8], chunk: usize) -> Result<Vec<u8>, BackupError> {
        let chunks: Vec<_> = bytes.chunks(chunk).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        let mut checked = CheckedFile::new("x".to_owned(), futures::stream::iter(chunks).boxed());
        let mut all = Vec::new();
        while let Some(bytes) = checked.next().await? {
            all.extend_from_slice(&bytes);
        }
        Ok(all)
    }

    #[tokio::test]
    async fn every_changed_missing_or_added_byte_is_noticed() {
        let content: Vec<u8> = (0..200).collect();
        let mut trailer = TrailerHasher::default();
        trailer.update(&content);
        let mut file = content.clone();
        file.extend_from_slice(&trailer.trailer());
        for chunk in [1, 7, 48, 1000] {
            assert_eq!(read(&file, chunk).await.unwrap(), content);
        }
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(read(&changed, 64).await.is_err(), "byte {at}");
            assert!(read(&file[..at], 64).await.is_err(), "cut at {at}");
        }
        file.push(0);
        assert!(read(&file, 64).await.is_err());
        assert!(
            read(&TrailerHasher::default().trailer(), 64).await.unwrap().is_empty(),
            "an empty file has a trailer, too"
        );
    }
}
