//! Bodies on their way to another store. The last piece waits until all that the client said of the body holds: what is wrong never becomes whole there.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use holdfast_wire::error::CallError;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use s3s::S3Result;
use s3s::dto::StreamingBlob;

use super::progress::StallTimer;
use super::request::OutgoingRequest;
use super::sign::PayloadSigning;
use super::store::RequestPayload;
use crate::body::{Intake, IntakeError, ReceivedBody, Verification};
use crate::checksum;
use crate::checksum::claim::ChecksumClaim;
use crate::s3::put::client_body;

/// Bodies up to this length are taken in before anything is sent: then their checksum can stand in a header, which every store understands.
const SMALL: u64 = 64 << 10;
/// What a body with a checksum behind it is cut into.
const CHUNK: u64 = 1 << 20;
/// The end of such a body before its checksum.
const LAST: &str = "0\r\n";

/// What is known of the body when it has been sent.
pub enum SentBody {
    /// It was taken in before.
    Before(ReceivedBody),
    /// It is judged as it passes.
    Passing(Verification),
}

impl SentBody {
    /// The verdict. `None`: the store did not wait for the end.
    pub fn verdict(&self) -> Option<Result<ReceivedBody, IntakeError>> {
        match self {
            Self::Before(received) => Some(Ok(received.clone())),
            Self::Passing(verdict) => verdict.take(),
        }
    }
}

/// A client's body.
pub struct ClientBody {
    /// Its bytes.
    pub body: Option<StreamingBlob>,
    /// How many are announced.
    pub len: Option<i64>,
    /// Where checksums appear that come behind it.
    pub trailers: Option<s3s::TrailingHeaders>,
}

/// What is to be sent with `outgoing`, whose headers say what belongs to the body.
pub async fn payload(
    arriving: ClientBody,
    said: &HeaderMap,
    outgoing: &mut OutgoingRequest,
) -> S3Result<(RequestPayload, SentBody)> {
    let claim = ChecksumClaim::of_headers(said)?;
    let behind = said.contains_key("x-amz-trailer");
    let intake = client_body(arriving.body, arriving.len, claim, arriving.trailers)?;
    if intake.len <= SMALL {
        let (bytes, received) = intake.collect().await?;
        if behind {
            let (name, value) = told(&received);
            outgoing.headers.insert(name, value);
        }
        return Ok((RequestPayload::Whole(bytes), SentBody::Before(received)));
    }
    let progress = StallTimer::default();
    let algorithm = intake.claim.algorithm();
    let plain = intake.len;
    let (stream, verdict) = stream_of(intake);
    let (stream, len, covered) = match behind {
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
    let turns = progress.clone();
    let watched = watched(stream, turns).map_ok(Frame::data);
    let body = StreamBody::new(watched).boxed_unsync();
    Ok((RequestPayload::Streamed { body, len, covered, progress }, SentBody::Passing(verdict)))
}

/// The header, or trailer, that tells a checksum.
fn told(received: &ReceivedBody) -> (HeaderName, HeaderValue) {
    let name = HeaderName::from_static(checksum::header(received.checksum.algorithm));
    let value = HeaderValue::try_from(&received.checksum.value);
    (name, value.expect("base64 makes a header"))
}

fn checksum_len(algorithm: holdfast_wire::object::ChecksumAlgorithm) -> u64 {
    checksum::len(algorithm).div_ceil(3) as u64 * 4
}

/// The stream, with its last piece held back until it has ended well.
pub fn stream_of(intake: Intake) -> (BoxStream<'static, Result<Bytes, CallError>>, Verification) {
    let (stream, verdict) = intake.stream();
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

/// How long a body becomes by being cut up, without its checksum.
fn encoded_len(len: u64) -> u64 {
    let one = |chunk: u64| format!("{chunk:x}\r\n\r\n").len() as u64 + chunk;
    let rest = len % CHUNK;
    len / CHUNK * one(CHUNK) + if rest > 0 { one(rest) } else { 0 } + LAST.len() as u64
}

/// The body in chunks, with the checksum that it turned out to have behind it.
fn chunked(
    stream: BoxStream<'static, Result<Bytes, CallError>>,
    len: u64,
    verdict: Verification,
) -> BoxStream<'static, Result<Bytes, CallError>> {
    // What is left of the whole, and of the chunk that is open.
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
        // The body has ended well, or this would not be asked for.
        let (name, value) = verdict.peek().map(|received| told(&received)).ok_or(CallError::Aborted)?;
        let value = value.to_str().unwrap_or_default().to_owned();
        Ok(Bytes::from(format!("{LAST}{name}:{value}\r\n\r\n")))
    });
    chunks.try_flatten().chain(end).boxed()
}

/// The stream, telling whose turn it is.
fn watched(
    stream: BoxStream<'static, Result<Bytes, CallError>>,
    progress: StallTimer,
) -> impl Stream<Item = Result<Bytes, CallError>> + Send + 'static {
    stream::unfold((stream, progress), |(mut stream, progress)| async move {
        progress.client();
        let next = stream.next().await;
        // Also at the end: then the answer is owed.
        progress.store();
        next.map(|next| (next, (stream, progress)))
    })
}

#[cfg(test)]
mod tests {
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
        let (stream, verdict) = stream_of(intake(1_000_000, Some("AAAAAA==")));
        let pieces: Vec<_> = stream.collect().await;
        let sent: usize = pieces.iter().flatten().map(Bytes::len).sum();
        assert_eq!(sent, 900_000, "the last piece stays here");
        assert_eq!(pieces.last(), Some(&Err(CallError::Aborted)));
        assert!(matches!(verdict.take(), Some(Err(IntakeError::Mismatch(_)))));
    }

    #[tokio::test]
    async fn a_body_in_chunks_is_as_long_as_announced_and_ends_with_its_checksum() {
        for len in [65_537, 1 << 20, (1 << 20) + 1, 3_000_000] {
            let (stream, verdict) = stream_of(intake(len, None));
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
