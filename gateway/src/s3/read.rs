//! Reads an object's metadata and bytes for a response, and builds the error if it cannot be read.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_cluster::router::{FetchedObject, RequestModes, RouteError};
use holdfast_gateway_protocol::error::{of_route, slow_down};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::{ReadCondition, ReadRefusal};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{ObjectKey, Seq, VersionId};
use holdfast_wire::object::{Object, SystemHeaders};
use holdfast_wire::request::{GetObject, NotRead, ObjectPin, RangeSpec};
use http::{HeaderMap, HeaderValue, header};
use http_body::{Frame, SizeHint};
use s3s::{S3Error, S3Result};

use super::S3Service;
use super::condition::IfRange;
use super::request::{key, modes};
use crate::call::{Call, DecisionSubject, ObjectFingerprint};

/// Checks that this is the object whose ACL authorized the request. If it was replaced in the meantime, the client is
/// told to retry.
pub fn as_authorized(extensions: &http::Extensions, object: &Object) -> S3Result<()> {
    Call::of(extensions).map_or(Ok(()), |call| authorized_for(call, object))
}

/// Like [`as_authorized`], given the request's [`Call`]. An object in a remote store has no sequence number, so its
/// ETag is compared.
pub fn authorized_for(call: &Call, object: &Object) -> S3Result<()> {
    match call.based_on() {
        Some(DecisionSubject(Some(ObjectFingerprint::Etag(etag)), _))
            if object.summary.seq == Seq::default() && etag.trim_matches('"') == object.summary.etag =>
        {
            Ok(())
        }
        Some(DecisionSubject(basis, _)) if basis != Some(ObjectFingerprint::Write(object.summary.seq)) => {
            Err(slow_down())
        }
        _ => Ok(()),
    }
}

/// The object whose tags authorized a write, if any did. The shard refuses the write if that object has changed.
pub fn pin(extensions: &http::Extensions, key: &ObjectKey, version: Option<VersionId>) -> S3Result<Option<ObjectPin>> {
    let Some(DecisionSubject(basis, Some(tags))) = Call::of(extensions).and_then(|call| call.based_on()) else {
        return Ok(None);
    };
    let seq = match basis {
        Some(ObjectFingerprint::Write(seq)) => Some(seq),
        // The bucket was remote when the request was authorized.
        Some(ObjectFingerprint::Etag(_)) => return Err(slow_down()),
        None => None,
    };
    Ok(Some(ObjectPin { key: key.clone(), version, seq, tags }))
}

/// The reason why an object was not read.
pub struct ObjectReadError {
    error: RouteError,
    /// For 304 Not Modified: the caching headers that a 200 response would carry. RFC 9110 §15.4.5.
    caches: Box<SystemHeaders>,
}

impl From<RouteError> for ObjectReadError {
    fn from(error: RouteError) -> Self {
        Self { error, caches: Box::default() }
    }
}

impl ObjectReadError {
    /// Builds the S3 error, applying the client's overrides to the caching headers.
    pub fn told(self, overrides: &HeaderMap) -> S3Error {
        let SystemHeaders { cache_control, expires, .. } = *self.caches;
        let mut error = of_route(self.error);
        let mut headers = error.headers().cloned().unwrap_or_default();
        for (name, value) in [(header::CACHE_CONTROL, cache_control), (header::EXPIRES, expires)] {
            let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) else { continue };
            headers.insert(&name, overrides.get(&name).cloned().unwrap_or(value));
        }
        if !headers.is_empty() {
            error.set_headers(headers);
        }
        error
    }
}

