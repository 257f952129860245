//! The bytes of a body, without the framing in which they arrive.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use http::HeaderMap;

use super::IntakeError;
use super::chunked::AwsChunkedDecoder;

pub struct BodySource {
    received: BoxStream<'static, Result<Bytes, IntakeError>>,
    /// Boxed, so that it does not enlarge the futures of other bodies.
    chunks: Option<Box<Chunks>>,
}

/// The state of an `aws-chunked` body.
struct Chunks {
    decoder: AwsChunkedDecoder,
    /// Received bytes that have not been decoded yet.
    input: Bytes,
    withholds: bool,
    /// The data of one signed chunk.
    withheld: VecDeque<Bytes>,
    trailers: Option<HeaderMap>,
}

impl BodySource {
    /// The data of a signed chunk is withheld until its signature has been verified.
    pub fn new(received: BoxStream<'static, Result<Bytes, IntakeError>>, decoder: Option<AwsChunkedDecoder>) -> Self {
        let chunks = decoder.map(|decoder| {
            let withheld = VecDeque::new();
            Box::new(Chunks { decoder, input: Bytes::new(), withholds: true, withheld, trailers: None })
        });
        Self { received, chunks }
    }

    /// Returns data as it arrives, for a reader that uses none of it unless the body ends without an error.
    pub fn stop_withholding(&mut self) {
        if let Some(chunks) = &mut self.chunks {
            chunks.withholds = false;
        }
    }

    /// The next piece of data; `None` only once all signatures have been verified. Do not call it after an error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, IntakeError> {
        let Some(chunks) = &mut self.chunks else { return self.received.next().await.transpose() };
        loop {
            if let Some(data) = chunks.decode()? {
                return Ok(Some(data));
            }

            let Some(input) = self.received.next().await.transpose()? else {
                chunks.trailers = chunks.decoder.finish()?;
                return Ok(None);
            };
            chunks.input = input;
        }
    }

    /// The trailers of a body that has ended.
    pub fn trailers(&self) -> Option<&HeaderMap> {
        self.chunks.as_ref()?.trailers.as_ref()
    }
}

impl Chunks {
    /// The next piece of data; `None` if that needs more input.
    fn decode(&mut self) -> Result<Option<Bytes>, IntakeError> {
        loop {
            if !self.decoder.is_in_signed_chunk()
                && let Some(data) = self.withheld.pop_front()
            {
                return Ok(Some(data));
            }
            if self.input.is_empty() {
                return Ok(None);
            }

            match self.decoder.step(&mut self.input)? {
                Some(data) if self.withholds && self.decoder.is_in_signed_chunk() => self.withheld.push_back(data),
                Some(data) => return Ok(Some(data)),
                None => {}
            }
        }
    }
}
