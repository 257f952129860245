//! Request bodies. Bytes are hashed in a single pass, and nothing is stored unless the whole body matches what the
//! client declared.
//!
//! ```text
//! client ──▶ source ──▶ Intake ──chunk──▶ router (streamed to a replica) or one buffer (small bodies)
//!        (aws-chunked)    └──chunk──▶ hashing: MD5, one checksum, and a signed SHA-256
//! ```
//!
//! The stream that the router sees ends only after the signatures, length, SHA-256, MD5, checksum and trailers have
//! been verified. If they do not match, it ends with [`CallError::Aborted`] and no replica keeps what it received.
//! Cost: streamed bodies are not copied, and small ones that arrive in several chunks are copied once. The bytes are
//! hashed on a separate task if the body is long and a thread is free. Long bodies share the work of MD5 and SHA-256
//! through a [`HashPool`].

mod chunked;
mod hashing;
mod pool;
mod source;

use std::error::Error as StdError;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::object::Checksum;
use parking_lot::Mutex;
use s3s::BodySizeLimitExceeded;

pub use self::chunked::{AwsChunkedDecoder, ChunkFormat};
use self::hashing::{BodyHashes, Digests, Hashing};
pub use self::pool::HashPool;
use self::source::BodySource;
use crate::checksum::claim::{ChecksumClaim, ChecksumMismatch};
use crate::refusal::GuardRefusal;

/// The reason why a body was rejected. Nothing is stored.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum IntakeError {
    /// The body is shorter or longer than declared, or the client disconnected.
    #[error("You did not provide the number of bytes specified by the Content-Length HTTP header")]
    Incomplete,
    /// More bytes than an object or part may have.
    #[error("Your proposed upload exceeds the maximum allowed size")]
    TooLarge,
    /// The client sent nothing for too long.
    #[error("Your socket connection to the server was not read from or written to within the timeout period.")]
    TimedOut,
    /// The payload's SHA-256 is not the signed one.
    #[error("The provided 'x-amz-content-sha256' header does not match what was computed.")]
    Sha256,
    /// A chunk's or trailer's signature is wrong.
    #[error("The request signature we calculated does not match the signature you provided.")]
    Signature,
    /// The body does not match a checksum in the headers or trailers.
    #[error(transparent)]
    Mismatch(#[from] ChecksumMismatch),
    /// The file of a form is followed by a malformed part, or violates the form's policy.
    #[error(transparent)]
    Refused(Box<GuardRefusal>),
    /// The source of a copy could not be read to its end.
    #[error("failed to read the copy source: {0}")]
    Source(CallError),
}

impl IntakeError {
    /// Classifies an error in the client's body by its type.
    pub fn of_stream(error: &(dyn StdError + 'static)) -> Self {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(refusal) = error.downcast_ref::<GuardRefusal>() {
                return Self::Refused(Box::new(refusal.clone()));
            }
            if error.is::<BodySizeLimitExceeded>() {
                return Self::TooLarge;
            }
            if let Some(error) = error.downcast_ref::<std::io::Error>()
                && error.kind() == std::io::ErrorKind::TimedOut
            {
                return Self::TimedOut;
            }
            next = error.source();
        }
        Self::Incomplete
    }
}

/// The length and digests of a body that was received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedBody {
    /// The length in bytes.
    pub len: u64,
    /// MD5 in hex.
    pub etag: String,
    /// Computed with the claim's algorithm.
    pub checksum: Checksum,
}

/// What `x-amz-content-sha256` requires of a client's body.
pub enum PayloadCheck {
    /// The body has this SHA-256.
    Sha256([u8; 32]),
    /// The body is `aws-chunked`.
    Chunks(Box<AwsChunkedDecoder>),
}

/// An incoming body and the properties that it must have. Every way to read it verifies them before it reports the end.
pub struct Intake {
    source: BodySource,
    signed_hash: Option<[u8; 32]>,
    /// The declared length in bytes.
    pub len: u64,
    /// Whether `len` is only an upper limit, as for a file that other fields of a form may follow.
    pub may_be_shorter: bool,
    /// The checksums that the client declared.
    pub claim: ChecksumClaim,
}

