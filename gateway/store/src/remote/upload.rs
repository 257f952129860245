//! Uploads bodies to a remote. The last chunk is held back until the body has been verified, so the remote never stores
//! a corrupt one.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use holdfast_gateway_protocol::body::{Intake, IntakeError, ReceivedBody, Verification};
use holdfast_gateway_protocol::checksum;
use holdfast_wire::error::CallError;
use holdfast_wire::seam::scheduler;
use http::response::Parts;
use http::{HeaderName, HeaderValue};

use super::description::ObjectDescription;
use super::exchange::{RemoteResponse, RequestPayload};
use super::progress::StallTimer;
use super::request::OutgoingRequest;
use super::shared::RESPONSE_TIMEOUT;
use super::sign::PayloadSigning;
use super::store::RemoteStore;
use crate::verify::EtagKind;
use crate::{RemoteError, RemoteRequestError, StoreError};

/// Bodies up to this size are buffered, so that their checksum can be sent in a header, which every store understands.
const SMALL: u64 = 64 << 10;
/// A [`RemoteSink`](super::RemoteSink) buffers bodies up to this size, which saves the round trip of `100 Continue`.
pub const BUFFERED_MAX: u64 = 256 << 10;
/// The chunk size of a body with a trailing checksum.
const CHUNK: u64 = 1 << 20;
/// The final chunk, which precedes the trailer.
const LAST: &str = "0\r\n";

/// The verification of a body that was sent.
enum SentBody {
    Buffered(ReceivedBody),
    Streamed(Verification),
}

impl SentBody {
    /// Returns `None` if the remote did not wait for the end of the body.
    fn verdict(&self) -> Option<Result<ReceivedBody, IntakeError>> {
        match self {
            Self::Buffered(received) => Some(Ok(received.clone())),
            Self::Streamed(verdict) => verdict.take(),
        }
    }
}

/// Sends a `PutObject` or `UploadPart` and verifies the returned ETag. `trailing` says whether the client sends its
/// checksum in a trailer, which is then passed on.
pub async fn put(
    store: &RemoteStore,
    mut outgoing: OutgoingRequest,
    body: Intake,
    trailing: bool,
) -> Result<Parts, StoreError> {
    let (payload, sent) = payload(body, trailing, &mut outgoing).await?;
    let response = store.send(&outgoing, payload, RESPONSE_TIMEOUT).await;
    Ok(verify(store, response, sent).await?.0)
}

/// Like [`put`], for background work, and without the checksum headers and trailers that some stores reject. A body of
/// up to [`BUFFERED_MAX`] bytes gets a `Content-MD5`. Also returns the digests of the body.
pub(super) async fn put_plain(
    store: &RemoteStore,
    mut outgoing: OutgoingRequest,
    body: Intake,
) -> Result<(Parts, ReceivedBody), StoreError> {
    let (payload, sent) = match body.len <= BUFFERED_MAX {
        true => {
            let (bytes, received) = body.collect().await?;
            outgoing = outgoing.with_md5(&hex::decode(&received.etag).unwrap_or_default());
            (RequestPayload::Whole(bytes), SentBody::Buffered(received))
        }
        false => payload(body, false, &mut outgoing).await?,
    };
    let response = store.send_in_background(outgoing, payload).await;
    verify(store, response, sent).await
}

async fn verify(
    store: &RemoteStore,
    response: Result<RemoteResponse, RemoteRequestError>,
    sent: SentBody,
) -> Result<(Parts, ReceivedBody), StoreError> {
    let problem = match (response, sent.verdict()) {
        // A bad body explains a failure better than the remote's response does.
        (_, Some(Err(error))) => return Err(error.into()),
        (Err(error), _) => return Err(error.into()),
        (Ok(_), None) => "a success was reported before the end of the body",
        (Ok(response), Some(Ok(received))) => {
            let (head, _) = response.document().await?;
            let stored = ObjectDescription(&head.headers);
            match EtagKind::of(&stored.etag(), stored.encryption()) {
                EtagKind::Md5(md5) if hex::encode(md5) != received.etag => "the ETag does not match the uploaded data",
                EtagKind::Md5(_) | EtagKind::Md5OfParts | EtagKind::Opaque => return Ok((head, received)),
            }
        }
    };
    let error = RemoteError::invalid_response(problem);
    store.report(&error);
    Err(error.into())
}

