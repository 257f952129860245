//! The bodies of requests and responses. Numbers are big-endian.
//!
//! ```text
//! request   | "HFR" | version | head length, 4 | data length, 8 | head | data | XXH3-64 of the data, 8 |
//!           └────────────── its SHA-256 is in a signed header ─────────┘
//! response  | "HFR" | version | response |
//! ```
//!
//! The head and the response are postcard. The data is streamed, so its checksum has to follow it.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use holdfast_gateway_protocol::document_limits::REPLICA_HEAD_BYTES;
use holdfast_gateway_store::ByteStream;
use holdfast_wire::error::CallError;
use http::HeaderName;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use xxhash_rust::xxh3::Xxh3;

use super::{PartnerRequest, PartnerResponse};

/// The header with the head's SHA-256 in hex. Every store requires a signature on such a name, and none acts on it.
pub const HEAD_DIGEST: HeaderName = HeaderName::from_static("x-amz-meta-holdfast-head");

const MAGIC: &[u8] = b"HFR";
const VERSION: u8 = 1;
const PREFIX_LEN: usize = MAGIC.len() + 1 + 4 + 8;
const TRAILER_LEN: usize = 8;

/// The reason why a body cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartnerFrameError {
    #[error("the body is not a message of Holdfast's replication")]
    Foreign,
    #[error("the message has version {0} of the replication protocol, and this site supports version {VERSION}")]
    Version(u8),
    #[error("the head of the message has more than {REPLICA_HEAD_BYTES} bytes")]
    HeadTooLarge,
    #[error("the head of the message does not match its signed digest")]
    Digest,
    #[error("the message cannot be decoded")]
    Undecodable,
    #[error("the body was interrupted, or does not have the declared length")]
    Length,
    #[error("the data does not match its checksum")]
    Checksum,
}

/// A request that is ready to be sent.
pub struct OutgoingFrame {
    /// The value of [`HEAD_DIGEST`].
    pub digest: String,
    /// The length of `body` in bytes.
    pub len: u64,
    /// It ends with an error, and without the checksum, unless the data is complete.
    pub body: ByteStream,
}

impl OutgoingFrame {
    pub fn new(request: &PartnerRequest, data_len: u64, data: ByteStream) -> Self {
        let encoded = postcard::to_vec(request).expect("a request is always encodable");
        let mut head = BytesMut::with_capacity(PREFIX_LEN + encoded.len());
        head.put_slice(MAGIC);
        head.put_u8(VERSION);
        head.put_u32(encoded.len() as u32);
        head.put_u64(data_len);
        head.put_slice(&encoded);
        let (digest, len) = (hex::encode(Sha256::digest(&head)), (head.len() + TRAILER_LEN) as u64 + data_len);
        Self { digest, len, body: stream::iter([Ok(head.freeze())]).chain(with_trailer(data, data_len)).boxed() }
    }
}

fn with_trailer(data: ByteStream, len: u64) -> impl Stream<Item = Result<Bytes, CallError>> + Send {
    stream::try_unfold(Some((data, len, Box::new(Xxh3::new()))), |state| async move {
        let Some((mut data, left, mut hasher)) = state else { return Ok(None) };
        match data.next().await.transpose()? {
            Some(chunk) if chunk.len() as u64 <= left => {
                hasher.update(&chunk);
                let left = left - chunk.len() as u64;
                Ok(Some((chunk, Some((data, left, hasher)))))
            }
            None if left == 0 => Ok(Some((Bytes::copy_from_slice(&hasher.digest().to_be_bytes()), None))),
            Some(_) | None => Err(CallError::Aborted),
        }
    })
}

/// The data of a request whose head has been read.
pub struct IncomingData {
    body: FrameReader,
    /// The number of bytes that have not been read yet.
    left: u64,
    hasher: Box<Xxh3>,
}

