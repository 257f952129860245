//! A location in memory whose requests take random times, and a cluster that consists of blobs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use holdfast_wire::seam::{Random, Seams, TokioClock};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::rows;
use crate::admin::client::ClientError;
use crate::backup::blob_set::ListedBlob;
use crate::backup::missing::MissingCause;
use crate::backup::origin::{BackupOrigin, OriginStream};
use crate::backup::store::{BackupStore, BackupStoreError, BackupWriter};

struct SeededRandom(Mutex<u64>);

impl Random for SeededRandom {
    fn fill(&self, buffer: &mut [u8]) {
        let mut state = self.0.lock();
        for bytes in buffer.chunks_mut(8) {
            *state = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes());
            bytes.copy_from_slice(&state.to_le_bytes()[..bytes.len()]);
        }
    }
}

#[derive(Clone)]
pub struct MemoryStore {
    /// Each file's content and the time at which it was written.
    files: Arc<Mutex<BTreeMap<String, (Bytes, u64)>>>,
    pub seams: Seams,
    /// Whether some requests take effect only after a long pause.
    pauses: bool,
    /// Whether the trailers of blobs cannot be read.
    pub is_archived: bool,
}

impl MemoryStore {
    pub async fn new(seed: u64) -> Self {
        let clock = Arc::new(TokioClock::start());
        let seams = Seams { clock, random: Arc::new(SeededRandom(Mutex::new(seed))), ..Seams::real() };
        let store = Self { files: Arc::default(), seams, pauses: false, is_archived: false };
        crate::backup::manifest::check(&store, true).await.unwrap();
        store
    }

    /// Another handle to the same files.
    pub fn with_pauses(&self) -> Self {
        Self { pauses: true, ..self.clone() }
    }

    pub fn below(&self, limit: u64) -> u64 {
        self.seams.random.next_u64() % limit
    }

    async fn delay(&self) {
        if self.pauses {
            let limit = if self.below(20) == 0 { 20_000 } else { 5 };
            sleep(Duration::from_millis(self.below(limit))).await;
        }
    }
}

#[async_trait]
impl BackupStore for MemoryStore {
    fn url(&self) -> &str {
        "memory"
    }

    fn pages(&self, directory: &str) -> BoxStream<'_, Result<Vec<(String, u64)>, BackupStoreError>> {
        let directory = directory.to_owned();
        let page = async move {
            self.delay().await;
            let files = self.files.lock();
            let found = files.iter().filter(|(path, _)| path.starts_with(&directory));
            Ok(found.map(|(path, (bytes, _))| (path.clone(), bytes.len() as u64)).collect())
        };
        stream::once(page).boxed()
    }

    async fn create(&self, name: &str) -> Result<Box<dyn BackupWriter>, BackupStoreError> {
        Ok(Box::new(MemoryWriter { store: self.clone(), name: name.to_owned(), content: Vec::new() }))
    }

    async fn modified_ms(&self, name: &str) -> Result<Option<u64>, BackupStoreError> {
        Ok(self.files.lock().get(name).map(|(_, written_ms)| *written_ms))
    }

    async fn remove(&self, name: &str) -> Result<(), BackupStoreError> {
        self.delay().await;
        self.files.lock().remove(name);
        Ok(())
    }

    async fn peek(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, BackupStoreError> {
        self.delay().await;
        if self.is_archived && name.starts_with("blobs/") {
            return Err(BackupStoreError::File { path: name.into(), source: std::io::Error::other("archived") });
        }
        Ok(self.files.lock().get(name).map(|(bytes, _)| bytes[range.start as usize..range.end as usize].to_vec()))
    }

    async fn read(
        &self,
        name: &str,
    ) -> Result<Option<BoxStream<'static, Result<Bytes, BackupStoreError>>>, BackupStoreError> {
        self.delay().await;
        Ok(self.files.lock().get(name).map(|(bytes, _)| stream::iter([Ok(bytes.clone())]).boxed()))
    }
}

struct MemoryWriter {
    store: MemoryStore,
    name: String,
    content: Vec<u8>,
}

#[async_trait]
impl BackupWriter for MemoryWriter {
    async fn write(&mut self, bytes: Bytes) -> Result<(), BackupStoreError> {
        self.content.extend_from_slice(&bytes);
        Ok(())
    }

    async fn finish(self: Box<Self>) -> Result<(), BackupStoreError> {
        self.store.delay().await;
        self.store.files.lock().insert(self.name, (self.content.into(), self.store.seams.clock.unix_millis()));
        Ok(())
    }
}

/// One shard whose blobs contain their own IDs.
#[derive(Default)]
pub struct FakeCluster {
    pub blobs: Vec<u128>,
    /// The blobs that cannot be read, with the cause that the cluster reports.
    pub failing: BTreeMap<u128, Option<MissingCause>>,
    /// A blob that only the first snapshot references.
    pub deleted: Mutex<Option<u128>>,
}

impl FakeCluster {
    pub fn of(blobs: impl IntoIterator<Item = u128>) -> Self {
        Self { blobs: blobs.into_iter().collect(), ..Self::default() }
    }
}

impl BackupOrigin for FakeCluster {
    async fn groups(&self) -> Result<(String, Vec<u32>), ClientError> {
        Ok(("c1".repeat(16), vec![0, 1]))
    }

    async fn rows(&self, group: u32, _: usize) -> Result<(u64, OriginStream), ClientError> {
        let mut content = match group {
            0 => vec![rows::root()],
            _ => self.blobs.iter().copied().chain(self.deleted.lock().take()).map(rows::blob).collect(),
        };
        content.push(rows::applied());
        let framed = rows::framed(&content);
        Ok((1, stream::iter([Ok(framed.into())]).boxed()))
    }

    async fn blob(&self, blob: &ListedBlob, _: usize) -> Result<OriginStream, ClientError> {
        if self.failing.contains_key(&blob.id.0) {
            return Err(ClientError::Refused("no replica has it".to_owned()));
        }
        Ok(stream::iter([Ok(blob.id.0.to_be_bytes().to_vec().into())]).boxed())
    }

    async fn loss(&self, blob: &ListedBlob, _: usize) -> Result<Option<MissingCause>, ClientError> {
        Ok(self.failing[&blob.id.0])
    }
}