impl Intake {
    /// Wraps a client's request body.
    pub fn of_client<S, E>(body: S, len: u64, claim: ChecksumClaim, check: Option<PayloadCheck>) -> Self
    where
        S: Stream<Item = Result<Bytes, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        let bytes = body.map(|chunk| chunk.map_err(|error| IntakeError::of_stream(&*error.into()))).boxed();
        let (signed_hash, decoder) = match check {
            None => (None, None),
            Some(PayloadCheck::Sha256(hash)) => (Some(hash), None),
            Some(PayloadCheck::Chunks(decoder)) => (None, Some(*decoder)),
        };
        Self { source: BodySource::new(bytes, decoder), signed_hash, len, may_be_shorter: false, claim }
    }

    /// Wraps the source object of a copy.
    pub fn of_source(body: BoxStream<'static, Result<Bytes, CallError>>, len: u64, claim: ChecksumClaim) -> Self {
        let bytes = body.map(|chunk| chunk.map_err(IntakeError::Source)).boxed();
        Self { source: BodySource::new(bytes, None), signed_hash: None, len, may_be_shorter: false, claim }
    }

    /// Whether the request declares the SHA-256 of the whole body.
    pub fn has_signed_hash(&self) -> bool {
        self.signed_hash.is_some()
    }

    fn verify_body(&self, len: u64, hashes: &BodyHashes) -> Result<ReceivedBody, IntakeError> {
        if len != self.len && !self.may_be_shorter {
            return Err(IntakeError::Incomplete);
        }
        if self.has_signed_hash() && hashes.sha256 != self.signed_hash {
            return Err(IntakeError::Sha256);
        }
        let checksum = self.claim.judge(&hashes.md5, &hashes.checksum, self.source.trailers())?;
        Ok(ReceivedBody { len, etag: hex::encode(hashes.md5), checksum })
    }

    /// Reads the whole body into one buffer. Only for small bodies.
    pub async fn collect(mut self) -> Result<(Bytes, ReceivedBody), IntakeError> {
        self.source.stop_withholding();
        let mut digests = Digests::new(self.claim.algorithm(), self.has_signed_hash(), None);
        let mut first = Bytes::new();
        let mut all = BytesMut::new();
        let mut len = 0;
        while let Some(chunk) = self.source.next().await? {
            len += chunk.len() as u64;
            if len > self.len {
                return Err(IntakeError::Incomplete);
            }
            digests.update(&chunk, false).await;
            match (first.is_empty(), all.is_empty()) {
                (true, true) => first = chunk,
                (false, true) => {
                    all.reserve(self.len as usize);
                    all.extend_from_slice(&first);
                    all.extend_from_slice(&chunk);
                }
                (_, false) => all.extend_from_slice(&chunk),
            }
        }
        let hashes = digests.finish().await.ok_or(IntakeError::Incomplete)?;
        let received = self.verify_body(len, &hashes)?;
        Ok((if all.is_empty() { first } else { all.freeze() }, received))
    }

    /// Reads and verifies the whole body without keeping it.
    pub async fn digest(self) -> Result<ReceivedBody, IntakeError> {
        let (stream, verification) = self.stream_in(None);
        stream.for_each(|_| ready(())).await;
        verification.take().unwrap_or(Err(IntakeError::Incomplete))
    }

    /// Returns the body as a stream, and a handle that holds the result of the verification once the stream has ended.
    /// The data of a signed chunk is withheld until its signature has been verified.
    pub fn stream(self) -> (BoxStream<'static, Result<Bytes, CallError>>, Verification) {
        self.verifying_stream(None)
    }

    /// Like [`Self::stream`], for a reader that commits nothing before the stream has ended without an error. No data
    /// is withheld, and a long body is hashed together with the others in `pool`.
    pub fn stream_in(
        mut self,
        pool: Option<&HashPool>,
    ) -> (BoxStream<'static, Result<Bytes, CallError>>, Verification) {
        self.source.stop_withholding();
        self.verifying_stream(pool)
    }

    fn verifying_stream(self, pool: Option<&HashPool>) -> (BoxStream<'static, Result<Bytes, CallError>>, Verification) {
        let verification = Verification(Arc::new(Mutex::new(None)));
        let hashing = Hashing::new(self.claim.algorithm(), self.has_signed_hash(), self.len, pool);
        let state = VerifyingStream { intake: self, passed: 0, hashing, verification: verification.clone() };
        let stream = stream::unfold(Some(state), |state| async move { state?.next().await }).boxed();
        (stream, verification)
    }
}

/// The result of verifying a streamed body against what the client declared.
#[derive(Clone)]
pub struct Verification(Arc<Mutex<Option<Result<ReceivedBody, IntakeError>>>>);

impl Verification {
    /// The length and digests, once the body is known to be valid.
    pub fn peek(&self) -> Option<ReceivedBody> {
        self.0.lock().as_ref().and_then(|outcome| outcome.as_ref().ok()).cloned()
    }

    /// The outcome; `None` while the stream has not ended.
    pub fn take(&self) -> Option<Result<ReceivedBody, IntakeError>> {
        self.0.lock().take()
    }
}

/// The state of a body that is being streamed.
struct VerifyingStream {
    intake: Intake,
    passed: u64,
    hashing: Hashing,
    verification: Verification,
}

