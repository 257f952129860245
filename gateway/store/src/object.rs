//! The traits of the object layer, and the values that they exchange.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use holdfast_cluster::router::RequestModes;
use holdfast_gateway_protocol::body::Intake;
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::minio_extension::{EXTRACT_ARCHIVE, extracts};
use holdfast_gateway_protocol::query::parameters;
use holdfast_wire::encryption::{KmsChoice, SealedBy};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::object::{Attributes, Checksum, ChecksumAlgorithm, ChecksumKind, Object};
use holdfast_wire::request::{ListFrom, ListObjects, ListPage, ListVersions, VersionPage};

use super::error::StoreError;

/// The largest object of one request, and the largest part: 5 GiB.
pub const BYTES_MAX: u64 = 5 << 30;

/// The storage classes that S3 accepts.
pub const STORAGE_CLASSES: [&str; 10] = [
    "STANDARD",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER",
    "DEEP_ARCHIVE",
    "GLACIER_IR",
    "OUTPOSTS",
    "EXPRESS_ONEZONE",
];

/// The user metadata with which `holdfast import` marks its copies: the source's ETag, and a hash of its attributes.
pub const IMPORT_MARKS: [&str; 2] = ["holdfast-origin", "holdfast-origin-state"];

/// The user metadata with which replication marks its copies in an ordinary S3 bucket.
pub const SOURCE_MARK: &str = "holdfast-source";

/// What S3 reports for an object that was stored without a `Content-Type`.
pub const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// An object's plaintext. It ends with an error unless it is complete.
pub type ByteStream = BoxStream<'static, Result<Bytes, CallError>>;

/// `len` bytes of an object, starting at offset `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ByteRange {
    pub first: u64,
    pub len: u64,
}

/// How a store has encrypted an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServerEncryption {
    #[default]
    None,
    /// SSE-S3.
    Managed,
    /// SSE-KMS, or any method that is not known here.
    Kms,
    /// SSE-C.
    Customer,
}

/// One version of an object, without its data.
#[derive(Clone, Debug, Default)]
pub struct ObjectHead {
    pub key: String,
    /// The version ID by which its store finds it again; `None` for the current version.
    pub version: Option<String>,
    /// Only a local object has a sequence number, an owner and pieces.
    pub object: Object,
    pub encryption: ServerEncryption,
    /// The key and context, as far as the store reveals them. They count only with SSE-KMS.
    pub kms: KmsChoice,
}

impl ObjectHead {
    /// Describes a version of this cluster.
    pub fn local(key: &str, version: Option<String>, object: Object) -> Self {
        let by = object.detail.seal.as_ref().map(|seal| &seal.by);
        let kms = by.and_then(SealedBy::kms).cloned().unwrap_or_default();
        let encryption = match by {
            None => ServerEncryption::None,
            Some(SealedBy::Ring(_) | SealedBy::Transit(_)) => ServerEncryption::Managed,
            Some(SealedBy::Kms(_)) => ServerEncryption::Kms,
            Some(SealedBy::Customer) => ServerEncryption::Customer,
        };
        Self { key: key.to_owned(), version, object, encryption, kms }
    }

    /// The key and context, if the method is SSE-KMS.
    pub fn kms(&self) -> Option<&KmsChoice> {
        (self.encryption == ServerEncryption::Kms).then_some(&self.kms)
    }

    /// The request headers that encrypt a copy. SSE-C becomes SSE-S3, because its key is not known.
    pub fn encryption_headers(&self) -> Vec<(String, String)> {
        let header = |suffix: &str, value: String| (format!("x-amz-server-side-encryption{suffix}"), value);
        let Some(KmsChoice { key_id, context, bucket_key }) = self.kms() else {
            return Vec::from_iter(
                (self.encryption != ServerEncryption::None).then(|| header("", "AES256".to_owned())),
            );
        };
        let context = serde_json::to_vec(context).ok().filter(|_| !context.is_empty());
        let headers = [
            Some(header("", "aws:kms".to_owned())),
            key_id.clone().map(|id| header("-aws-kms-key-id", id)),
            context.map(|json| header("-context", checksum::encode(&json))),
            bucket_key.then(|| header("-bucket-key-enabled", "true".to_owned())),
        ];
        headers.into_iter().flatten().collect()
    }

    pub fn whole(&self) -> ByteRange {
        ByteRange { first: 0, len: self.object.summary.size }
    }

    /// The headers, metadata, tags, storage class and locks that a faithful copy has.
    pub fn attributes(&self) -> Attributes {
        let Object { summary, detail } = &self.object;
        Attributes {
            headers: detail.headers.clone(),
            metadata: detail.metadata.clone(),
            tags: detail.tags.clone(),
            storage_class: summary.storage_class.clone(),
            lock: detail.lock,
            ..Attributes::default()
        }
    }
}

/// What a store reports about one part of a multipart object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartSize {
    Known {
        size: u64,
        /// The number of parts that the object has, if the store reports it.
        count: Option<u16>,
    },
    /// There is no such part. Part numbers may have gaps, and some stores do not show an empty part.
    Missing,
    /// The store does not report parts.
    Unknown,
}

