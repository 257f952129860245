//! The outcome of one pass through s3s.
//!
//! A handler can return only the typed output of its operation, and a remote's response may have more than that can
//! represent. So the handler [leaves](leave_with) s3s with the response instead of returning, and s3s writes none.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::task::Poll;

use http::Response;
use s3s::{Body, HttpError};

use crate::call::Call;

pub enum Outcome {
    /// s3s has written the response, which may be an error.
    Local(Response<Body>),
    /// A remote has executed the request, or the request has an extension of MinIO and this is its body. It may also
    /// be the early response to a long operation.
    Proxied(Response<Body>),
}

impl Outcome {
    /// Runs `pass`, the future of s3s for `call`, until it responds or its handler leaves.
    pub fn of(
        call: &Call,
        mut pass: impl Future<Output = Result<Response<Body>, HttpError>> + Unpin,
    ) -> impl Future<Output = Result<Self, HttpError>> {
        poll_fn(move |cx| match Pin::new(&mut pass).poll(cx) {
            Poll::Ready(result) => Poll::Ready(result.map(Self::Local)),
            // s3s polls the handler inline, so a handler that leaves has done so in this very poll.
            Poll::Pending => match call.take_proxied() {
                Some(response) => Poll::Ready(Ok(Self::Proxied(response))),
                None => Poll::Pending,
            },
        })
    }
}

/// Ends the pass of `call` as [`Outcome::Proxied`]. The returned future never resolves; it is dropped with the pass.
pub fn leave_with<T>(call: &Call, response: Response<Body>) -> impl Future<Output = T> + use<T> {
    call.set_proxied(response);
    pending()
}
