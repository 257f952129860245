//! The body of a PutObject or UploadPart that has a signed hash or is `aws-chunked`. s3s would verify it with a slow
//! SHA-256, so it only gets a placeholder that fails when it is read.
//!
//! The body leaves a [`HeldPayload`] only as an [`Intake`], which verifies what `x-amz-content-sha256` declares.

use holdfast_gateway_protocol::body::{AwsChunkedDecoder, ChunkFormat, Intake, PayloadCheck};
use holdfast_gateway_protocol::checksum::claim::ChecksumClaim;
use holdfast_gateway_protocol::sigv4::SignatureChain;
use s3s::{Body, S3Result, s3_error};
use s3s_sigv4::AmzContentSha256;

use super::SignedHead;

/// What `x-amz-content-sha256` declares about a body.
#[derive(Clone, Copy)]
pub enum PayloadKind {
    Hashed([u8; 32]),
    Chunked {
        format: ChunkFormat,
        /// The value of `x-amz-decoded-content-length`.
        len: Option<i64>,
    },
}

impl PayloadKind {
    /// `None` if there is nothing to verify or decode. It uses the parser of s3s, so both read a request alike.
    pub fn of(head: &SignedHead) -> Option<Self> {
        let format = match AmzContentSha256::parse(head.payload_hash()?).ok()? {
            AmzContentSha256::UnsignedPayload => return None,
            AmzContentSha256::SingleChunk(hash) => return Some(Self::Hashed(hash)),
            AmzContentSha256::StreamingUnsignedPayloadTrailer => ChunkFormat::UnsignedWithTrailers,
            // s3s refuses ECDSA unless the request is anonymous, and then no signature is valid.
            AmzContentSha256::StreamingAws4HmacSha256Payload
            | AmzContentSha256::StreamingAws4EcdsaP256Sha256Payload => ChunkFormat::Signed,
            AmzContentSha256::StreamingAws4HmacSha256PayloadTrailer
            | AmzContentSha256::StreamingAws4EcdsaP256Sha256PayloadTrailer => ChunkFormat::SignedWithTrailers,
        };
        let len = head.headers.get("x-amz-decoded-content-length").and_then(|len| len.to_str().ok()?.parse().ok());
        Some(Self::Chunked { format, len })
    }
}

/// A body as it arrives, and what is needed to verify it.
pub struct HeldPayload {
    body: Body,
    kind: PayloadKind,
    /// `None` unless the body is chunked and the request's signature has been verified.
    chain: Option<SignatureChain>,
}

impl HeldPayload {
    pub fn new(body: Body, kind: PayloadKind) -> Self {
        Self { body, kind, chain: None }
    }

    /// Records the secret with which the signature of `head` has been verified.
    pub(super) fn signed_with(&mut self, head: &SignedHead, secret: &str) {
        if matches!(self.kind, PayloadKind::Chunked { .. }) {
            self.chain = head.signature_chain(secret);
        }
    }

    /// The declared length of the data, in a request with this `Content-Length`.
    pub fn content_length(&self, of_request: Option<i64>) -> S3Result<Option<i64>> {
        match self.kind {
            PayloadKind::Hashed(_) => Ok(of_request),
            PayloadKind::Chunked { len: None, .. } => Err(s3_error!(MissingContentLength)),
            PayloadKind::Chunked { len, .. } => Ok(len),
        }
    }

    pub fn into_intake(self, len: u64, claim: ChecksumClaim) -> Intake {
        let check = match self.kind {
            PayloadKind::Hashed(hash) => PayloadCheck::Sha256(hash),
            PayloadKind::Chunked { format, .. } => {
                PayloadCheck::Chunks(Box::new(AwsChunkedDecoder::new(format, len, self.chain)))
            }
        };
        Intake::of_client(self.body, len, claim, Some(check))
    }
}
