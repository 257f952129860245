//! The body of a request, as every listener receives it: limited in size, at a minimum rate, and within the
//! bandwidth and the turns of its tenant.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use holdfast_gateway_protocol::throughput::ThroughputMeter;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use super::Client;
use super::admission::RequestAdmission;
use crate::admission::Pacer;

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

/// A request body under the front's limits.
pub struct LimitedBody<B = Incoming> {
    inner: B,
    client: Client,
    /// That of an S3 request.
    admission: Option<Arc<RequestAdmission>>,
    /// A piece that waits for the upload's turn.
    queued: Option<Bytes>,
    pacer: Option<Pacer>,
    pace: ThroughputMeter,
    max_bytes: usize,
    received: u64,
    /// The length that the client has announced, without any framing.
    announced: u64,
}

impl<B> LimitedBody<B> {
    pub fn new(inner: B, client: Client, admission: Option<Arc<RequestAdmission>>, max_bytes: Option<usize>) -> Self {
        let limits = &client.shared.config.limits;
        let pace = ThroughputMeter::new(limits.upload_timeout, limits.min_body_rate);
        let max_bytes = max_bytes.unwrap_or(usize::MAX);
        Self { inner, client, admission, queued: None, pacer: None, pace, max_bytes, received: 0, announced: 0 }
    }

    /// Lets the socket collect a long body in batches. That is only for HTTP/1.1, which has no flow control of its own.
    pub fn announcing(mut self, len: u64) -> Self {
        self.announced = if self.client.backlog.is_none() { len } else { 0 };
        self
    }

    /// The bytes that have been received, and wait for a turn or for the tenant's bandwidth.
    fn held(&self) -> u64 {
        self.queued.as_ref().map_or(0, Bytes::len) as u64 + self.pacer.as_ref().map_or(0, Pacer::held)
    }
}

impl<B: Body<Data = Bytes, Error = hyper::Error> + Unpin> LimitedBody<B> {
    fn poll_in_turn(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let piece = match self.queued.take() {
            Some(piece) => piece,
            None => match ready!(self.poll_client(cx)) {
                Some(Ok(frame)) if frame.is_data() => frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            },
        };

        let is_last = self.inner.size_hint().exact() == Some(0);
        if let Some(admission) = &self.admission
            && admission.poll_pass(cx, piece.len() as u64, is_last).is_pending()
        {
            self.queued = Some(piece);
            return Poll::Pending;
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn poll_client(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let inner = Pin::new(&mut self.inner);
        let polled = match &self.client.backlog {
            Some(backlog) => backlog.poll_frame(cx, |cx| inner.poll_frame(cx)),
            None => inner.poll_frame(cx),
        };
        self.client.pulse.await_body(polled.is_pending());
        self.client.pulse.expect_bytes(self.announced.saturating_sub(self.received));
        let frame = match polled {
            Poll::Pending if self.pace.is_too_slow(cx) => return Poll::Ready(Some(Err(BodyError::TooSlow))),
            Poll::Pending => return Poll::Pending,
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Ready(Some(Err(error))) => return Poll::Ready(Some(Err(error.into()))),
            Poll::Ready(Some(Ok(frame))) => frame,
        };

        let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
        self.pace.moved(bytes);
        self.client.shared.metrics.received(bytes);
        if let Some(admission) = &self.admission {
            admission.received(bytes);
        }
        self.received += bytes;
        self.client.pulse.expect_bytes(self.announced.saturating_sub(self.received));

        let is_too_large = self.received > self.max_bytes as u64;
        Poll::Ready(Some(if is_too_large { Err(BodyError::TooLarge(self.max_bytes)) } else { Ok(frame) }))
    }
}

impl<B> Drop for LimitedBody<B> {
    fn drop(&mut self) {
        self.client.pulse.await_body(false);
        self.client.pulse.expect_bytes(0);
        if let Some(backlog) = &self.client.backlog {
            backlog.close();
        }
    }
}

impl<B: Body<Data = Bytes, Error = hyper::Error> + Unpin> Body for LimitedBody<B> {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = &mut *self;
        loop {
            if let Some(pacer) = this.pacer.as_mut().filter(|pacer| pacer.held() > 0) {
                return pacer.poll_piece(cx).map(|piece| Some(Ok(Frame::data(piece))));
            }

            let polled = ready!(this.poll_in_turn(cx));
            // The tenant of a form becomes known in the middle of its body.
            if this.pacer.is_none() {
                this.pacer = this.admission.as_deref().and_then(RequestAdmission::pacer);
            }
            match (&mut this.pacer, polled) {
                (Some(pacer), Some(Ok(frame))) if frame.data_ref().is_some_and(|data| !data.is_empty()) => {
                    pacer.hold(frame.into_data().unwrap_or_default());
                }
                (_, polled) => return Poll::Ready(polled),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.held() == 0 && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint().exact().map(|rest| SizeHint::with_exact(rest + self.held())).unwrap_or_default()
    }
}
