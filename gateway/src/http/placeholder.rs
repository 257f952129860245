//! What s3s gets in place of a body that the gateway reads itself.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use super::body::RequestBodyError;

/// It has the size of the real body, and fails when it is read.
pub struct PlaceholderBody {
    size: SizeHint,
    /// Set by an attempt to read it.
    asked: Option<Arc<AtomicBool>>,
}

impl PlaceholderBody {
    pub fn new(size: SizeHint, asked: Option<Arc<AtomicBool>>) -> Self {
        Self { size, asked }
    }
}

impl Body for PlaceholderBody {
    type Data = Bytes;
    type Error = RequestBodyError;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, RequestBodyError>>> {
        if let Some(asked) = &self.asked {
            asked.store(true, Ordering::Release);
        }
        Poll::Ready(Some(Err(RequestBodyError::Held)))
    }

    fn size_hint(&self) -> SizeHint {
        self.size
    }
}
