//! Fetches one version from the source. A large one is staged in a hidden upload, so that after an interruption only
//! the missing parts are fetched.

use async_trait::async_trait;
use holdfast_cluster::router::RouteError;
use holdfast_gateway_protocol::body::Intake;
use holdfast_gateway_protocol::error::slow_down;
use holdfast_wire::id::{ObjectKey, UploadId};
use holdfast_wire::migration::{IngestContent, STAGING};
use holdfast_wire::object::{Attributes, Checksum, Detail, NewBody, Object, ObjectPart, Part, Summary, Upload};
use holdfast_wire::request::{NotRead, Refusal};
use http::HeaderMap;
use s3s::S3Error;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_128;

use super::{MigratingBucket, MigrationError};
use crate::encryption::CustomerKey;
use crate::local::{KeyUser, LocalSink, RequestedEncryption};
use crate::remote::history::KeyHistory;
use crate::remote::request::has_dot_segments;
use crate::remote::{Product, RemoteObjects};
use crate::transfer::Transfer;
use crate::{ObjectHead, ObjectSink, ObjectStore, PartPlan, StoreError, StoredPart};

/// The headers that carry an SSE-C key.
pub const CUSTOMER: [&str; 3] = [
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];

impl MigratingBucket {
    /// Opens the source for reading `key`. `customer` holds the client's SSE-C headers, if any.
    pub async fn source(&self, key: &ObjectKey, customer: &HeaderMap) -> Result<RemoteObjects, MigrationError> {
        if has_dot_segments(key.as_str()) {
            return Err(MigrationError::DotSegments);
        }
        let (customer, needs_locks) = (customer.clone(), self.bucket.configuration.lock.is_some());
        Ok(RemoteObjects { store: self.store().await?, bucket: self.origin.at.bucket.clone(), customer, needs_locks })
    }

    pub(super) fn sink<'a>(&'a self, key: &'a ObjectKey, customer: &HeaderMap) -> Result<LocalSink<'a>, S3Error> {
        let [algorithm, secret, md5] = CUSTOMER.map(|name| customer.get(name).and_then(|value| value.to_str().ok()));
        let customer = CustomerKey::of_headers(algorithm, secret, md5)?;
        Ok(LocalSink { store: &self.local, bucket: &self.bucket, key, condition: Default::default(), customer })
    }

    /// Fetches the version at `place` in the key's history, and returns it ready to be ingested.
    pub(super) async fn fetch(
        &self,
        history: &KeyHistory,
        place: usize,
        customer: &HeaderMap,
    ) -> Result<(Object, IngestContent), MigrationError> {
        let (key, entry) = (&history.key, &history.versions[place]);
        let summary = Summary { owner: self.bucket.owner.clone(), ..entry.summary.clone() };
        // A version became noncurrent when the next one was written, unless that one was renamed and kept its timestamp.
        // Without a time, the shard uses the present, so lifecycle rules never expire the version early.
        let successor = history.versions[..place].last().map(|newer| newer.summary.modified_ms);
        let replaced_ms = successor.filter(|replaced_ms| *replaced_ms >= summary.modified_ms);
        if summary.marker {
            let detail = Detail { noncurrent_ms: replaced_ms, ..Detail::default() };
            return Ok((Object { summary, detail }, IngestContent::Body(NewBody::Inline(Default::default()))));
        }
        let source = self.source(key, customer).await?;
        let version = self.origin.versioned.then_some(entry.id.as_str());
        if summary.size == 0 && !customer.is_empty() {
            // MinIO serves an empty object for any SSE-C key, and checks the key only in a HEAD. The copy would be
            // encrypted with the wrong key, and its owner locked out.
            source.head(key.as_str(), version).await?;
        }
        let sink = IngestSink { local: self.sink(key, customer)?, migration: self.origin.id, listed: &summary };
        let transfer = Transfer { source: &source, sink: &sink, stop: &CancellationToken::new() };
        let copied = match transfer.copy(key.as_str(), version, &summary).await {
            // Another gateway was fetching the same version, and has ended the upload.
            Err(StoreError::Route(
                RouteError::Refused(Refusal::NoSuchUpload) | RouteError::NotRead(NotRead::NoSuchUpload),
            )) => {
                return Err(slow_down().into());
            }
            copied => copied?,
        };
        if !copied.verified {
            tracing::info!(bucket = %self.bucket.name, %key, "the source has no usable checksum; verified only the length");
            self.cache.unverified.lock().entry(self.origin.id).or_insert_with(|| key.clone());
        }
        let (mut object, content) = copied.stored;
        if object.detail.seal.as_ref().is_some_and(|seal| seal.by.kms().is_some()) {
            self.cache.with_kms.lock().entry(self.origin.id).or_insert_with(|| key.clone());
        }
        let renames = source.store.product() == Product::Holdfast;
        object.detail.noncurrent_ms = object.detail.noncurrent_ms.or(replaced_ms.filter(|_| !renames));
        Ok((object, content))
    }
}

