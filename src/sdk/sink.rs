//! Writes one object, in a single request or in parts.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use async_trait::async_trait;
use aws_sdk_s3::config::Builder;
use aws_sdk_s3::primitives;
use aws_sdk_s3::types::{self, ChecksumType, CompletedMultipartUpload, CompletedPart};
use bytes::Bytes;
use futures::StreamExt;
use holdfast_gateway_protocol::body::{Intake, ReceivedBody};
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_store::remote::upload::verified_stream;
use holdfast_gateway_store::{
    ByteStream, KmsKeyMap, ObjectHead, ObjectSink, PartPlan, StoreError, StoredPart, request_headers,
};
use holdfast_wire::error::CallError;
use holdfast_wire::object::{Attributes, Checksum, ChecksumAlgorithm, ChecksumKind};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;

use super::endpoint::timeouts;
use super::error::write_error;
use super::raw::RawHeaders;
use super::store::SdkBucket;

/// Bodies up to this size are buffered, so that the SDK can retry them.
const BUFFERED_MAX: u64 = 64 << 10;

pub struct SdkSink {
    pub bucket: SdkBucket,
    pub key: String,
    /// The values of `If-None-Match` and `If-Match`.
    pub conditions: (Option<String>, Option<String>),
    /// Whether an encrypted object is encrypted again.
    pub keeps_encryption: bool,
    pub kms_keys: KmsKeyMap,
    /// Returns the attributes of the copy.
    pub attributes: fn(&ObjectHead) -> Attributes,
    /// Bodies up to this size are buffered even if they are not small.
    pub buffer: u64,
}

pub struct SdkUpload {
    id: String,
    /// The algorithm that was named when the upload was created. AWS accepts checksums of parts only with it.
    algorithm: Option<ChecksumAlgorithm>,
}

impl SdkSink {
    /// Creates an unconditional sink that keeps the source's attributes.
    pub fn new(bucket: SdkBucket, key: String) -> Self {
        Self {
            bucket,
            key,
            conditions: (None, None),
            keeps_encryption: true,
            kms_keys: KmsKeyMap::default(),
            attributes: ObjectHead::attributes,
            buffer: 0,
        }
    }

    /// Returns `algorithm` if the SDK can compute it and checksums are enabled.
    fn sendable(&self, algorithm: ChecksumAlgorithm) -> Option<ChecksumAlgorithm> {
        use ChecksumAlgorithm::{Crc32, Crc32c, Crc64Nvme, Sha1, Sha256};
        (self.bucket.endpoint.sends_checksums && matches!(algorithm, Crc32 | Crc32c | Crc64Nvme | Sha1 | Sha256))
            .then_some(algorithm)
    }

    /// Returns the headers of the copy. `Content-Encoding` is separate, because the SDK appends to it.
    fn describe(&self, head: &ObjectHead) -> (RawHeaders, Option<String>) {
        let mut attributes = (self.attributes)(head);
        let encoding = attributes.headers.content_encoding.take();
        let mut request = request_headers(&attributes);
        if self.keeps_encryption {
            request.extend(self.kms_keys.apply(head).encryption_headers());
        }
        (RawHeaders { request, ..RawHeaders::default() }, encoding)
    }

    /// Passes a body to `send`. If the body is invalid, that explains a failure better than the store's response.
    async fn upload<T, F>(
        &self,
        body: Intake,
        send: impl FnOnce(primitives::ByteStream) -> F,
    ) -> Result<(T, ReceivedBody), StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        if body.len <= BUFFERED_MAX.max(self.buffer) {
            let (bytes, received) = body.collect().await?;
            return Ok((send(bytes.into()).await?, received));
        }
        let left = body.len;
        let (bytes, verification) = verified_stream(body);
        let sent = send(primitives::ByteStream::from_body_1_x(SizedBody { bytes: Mutex::new(bytes), left })).await;
        let received = verification.take().transpose()?;
        Ok((sent?, received.ok_or(StoreError::Corrupt)?))
    }
}

fn name(algorithm: ChecksumAlgorithm) -> types::ChecksumAlgorithm {
    checksum::name(algorithm).into()
}

fn limits(bytes: u64) -> Builder {
    Builder::default().timeout_config(timeouts(bytes))
}

#[async_trait]
impl ObjectSink for SdkSink {
    const RESUMABLE: bool = false;

    type Upload = SdkUpload;
    type Stored = ();

