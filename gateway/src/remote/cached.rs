//! Objects of other stores whose bytes may be in the [cache](crate::cache). The store tells at every request what the object is now, by a HEAD: that
//! an ETag is still the same would not say what else has changed.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::BoxStream;
use holdfast_wire::error::CallError;
use holdfast_wire::request::RangeSpec;
use http::response::Parts;
use http::{HeaderValue, Method, StatusCode, header};
use s3s::dto::Range;

use super::download::{self, ResponseRange};
use super::error::RemoteError;
use super::request::OutgoingRequest;
use super::store::{RemoteRequestError, RemoteStore};
use crate::cache::{BodyCache, BodyIdentity, CacheKey, CacheableBody};
use crate::s3::get::range_spec;

const CUSTOMERS_KEY: &str = "x-amz-server-side-encryption-customer-algorithm";

/// Bytes, or why there are no more.
type RemoteChunkResult = BoxStream<'static, Result<Bytes, CallError>>;

/// A GET whose bytes may be in the cache.
pub struct CacheableGet {
    cache: Arc<BodyCache>,
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    range: RangeSpec,
    place: CacheKey,
}

impl CacheableGet {
    /// `None`: there is no cache, a HEAD would not answer the same, or nobody else may have the bytes.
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

    /// The head of the store's answer, with bytes of the cache and how many they are, if it has any. `None`: the store must be asked for all of it.
    pub async fn answer(&self) -> Result<Option<(Parts, Option<(RemoteChunkResult, u64)>)>, RemoteError> {
        let Some(found) = self.cache.look(self.place, self.range).await else { return Ok(None) };
        let outgoing = OutgoingRequest { method: Method::HEAD, ..self.outgoing.clone() };
        let head = match self.store.read(&outgoing).await {
            Ok(answer) => answer.head,
            Err(RemoteRequestError::Trouble(trouble)) => return Err(trouble),
            // The error of a GET has words.
            Err(RemoteRequestError::Said(_)) => return Ok(None),
        };
        if head.status == StatusCode::NOT_MODIFIED {
            return Ok(Some((head, None)));
        }
        let ranged = self.range != RangeSpec::All;
        // Whoever says little in answer to a HEAD, or ignores its range, may do better with a GET.
        let Ok(span) = ResponseRange::of(&head, ranged) else { return Ok(None) };
        let heeded = ranged == (head.status == StatusCode::PARTIAL_CONTENT);
        if !heeded || self.object(&head, span) != Some(found.body()) {
            return Ok(None);
        }
        let etag = head.headers.get(header::ETAG).cloned().unwrap_or(HeaderValue::from_static(""));
        let (store, outgoing) = (self.store.clone(), self.outgoing.clone());
        let rest = move |first, len| download::part(store, outgoing, etag, ResponseRange { first, len }).boxed();
        let bytes = self.cache.serve(found, (span.first, span.len), Box::new(rest));
        Ok(Some((head, Some((bytes, span.len)))))
    }

    /// The body of the object that an answer describes, if nothing else can be meant by that.
    pub fn object(&self, head: &Parts, span: ResponseRange) -> Option<CacheableBody> {
        let value = |name: header::HeaderName| head.headers.get(name).map(HeaderValue::as_bytes);
        let etag = value(header::ETAG).filter(|etag| !etag.starts_with(b"W/"))?;
        if head.headers.contains_key(CUSTOMERS_KEY) {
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

    /// Keeps the bytes of an answer as they pass.
    pub fn keep(self, body: CacheableBody, span: ResponseRange, bytes: RemoteChunkResult) -> RemoteChunkResult {
        self.cache.keep((self.place, body.len), body, span.first, bytes)
    }
}
