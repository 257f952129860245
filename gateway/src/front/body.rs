//! The body of a request, as every listener receives it: limited in size, at a minimum rate, and within the
//! [share of anonymous senders](super::anonymous).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use holdfast_gateway_protocol::throughput::ThroughputMeter;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use super::Client;
use super::anonymous::{AnonymousPlace, SMALL};
use crate::call::{Call, CallerIdentity};

/// The reason why a request body was not received.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("the request body was sent too slowly")]
    TooSlow,
    #[error("the request body is too large: it can have at most {0} bytes")]
    TooLarge(usize),
    #[error("too many requests are in flight; try again")]
    Busy,
    /// The connection was interrupted, or the framing was invalid.
    #[error("the request body was interrupted: {0}")]
    Broken(#[from] hyper::Error),
}

/// What is known about the sender of a body.
pub enum Sender {
    /// It has not shown valid credentials.
    Anonymous,
    Authenticated,
    /// It is anonymous until this S3 request is authenticated, which for a form happens in the middle of the body.
    CallerOf(Arc<Call>),
}

impl Sender {
    fn may_authenticate(&self) -> bool {
        matches!(self, Self::CallerOf(call) if call.who().is_none())
    }

    pub(super) fn is_anonymous(&self) -> bool {
        match self {
            Self::Anonymous => true,
            Self::Authenticated => false,
            Self::CallerOf(call) => matches!(call.who(), None | Some(CallerIdentity::Anonymous)),
        }
    }
}

/// A request body under the front's limits.
pub struct LimitedBody<B = Incoming> {
    inner: B,
    client: Client,
    sender: Sender,
    /// With the length for which it was taken.
    place: Option<(u64, AnonymousPlace)>,
    length: Option<u64>,
    pace: ThroughputMeter,
    max_bytes: usize,
    received: u64,
    ended: bool,
}

impl<B> LimitedBody<B> {
    pub fn new(inner: B, client: Client, sender: Sender, max_bytes: Option<usize>) -> Self {
        let limits = &client.shared.config.limits;
        let pace = ThroughputMeter::new(limits.upload_timeout, limits.min_body_rate);
        Self {
            inner,
            client,
            sender,
            place: None,
            length: None,
            pace,
            max_bytes: max_bytes.unwrap_or(usize::MAX),
            received: 0,
            ended: false,
        }
    }
}

impl<B> Drop for LimitedBody<B> {
    fn drop(&mut self) {
        self.client.pulse.await_body(false);
    }
}

impl<B: Body<Data = Bytes, Error = hyper::Error> + Unpin> Body for LimitedBody<B> {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = &mut *self;
        let Client { shared, pulse, .. } = &this.client;
        if !this.sender.is_anonymous() || this.ended || this.inner.is_end_stream() {
            this.place = None;
        } else {
            let length = *this.length.get_or_insert(this.inner.size_hint().exact().unwrap_or(this.max_bytes as u64));
            // The signature of a form is near its beginning, so only that part counts at first.
            let length =
                if this.sender.may_authenticate() && this.received < SMALL { length.min(SMALL) } else { length };
            if this.place.as_ref().is_none_or(|(taken_for, _)| *taken_for != length) {
                this.place = None;
                this.place = shared.anonymous.enter(pulse, length).map(|place| (length, place));
            }
            if this.place.is_none() {
                return Poll::Ready(Some(Err(BodyError::Busy)));
            }
        }
        let polled = Pin::new(&mut this.inner).poll_frame(cx);
        pulse.await_body(polled.is_pending());
        Poll::Ready(match polled {
            Poll::Pending if this.pace.is_too_slow(cx) => Some(Err(BodyError::TooSlow)),
            Poll::Pending => return Poll::Pending,
            Poll::Ready(Some(Ok(frame))) => {
                let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
                this.pace.moved(bytes);
                shared.metrics.received(bytes);
                this.received += bytes;
                match this.received > this.max_bytes as u64 {
                    true => Some(Err(BodyError::TooLarge(this.max_bytes))),
                    false => Some(Ok(frame)),
                }
            }
            Poll::Ready(Some(Err(error))) => Some(Err(error.into())),
            Poll::Ready(None) => {
                this.ended = true;
                this.place = None;
                None
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
