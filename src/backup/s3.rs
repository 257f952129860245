//! Backups in a bucket of any S3 store, which is configured by `--endpoint` and the standard `AWS_*` variables.

use std::ops::Range;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use holdfast_gateway_protocol::body::Intake;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_store::{ObjectHead, ObjectSink, PartPlan, StoredPart};
use holdfast_wire::object::{ChecksumAlgorithm, ChecksumKind};
use tokio::sync::OnceCell;

use super::store::{BackupStore, BackupStoreError, BackupWriter};
use crate::sdk::{S3Endpoint, SdkBucket, SdkSink};

/// A larger file is uploaded in parts of this size, which allows for 160 GiB.
const PART: usize = 16 << 20;

/// The checksum that most stores support.
const CHECKSUM: (ChecksumAlgorithm, ChecksumKind) = (ChecksumAlgorithm::Crc32, ChecksumKind::Composite);

pub struct S3BackupStore {
    url: String,
    endpoint: S3Endpoint,
    name: String,
    prefix: String,
    bucket: OnceCell<SdkBucket>,
}

impl S3BackupStore {
    /// `rest` is the part of the URL after `s3://`.
    pub fn new(
        url: &str,
        rest: &str,
        endpoint: Option<String>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, BackupStoreError> {
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(BackupStoreError::Url(url.to_owned()));
        }
        let prefix = prefix.trim_matches('/');
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        let endpoint = S3Endpoint::of(endpoint, variable)?;
        Ok(Self { url: url.to_owned(), endpoint, name: bucket.to_owned(), prefix, bucket: OnceCell::new() })
    }

    async fn bucket(&self) -> &SdkBucket {
        self.bucket.get_or_init(|| SdkBucket::new(&self.endpoint, &self.name).follow_region()).await
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

fn failed(bucket: &str, key: &str, error: impl ToString) -> BackupStoreError {
    BackupStoreError::S3 { bucket: bucket.to_owned(), key: key.to_owned(), reason: error.to_string() }
}

#[async_trait]
impl BackupStore for S3BackupStore {
    fn url(&self) -> &str {
        &self.url
    }

    fn pages(&self, directory: &str) -> BoxStream<'_, Result<Vec<(String, u64)>, BackupStoreError>> {
        let page = move |next: Option<(String, Option<String>)>| async move {
            let Some((prefix, token)) = next else { return Ok(None) };
            let page = self.bucket().await.list(&prefix, token).await;
            let (objects, token) = page.map_err(|error| failed(&self.name, &prefix, error))?;
            let named =
                objects.iter().filter_map(|(key, it)| Some((key.strip_prefix(&self.prefix)?.to_owned(), it.size)));
            Ok(Some((named.collect(), token.map(|token| (prefix, Some(token))))))
        };
        stream::try_unfold(Some((self.key(directory), None)), page).boxed()
    }

    async fn create(&self, name: &str) -> Result<Box<dyn BackupWriter>, BackupStoreError> {
        let sink = SdkSink { buffer: PART as u64, ..SdkSink::new(self.bucket().await.clone(), self.key(name)) };
        Ok(Box::new(S3BackupUpload { sink, buffer: BytesMut::new(), upload: None, parts: Vec::new() }))
    }

    async fn modified_ms(&self, name: &str) -> Result<Option<u64>, BackupStoreError> {
        let key = self.key(name);
        let page = self.bucket().await.list(&key, None).await;
        let (objects, _) = page.map_err(|error| failed(&self.name, &key, error))?;
        Ok(objects.iter().find(|(found, _)| *found == key).map(|(_, object)| object.modified_ms))
    }

    async fn remove(&self, name: &str) -> Result<(), BackupStoreError> {
        let key = self.key(name);
        self.bucket().await.delete(&key).await.map_err(|error| failed(&self.name, &key, error))
    }

    async fn peek(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, BackupStoreError> {
        let key = self.key(name);
        let body =
            self.bucket().await.read(&key, Some(range)).await.map_err(|error| failed(&self.name, &key, error))?;
        let Some(body) = body else { return Ok(None) };

        let chunks: Vec<Bytes> = body.try_collect().await.map_err(|error| failed(&self.name, &key, error))?;
        Ok(Some(chunks.concat()))
    }

    async fn read(
        &self,
        name: &str,
    ) -> Result<Option<BoxStream<'static, Result<Bytes, BackupStoreError>>>, BackupStoreError> {
        let (bucket, key) = (self.name.clone(), self.key(name));
        let bytes = self.bucket().await.read(&key, None).await.map_err(|error| failed(&bucket, &key, error))?;
        Ok(bytes.map(|bytes| bytes.map_err(move |error| failed(&bucket, &key, error)).boxed()))
    }
}

/// A file that is being written. If it is dropped, its multipart upload stays open until a lifecycle rule aborts it.
struct S3BackupUpload {
    sink: SdkSink,
    buffer: BytesMut,
    upload: Option<<SdkSink as ObjectSink>::Upload>,
    parts: Vec<StoredPart>,
}

fn body(bytes: Bytes) -> Intake {
    let len = bytes.len() as u64;
    Intake::of_source(stream::iter([Ok(bytes)]).boxed(), len, ChecksumClaim::NONE.or(CHECKSUM.0))
}

impl S3BackupUpload {
    fn failed(&self, error: impl ToString) -> BackupStoreError {
        failed(&self.sink.bucket.name, &self.sink.key, error)
    }

    async fn send_part(&mut self, bytes: Bytes) -> Result<(), BackupStoreError> {
        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => {
                let plan = PartPlan { parts: Vec::new(), original: false, checksum: CHECKSUM };
                self.sink.create_upload(&ObjectHead::default(), &plan).await.map_err(|error| self.failed(error))?.0
            }
        };
        let sent = self.sink.put_part(self.upload.insert(upload), self.parts.len() as u16 + 1, body(bytes)).await;
        self.parts.push(sent.map_err(|error| self.failed(error))?);
        Ok(())
    }
}

#[async_trait]
impl BackupWriter for S3BackupUpload {
    async fn write(&mut self, bytes: Bytes) -> Result<(), BackupStoreError> {
        self.buffer.extend_from_slice(&bytes);
        while self.buffer.len() >= PART {
            let part = self.buffer.split_to(PART).freeze();
            self.send_part(part).await?;
        }
        Ok(())
    }

    async fn finish(mut self: Box<Self>) -> Result<(), BackupStoreError> {
        let (mut rest, head) = (self.buffer.split().freeze(), ObjectHead::default());
        if self.upload.is_some() && !rest.is_empty() {
            self.send_part(std::mem::take(&mut rest)).await?;
        }
        let stored = match &self.upload {
            None => self.sink.put(&head, body(rest)).await,
            Some(upload) => self.sink.complete_upload(upload, &head, self.parts.clone(), None).await,
        };
        stored.map_err(|error| self.failed(error))
    }
}
