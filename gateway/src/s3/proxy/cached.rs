//! Serves remote objects from the [cache](holdfast_gateway_store::cache). Every request still sends a HEAD, because headers can change
//! while the ETag stays the same.

use std::sync::Arc;

use futures::{FutureExt, TryFutureExt};
use holdfast_gateway_store::cache::{BodyCache, BodyIdentity, CacheKey, CacheableBody};
use holdfast_gateway_store::remote::description::ObjectDescription;
use holdfast_gateway_store::remote::request::OutgoingRequest;
use holdfast_gateway_store::remote::{RemoteStore, download};
use holdfast_gateway_store::{ByteRange, ByteStream, RemoteError, RemoteRequestError, ServerEncryption};
use holdfast_wire::error::CallError;
use holdfast_wire::request::RangeSpec;
use http::response::Parts;
use http::{HeaderValue, Method, StatusCode, header};
use s3s::dto::Range;

use crate::s3::get::range_spec;

const CUSTOMERS_KEY: &str = "x-amz-server-side-encryption-customer-algorithm";

/// A GET that may be served from the cache.
pub struct CacheableGet {
    cache: Arc<BodyCache>,
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    range: RangeSpec,
    place: CacheKey,
}

impl CacheableGet {
    /// Returns `None` if there is no cache, a HEAD would give a different response, or the object uses SSE-C.
    pub fn of(cache: Option<&Arc<BodyCache>>, store: &Arc<RemoteStore>, outgoing: &OutgoingRequest) -> Option<Self> {
        let cache = cache?.clone();
        let headers = &outgoing.headers;
        let other = |(name, _): &(String, String)| name != "versionId";
        if headers.contains_key(CUSTOMERS_KEY)
            || headers.contains_key(header::IF_RANGE)
            || outgoing.query.iter().any(other)
        {
            return None;
        }
        let range = headers.get(header::RANGE).map(|range| Range::parse(range.to_str().ok()?).ok());
        let range = match range {
            None => RangeSpec::All,
            Some(range) => range_spec(Some(&range?), None).ok()?,
        };
        let place = cache.place(&(store.endpoint().host.as_str(), &outgoing.path, &outgoing.query));
        Some(Self { cache, store: store.clone(), outgoing: outgoing.clone(), range, place })
    }

    /// Returns the remote's response head, and the cached body with its length. `None` means that a GET is needed.
    pub async fn answer(&self) -> Result<Option<(Parts, Option<(ByteStream, u64)>)>, RemoteError> {
        let Some(found) = self.cache.look(self.place, self.range).await else { return Ok(None) };
        let outgoing = OutgoingRequest { method: Method::HEAD, ..self.outgoing.clone() };
        let head = match self.store.read(&outgoing).await {
            Ok(answer) => answer.head,
            Err(RemoteRequestError::Failed(failure)) => return Err(failure),
            // The error of a GET has a document.
            Err(RemoteRequestError::Rejected(_)) => return Ok(None),
        };
        if head.status == StatusCode::NOT_MODIFIED {
            return Ok(Some((head, None)));
        }
        let ranged = self.range != RangeSpec::All;
        // A store that omits headers from a HEAD or ignores its range may handle a GET correctly.
        let Ok(span) = download::range_of(&head, ranged) else { return Ok(None) };
        let heeded = ranged == (head.status == StatusCode::PARTIAL_CONTENT);
        if !heeded || self.object(&head, span) != Some(found.body()) {
            return Ok(None);
        }
        let etag = head.headers.get(header::ETAG).cloned().unwrap_or(HeaderValue::from_static(""));
        let (store, outgoing) = (self.store.clone(), self.outgoing.clone());
        let rest = move |first, len| {
            download::part(store, outgoing, etag, ByteRange { first, len }).map_err(|_| CallError::Aborted).boxed()
        };
        let bytes = self.cache.serve(found, (span.first, span.len), Box::new(rest));
        Ok(Some((head, Some((bytes, span.len)))))
    }

    /// Identifies the body that a response describes, if that is unambiguous and it may be cached.
    pub fn object(&self, head: &Parts, span: ByteRange) -> Option<CacheableBody> {
        let value = |name: header::HeaderName| head.headers.get(name).map(HeaderValue::as_bytes);
        let etag = value(header::ETAG).filter(|etag| !etag.starts_with(b"W/"))?;
        // The cache would hold plaintext, and a HEAD does not show whether the remote's KMS still allows reading it.
        if matches!(ObjectDescription(&head.headers).encryption(), ServerEncryption::Kms | ServerEncryption::Customer) {
            return None;
        }
        let len = match value(header::CONTENT_RANGE) {
            None => span.len,
            Some(range) => std::str::from_utf8(range).ok()?.rsplit_once('/')?.1.parse().ok()?,
        };
        let endpoint = &self.store.endpoint().address;
        let version = value(header::HeaderName::from_static("x-amz-version-id"));
        let modified = value(header::LAST_MODIFIED);
        Some(CacheableBody::new(
            &BodyIdentity::There { endpoint, path: &self.outgoing.path, version, etag, modified },
            len,
        ))
    }

    /// Caches a body while it is streamed.
    pub fn keep(self, body: CacheableBody, span: ByteRange, bytes: ByteStream) -> ByteStream {
        self.cache.keep((self.place, body.len), body, span.first, bytes)
    }
}
