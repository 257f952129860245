//! Decodes `aws-chunked` bodies and verifies their signatures. Pure. The format is in the S3 API reference, under
//! "Transferring payload in multiple chunks" and "Including trailing headers".
//!
//! ```text
//!  SIZE[;chunk-signature=HEX]\r\n DATA \r\n  …  0[;chunk-signature=HEX]\r\n [TRAILERS] \r\n
//! ```
//!
//! Data is returned as slices of the input, as soon as it arrives. Only a chunk's header and the trailers are copied,
//! so the size of a chunk costs no memory.

mod trailers;

use bytes::Bytes;
use http::HeaderMap;
use ring::digest::{Context, SHA256};

use super::IntakeError;
use crate::checksum::claim::ChecksumMismatch;
use crate::sigv4::SignatureChain;

/// The longest header of a chunk, in bytes.
const MAX_HEADER: usize = 1 << 10;
/// The most bytes that may follow the final chunk.
const MAX_TRAILERS: usize = 16 << 10;
/// [`Intake::stream`](super::Intake::stream) holds a signed chunk until it is verified. SDKs send at most a few hundred
/// KiB.
const MAX_SIGNED_CHUNK: usize = 16 << 20;
/// The most hex digits of a chunk's size that are read.
const SIZE_DIGITS: usize = 8;
const SIGNATURE_DIGITS: usize = 64;
const SIGNATURE_PREFIX: &[u8] = b";chunk-signature=";
const LINE_END: &[u8] = b"\r\n";

/// The variants of `aws-chunked`, of which `x-amz-content-sha256` selects one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkFormat {
    /// `STREAMING-AWS4-HMAC-SHA256-PAYLOAD`
    Signed,
    /// `STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER`
    SignedWithTrailers,
    /// `STREAMING-UNSIGNED-PAYLOAD-TRAILER`
    UnsignedWithTrailers,
}

impl ChunkFormat {
    fn is_signed(self) -> bool {
        self != Self::UnsignedWithTrailers
    }

    fn has_trailers(self) -> bool {
        self != Self::Signed
    }
}

/// What the next byte of a body belongs to.
#[derive(Clone, Copy)]
enum Position {
    Header,
    /// The data of a chunk, of which this many bytes are left.
    Data(usize),
    /// The line end after the data, of which these bytes are left.
    LineEnd(&'static [u8]),
    Trailers,
}

/// A chunk whose signature has not been verified yet.
struct SignedChunk {
    signature: [u8; SIGNATURE_DIGITS],
    hash: Context,
    /// Whether the chunk exceeds the declared length. Its data is then only hashed, because a wrong signature is the
    /// more accurate error.
    is_excess: bool,
}

/// The decoder of one body. It must not be used after an error.
pub struct AwsChunkedDecoder {
    format: ChunkFormat,
    chain: Option<SignatureChain>,
    /// The declared bytes that no chunk has announced yet.
    left: u64,
    position: Position,
    /// The header or the trailers, as far as they have arrived.
    text: Vec<u8>,
    signed: Option<SignedChunk>,
}

impl AwsChunkedDecoder {
    /// `len` is the declared length of the data. Without a `chain`, every signature is wrong.
    pub fn new(format: ChunkFormat, len: u64, chain: Option<SignatureChain>) -> Self {
        Self { format, chain, left: len, position: Position::Header, text: Vec::new(), signed: None }
    }