/// The objects of one bucket, for reading.
#[async_trait]
pub trait ObjectStore: Send + Sync {
    /// Looks up a version, or the current object, in order to read it.
    async fn head(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError>;

    /// Like [`head`](Self::head), in order to read a range. The record may lack both its parts and its pieces.
    async fn head_for_range(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        self.head(key, version).await
    }

    /// Like [`head`](Self::head), if the data will not be read.
    async fn describe(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        self.head(key, version).await
    }

    /// Reads a range that is not empty. Never returns data of an object that has replaced `head`.
    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError>;

    async fn part_size(&self, head: &ObjectHead, number: u16) -> Result<PartSize, StoreError> {
        let parts = &head.object.detail.parts;
        let count = u16::try_from(parts.len()).ok();
        let part = parts.iter().find(|part| part.number == number);
        Ok(part.map_or(PartSize::Missing, |part| PartSize::Known { size: part.size, count }))
    }

    /// Looks up an object and, if the store can do so in the same request, starts to read all of it.
    async fn open(&self, key: &str, version: Option<&str>) -> Result<(ObjectHead, Option<ByteStream>), StoreError> {
        Ok((self.head(key, version).await?, None))
    }
}

/// How an object is divided into parts for a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartPlan {
    /// The number and size of each part, in order.
    pub parts: Vec<(u16, u64)>,
    /// Whether these are the source's own parts, from which its ETag was computed.
    pub original: bool,
    /// The checksum that the copy gets.
    pub checksum: (ChecksumAlgorithm, ChecksumKind),
}

/// A part that a sink has stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPart {
    pub number: u16,
    pub size: u64,
    pub etag: String,
    pub checksum: Option<Checksum>,
}

/// The destination of one copy. It stores nothing unless the [`Intake`] ends without an error.
#[async_trait]
pub trait ObjectSink: Send + Sync {
    /// Whether an upload stays open after a failure, so that the next attempt can continue it.
    const RESUMABLE: bool;
    /// Whether the store may be far away, so that a large object needs [several connections](crate::transfer::connections).
    const MAY_BE_DISTANT: bool = false;

    /// An open multipart upload.
    type Upload: Send + Sync;
    /// The result of a successful copy.
    type Stored: Send;

    async fn put(&self, head: &ObjectHead, body: Intake) -> Result<Self::Stored, StoreError>;

    /// Opens an upload. Also returns the parts that an earlier attempt has stored.
    async fn create_upload(
        &self,
        head: &ObjectHead,
        plan: &PartPlan,
    ) -> Result<(Self::Upload, Vec<StoredPart>), StoreError>;

    async fn put_part(&self, upload: &Self::Upload, number: u16, body: Intake) -> Result<StoredPart, StoreError>;

    /// Completes an upload whose parts have been verified. `checksum` is that of the whole object.
    async fn complete_upload(
        &self,
        upload: &Self::Upload,
        head: &ObjectHead,
        parts: Vec<StoredPart>,
        checksum: Option<Checksum>,
    ) -> Result<Self::Stored, StoreError>;

    async fn abort_upload(&self, upload: &Self::Upload) -> Result<(), StoreError>;
}

/// The keys and versions of a bucket that this cluster serves itself.
///
/// Clients of a migrated bucket may still hold tokens and version IDs of its source. The methods that translate them
/// return `None` if the usual rules apply.
pub trait ObjectIndex: Send + Sync {
    fn list(&self, modes: RequestModes, list: ListObjects) -> BoxFuture<'_, Result<ListPage, StoreError>>;

    fn list_versions(&self, modes: RequestModes, list: ListVersions) -> BoxFuture<'_, Result<VersionPage, StoreError>>;

    /// Translates a continuation token that this cluster did not issue.
    fn foreign_token<'a>(
        &'a self,
        _prefix: &'a str,
        _delimiter: Option<&'a str>,
        _token: &'a str,
    ) -> BoxFuture<'a, Result<Option<ListFrom>, StoreError>> {
        Box::pin(async move { Ok(None) })
    }

    /// Translates the version after which a listing continues.
    fn version_marker<'a>(
        &'a self,
        _key: &'a str,
        _id: &'a str,
    ) -> BoxFuture<'a, Result<Option<VersionId>, StoreError>> {
        Box::pin(async move { Ok(None) })
    }

    /// Makes sure that the shard has everything that a delete depends on, and translates its version ID.
    fn prepare_delete<'a>(
        &'a self,
        _key: &'a ObjectKey,
        _id: Option<&'a str>,
        _conditional: bool,
    ) -> BoxFuture<'a, Result<Option<VersionId>, StoreError>> {
        Box::pin(async move { Ok(None) })
    }
}

/// The value of `x-amz-tagging` for these tags, in a form that every store decodes alike.
pub fn tagging_header(tags: &[(String, String)]) -> String {
    parameters(tags.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

/// The request headers that set an object's system headers, metadata, tags and storage class. The mark of an archive is
/// left out, because MinIO would extract the object instead of storing it.
pub fn request_headers(attributes: &Attributes) -> Vec<(String, String)> {
    let Attributes { headers, metadata, tags, storage_class, .. } = attributes;
    let tagging = (!tags.is_empty()).then(|| tagging_header(tags));
    let system = [
        ("content-type", &headers.content_type),
        ("content-encoding", &headers.content_encoding),
        ("content-language", &headers.content_language),
        ("content-disposition", &headers.content_disposition),
        ("cache-control", &headers.cache_control),
        ("expires", &headers.expires),
        ("x-amz-website-redirect-location", &headers.website_redirect_location),
        ("x-amz-storage-class", storage_class),
        ("x-amz-tagging", &tagging),
    ];
    let system = system.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.clone()?)));
    let metadata = metadata.iter().map(|(name, value)| (format!("x-amz-meta-{name}"), value.clone()));
    system.chain(metadata.filter(|(name, value)| name != EXTRACT_ARCHIVE || !extracts(value))).collect()
}