/// Puts a version's data on disk without making it visible.
struct IngestSink<'a> {
    local: LocalSink<'a>,
    migration: u64,
    /// The version as the source has listed it.
    listed: &'a Summary,
}

impl IngestSink<'_> {
    fn check(&self, head: &ObjectHead) -> Result<(), StoreError> {
        if self.local.store.keys.is_none()
            && let RequestedEncryption::Kms(choice) = self.local.encryption(head)
        {
            return Err(MigrationError::no_keys(&choice).into());
        }
        let Summary { size, etag, .. } = &head.object.summary;
        if (size, etag) == (&self.listed.size, &self.listed.etag) { Ok(()) } else { Err(StoreError::Replaced) }
    }

    fn record(&self, head: &ObjectHead, checksum: Option<Checksum>) -> Object {
        let kind = checksum.as_ref().map(|checksum| (checksum.algorithm, checksum.kind));
        Object {
            summary: Summary { checksum: kind, ..self.listed.clone() },
            detail: Detail { checksum: checksum.map(|checksum| checksum.value), ..head.object.detail.clone() },
        }
    }
}

#[async_trait]
impl ObjectSink for IngestSink<'_> {
    const RESUMABLE: bool = true;

    type Upload = Upload;
    type Stored = (Object, IngestContent);

    async fn put(&self, head: &ObjectHead, body: Intake) -> Result<Self::Stored, StoreError> {
        self.check(head)?;
        let LocalSink { store, bucket, key, .. } = self.local;
        let mut new = store.new_key(bucket, self.local.encryption(head), KeyUser::Cluster).await?;
        let taken = store.receive_object(bucket, key, body, new.as_mut()).await?;
        let mut object = self.record(head, Some(taken.received.checksum));
        object.detail.seal = new.map(|new| new.seal);
        Ok((object, IngestContent::Body(taken.body)))
    }

    async fn create_upload(&self, head: &ObjectHead, plan: &PartPlan) -> Result<(Upload, Vec<StoredPart>), StoreError> {
        self.check(head)?;
        let LocalSink { store, bucket, key, .. } = self.local;
        // Every gateway derives the same ID for this version.
        let name = format!("{} {} {} {plan:?} {key}", self.migration, self.listed.seq, self.listed.etag);
        let (id, attributes) = (UploadId(xxh3_128(name.as_bytes())), Attributes::default());
        let upload =
            Upload { key: key.clone(), id, initiated_ms: 0, owner: STAGING.to_owned(), attributes, checksum: None };
        self.local.begin(head, upload).await?;
        let (upload, staged) = store.all_parts(bucket, key, id).await?;
        let stored = |Part { number, size, etag, checksum, .. }| StoredPart { number, size, etag, checksum };
        Ok((upload, staged.into_iter().map(stored).collect()))
    }

    async fn put_part(&self, upload: &Upload, number: u16, body: Intake) -> Result<StoredPart, StoreError> {
        self.local.put_part(upload, number, body).await
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        head: &ObjectHead,
        parts: Vec<StoredPart>,
        checksum: Option<Checksum>,
    ) -> Result<Self::Stored, StoreError> {
        let mut object = self.record(head, checksum);
        object.detail.seal.clone_from(&upload.attributes.seal);
        // The shard takes the staged parts only if they still have these checksums.
        let verified = |StoredPart { number, size, checksum, .. }| ObjectPart { number, size, checksum, salt: None };
        object.detail.parts = parts.into_iter().map(verified).collect();
        Ok((object, IngestContent::Parts(upload.id)))
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<(), StoreError> {
        self.local.abort_upload(upload).await
    }
}
