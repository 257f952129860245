//! Stores a copy in a remote bucket, with requests that every S3 store understands.
//!
//! No checksum header or trailer is sent, because several stores reject them. Data is verified here before its last
//! bytes leave, and the returned ETag is compared with it. Object Lock requires a digest, which is `Content-MD5`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use holdfast_gateway_protocol::body::{Intake, ReceivedBody};
use holdfast_gateway_protocol::checksum;
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::xml::{child_text, shape, stored};
use holdfast_wire::object::Checksum;
use http::response::Parts;
use http::{HeaderName, HeaderValue, Method, header};
use parking_lot::Mutex;
use s3s::dto::{CompletedMultipartUpload, CompletedPart, ETag};
use s3s::{S3ErrorCode, S3Result, s3_error};

use super::amend::{exchange, retention_text};
use super::description::ObjectDescription;
use super::exchange::RequestPayload;
use super::request::OutgoingRequest;
use super::response;
use super::shared::{LONG_RESPONSE_TIMEOUT, RESPONSE_TIMEOUT};
use super::store::RemoteStore;
use super::upload::{BUFFERED_MAX, put_plain};
use crate::{
    ByteRange, ObjectHead, ObjectSink, ObjectStore, PartPlan, RemoteError, RemoteRequestError, ServerEncryption,
    StoreError, StoredPart, request_headers, transfer,
};

/// Writes an object under its own key.
#[derive(Clone, Copy)]
pub struct RemoteSink<'a> {
    pub store: &'a RemoteStore,
    /// The bucket's name on the remote.
    pub bucket: &'a str,
    /// Whether the write has the condition `If-None-Match: *`.
    pub only_if_absent: bool,
    /// If this is set, a body that is too large to buffer is first read from here to compute its `Content-MD5`.
    pub digest_from: Option<&'a dyn ObjectStore>,
}

pub struct RemoteSinkUpload {
    id: String,
    head: ObjectHead,
    /// Where each part is in the object.
    ranges: BTreeMap<u16, ByteRange>,
    /// The remote's ETags of the parts, which need not be MD5 digests.
    etags: Mutex<BTreeMap<u16, String>>,
}

