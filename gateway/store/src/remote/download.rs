//! Streams objects from a remote. An interrupted download is resumed once if the object is unchanged. Otherwise the
//! stream ends with an error, so a truncated object is never mistaken for a complete one.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures::{StreamExt, stream};
use holdfast_gateway_protocol::limits::AdmissionPermit;
use holdfast_gateway_protocol::throughput::ThroughputMeter;
use holdfast_wire::error::CallError;
use http::response::Parts;
use http::{HeaderValue, StatusCode, header};
use http_body::Body;
use hyper::body::Incoming;

use super::exchange::RemoteResponse;
use super::request::OutgoingRequest;
use super::store::RemoteStore;
use crate::{ByteRange, ByteStream, RemoteError, RemoteRequestError};

/// Returns the range that a successful response contains. `ranged` says whether a range was requested.
pub fn range_of(head: &Parts, ranged: bool) -> Result<ByteRange, RemoteError> {
    let number = |text: &str| text.parse::<u64>().ok();
    let text = |name| head.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let len = text(header::CONTENT_LENGTH).and_then(number);
    let len = len.ok_or(RemoteError::invalid_response("the object has no length"))?;
    if !head.headers.contains_key(header::ETAG) {
        return Err(RemoteError::invalid_response("the object has no ETag"));
    }
    if head.status != StatusCode::PARTIAL_CONTENT {
        return Ok(ByteRange { first: 0, len });
    }
    let range = text(header::CONTENT_RANGE).and_then(|range| range.strip_prefix("bytes ")?.split_once('/'));
    let range = range.and_then(|(range, _)| range.split_once('-'));
    match range.and_then(|(first, last)| Some((number(first)?, number(last)?))) {
        Some((first, last)) if ranged && last >= first && last - first + 1 == len => Ok(ByteRange { first, len }),
        _ => Err(RemoteError::invalid_response("the range is not the requested one")),
    }
}

/// A download in progress.
struct RemoteDownload {
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    /// A resumed download must have the same ETag.
    etag: HeaderValue,
    range: ByteRange,
    body: Incoming,
    pace: ThroughputMeter,
    permits: [AdmissionPermit; 3],
    resumed: bool,
}

/// Streams the body of the response to `outgoing`.
pub fn stream(
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    response: RemoteResponse,
    range: ByteRange,
) -> ByteStream {
    let etag = response.head.headers.get(header::ETAG).cloned().unwrap_or(HeaderValue::from_static(""));
    let pace = pace(&store);
    let RemoteResponse { body, permits, .. } = response;
    let download = RemoteDownload { store, outgoing, etag, range, body, pace, permits, resumed: false };
    stream::unfold(Some(download), |download| async { download?.next().await }).boxed()
}

fn pace(store: &RemoteStore) -> ThroughputMeter {
    let limits = &store.shared().limits;
    ThroughputMeter::new(limits.remote_timeout, limits.min_body_rate)
}

impl RemoteDownload {
    async fn next(mut self) -> Option<(Result<Bytes, CallError>, Option<Self>)> {
        loop {
            if self.range.len == 0 {
                return None;
            }
            match self.piece().await {
                Ok(piece) if piece.len() as u64 <= self.range.len => {
                    self.range.first += piece.len() as u64;
                    self.range.len -= piece.len() as u64;
                    return Some((Ok(piece), Some(self)));
                }
                Ok(_) => {
                    self.store.report(&RemoteError::invalid_response("the object is longer than declared"));
                    return Some((Err(CallError::Aborted), None));
                }
                Err(failure) => {
                    self.store.report(&failure);
                    if self.resumed || !self.resume().await {
                        return Some((Err(CallError::Aborted), None));
                    }
                }
            }
        }
    }

    async fn piece(&mut self) -> Result<Bytes, RemoteError> {
        let Self { body, pace, .. } = self;
        poll_fn(|cx| {
            loop {
                return match Pin::new(&mut *body).poll_frame(cx) {
                    Poll::Pending if pace.is_too_slow(cx) => Poll::Ready(Err(RemoteError::Timeout)),
                    Poll::Pending => Poll::Pending,
                    Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                        Ok(data) if data.is_empty() => continue,
                        Ok(data) => {
                            pace.moved(data.len() as u64);
                            Poll::Ready(Ok(data))
                        }
                        Err(_) => continue,
                    },
                    Poll::Ready(Some(Err(error))) => Poll::Ready(Err(RemoteError::Broken(error.to_string()))),
                    Poll::Ready(None) => Poll::Ready(Err(RemoteError::Broken("an object ended early".to_owned()))),
                };
            }
        })
        .await
    }

    /// Requests the rest of the same object.
    async fn resume(&mut self) -> bool {
        self.resumed = true;
        let Ok(response) = request_range(&self.store, &self.outgoing, &self.etag, self.range).await else {
            return false;
        };
        (self.body, self.permits, self.pace) = (response.body, response.permits, pace(&self.store));
        true
    }
}

/// Streams a range of the object that `outgoing` names, if it still has this ETag.
pub async fn part(
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    etag: HeaderValue,
    range: ByteRange,
) -> Result<ByteStream, RemoteRequestError> {
    let response = request_range(&store, &outgoing, &etag, range).await?;
    Ok(stream(store, outgoing, response, range))
}

async fn request_range(
    store: &RemoteStore,
    outgoing: &OutgoingRequest,
    etag: &HeaderValue,
    range: ByteRange,
) -> Result<RemoteResponse, RemoteRequestError> {
    let ByteRange { first, len } = range;
    let mut outgoing = outgoing.clone();
    outgoing.query.retain(|(name, _)| name != "partNumber");
    let conditions = [header::IF_RANGE, header::IF_NONE_MATCH, header::IF_MODIFIED_SINCE, header::IF_UNMODIFIED_SINCE];
    conditions.iter().for_each(|name| drop(outgoing.headers.remove(name)));
    let value = HeaderValue::try_from(format!("bytes={first}-{}", first + len - 1));
    outgoing.headers.insert(header::RANGE, value.expect("digits make a header"));
    outgoing.headers.insert(header::IF_MATCH, etag.clone());
    let response = store.read_object(&outgoing).await?;
    let same = response.head.headers.get(header::ETAG) == Some(etag);
    (same && range_of(&response.head, true).ok() == Some(range))
        .then_some(response)
        .ok_or_else(|| RemoteError::invalid_response("the range is not the requested one").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_object_with_length_and_etag_is_accepted() {
        let of = |status: u16, ranged, headers: &[(&'static str, &str)]| {
            let mut response = http::Response::builder().status(status);
            for (name, value) in headers {
                response = response.header(*name, *value);
            }
            range_of(&response.body(()).unwrap().into_parts().0, ranged).ok().map(|range| (range.first, range.len))
        };
        let (etag, five) = (("etag", "\"e\""), ("content-length", "5"));
        assert_eq!(of(200, false, &[etag, five]), Some((0, 5)));
        assert_eq!(of(200, true, &[etag, five]), Some((0, 5)), "a range may be ignored");
        assert_eq!(of(200, false, &[etag]), None);
        assert_eq!(of(200, false, &[five]), None);
        assert_eq!(of(206, true, &[etag, five, ("content-range", "bytes 3-7/9")]), Some((3, 5)));
        assert_eq!(of(206, true, &[etag, five, ("content-range", "bytes 3-8/9")]), None);
        assert_eq!(of(206, true, &[etag, five]), None);
        assert_eq!(of(206, false, &[etag, five, ("content-range", "bytes 3-7/9")]), None);
    }
}
