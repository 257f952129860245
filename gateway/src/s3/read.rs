//! Reading an object for an answer: its record, its bytes, and what is said of one that is not read.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use holdfast_cluster::router::{Got, Modes, RouteError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::condition::{ReadCondition, ReadRefusal};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{Seq, VersionId};
use holdfast_wire::object::{Headers, Object};
use holdfast_wire::request::{GetObject, NotRead, RangeSpec};
use http::{HeaderMap, HeaderValue, header};
use http_body::{Frame, SizeHint};
use s3s::{S3Error, S3Result};

use super::S3Service;
use super::condition::IfRange;
use super::request::{key, modes};
use crate::call::{BasedOn, Basis, Call};
use crate::error::{of_route, slow_down};

/// Whether an object is the one whose access control list let the request in. Otherwise it was replaced meanwhile, and the
/// client is to ask again.
pub fn as_authorized(extensions: &http::Extensions, object: &Object) -> S3Result<()> {
    Call::of(extensions).map_or(Ok(()), |call| authorized_for(call, object))
}

/// The same by the request's record. An object of another store has no number.
pub fn authorized_for(call: &Call, object: &Object) -> S3Result<()> {
    match call.based_on() {
        Some(BasedOn(Some(Basis::Etag(etag))))
            if object.summary.seq == Seq::default() && etag.trim_matches('"') == object.summary.etag =>
        {
            Ok(())
        }
        Some(BasedOn(basis)) if basis != Some(Basis::Write(object.summary.seq)) => Err(slow_down()),
        _ => Ok(()),
    }
}

/// Why an object is not read.
pub struct Unread {
    error: RouteError,
    /// Of one that was not modified: what the answer with its bytes would say to caches. RFC 9110 §15.4.5.
    caches: Box<Headers>,
}

impl From<RouteError> for Unread {
    fn from(error: RouteError) -> Self {
        Self { error, caches: Box::default() }
    }
}

impl Unread {
    /// The error for the client, who may have chosen what caches are told.
    pub fn told(self, overrides: &HeaderMap) -> S3Error {
        let Headers { cache_control, expires, .. } = *self.caches;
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
    /// Reads an object, the whole of it if it was replaced since the client got a part (`If-Range`). Says which range that was.
    pub(super) async fn read(
        &self,
        headers: &HeaderMap,
        bucket: &Bucket,
        modes: Modes,
        get: GetObject,
    ) -> Result<(RangeSpec, Got), Unread> {
        let record =
            GetObject { head: true, range: RangeSpec::All, condition: ReadCondition::default(), ..get.clone() };
        let ranged = matches!(get.range, RangeSpec::FromTo { .. } | RangeSpec::From(_) | RangeSpec::Suffix(_));
        let part_of = IfRange::of(headers).filter(|_| ranged);
        let (range, got) = match part_of {
            None => (get.range, self.router.get(bucket, modes, get).await),
            Some(part_of) => {
                let object = self.router.get(bucket, modes, record.clone()).await?.object;
                let whole = GetObject { range: RangeSpec::All, ..get.clone() };
                let this = GetObject { seq: Some(object.summary.seq), ..get };
                match part_of.is(&object.summary) {
                    true => match self.router.get(bucket, modes, this.clone()).await {
                        // Replaced meanwhile.
                        Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::NoSuchKey)) => {
                            (whole.range, self.router.get(bucket, modes, whole).await)
                        }
                        got => (this.range, got),
                    },
                    false => (whole.range, self.router.get(bucket, modes, whole).await),
                }
            }
        };
        match got {
            Ok(got) => Ok((range, got)),
            Err(error) => {
                let mut unread = Unread::from(error);
                if let RouteError::NotRead(NotRead::Condition { refusal: ReadRefusal::NotModified, summary }) =
                    &unread.error
                {
                    let same = GetObject { seq: Some(summary.seq), ..record };
                    // One that was replaced meanwhile says nothing any more.
                    unread.caches = self
                        .router
                        .get(bucket, modes, same)
                        .await
                        .map(|got| Box::new(got.object.detail.headers))
                        .unwrap_or_default();
                }
                Err(unread)
            }
        }
    }

    /// An object's record alone.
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
        let get = GetObject {
            bucket: bucket.id,
            key,
            head: true,
            range: RangeSpec::All,
            condition: Default::default(),
            version,
            seq: None,
        };
        let object = self.router.get(&bucket, modes, get).await.map_err(of_route)?.object;
        Ok((bucket, object))
    }
}

/// An object's bytes on their way out: exactly as many as announced, or an error that breaks the connection.
pub struct ObjectBody {
    /// What comes.
    pub bytes: BoxStream<'static, Result<Bytes, CallError>>,
    /// How many are still to come.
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