/// Prepares a body, and adds the headers that describe its encoding.
async fn payload(
    intake: Intake,
    trailing: bool,
    outgoing: &mut OutgoingRequest,
) -> Result<(RequestPayload, SentBody), IntakeError> {
    if intake.len <= SMALL {
        let (bytes, received) = intake.collect().await?;
        if trailing {
            let (name, value) = checksum_header(&received);
            outgoing.headers.insert(name, value);
        }
        return Ok((RequestPayload::Whole(bytes), SentBody::Buffered(received)));
    }
    scheduler::heavy();
    let progress = StallTimer::default();
    let algorithm = intake.claim.algorithm();
    let plain = intake.len;
    let (stream, verdict) = verified_stream(intake);
    let (stream, len, signing) = match trailing {
        false => (stream, plain, PayloadSigning::Unsigned),
        true => {
            let name = checksum::header(algorithm);
            outgoing.headers.insert("x-amz-trailer", HeaderValue::from_static(name));
            outgoing.headers.insert("x-amz-decoded-content-length", plain.into());
            let encoding = outgoing.headers.get("content-encoding").and_then(|value| value.to_str().ok());
            let encoding = encoding.map_or("aws-chunked".to_owned(), |own| format!("aws-chunked,{own}"));
            let encoding = HeaderValue::try_from(encoding).expect("it was a header before");
            outgoing.headers.insert("content-encoding", encoding);
            let trailer = name.len() as u64 + 1 + checksum_len(algorithm) + 4;
            (chunked(stream, plain, verdict.clone()), encoded_len(plain) + trailer, PayloadSigning::UnsignedTrailer)
        }
    };
    let body = watched(stream, progress.clone()).boxed();
    Ok((RequestPayload::Streamed { body, len, signing, progress }, SentBody::Streamed(verdict)))
}

/// The header or trailer that carries a checksum.
fn checksum_header(received: &ReceivedBody) -> (HeaderName, HeaderValue) {
    let name = HeaderName::from_static(checksum::header(received.checksum.algorithm));
    let value = HeaderValue::try_from(&received.checksum.value);
    (name, value.expect("base64 makes a header"))
}

fn checksum_len(algorithm: holdfast_wire::object::ChecksumAlgorithm) -> u64 {
    checksum::len(algorithm).div_ceil(3) as u64 * 4
}

/// Streams a body, and holds its last chunk back until it has been verified.
pub fn verified_stream(intake: Intake) -> (BoxStream<'static, Result<Bytes, CallError>>, Verification) {
    let (stream, verdict) = intake.stream_in(None);
    let held = stream::unfold(Some((stream, None::<Bytes>)), |state| async {
        let (mut stream, mut last) = state?;
        loop {
            match stream.next().await {
                Some(Ok(piece)) if piece.is_empty() => {}
                Some(Ok(piece)) => {
                    if let Some(before) = last.replace(piece) {
                        return Some((Ok(before), Some((stream, last))));
                    }
                }
                Some(Err(error)) => return Some((Err(error), None)),
                None => return last.take().map(|last| (Ok(last), None)),
            }
        }
    });
    (held.boxed(), verdict)
}

/// The length of a body with chunk framing, without the trailer.
fn encoded_len(len: u64) -> u64 {
    let one = |chunk: u64| format!("{chunk:x}\r\n\r\n").len() as u64 + chunk;
    let rest = len % CHUNK;
    len / CHUNK * one(CHUNK) + if rest > 0 { one(rest) } else { 0 } + LAST.len() as u64
}