impl S3Service {
    /// Reads an object and returns the range that was read. If `If-Range` does not match, the whole object is read.
    pub(super) async fn read(
        &self,
        headers: &HeaderMap,
        bucket: &Arc<Bucket>,
        modes: RequestModes,
        get: GetObject,
    ) -> Result<(RangeSpec, FetchedObject), ObjectReadError> {
        let record =
            || GetObject { head: true, range: RangeSpec::All, condition: ReadCondition::default(), ..get.clone() };
        // Only a conditional read can be answered with 304.
        let unmodified = (get.condition != ReadCondition::default()).then(record);
        let ranged = matches!(get.range, RangeSpec::FromTo { .. } | RangeSpec::From(_) | RangeSpec::Suffix(_));
        let part_of = if ranged { IfRange::of(headers) } else { None };
        let (range, got) = match part_of {
            None => (get.range, self.stores.local.get(bucket, modes, get).await),
            Some(part_of) => {
                let summary = Box::pin(self.router.get_excerpt(bucket, modes, record())).await?.object.summary;
                let matching = part_of.is(&summary).then_some(summary.seq);
                Box::pin(self.read_if_range(bucket, modes, get, matching)).await
            }
        };
        match got {
            Ok(got) => Ok((range, got)),
            Err(error) => {
                let mut unread = ObjectReadError::from(error);
                if let RouteError::NotRead(NotRead::Condition { refusal: ReadRefusal::NotModified, summary }) =
                    &unread.error
                    && let Some(record) = unmodified
                {
                    let same = GetObject { seq: Some(summary.seq), ..record };
                    // If the object was replaced in the meantime, the caching headers are omitted.
                    unread.caches = Box::pin(self.router.get_excerpt(bucket, modes, same))
                        .await
                        .map(|got| Box::new(got.object.detail.headers))
                        .unwrap_or_default();
                }
                Err(unread)
            }
        }
    }

    /// Reads the range from the write that matched `If-Range`, or else the whole object.
    async fn read_if_range(
        &self,
        bucket: &Arc<Bucket>,
        modes: RequestModes,
        get: GetObject,
        matching: Option<Seq>,
    ) -> (RangeSpec, Result<FetchedObject, RouteError>) {
        if matching.is_some() {
            let this = GetObject { seq: matching, ..get.clone() };
            match self.stores.local.get(bucket, modes, this).await {
                // The object was replaced between the two reads.
                Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::NoSuchKey)) => {}
                got => return (get.range, got),
            }
        }
        let whole = GetObject { range: RangeSpec::All, ..get };
        (RangeSpec::All, self.stores.local.get(bucket, modes, whole).await)
    }

    /// Reads only an object's metadata.
    pub(super) async fn record(
        &self,
        headers: &HeaderMap,
        bucket: &str,
        expected_owner: Option<&str>,
        name: String,
        version: Option<VersionId>,
    ) -> S3Result<(Arc<Bucket>, Object)> {
        let modes = modes(headers)?;
        let key = key(name)?;
        let bucket = self.bucket(bucket, expected_owner).await?;
        let get = GetObject::record(bucket.id, key, version);
        let object = self.router.get_excerpt(&bucket, modes, get).await.map_err(of_route)?.object;
        Ok((bucket, object))
    }
}

/// A response body that yields exactly the announced number of bytes, or an error that aborts the connection.
pub struct ObjectBody {
    pub bytes: BoxStream<'static, Result<Bytes, CallError>>,
    /// The number of bytes still to send.
    pub left: u64,
}

impl http_body::Body for ObjectBody {
    type Data = Bytes;
    type Error = CallError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, CallError>>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(match ready!(self.bytes.poll_next_unpin(cx)) {
            Some(Ok(chunk)) if chunk.len() as u64 <= self.left => {
                self.left -= chunk.len() as u64;
                Ok(Frame::data(chunk))
            }
            Some(Err(error)) => Err(error),
            Some(Ok(_)) | None => Err(CallError::Aborted),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn a_body_is_whole_or_an_error() {
        let body = |chunks: Vec<Result<&'static [u8], CallError>>| ObjectBody {
            bytes: futures::stream::iter(chunks.into_iter().map(|chunk| chunk.map(Bytes::from_static))).boxed(),
            left: 4,
        };
        assert_eq!(body(vec![Ok(b"ab"), Ok(b"cd")]).collect().await.unwrap().to_bytes(), "abcd");
        assert!(body(vec![Ok(b"ab")]).collect().await.is_err());
        assert!(body(vec![Ok(b"abcde")]).collect().await.is_err());
        assert!(body(vec![Ok(b"ab"), Err(CallError::Overloaded)]).collect().await.is_err());
    }
}
