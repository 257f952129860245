//! Request and response bodies. Documents are kept and verified, and the end of responses is recorded.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use holdfast_gateway_protocol::checksum::ChecksumHasher;
use holdfast_gateway_protocol::checksum::claim::{ChecksumClaim, ChecksumMismatch};
use holdfast_wire::object::ChecksumAlgorithm;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::completion::Completion;
use crate::admission::Pacer;
use crate::front::BodyError;
use crate::front::body::LimitedBody;

/// The reason why a request body was not delivered. A handler sees it as the error of its stream.
#[derive(Debug, thiserror::Error)]
pub enum RequestBodyError {
    /// The front did not receive the body.
    #[error(transparent)]
    Front(#[from] BodyError),
    /// The document does not match the checksums in the headers.
    #[error("{0}")]
    Mismatch(ChecksumMismatch),
    /// The server reads the body itself.
    #[error("the request body is read by the gateway, not through this stream")]
    Held,
}

/// How much of a request body was received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyProgress {
    /// The end has not been reached yet.
    Unread,
    /// The whole body was received.
    Ended,
    /// The body is incomplete because the client was too slow.
    TooSlow,
    /// The body is incomplete, and no more will arrive.
    Broken,
    /// The body exceeds the maximum size of a document.
    TooLarge,
}

/// A shared handle through which a request body reports its progress.
#[derive(Clone, Debug)]
pub struct BodyReport(Arc<BodyReportState>);

#[derive(Debug)]
struct BodyReportState {
    progress: AtomicU8,
    requested: AtomicBool,
    /// The bytes received, for documents only. They are shared with s3s.
    kept: Option<Mutex<Vec<Bytes>>>,
    max_bytes: usize,
    /// How the document differs from the checksums in the headers.
    mismatch: OnceLock<ChecksumMismatch>,
}

impl BodyReport {
    fn new(max_bytes: Option<usize>) -> Self {
        let kept = max_bytes.map(|_| Mutex::default());
        Self(Arc::new(BodyReportState {
            progress: AtomicU8::new(BodyProgress::Unread as u8),
            requested: AtomicBool::new(false),
            kept,
            max_bytes: max_bytes.unwrap_or(usize::MAX),
            mismatch: OnceLock::new(),
        }))
    }

    fn set(&self, progress: BodyProgress) {
        self.0.progress.store(progress as u8, Ordering::Relaxed);
    }

    fn keep(&self, bytes: Option<&Bytes>) {
        if let (Some(kept), Some(bytes)) = (&self.0.kept, bytes) {
            kept.lock().push(bytes.clone());
        }
    }

    /// Whether there was an attempt to read the body, which sends `100 Continue` to a client that waits for it.
    pub fn was_requested(&self) -> bool {
        self.0.requested.load(Ordering::Relaxed)
    }

    /// The size above which the body is [too large](BodyProgress::TooLarge).
    pub fn max_bytes(&self) -> usize {
        self.0.max_bytes
    }

    pub fn progress(&self) -> BodyProgress {
        const ALL: [BodyProgress; 5] = [
            BodyProgress::Unread,
            BodyProgress::Ended,
            BodyProgress::TooSlow,
            BodyProgress::Broken,
            BodyProgress::TooLarge,
        ];
        ALL[usize::from(self.0.progress.load(Ordering::Relaxed))]
    }

    /// Records the end of the body, and verifies a document against the checksums in the headers.
    fn ended(&self, claim: Option<&ChecksumClaim>) -> Result<(), RequestBodyError> {
        self.set(BodyProgress::Ended);
        let (Some(claim), Some(kept)) = (claim, &self.0.kept) else { return Ok(()) };
        let kept = kept.lock();
        let hash = |algorithm| {
            let mut hasher = ChecksumHasher::new(algorithm);
            kept.iter().for_each(|bytes| hasher.update(bytes));
            hasher.finish()
        };
        match claim.judge(&hash(ChecksumAlgorithm::Md5), &hash(claim.algorithm()), None) {
            Ok(_) => Ok(()),
            Err(mismatch) => Err(RequestBodyError::Mismatch(self.0.mismatch.get_or_init(|| mismatch).clone())),
        }
    }

    /// How the document differs from the checksums in the headers.
    pub fn mismatch(&self) -> Option<&ChecksumMismatch> {
        self.0.mismatch.get()
    }

    /// The document, if it was received completely.
    pub fn document(&self) -> Option<Vec<u8>> {
        let kept = self.0.kept.as_ref().filter(|_| self.progress() == BodyProgress::Ended)?;
        Some(kept.lock().concat())
    }

    /// The SHA-256 in hex of a document that was received completely.
    pub fn document_hash(&self) -> Option<String> {
        let kept = self.0.kept.as_ref().filter(|_| self.progress() == BodyProgress::Ended)?;
        let hash = kept.lock().iter().fold(Sha256::new(), |hash, bytes| hash.chain_update(bytes));
        Some(hex::encode(hash.finalize()))
    }
}

/// Pieces below this size are copied out of their read buffer. Otherwise a client that sends one byte at a time would
/// pin a buffer for each byte. A full TLS record or HTTP/2 frame has exactly this size, and is not copied.
const SMALL: usize = 16 << 10;

