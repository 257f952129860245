//! The body of a response, which tells the connection whether its client is reading.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;

use super::activity::ActiveRequest;

/// A response body.
pub type FrontendBody = UnsyncBoxBody<Bytes, s3s::StdError>;

/// A body that reports when it ends.
pub struct WatchedBody {
    body: FrontendBody,
    active: ActiveRequest,
}

impl WatchedBody {
    pub(super) fn new(body: FrontendBody, active: ActiveRequest) -> Self {
        Self { body, active }
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = s3s::StdError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        self.active.polled(polled.is_ready());
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