impl RemoteSink<'_> {
    /// Whether the remote may have rejected a write for lack of a `Content-MD5`, as it does if its bucket has a
    /// default retention.
    pub fn may_need_digest(error: &StoreError) -> bool {
        let StoreError::Remote(RemoteRequestError::Rejected(error)) = error else { return false };
        *error.code() == S3ErrorCode::InvalidRequest || error.code().as_str() == "MissingContentMD5"
    }

    /// Whether the remote applies SSE-KMS. Some stores ignore the header and would store `head` unencrypted. The probe
    /// is an upload that is aborted, so it leaves no version and sends none of the object's data.
    pub async fn applies_kms(&self, head: &ObjectHead) -> Result<bool, StoreError> {
        if self.store.applies_kms() {
            return Ok(true);
        }
        let confirms = |response: &Parts| ObjectDescription(&response.headers).encryption() == ServerEncryption::Kms;
        let (created, id) = self.begin(head).await?;
        let request = |method| OutgoingRequest::new(method, self.bucket, &head.key).with("uploadId", &id);
        let confirmed = match confirms(&created) {
            true => Ok(true),
            // MinIO reports the encryption only for parts.
            false => {
                let byte = stream::iter([Ok(Bytes::from_static(b"0"))]).boxed();
                let body = Intake::of_source(byte, 1, ChecksumClaim::NONE);
                let sent = put_plain(self.store, request(Method::PUT).with("partNumber", "1"), body).await;
                sent.map(|(response, _)| confirms(&response))
            }
        };
        if let Err(error) = exchange(self.store, request(Method::DELETE), String::new(), RESPONSE_TIMEOUT).await {
            tracing::warn!(key = head.key, %error, "failed to abort the upload that probed for SSE-KMS; it stays open");
        }
        if matches!(confirmed, Ok(true)) {
            self.store.note_applies_kms();
        }
        confirmed
    }

    /// Creates a multipart upload, and returns the response and the upload's ID.
    async fn begin(&self, head: &ObjectHead) -> Result<(Parts, String), StoreError> {
        let request = self.create(Method::POST, head)?.with("uploads", "");
        let response = self.store.send(&request, RequestPayload::Whole(Bytes::new()), RESPONSE_TIMEOUT).await?;
        let (response, document) = response.document().await?;
        let id = result(&document, "InitiateMultipartUploadResult", "UploadId")?;
        Ok((response, id.ok_or(RemoteError::invalid_response("the upload has no ID"))?))
    }

    /// Builds the request that creates an object with all of its attributes.
    fn create(&self, method: Method, head: &ObjectHead) -> S3Result<OutgoingRequest> {
        let mut request = OutgoingRequest::new(method, self.bucket, &head.key);
        for (name, value) in object_headers(head) {
            match (HeaderName::try_from(&name), HeaderValue::try_from(value)) {
                (Ok(name), Ok(value)) => request.headers.insert(name, value),
                _ => return Err(s3_error!(InvalidArgument, "{name} cannot be sent to a remote store")),
            };
        }
        Ok(request)
    }

    fn conditional(&self, request: OutgoingRequest) -> OutgoingRequest {
        match self.only_if_absent {
            true => request.header(header::IF_NONE_MATCH, HeaderValue::from_static("*")),
            false => request,
        }
    }

    fn continuing(&self, method: Method, upload: &RemoteSinkUpload) -> OutgoingRequest {
        OutgoingRequest::new(method, self.bucket, &upload.head.key).with("uploadId", &upload.id)
    }

    /// Uploads `body`, which is this range of `head`.
    async fn upload(
        &self,
        mut request: OutgoingRequest,
        (head, range): (&ObjectHead, ByteRange),
        mut body: Intake,
    ) -> Result<(Parts, ReceivedBody), StoreError> {
        if let Some(source) = self.digest_from.filter(|_| body.len > BUFFERED_MAX) {
            let (algorithm, md5) = (body.claim.algorithm(), body.digest().await?.etag);
            request = request.with_md5(&hex::decode(md5).unwrap_or_default());
            body = transfer::read(source, head, range, Some(algorithm)).await?;
        }
        put_plain(self.store, request, body).await
    }
}

#[async_trait]
impl ObjectSink for RemoteSink<'_> {
    const RESUMABLE: bool = false;
    const MAY_BE_DISTANT: bool = true;

    type Upload = RemoteSinkUpload;
    type Stored = ();

    async fn put(&self, head: &ObjectHead, body: Intake) -> Result<(), StoreError> {
        let request = self.conditional(self.create(Method::PUT, head)?);
        self.upload(request, (head, head.whole()), body).await.map(drop)
    }

    async fn create_upload(
        &self,
        head: &ObjectHead,
        plan: &PartPlan,
    ) -> Result<(RemoteSinkUpload, Vec<StoredPart>), StoreError> {
        let (_, id) = self.begin(head).await?;
        let (mut ranges, mut first) = (BTreeMap::new(), 0);
        for &(number, len) in &plan.parts {
            ranges.insert(number, ByteRange { first, len });
            first += len;
        }
        Ok((RemoteSinkUpload { id, head: head.clone(), ranges, etags: Mutex::default() }, Vec::new()))
    }

    async fn put_part(&self, upload: &RemoteSinkUpload, number: u16, body: Intake) -> Result<StoredPart, StoreError> {
        let request = self.continuing(Method::PUT, upload).with("partNumber", &number.to_string());
        let (response, sent) = self.upload(request, (&upload.head, upload.ranges[&number]), body).await?;
        upload.etags.lock().insert(number, ObjectDescription(&response.headers).etag());
        Ok(StoredPart { number, size: sent.len, etag: sent.etag, checksum: Some(sent.checksum) })
    }

    async fn complete_upload(
        &self,
        upload: &RemoteSinkUpload,
        _: &ObjectHead,
        _: Vec<StoredPart>,
        _: Option<Checksum>,
    ) -> Result<(), StoreError> {
        let etags = std::mem::take(&mut *upload.etags.lock());
        let parts = etags.into_iter().map(|(number, etag)| CompletedPart {
            part_number: Some(number.into()),
            e_tag: Some(ETag::Strong(etag)),
            ..Default::default()
        });
        let document = stored::write(&CompletedMultipartUpload { parts: Some(parts.collect()) })?;
        let request = self.conditional(self.continuing(Method::POST, upload));
        let completed = exchange(self.store, request, document, LONG_RESPONSE_TIMEOUT).await?;
        result(&completed, "CompleteMultipartUploadResult", "ETag")?;
        Ok(())
    }

    async fn abort_upload(&self, upload: &RemoteSinkUpload) -> Result<(), StoreError> {
        exchange(self.store, self.continuing(Method::DELETE, upload), String::new(), RESPONSE_TIMEOUT).await.map(drop)
    }
}

