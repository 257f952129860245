//! A remote bucket behind the traits of the object layer.

use std::sync::Arc;

use async_trait::async_trait;
use holdfast_gateway_protocol::xml::{child_text, shape};
use holdfast_wire::lock::ObjectLock;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use roxmltree::Node;
use s3s::S3ErrorCode;

use super::description::ObjectDescription;
use super::download;
use super::history::Lister;
use super::request::OutgoingRequest;
use super::store::RemoteStore;
use crate::{ByteRange, ByteStream, ObjectHead, ObjectStore, PartSize, RemoteError, RemoteRequestError, StoreError};

pub struct RemoteObjects {
    pub store: Arc<RemoteStore>,
    /// The bucket's name on the remote.
    pub bucket: String,
    /// The SSE-C headers for the objects that are read.
    pub customer: HeaderMap,
    /// Whether a lookup fails if the access key may not see the object's locks.
    pub needs_locks: bool,
}

impl RemoteObjects {
    pub fn new(store: Arc<RemoteStore>, bucket: String) -> Self {
        Self { store, bucket, customer: HeaderMap::new(), needs_locks: false }
    }

    fn request(&self, method: Method, key: &str, version: Option<&str>) -> OutgoingRequest {
        let request =
            OutgoingRequest { headers: self.customer.clone(), ..OutgoingRequest::new(method, &self.bucket, key) };
        version.into_iter().fold(request, |request, id| request.with("versionId", id))
    }

    fn subresource(&self, key: &str, version: Option<&str>, name: &str) -> OutgoingRequest {
        OutgoingRequest { headers: HeaderMap::new(), ..self.request(Method::GET, key, version) }.with(name, "")
    }

    /// Describes the current object with one request, and therefore without its tags; `None` if there is none.
    pub async fn current(&self, key: &str) -> Result<Option<ObjectHead>, RemoteRequestError> {
        match self.store.read_object(&self.request(Method::HEAD, key, None)).await {
            Err(error) if error.has_code(&S3ErrorCode::NoSuchKey) => Ok(None),
            response => Ok(Some(ObjectDescription(&response?.head.headers).head(key, None)?)),
        }
    }

    /// Reads an object's tags. Their count in its headers is shown only to some access keys.
    pub async fn tags(&self, key: &str, version: Option<&str>) -> Result<Vec<(String, String)>, RemoteRequestError> {
        match self.store.text(&self.subresource(key, version, "tagging")).await {
            Err(error) if error.has_code(&S3ErrorCode::NotImplemented) => Ok(Vec::new()),
            document => Ok(parse_tags(&document?).ok_or(RemoteError::invalid_response("the tags cannot be parsed"))?),
        }
    }

    /// Fails if the headers have shown no more than `shown` because the access key may not see the locks.
    async fn check_locks(&self, head: &ObjectHead) -> Result<(), RemoteRequestError> {
        let ObjectLock { retention, legal_hold } = head.object.detail.lock;
        let absent = [retention.is_none().then_some("retention"), legal_hold.is_none().then_some("legal-hold")];
        for name in absent.into_iter().flatten().filter(|_| self.needs_locks) {
            match self.store.read(&self.subresource(&head.key, head.version.as_deref(), name)).await {
                Err(RemoteRequestError::Rejected(error)) if *error.code() != S3ErrorCode::AccessDenied => {}
                response => drop(response?),
            }
        }
        Ok(())
    }

    /// Sends a HEAD or a GET for a whole object.
    async fn look_up(
        &self,
        method: Method,
        key: &str,
        version: Option<&str>,
    ) -> Result<(ObjectHead, Option<ByteStream>), StoreError> {
        self.store.check_key(&self.bucket, key).await?;
        let mode = HeaderName::from_static("x-amz-checksum-mode");
        let request = self.request(method.clone(), key, version).header(mode, HeaderValue::from_static("ENABLED"));
        let response = self.store.read_object(&request).await?;
        let range = download::range_of(&response.head, false)?;
        let mut head = ObjectDescription(&response.head.headers).head(key, version)?;
        let bytes = (method == Method::GET)
            .then(|| download::stream(self.store.clone(), self.request(Method::GET, key, version), response, range));
        head.object.detail.tags = self.tags(key, version).await?;
        self.check_locks(&head).await?;
        Ok((head, bytes))
    }
}

#[async_trait]
impl ObjectStore for RemoteObjects {
    async fn head(&self, key: &str, version: Option<&str>) -> Result<ObjectHead, StoreError> {
        let lister = Lister { store: self.store.clone(), bucket: self.bucket.clone(), versions: true };
        let version = match version {
            Some(id) => Some(lister.source_id(key, id).await?),
            None => None,
        };
        Ok(self.look_up(Method::HEAD, key, version.as_deref()).await?.0)
    }

    async fn open(&self, key: &str, version: Option<&str>) -> Result<(ObjectHead, Option<ByteStream>), StoreError> {
        self.look_up(Method::GET, key, version).await
    }

    async fn get(&self, head: &ObjectHead, range: ByteRange) -> Result<ByteStream, StoreError> {
        let etag = HeaderValue::try_from(format!("\"{}\"", head.object.summary.etag));
        let etag = etag.map_err(|_| RemoteError::invalid_response("the ETag is malformed"))?;
        let request = self.request(Method::GET, &head.key, head.version.as_deref());
        match download::part(self.store.clone(), request, etag, range).await {
            Err(error) if matches!(error.status(), Some(404 | 412)) => Err(StoreError::Replaced),
            bytes => Ok(bytes?),
        }
    }

    async fn part_size(&self, head: &ObjectHead, number: u16) -> Result<PartSize, StoreError> {
        let request = self.request(Method::HEAD, &head.key, head.version.as_deref());
        match self.store.read(&request.with("partNumber", &number.to_string())).await {
            Ok(response) => {
                let partial = response.head.status == StatusCode::PARTIAL_CONTENT;
                Ok(ObjectDescription(&response.head.headers).part_size(head, partial))
            }
            Err(error) if error.status() == Some(416) || error.has_code(&S3ErrorCode::InvalidPart) => {
                Ok(PartSize::Missing)
            }
            Err(RemoteRequestError::Rejected(_)) => Ok(PartSize::Unknown),
            Err(error) => Err(error.into()),
        }
    }
}

/// Parses a `Tagging` document.
pub fn parse_tags(document: &str) -> Option<Vec<(String, String)>> {
    let parsed = shape::response(document)?;
    let root = parsed.root_element();
    let text = |tag: Node<'_, '_>, name: &str| child_text(tag, name).unwrap_or_default().to_owned();
    let tags = root.descendants().filter(|node| node.tag_name().name() == "Tag");
    (root.tag_name().name() == "Tagging").then(|| tags.map(|tag| (text(tag, "Key"), text(tag, "Value"))).collect())
}