/// Copies a small piece into an allocation of its own size.
fn fitting(bytes: Bytes) -> Bytes {
    if bytes.len() < SMALL { Bytes::copy_from_slice(&bytes) } else { bytes }
}

pub struct RequestBody {
    inner: LimitedBody,
    /// The checksums declared for a document, until they have been verified.
    claim: Option<ChecksumClaim>,
    report: BodyReport,
}

impl RequestBody {
    /// Wraps `inner`. A document, which has a limit, is kept whole, and ends in an error unless it matches `claim`.
    pub fn new(inner: LimitedBody, max_bytes: Option<usize>, claim: Option<ChecksumClaim>) -> (Self, BodyReport) {
        let report = BodyReport::new(max_bytes);
        (Self { inner, claim, report: report.clone() }, report)
    }

    /// Handles the end of the body.
    fn ended(&mut self) -> Result<(), RequestBodyError> {
        self.report.ended(self.claim.take().as_ref())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = RequestBodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RequestBodyError>>> {
        let this = &mut *self;
        this.report.0.requested.store(true, Ordering::Relaxed);
        match Pin::new(&mut this.inner).poll_frame(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Some(Ok(frame))) => {
                let frame = frame.map_data(fitting);
                this.report.keep(frame.data_ref());
                if this.inner.is_end_stream()
                    && let Err(mismatch) = this.ended()
                {
                    return Poll::Ready(Some(Err(mismatch)));
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(Some(Err(error))) => {
                this.report.set(match error {
                    BodyError::TooSlow => BodyProgress::TooSlow,
                    BodyError::TooLarge(_) => BodyProgress::TooLarge,
                    BodyError::Busy | BodyError::Broken(_) => BodyProgress::Broken,
                });
                Poll::Ready(Some(Err(error.into())))
            }
            Poll::Ready(None) => match this.ended() {
                Ok(()) => Poll::Ready(None),
                Err(mismatch) => Poll::Ready(Some(Err(mismatch))),
            },
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// The content of a response body.
pub enum ResponseContent {
    /// Already in memory.
    Whole(Bytes),
    /// Streamed from s3s.
    Streamed(s3s::Body),
}

/// A response's body; dropping it ends the request.
pub struct ResponseBody {
    content: ResponseContent,
    completion: Completion,
    /// Whether the length is withheld from hyper, so that it sends no `Content-Length`.
    length_hidden: bool,
    pacer: Option<Pacer>,
}

impl ResponseBody {
    pub fn new(content: ResponseContent, completion: Completion) -> Self {
        Self { content, pacer: completion.pacer(), completion, length_hidden: false }
    }

    /// Reports an unknown length from now on.
    pub fn hide_length(&mut self) {
        self.length_hidden = true;
    }

    /// The bytes that wait for the tenant's bandwidth.
    fn held(&self) -> u64 {
        self.pacer.as_ref().map_or(0, Pacer::held)
    }

    fn is_exhausted(&self) -> bool {
        let has_ended = match &self.content {
            ResponseContent::Whole(bytes) => bytes.is_empty(),
            ResponseContent::Streamed(body) => body.is_end_stream(),
        };
        has_ended && self.held() == 0
    }

    fn poll_paced(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, s3s::StdError>>> {
        loop {
            if let Some(pacer) = self.pacer.as_mut().filter(|pacer| pacer.held() > 0) {
                return pacer.poll_piece(cx).map(|piece| Some(Ok(Frame::data(piece))));
            }

            let polled = match &mut self.content {
                ResponseContent::Whole(bytes) => (!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes)))),
                ResponseContent::Streamed(body) => ready!(Pin::new(body).poll_frame(cx)),
            };
            match (&mut self.pacer, polled) {
                (Some(pacer), Some(Ok(frame))) if frame.data_ref().is_some_and(|data| !data.is_empty()) => {
                    pacer.hold(frame.into_data().unwrap_or_default());
                }
                (_, polled) => return Poll::Ready(polled),
            }
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = s3s::StdError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = &mut *self;
        let polled = this.poll_paced(cx);
        if this.pacer.is_some() || matches!(this.content, ResponseContent::Streamed(_)) {
            this.completion.active.polled(polled.is_ready());
        }

        let frame = ready!(polled);
        match &frame {
            Some(Ok(frame)) => this.completion.sent(frame.data_ref().map_or(0, Bytes::len) as u64),
            Some(Err(error)) => this.completion.failed(error),
            None => this.completion.whole(),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        !self.length_hidden && self.is_exhausted()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = match &self.content {
            _ if self.length_hidden => None,
            ResponseContent::Whole(bytes) => Some(bytes.len() as u64),
            ResponseContent::Streamed(body) => body.size_hint().exact(),
        };
        rest.map(|rest| SizeHint::with_exact(rest + self.held())).unwrap_or_default()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        // A body whose end is known from its length is not polled for another frame.
        if self.is_exhausted() {
            self.completion.whole();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_piece_lets_go_of_the_buffer_it_came_in() {
        let buffer = Bytes::from(vec![7; 64 << 10]);
        let held = fitting(buffer.slice(..1));
        assert!(buffer.is_unique());
        assert_eq!(held, [7][..]);
        let held = fitting(buffer.slice(..SMALL));
        assert!(!buffer.is_unique(), "a large one is not copied");
        assert_eq!(held.len(), SMALL);
    }
}