impl IncomingData {
    /// Reads the head of a request, and verifies it against the value of [`HEAD_DIGEST`].
    pub async fn open(
        body: BoxStream<'static, Result<Bytes, PartnerFrameError>>,
        digest: &[u8],
    ) -> Result<(PartnerRequest, Self), PartnerFrameError> {
        let mut body = FrameReader { body, buffered: Bytes::new() };
        let prefix = body.exactly(PREFIX_LEN).await?;
        let mut lengths = after_version(&prefix)?;
        let (head_len, left) = (lengths.get_u32() as usize, lengths.get_u64());
        if head_len > REPLICA_HEAD_BYTES {
            return Err(PartnerFrameError::HeadTooLarge);
        }
        let head = body.exactly(head_len).await?;
        if hex::encode(Sha256::new().chain_update(&prefix).chain_update(&head).finalize()).as_bytes() != digest {
            return Err(PartnerFrameError::Digest);
        }
        Ok((decode(&head)?, Self { body, left, hasher: Box::new(Xxh3::new()) }))
    }

    /// The number of bytes that have not been read yet.
    pub fn left(&self) -> u64 {
        self.left
    }

    /// Returns the next piece of the data, which has not been verified yet.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, PartnerFrameError> {
        if self.left == 0 {
            return Ok(None);
        }
        let piece = self.body.at_most(self.left).await?.ok_or(PartnerFrameError::Length)?;
        self.hasher.update(&piece);
        self.left -= piece.len() as u64;
        Ok(Some(piece))
    }

    /// Skips the rest of the data, and verifies the checksum and the end of the body.
    pub async fn finish(mut self) -> Result<(), PartnerFrameError> {
        while self.next_piece().await?.is_some() {}
        let trailer = self.body.exactly(TRAILER_LEN).await?;
        // A signed payload hash is only verified at the end of the body.
        if self.body.at_most(1).await?.is_some() {
            return Err(PartnerFrameError::Length);
        }
        if trailer == self.hasher.digest().to_be_bytes() { Ok(()) } else { Err(PartnerFrameError::Checksum) }
    }

    /// Reads and verifies all the data. Only for small bodies.
    pub async fn collect(mut self) -> Result<Bytes, PartnerFrameError> {
        let mut data = BytesMut::new();
        while let Some(piece) = self.next_piece().await? {
            data.extend_from_slice(&piece);
        }
        self.finish().await.map(|()| data.freeze())
    }
}

struct FrameReader {
    body: BoxStream<'static, Result<Bytes, PartnerFrameError>>,
    buffered: Bytes,
}

impl FrameReader {
    /// Returns between one and `len` bytes; `None` at the end of the body.
    async fn at_most(&mut self, len: u64) -> Result<Option<Bytes>, PartnerFrameError> {
        while self.buffered.is_empty() {
            let Some(chunk) = self.body.next().await else { return Ok(None) };
            self.buffered = chunk?;
        }
        Ok(Some(self.buffered.split_to(len.min(self.buffered.len() as u64) as usize)))
    }

    async fn exactly(&mut self, len: usize) -> Result<Vec<u8>, PartnerFrameError> {
        let mut bytes = Vec::new();
        while bytes.len() < len {
            let piece = self.at_most((len - bytes.len()) as u64).await?.ok_or(PartnerFrameError::Length)?;
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes)
    }
}

pub fn encode_response(response: &PartnerResponse) -> Bytes {
    let encoded = postcard::to_vec(response).expect("a response is always encodable");
    [MAGIC, &[VERSION][..], &encoded[..]].concat().into()
}

pub fn decode_response(body: &[u8]) -> Result<PartnerResponse, PartnerFrameError> {
    decode(after_version(body)?)
}

fn after_version(bytes: &[u8]) -> Result<&[u8], PartnerFrameError> {
    match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first) {
        Some((&VERSION, rest)) => Ok(rest),
        Some((&version, _)) => Err(PartnerFrameError::Version(version)),
        None => Err(PartnerFrameError::Foreign),
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, PartnerFrameError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok(_) | Err(_) => Err(PartnerFrameError::Undecodable),
    }
}

#[cfg(test)]
#[path = "frame_tests.rs"]
mod tests;