/// Adds chunk framing, and a trailer with the computed checksum.
fn chunked(
    stream: BoxStream<'static, Result<Bytes, CallError>>,
    len: u64,
    verdict: Verification,
) -> BoxStream<'static, Result<Bytes, CallError>> {
    // The bytes left of the whole body, and of the current chunk.
    let (mut left, mut open) = (len, 0);
    let chunks = stream.map_ok(move |mut piece| {
        let mut out = Vec::with_capacity(4);
        while !piece.is_empty() {
            if open == 0 {
                open = left.min(CHUNK);
                out.push(Ok(Bytes::from(format!("{open:x}\r\n"))));
            }
            let part = piece.split_to(piece.len().min(usize::try_from(open).unwrap_or(usize::MAX)));
            (left, open) = (left - part.len() as u64, open - part.len() as u64);
            out.push(Ok(part));
            if open == 0 {
                out.push(Ok(Bytes::from_static(b"\r\n")));
            }
        }
        stream::iter(out)
    });
    let end = stream::once(async move {
        // This is only reached if the body was valid.
        let (name, value) = verdict.peek().map(|received| checksum_header(&received)).ok_or(CallError::Aborted)?;
        let value = value.to_str().unwrap_or_default().to_owned();
        Ok(Bytes::from(format!("{LAST}{name}:{value}\r\n\r\n")))
    });
    chunks.try_flatten().chain(end).boxed()
}

/// Runs the stall timer while the remote is waited for.
pub(super) fn watched(
    stream: BoxStream<'static, Result<Bytes, CallError>>,
    progress: StallTimer,
) -> impl Stream<Item = Result<Bytes, CallError>> + Send + 'static {
    stream::unfold((stream, progress), |(mut stream, progress)| async move {
        progress.client();
        let next = stream.next().await;
        // This includes the end of the body, when the response is due.
        progress.store();
        next.map(|next| (next, (stream, progress)))
    })
}

#[cfg(test)]
mod tests {
    use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
    use holdfast_wire::object::ChecksumAlgorithm;

    use super::*;

    fn intake(len: usize, claimed: Option<&str>) -> Intake {
        let headers = claimed.map(|value| (HeaderName::from_static("x-amz-checksum-crc32"), value.parse().unwrap()));
        let body = Bytes::from(vec![7; len]);
        let pieces: Vec<_> = body.chunks(300_000).map(|piece| Ok::<_, std::io::Error>(body.slice_ref(piece))).collect();
        let claim = ChecksumClaim::of_headers(&headers.into_iter().collect()).unwrap();
        Intake::of_client(stream::iter(pieces), len as u64, claim, None)
    }

    #[tokio::test]
    async fn what_is_wrong_never_becomes_whole() {
        let (stream, verdict) = verified_stream(intake(1_000_000, Some("AAAAAA==")));
        let pieces: Vec<_> = stream.collect().await;
        let sent: usize = pieces.iter().flatten().map(Bytes::len).sum();
        assert_eq!(sent, 900_000, "the last piece stays here");
        assert_eq!(pieces.last(), Some(&Err(CallError::Aborted)));
        assert!(matches!(verdict.take(), Some(Err(IntakeError::Mismatch(_)))));
    }

    #[tokio::test]
    async fn a_body_in_chunks_is_as_long_as_announced_and_ends_with_its_checksum() {
        for len in [65_537, 1 << 20, (1 << 20) + 1, 3_000_000] {
            let (stream, verdict) = verified_stream(intake(len, None));
            let out = chunked(stream, len as u64, verdict).try_collect::<Vec<_>>().await.unwrap().concat();
            let crc = checksum::encode(&checksum::of(checksum::DEFAULT, &vec![7; len]));
            let end = format!("\r\n0\r\n{}:{crc}\r\n\r\n", checksum::header(checksum::DEFAULT));
            assert!(out.ends_with(end.as_bytes()), "{len}");
            let trailer = end.len() - "\r\n0\r\n".len();
            assert_eq!(out.len() as u64, encoded_len(len as u64) + trailer as u64, "{len}");
        }
        assert_eq!(checksum_len(ChecksumAlgorithm::Crc32), 8);
    }
}
