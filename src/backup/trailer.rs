//! The integrity trailer at the end of a backup file: `SHA-256 of the content (32) | length u64 LE | "HFSEAL1\n"`.
//!
//! From data format 6 on, a blob's trailer is *bound* to its ID: the hash covers the content and then the ID (u128 BE),
//! and the mark is `"HFSEAL2\n"`. The file therefore fails verification under the name of another blob.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_wire::id::BlobId;
use ring::digest::{Context, SHA256};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::BackupError;
use super::store::{BackupStore, BackupStoreError};

const MARK: &[u8; 8] = b"HFSEAL1\n";
const BOUND_MARK: &[u8; 8] = b"HFSEAL2\n";
/// The data format whose readers know bound trailers. A backup of an older format must stay readable for a rollback.
pub const BOUND_FORMAT: u8 = 6;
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
        self.finish(MARK)
    }

    /// Like [`trailer`](Self::trailer), but valid only for this blob.
    pub fn bound_trailer(mut self, blob: BlobId) -> Bytes {
        self.hash.update(&blob.0.to_be_bytes());
        self.finish(BOUND_MARK)
    }

    fn finish(self, mark: &[u8; 8]) -> Bytes {
        let mut trailer = BytesMut::with_capacity(TRAILER as usize);
        trailer.extend_from_slice(self.hash.finish().as_ref());
        trailer.extend_from_slice(&self.len.to_le_bytes());
        trailer.extend_from_slice(mark);
        trailer.freeze()
    }
}

/// Streams a file's content without its trailer, and verifies the trailer at the end.
pub struct CheckedFile {
    name: String,
    blob: Option<BlobId>,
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

    /// Also accepts a trailer that is bound to `blob`.
    pub fn of_blob(self, blob: BlobId) -> Self {
        Self { blob: Some(blob), ..self }
    }

    /// Whether the trailer is bound to a blob. The file must have been read to its end.
    pub fn is_bound(&self) -> bool {
        self.held.ends_with(BOUND_MARK)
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
        Self { name, blob: None, stream, held: BytesMut::new(), trailer: TrailerHasher::default() }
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

        let hasher = std::mem::take(&mut self.trailer);
        let expected = match self.blob {
            Some(blob) if self.is_bound() => hasher.bound_trailer(blob),
            _ => hasher.trailer(),
        };
        if expected == self.held { Ok(None) } else { Err(BackupError::Damaged { name: self.name.clone() }) }
    }
}

/// Whether a file of this size ends with a trailer, which shows that Holdfast wrote it; `None` if there is no such file.
pub async fn is_present(store: &dyn BackupStore, name: &str, size: u64) -> Result<Option<bool>, BackupError> {
    let Some(len) = size.checked_sub(TRAILER) else { return Ok(Some(false)) };
    let ends = [MARK, BOUND_MARK].map(|mark| [len.to_le_bytes(), *mark].concat());
    Ok(store.peek(name, len..size).await?.map(|trailer| ends.iter().any(|end| trailer.ends_with(end))))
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