/// The header value for user metadata. Anything but printable ASCII needs the encoding of RFC 2047.
pub fn metadata_value(text: &str) -> String {
    match text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        true => text.to_owned(),
        false => format!("=?UTF-8?B?{}?=", checksum::encode(text.as_bytes())),
    }
}

/// The headers that set an object's attributes, locks and encryption.
fn object_headers(head: &ObjectHead) -> Vec<(String, String)> {
    let mut attributes = head.attributes();
    for (_, value) in &mut attributes.metadata {
        *value = metadata_value(value);
    }
    let (mode, until) = attributes.lock.retention.map(retention_text).unzip();
    let protection = [
        ("x-amz-object-lock-mode", mode),
        ("x-amz-object-lock-retain-until-date", until.as_deref()),
        ("x-amz-object-lock-legal-hold", attributes.lock.is_held().then_some("ON")),
    ];
    let mut headers = request_headers(&attributes);
    headers.extend(protection.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))));
    headers.extend(head.encryption_headers());
    headers
}

/// Checks that a response is the document `root`, and returns the text of its element `child`. A store can report an
/// error with the status 200.
fn result(body: &[u8], root: &str, child: &str) -> Result<Option<String>, RemoteRequestError> {
    let unexpected = || RemoteError::invalid_response(format!("the document is not a {root}"));
    let text = std::str::from_utf8(body).map_err(|_| unexpected())?;
    let document = shape::response(text.trim_start()).ok_or_else(unexpected)?;
    let element = document.root_element();
    match element.tag_name().name() {
        "Error" => Err(response::within(child_text(element, "Code").unwrap_or("InternalError"))),
        name if name == root => Ok(child_text(element, child).map(str::to_owned)),
        _ => Err(unexpected().into()),
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::lock::{LockMode, ObjectLock, Retention};

    use super::*;

    #[test]
    fn only_the_complete_result_document_is_a_success() {
        let read = |body: &str| result(body.as_bytes(), "Done", "ETag").map_err(|error| error.to_string());
        assert_eq!(read(" \n<?xml version=\"1.0\"?><Done><ETag>e</ETag></Done>"), Ok(Some("e".to_owned())));
        assert!(read("<Error><Code>InvalidPart</Code></Error>").unwrap_err().contains("InvalidPart"));
        for other in ["", "  ", "<Done><ETag>e</ETag>", "<html></html>"] {
            assert!(read(other).is_err(), "{other}");
        }
    }

    #[test]
    fn locks_encryption_and_any_metadata_become_headers() {
        let mut head = ObjectHead { encryption: ServerEncryption::Managed, ..ObjectHead::default() };
        let retention = Some(Retention { mode: LockMode::Compliance, until_ms: 1_893_456_000_250 });
        head.object.detail.lock = ObjectLock { retention, legal_hold: Some(false) };
        head.object.detail.metadata = vec![("a".to_owned(), "ü\n".to_owned())];
        let lines: Vec<_> = object_headers(&head).iter().map(|(name, value)| format!("{name}: {value}")).collect();
        let expected = [
            "x-amz-meta-a: =?UTF-8?B?w7wK?=",
            "x-amz-object-lock-mode: COMPLIANCE",
            "x-amz-object-lock-retain-until-date: 2030-01-01T00:00:00.25Z",
            "x-amz-server-side-encryption: AES256",
        ];
        assert_eq!(lines, expected);
    }
}