impl VerifyingStream {
    async fn next(mut self) -> Option<(Result<Bytes, CallError>, Option<Self>)> {
        self.hashing.ready().await;
        let error = match self.intake.source.next().await.transpose() {
            Some(Ok(chunk)) => {
                self.passed += chunk.len() as u64;
                if self.passed <= self.intake.len {
                    self.hashing.update(&chunk).await;
                    return Some((Ok(chunk), Some(self)));
                }
                IntakeError::Incomplete
            }
            Some(Err(error)) => error,
            None => {
                let judged = match self.hashing.finish().await {
                    Some(hashes) => self.intake.verify_body(self.passed, &hashes),
                    None => Err(IntakeError::Incomplete),
                };
                match judged {
                    Ok(received) => {
                        *self.verification.0.lock() = Some(Ok(received));
                        return None;
                    }
                    Err(error) => error,
                }
            }
        };
        *self.verification.0.lock() = Some(Err(error));
        Some((Err(CallError::Aborted), None))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::object::ChecksumAlgorithm;
    use holdfast_wire::seam::scheduler;
    use http::HeaderMap;
    use sha2::{Digest, Sha256};

    use super::chunked::tests::{LEN, SIGNED};
    use super::hashing::INLINE_HASH_MAX;
    use super::*;
    use crate::checksum::{encode, of};

    fn intake(chunks: Vec<Result<&'static [u8], std::io::Error>>, len: u64, claim: ChecksumClaim) -> Intake {
        let body = stream::iter(chunks.into_iter().map(|chunk| chunk.map(Bytes::from_static)));
        Intake::of_client(body, len, claim, None)
    }

    fn claim_of(body: &[u8]) -> ChecksumClaim {
        let mut headers = HeaderMap::new();
        let crc = encode(&of(ChecksumAlgorithm::Crc32, body));
        headers.insert("x-amz-checksum-crc32", crc.parse().unwrap());
        ChecksumClaim::of_headers(&headers).unwrap()
    }

    async fn streamed(intake: Intake) -> (Vec<Result<Bytes, CallError>>, Result<ReceivedBody, IntakeError>) {
        let (stream, verification) = intake.stream();
        let chunks = stream.collect().await;
        (chunks, verification.take().unwrap())
    }

    #[tokio::test]
    async fn a_sound_body_passes_either_way() {
        let chunks = || vec![Ok(&b"hold"[..]), Ok(b""), Ok(b"fa"), Ok(b"st")];
        let (bytes, received) = intake(chunks(), 8, claim_of(b"holdfast")).collect().await.unwrap();
        assert_eq!(bytes, "holdfast");
        assert_eq!(received.etag, hex::encode(of(ChecksumAlgorithm::Md5, b"holdfast")));
        assert_eq!(received.checksum.value, encode(&of(ChecksumAlgorithm::Crc32, b"holdfast")));
        let (chunks, verification) = streamed(intake(chunks(), 8, claim_of(b"holdfast"))).await;
        assert_eq!(chunks.into_iter().collect::<Result<Vec<_>, _>>().unwrap().concat(), b"holdfast");
        assert_eq!(verification.unwrap(), received);
    }

    #[tokio::test]
    async fn a_long_body_is_judged_alike_wherever_it_is_hashed() {
        static HALF: [u8; INLINE_HASH_MAX as usize] = [7; _];
        let whole = HALF.repeat(2);
        for threads in [2, 4] {
            for (claim, sound) in [(claim_of(&whole), true), (claim_of(&HALF), false)] {
                let passing = async {
                    assert_eq!(scheduler::is_one_free(), threads == 4);
                    streamed(intake(vec![Ok(&HALF), Ok(&HALF)], 2 * INLINE_HASH_MAX, claim)).await.1
                };
                let etag = scheduler::Scheduler::of(threads).heavy(passing).await.ok().map(|received| received.etag);
                assert_eq!(etag, sound.then(|| hex::encode(of(ChecksumAlgorithm::Md5, &whole))));
            }
        }
    }

    #[tokio::test]
    async fn an_empty_body_passes() {
        let (bytes, received) = intake(vec![], 0, ChecksumClaim::NONE).collect().await.unwrap();
        assert!(bytes.is_empty());
        assert_eq!(received.etag, "d41d8cd98f00b204e9800998ecf8427e");
    }

    #[tokio::test]
    async fn an_unsound_body_ends_the_stream_with_an_error() {
        let gone = || std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        let wrong = IntakeError::Mismatch(ChecksumMismatch::Checksum(ChecksumAlgorithm::Crc32));
        let cases = || {
            [
                (intake(vec![Ok(b"holdfast")], 8, claim_of(b"other")), wrong.clone()),
                (intake(vec![Ok(b"hold")], 8, ChecksumClaim::NONE), IntakeError::Incomplete),
                (intake(vec![Ok(b"hold"), Ok(b"fast")], 6, ChecksumClaim::NONE), IntakeError::Incomplete),
                (intake(vec![Ok(b"hold"), Err(gone())], 8, ChecksumClaim::NONE), IntakeError::Incomplete),
            ]
        };
        for (intake, expected) in cases() {
            let (chunks, verification) = streamed(intake).await;
            assert_eq!(chunks.last(), Some(&Err(CallError::Aborted)));
            assert_eq!(verification, Err(expected));
        }
        for (intake, expected) in cases() {
            assert_eq!(intake.collect().await.unwrap_err(), expected);
        }
    }

    #[tokio::test]
    async fn a_signed_hash_is_verified_however_the_body_is_read() {
        let pool = HashPool::default();
        for len in [0, 100, INLINE_HASH_MAX as usize + 1] {
            let body = Bytes::from(vec![7; len]);
            let right: [u8; 32] = Sha256::digest(&body).into();
            for algorithm in [ChecksumAlgorithm::Crc32, ChecksumAlgorithm::Md5, ChecksumAlgorithm::Sha256] {
                let checksum = encode(&of(algorithm, &body));
                for (hash, expected) in [(right, Ok(checksum)), ([0; 32], Err(IntakeError::Sha256))] {
                    let intake = || {
                        let pieces = stream::iter([Ok::<_, std::io::Error>(body.clone())]);
                        let claim = ChecksumClaim::NONE.or(algorithm);
                        Intake::of_client(pieces, len as u64, claim, Some(PayloadCheck::Sha256(hash)))
                    };
                    let collected = intake().collect().await.map(|(_, received)| received);
                    let (stream, verification) = intake().stream_in(Some(&pool));
                    let pieces: Vec<_> = stream.collect().await;

                    assert_eq!(pieces.iter().all(Result::is_ok), expected.is_ok());
                    for outcome in [collected, streamed(intake()).await.1, verification.take().unwrap()] {
                        assert_eq!(outcome.map(|received| received.checksum.value), expected, "{len} {algorithm:?}");
                    }
                }
            }
        }
    }

    #[tokio::test]
    async fn only_a_reader_that_waits_for_the_end_gets_data_before_its_signature() {
        let intake = |body: &str| {
            let pieces: Vec<_> = body.as_bytes().chunks(500).map(Bytes::copy_from_slice).collect();
            let check = PayloadCheck::Chunks(Box::new(SIGNED.decoder(LEN)));
            let pieces = stream::iter(pieces).map(Ok::<_, std::io::Error>);
            Intake::of_client(pieces, LEN as u64, ChecksumClaim::NONE, Some(check))
        };
        let passed = |pieces: &[Result<Bytes, CallError>]| pieces.iter().flatten().map(Bytes::len).sum::<usize>();

        let (pieces, outcome) = streamed(intake(&SIGNED.body())).await;
        assert_eq!(passed(&pieces), LEN);
        assert_eq!(outcome.map(|received| received.len), Ok(LEN as u64));

        let second_chunk_changed = SIGNED.body().replace("a\r\n0;", "b\r\n0;");
        let (pieces, outcome) = streamed(intake(&second_chunk_changed)).await;
        assert_eq!(passed(&pieces), 65_536);
        assert_eq!(outcome, Err(IntakeError::Signature));

        let (stream, verification) = intake(&second_chunk_changed).stream_in(None);
        let pieces: Vec<_> = stream.collect().await;
        assert_eq!(passed(&pieces), LEN);
        assert_eq!(pieces.last(), Some(&Err(CallError::Aborted)));
        assert_eq!(verification.take(), Some(Err(IntakeError::Signature)));
    }

    #[test]
    fn stream_errors_are_told_apart_through_wrappers() {
        #[derive(Debug, thiserror::Error)]
        #[error("a wrapper")]
        struct Wrapper(#[source] Box<dyn StdError + Send + Sync>);

        let wrapped =
            |error: Box<dyn StdError + Send + Sync>| IntakeError::of_stream(&Wrapper(Box::new(Wrapper(error))));
        let io = |kind: std::io::ErrorKind| Box::new(std::io::Error::from(kind));
        assert_eq!(wrapped(io(std::io::ErrorKind::TimedOut)), IntakeError::TimedOut);
        assert_eq!(wrapped(io(std::io::ErrorKind::ConnectionReset)), IntakeError::Incomplete);
        assert_eq!(wrapped(Box::new(BodySizeLimitExceeded { size: 2, limit: 1 })), IntakeError::TooLarge);
    }
}
