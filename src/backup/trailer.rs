//! The integrity trailer at the end of a backup file: `SHA-256 of the content (32) | length u64 LE | "HFSEAL1\n"`.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use ring::digest::{Context, SHA256};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::BackupError;
use super::store::{BackupStore, BackupStoreError};

const MARK: &[u8; 8] = b"HFSEAL1\n";
/// The length of a trailer, in bytes.
pub const TRAILER: u64 = 48;

/// Computes the trailer of streamed content.
pub struct TrailerHasher {
    hash: Context,
    len: u64,
}

impl Default for TrailerHasher {
    fn default() -> Self {
        Self { hash: Context::new(&SHA256), len: 0 }
    }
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
        trailer.extend_from_slice(self.hash.finish().as_ref());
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
        Self::find(store, &name).await?.ok_or(BackupError::Damaged { name })
    }

    /// Opens a file if it exists.
    pub async fn find(store: &dyn BackupStore, name: &str) -> Result<Option<Self>, BackupError> {
        Ok(store.read(name).await?.map(|stream| Self::new(name.to_owned(), stream)))
    }

    /// Reads and verifies the whole content.
    pub async fn content(mut self) -> Result<Vec<u8>, BackupError> {
        let mut content = Vec::new();
        while let Some(bytes) = self.next().await? {
            content.extend_from_slice(&bytes);
        }
        Ok(content)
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

/// Whether a file of this size ends with a trailer, which shows that Holdfast wrote it; `None` if there is no such file.
pub async fn is_present(store: &dyn BackupStore, name: &str, size: u64) -> Result<Option<bool>, BackupError> {
    let Some(len) = size.checked_sub(TRAILER) else { return Ok(Some(false)) };
    let end = [len.to_le_bytes(), *MARK].concat();
    Ok(store.peek(name, len..size).await?.map(|trailer| trailer.ends_with(&end)))
}

/// Writes `content` and its trailer.
pub async fn write(store: &dyn BackupStore, name: &str, mut content: Vec<u8>) -> Result<(), BackupError> {
    let mut trailer = TrailerHasher::default();
    trailer.update(&content);
    content.extend_from_slice(&trailer.trailer());
    Ok(store.put(name, content.into()).await?)
}

/// Writes a value as JSON with a trailer.
pub async fn save(store: &dyn BackupStore, name: &str, value: &impl Serialize) -> Result<(), BackupError> {
    write(store, name, serde_json::to_vec(value).expect("the lists of a backup are always serializable")).await
}

/// Reads what [`save`] wrote; `None` if the file does not exist.
pub async fn load<T: DeserializeOwned>(store: &dyn BackupStore, name: String) -> Result<Option<T>, BackupError> {
    let Some(file) = CheckedFile::find(store, &name).await? else { return Ok(None) };
    serde_json::from_slice(&file.content().await?).map(Some).map_err(|_| BackupError::Damaged { name })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8], chunk: usize) -> Result<Vec<u8>, BackupError> {
        let chunks: Vec<_> = bytes.chunks(chunk).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        CheckedFile::new("x".to_owned(), futures::stream::iter(chunks).boxed()).content().await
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
