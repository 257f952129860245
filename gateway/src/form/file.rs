//! The file of a form upload. As in S3, the fields that follow it are read and ignored, so its length is known only
//! when it has ended.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use holdfast_gateway_protocol::document_limits::{FORM_FIELD_BYTES, FORM_IGNORED_BYTES};
use holdfast_gateway_protocol::refusal::GuardRefusal;
use http_body::Frame;
use http_body_util::StreamBody;
use parking_lot::Mutex;
use s3s_multipart::{Boundary, Error, PartDataStream};

use super::policy::SizeRange;
use super::{bad, broken, malformed};
use crate::call::LargeFormFile;

/// A file up to this size is read whole before it is stored. It is the memory that a request is admitted with.
const BUFFERED_MAX: usize = 1 << 20;
/// The `\r\n--` before a boundary.
const BEFORE_BOUNDARY: u64 = 4;
/// The `--\r\n` after the last boundary.
const AFTER_LAST_BOUNDARY: u64 = 4;

/// A request body that the multipart parser shares with [`FormFile`], which reads what the parser leaves.
#[derive(Clone)]
pub struct FormBody(Arc<Mutex<FormBodyState>>);

struct FormBodyState {
    body: s3s::Body,
    /// The number of bytes that were read, and the last chunk of them.
    read: u64,
    last: Bytes,
    /// The bytes before that chunk, as far as the parser can have read ahead. After headers that end with a bare line
    /// feed, it reads on to the next `\r\n\r\n`, which may be beyond the end of the file.
    earlier: Vec<u8>,
    /// Once it has, the parser reads only as long as the file has not ended.
    has_reached_file: bool,
}

impl FormBodyState {
    fn push(&mut self, chunk: Bytes) {
        self.read += chunk.len() as u64;
        let previous = std::mem::replace(&mut self.last, chunk);
        if self.has_reached_file {
            self.earlier = Vec::new();
            return;
        }

        self.earlier.extend_from_slice(&previous[previous.len().saturating_sub(FORM_FIELD_BYTES)..]);
        if self.earlier.len() > 2 * FORM_FIELD_BYTES {
            self.earlier.drain(..self.earlier.len() - FORM_FIELD_BYTES);
        }
    }
}

impl FormBody {
    pub fn new(body: s3s::Body) -> Self {
        let state = FormBodyState { body, read: 0, last: Bytes::new(), earlier: Vec::new(), has_reached_file: false };
        Self(Arc::new(Mutex::new(state)))
    }

    /// The bytes that were read after `offset`, which is where the parser has stopped.
    fn read_after(&self, offset: u64) -> Option<Bytes> {
        let state = self.0.lock();
        let count = usize::try_from(state.read.checked_sub(offset)?).ok()?;
        if let Some(start) = state.last.len().checked_sub(count) {
            return Some(state.last.slice(start..));
        }

        let start = (state.earlier.len() + state.last.len()).checked_sub(count)?;
        Some([&state.earlier[start..], &state.last[..]].concat().into())
    }
}

impl Stream for FormBody {
    type Item = Result<Bytes, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.0.lock();
        let next = ready!(state.body.poll_next_unpin(cx));
        if let Some(Ok(chunk)) = &next {
            state.push(chunk.clone());
        }
        Poll::Ready(next.map(|chunk| chunk.map_err(Error::stream_read_failed)))
    }
}

/// A file that has not been read.
pub struct FormFile {
    data: PartDataStream<FormBody>,
    body: FormBody,
    delimiter_len: u64,
    /// The number of the file's bytes that were read.
    len: u64,
    /// The length of the whole request body.
    form_len: u64,
}

/// A file of which at least the beginning has been read.
pub enum ReceivedFile {
    Whole(Bytes),
    Large(LargeFormFile),
}

impl FormFile {
    pub fn new(data: PartDataStream<FormBody>, body: FormBody, boundary: &Boundary, form_len: u64) -> Self {
        body.0.lock().has_reached_file = true;
        Self { data, body, delimiter_len: BEFORE_BOUNDARY + boundary.len() as u64, len: 0, form_len }
    }

    /// The length that the file has if nothing but the last boundary follows it.
    pub fn max_len(&self) -> u64 {
        self.form_len.saturating_sub(self.data.multipart_consumed() + self.delimiter_len + AFTER_LAST_BOUNDARY)
    }

    /// The length that the file has if as much follows it as is allowed.
    pub fn min_len(&self) -> u64 {
        self.max_len().saturating_sub(FORM_IGNORED_BYTES as u64)
    }

    /// Reads a small file, or the beginning of a large one. Reading fails as soon as the size is outside `sizes`.
    pub async fn receive(mut self, sizes: SizeRange) -> Result<ReceivedFile, GuardRefusal> {
        let mut start = Vec::new();
        while self.len <= BUFFERED_MAX as u64 {
            match self.next(sizes).await? {
                Some(chunk) => start.extend_from_slice(&chunk),
                None => return Ok(ReceivedFile::Whole(start.into())),
            }
        }
        let max_len = self.max_len();
        let rest = stream::try_unfold(self, move |mut file| async move {
            Ok::<_, GuardRefusal>(file.next(sizes).await?.map(|chunk| (chunk, file)))
        });
        let frames = stream::iter([Ok(Bytes::from(start))]).chain(rest).map_ok(Frame::data);
        let body = s3s::Body::http_body_unsync(StreamBody::new(frames.boxed()));
        Ok(ReceivedFile::Large(LargeFormFile { body, max_len }))
    }

    /// The next bytes; `None` once the whole request has arrived.
    async fn next(&mut self, sizes: SizeRange) -> Result<Option<Bytes>, GuardRefusal> {
        if let Some(chunk) = self.data.try_next().await.map_err(broken)? {
            self.len += chunk.len() as u64;
            SizeRange { least: 0, ..sizes }.check(self.len)?;
            return Ok(Some(chunk));
        }
        sizes.check(self.len)?;
        if self.len < self.min_len() {
            let message = format!("The fields after the file can have at most {FORM_IGNORED_BYTES} bytes.");
            return Err(bad("MaxMessageLengthExceeded", message));
        }
        self.skip_rest().await.map(|()| None)
    }

    /// Reads what follows the file. The boundary must end its line, or else it was part of the file.
    async fn skip_rest(&mut self) -> Result<(), GuardRefusal> {
        let offset = self.data.multipart_consumed() + self.len + self.delimiter_len;
        let mut next = Some(self.body.read_after(offset).ok_or_else(malformed)?);
        let mut start = Vec::new();
        while let Some(chunk) = next {
            let missing = 2 - start.len();
            start.extend(chunk.iter().copied().filter(|byte| !matches!(byte, b' ' | b'\t')).take(missing));
            next = self.body.try_next().await.map_err(broken)?;
        }
        if start == b"--" || start == b"\r\n" { Ok(()) } else { Err(malformed()) }
    }
}