    /// Consumes some bytes from the front of `input`, and returns them if they are data.
    pub fn step(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, IntakeError> {
        match self.position {
            Position::Header => self.read_header(input)?,
            Position::Data(left) => return Ok(self.read_data(input, left)),
            Position::LineEnd(expected) => self.read_line_end(input, expected)?,
            Position::Trailers => self.keep(&std::mem::take(input), MAX_TRAILERS)?,
        }
        Ok(None)
    }

    /// Whether the current chunk has a signature that is not verified yet. The signatures of all earlier ones are.
    pub fn is_in_signed_chunk(&self) -> bool {
        self.signed.is_some()
    }

    /// Verifies that the body may end here, and returns its trailers.
    pub fn finish(&mut self) -> Result<Option<HeaderMap>, IntakeError> {
        match self.position {
            Position::Trailers => {}
            Position::Header if self.left == 0 && self.format.has_trailers() => {
                return Err(ChecksumMismatch::Trailer.into());
            }
            Position::Header | Position::Data(_) | Position::LineEnd(_) => return Err(IntakeError::Incomplete),
        }

        let trailers = if self.text.is_empty() || self.text == LINE_END {
            None
        } else if self.format.has_trailers() {
            trailers::verified(&self.text, self.format, self.chain.as_mut())?
        } else {
            return Err(IntakeError::Incomplete);
        };
        if self.left == 0 { Ok(trailers) } else { Err(IntakeError::Incomplete) }
    }

    fn keep(&mut self, text: &[u8], max_len: usize) -> Result<(), IntakeError> {
        if self.text.len() + text.len() > max_len {
            return Err(IntakeError::Incomplete);
        }
        self.text.extend_from_slice(text);
        Ok(())
    }

    fn read_header(&mut self, input: &mut Bytes) -> Result<(), IntakeError> {
        let line_feed = input.iter().position(|byte| *byte == b'\n');
        let text = input.split_to(line_feed.map_or(input.len(), |at| at + 1));
        self.keep(&text, MAX_HEADER)?;
        if line_feed.is_none() {
            return Ok(());
        }

        let header = ChunkHeader::parse(&self.text).ok_or(IntakeError::Incomplete)?;
        self.text.clear();
        self.begin_chunk(header)
    }

    fn begin_chunk(&mut self, ChunkHeader { size, signature }: ChunkHeader) -> Result<(), IntakeError> {
        let is_excess = size as u64 > self.left;
        self.left = self.left.saturating_sub(size as u64);
        match signature {
            None if is_excess || self.format.is_signed() => return Err(IntakeError::Incomplete),
            None => {}
            // Otherwise an anonymous client could have a whole chunk withheld in memory.
            Some(_) if self.chain.is_none() => return Err(IntakeError::Signature),
            Some(_) if size > MAX_SIGNED_CHUNK => return Err(IntakeError::TooLarge),
            Some(signature) => self.signed = Some(SignedChunk { signature, hash: Context::new(&SHA256), is_excess }),
        }

        if size == 0 {
            self.position = Position::Trailers;
            return self.verify_chunk();
        }
        self.position = Position::Data(size);
        Ok(())
    }

    fn read_data(&mut self, input: &mut Bytes, left: usize) -> Option<Bytes> {
        let data = input.split_to(left.min(input.len()));
        self.position = match left - data.len() {
            0 => Position::LineEnd(LINE_END),
            left => Position::Data(left),
        };

        let Some(chunk) = &mut self.signed else { return Some(data) };
        chunk.hash.update(&data);
        (!chunk.is_excess).then_some(data)
    }

    fn read_line_end(&mut self, input: &mut Bytes, expected: &'static [u8]) -> Result<(), IntakeError> {
        let arrived = input.split_to(expected.len().min(input.len()));
        let left = expected.strip_prefix(&arrived[..]).ok_or(IntakeError::Incomplete)?;
        if !left.is_empty() {
            self.position = Position::LineEnd(left);
            return Ok(());
        }
        self.position = Position::Header;
        self.verify_chunk()
    }

    fn verify_chunk(&mut self) -> Result<(), IntakeError> {
        let Some(SignedChunk { signature, hash, is_excess }) = self.signed.take() else { return Ok(()) };
        let hash = hash.finish();
        if !self.chain.as_mut().is_some_and(|chain| chain.verifies_chunk(hash.as_ref(), &signature)) {
            return Err(IntakeError::Signature);
        }
        if is_excess { Err(IntakeError::Incomplete) } else { Ok(()) }
    }
}

/// The line that begins a chunk.
struct ChunkHeader {
    size: usize,
    signature: Option<[u8; SIGNATURE_DIGITS]>,
}

impl ChunkHeader {
    /// Text after the digits of the size is ignored. No signature covers it.
    fn parse(line: &[u8]) -> Option<Self> {
        let line = line.strip_suffix(LINE_END)?;
        let size_len = line.iter().position(|byte| matches!(byte, b';' | b'\r')).unwrap_or(line.len());
        let (size, extension) = line.split_at(size_len);

        let digits = size.iter().take(SIZE_DIGITS).take_while(|byte| byte.is_ascii_hexdigit()).count();
        let size = usize::from_str_radix(str::from_utf8(&size[..digits]).ok()?, 16).ok()?;
        if extension.is_empty() {
            return Some(Self { size, signature: None });
        }
        let signature = extension.strip_prefix(SIGNATURE_PREFIX)?.try_into().ok()?;
        Some(Self { size, signature: Some(signature) })
    }
}

#[cfg(test)]
pub(super) mod tests;