    async fn put(&self, head: &ObjectHead, body: Intake) -> Result<(), StoreError> {
        let (len, (headers, encoding)) = (body.len, self.describe(head));
        let algorithm = body.claim.named().and_then(|algorithm| self.sendable(algorithm));
        let request = self
            .bucket
            .client
            .put_object()
            .bucket(&self.bucket.name)
            .key(&self.key)
            .content_length(len as i64)
            .set_content_encoding(encoding)
            .set_checksum_algorithm(algorithm.map(name))
            .set_if_none_match(self.conditions.0.clone())
            .set_if_match(self.conditions.1.clone());
        let send = |body| async move {
            request
                .body(body)
                .customize()
                .interceptor(headers)
                .config_override(limits(len))
                .send()
                .await
                .map_err(write_error)
        };
        self.upload(body, send).await.map(drop)
    }

    async fn create_upload(
        &self,
        head: &ObjectHead,
        plan: &PartPlan,
    ) -> Result<(SdkUpload, Vec<StoredPart>), StoreError> {
        let ((headers, encoding), algorithm) = (self.describe(head), self.sendable(plan.checksum.0));
        let whole = algorithm.is_some() && plan.checksum.1 == ChecksumKind::FullObject;
        let request = self
            .bucket
            .client
            .create_multipart_upload()
            .bucket(&self.bucket.name)
            .key(&self.key)
            .set_content_encoding(encoding)
            .set_checksum_algorithm(algorithm.map(name))
            .set_checksum_type(whole.then_some(ChecksumType::FullObject));
        let created = request.customize().interceptor(headers).send().await.map_err(write_error)?;
        Ok((SdkUpload { id: created.upload_id.unwrap_or_default(), algorithm }, Vec::new()))
    }

    async fn put_part(&self, upload: &SdkUpload, number: u16, body: Intake) -> Result<StoredPart, StoreError> {
        let size = body.len;
        let request = self
            .bucket
            .client
            .upload_part()
            .bucket(&self.bucket.name)
            .key(&self.key)
            .upload_id(&upload.id)
            .part_number(number.into())
            .content_length(size as i64)
            .set_checksum_algorithm(upload.algorithm.map(name));
        let send = |body| async move {
            request.body(body).customize().config_override(limits(size)).send().await.map_err(write_error)
        };
        let (sent, received) = self.upload(body, send).await?;
        let etag = sent.e_tag.unwrap_or_default().trim_matches('"').to_owned();
        Ok(StoredPart { number, size, etag, checksum: Some(received.checksum) })
    }

    async fn complete_upload(
        &self,
        upload: &SdkUpload,
        _: &ObjectHead,
        parts: Vec<StoredPart>,
        _: Option<Checksum>,
    ) -> Result<(), StoreError> {
        let completed = |StoredPart { number, etag, checksum, .. }| {
            let part = CompletedPart::builder().part_number(number.into()).e_tag(format!("\"{etag}\""));
            let value = checksum.map(|checksum| checksum.value);
            match upload.algorithm {
                Some(ChecksumAlgorithm::Crc32) => part.set_checksum_crc32(value),
                Some(ChecksumAlgorithm::Crc32c) => part.set_checksum_crc32_c(value),
                Some(ChecksumAlgorithm::Crc64Nvme) => part.set_checksum_crc64_nvme(value),
                Some(ChecksumAlgorithm::Sha1) => part.set_checksum_sha1(value),
                Some(ChecksumAlgorithm::Sha256) => part.set_checksum_sha256(value),
                Some(_) | None => part,
            }
            .build()
        };
        let parts = CompletedMultipartUpload::builder().set_parts(Some(parts.into_iter().map(completed).collect()));
        let request = self
            .bucket
            .client
            .complete_multipart_upload()
            .bucket(&self.bucket.name)
            .key(&self.key)
            .upload_id(&upload.id)
            .multipart_upload(parts.build())
            .set_if_none_match(self.conditions.0.clone())
            .set_if_match(self.conditions.1.clone());
        request.send().await.map(drop).map_err(write_error)
    }

    async fn abort_upload(&self, upload: &SdkUpload) -> Result<(), StoreError> {
        let request = self.bucket.client.abort_multipart_upload().bucket(&self.bucket.name).key(&self.key);
        request.upload_id(&upload.id).send().await.map(drop).map_err(write_error)
    }
}

/// A stream as the SDK requires it: `Sync`, and of known size.
struct SizedBody {
    bytes: Mutex<ByteStream>,
    left: u64,
}

impl http_body::Body for SizedBody {
    type Data = Bytes;
    type Error = CallError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, CallError>>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        let chunk = ready!(self.bytes.get_mut().poll_next_unpin(cx)).unwrap_or(Err(CallError::Aborted));
        self.left = chunk.as_ref().map_or(0, |chunk| self.left.saturating_sub(chunk.len() as u64));
        Poll::Ready(Some(chunk.map(Frame::data)))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
