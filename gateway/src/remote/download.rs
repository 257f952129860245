//! Objects on their way from another store to a client. One that breaks off is taken up again once, where it is still the same; otherwise the client's
//! connection breaks: it never gets a short object for a whole one.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use holdfast_wire::error::CallError;
use http::response::Parts;
use http::{HeaderValue, StatusCode, header};
use http_body::Body;
use hyper::body::Incoming;

use super::error::RemoteError;
use super::request::OutgoingRequest;
use super::store::{RemotePermits, RemoteResponse, RemoteStore};
use crate::throughput::ThroughputMeter;

/// Which bytes of an object an answer brings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseRange {
    /// The first.
    pub first: u64,
    /// How many.
    pub len: u64,
}

impl ResponseRange {
    /// What the head of a successful answer says, if it can be believed; `ranged`: whether a part was asked for.
    pub fn of(head: &Parts, ranged: bool) -> Result<Self, RemoteError> {
        let number = |text: &str| text.parse::<u64>().ok();
        let text = |name| head.headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        let len = text(header::CONTENT_LENGTH).and_then(number);
        let len = len.ok_or(RemoteError::nonsense("an object without a length"))?;
        if !head.headers.contains_key(header::ETAG) {
            return Err(RemoteError::nonsense("an object without an ETag"));
        }
        if head.status != StatusCode::PARTIAL_CONTENT {
            return Ok(Self { first: 0, len });
        }
        let range = text(header::CONTENT_RANGE).and_then(|range| range.strip_prefix("bytes ")?.split_once('/'));
        let range = range.and_then(|(range, _)| range.split_once('-'));
        match range.and_then(|(first, last)| Some((number(first)?, number(last)?))) {
            Some((first, last)) if ranged && last >= first && last - first + 1 == len => Ok(Self { first, len }),
            _ => Err(RemoteError::nonsense("a part that is not the one asked for")),
        }
    }
}

/// A body that is under way.
struct RemoteDownload {
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    /// What the parts must have in common.
    etag: HeaderValue,
    span: ResponseRange,
    body: Incoming,
    pace: ThroughputMeter,
    places: RemotePermits,
    resumed: bool,
}

/// The bytes of an answer to `outgoing`.
pub fn stream(
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    answer: RemoteResponse,
    span: ResponseRange,
) -> BoxStream<'static, Result<Bytes, CallError>> {
    let etag = answer.head.headers.get(header::ETAG).cloned().unwrap_or(HeaderValue::from_static(""));
    let pace = pace(&store);
    let RemoteResponse { body, places, .. } = answer;
    let passing = RemoteDownload { store, outgoing, etag, span, body, pace, places, resumed: false };
    stream::unfold(Some(passing), |passing| async { passing?.next().await }).boxed()
}

fn pace(store: &RemoteStore) -> ThroughputMeter {
    let limits = store.common().limits();
    ThroughputMeter::new(limits.remote_timeout, limits.min_body_rate)
}

impl RemoteDownload {
    async fn next(mut self) -> Option<(Result<Bytes, CallError>, Option<Self>)> {
        loop {
            if self.span.len == 0 {
                return None;
            }
            match self.piece().await {
                Ok(piece) if piece.len() as u64 <= self.span.len => {
                    self.span.first += piece.len() as u64;
                    self.span.len -= piece.len() as u64;
                    return Some((Ok(piece), Some(self)));
                }
                Ok(_) => {
                    self.store.complain(&RemoteError::nonsense("an object longer than announced"));
                    return Some((Err(CallError::Aborted), None));
                }
                Err(trouble) => {
                    self.store.complain(&trouble);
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
                    Poll::Pending if pace.is_too_slow(cx) => Poll::Ready(Err(RemoteError::Slow)),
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

    /// Asks for the rest, of the same object.
    async fn resume(&mut self) -> bool {
        self.resumed = true;
        let Some(answer) = ask_part(&self.store, &self.outgoing, &self.etag, self.span).await else { return false };
        (self.body, self.places, self.pace) = (answer.body, answer.places, pace(&self.store));
        true
    }
}

/// These bytes of what `outgoing` asks for, if it still has this ETag.
pub async fn part(
    store: Arc<RemoteStore>,
    outgoing: OutgoingRequest,
    etag: HeaderValue,
    span: ResponseRange,
) -> Result<BoxStream<'static, Result<Bytes, CallError>>, CallError> {
    let answer = ask_part(&store, &outgoing, &etag, span).await.ok_or(CallError::Aborted)?;
    Ok(stream(store, outgoing, answer, span))
}

async fn ask_part(
    store: &RemoteStore,
    outgoing: &OutgoingRequest,
    etag: &HeaderValue,
    span: ResponseRange,
) -> Option<RemoteResponse> {
    let ResponseRange { first, len } = span;
    let mut outgoing = outgoing.clone();
    outgoing.query.retain(|(name, _)| name != "partNumber");
    let conditions = [header::IF_RANGE, header::IF_NONE_MATCH, header::IF_MODIFIED_SINCE, header::IF_UNMODIFIED_SINCE];
    conditions.iter().for_each(|name| drop(outgoing.headers.remove(name)));
    let range = HeaderValue::try_from(format!("bytes={first}-{}", first + len - 1));
    outgoing.headers.insert(header::RANGE, range.expect("digits make a header"));
    outgoing.headers.insert(header::IF_MATCH, etag.clone());
    let answer = store.read(&outgoing).await.ok()?;
    let same = answer.head.headers.get(header::ETAG) == Some(etag);
    (same && ResponseRange::of(&answer.head, true).ok() == Some(span)).then_some(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_object_with_length_and_etag_is_believed() {
        let of = |status: u16, ranged, headers: &[(&'static str, &str)]| {
            let mut response = http::Response::builder().status(status);
            for (name, value) in headers {
                response = response.header(*name, *value);
            }
            ResponseRange::of(&response.body(()).unwrap().into_parts().0, ranged)
                .ok()
                .map(|span| (span.first, span.len))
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
