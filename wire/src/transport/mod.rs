//! Requests between nodes over authenticated connections. Small ones are multiplexed on one connection ([`shared`]);
//! the others use HTTP/1.1 with keep-alive. After the handshake, the client sends one byte to select the mode.
//!
//! Every request is `POST PATH` with the body `head length u32 LE | head | payload`. Responses have the same format,
//! with status 200, or with status 503 and a [`CallError`] as the head. Heads are postcard; payloads are raw bytes.

mod address_book;
mod client;
mod dial;
mod heartbeat_changes;
mod heartbeats;
mod log_throttle;
mod pool;
mod remote;
mod server;
mod shared;
mod waiting_room;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::StreamExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;

use crate::error::CallError;
use crate::service::Body;

pub use address_book::{AddressBook, AddressHint, Announcement, ReachReport};
pub use client::{Client, PeerTarget};
pub use heartbeats::{HEARTBEATS, read_heartbeats, serve_heartbeats};
pub use log_throttle::LogThrottle;
pub use remote::{CALL, RemoteReplica, read_call};
pub use server::{IdentityProvider, PeerHandler, serve};
pub use shared::SHARED_MAX;
pub use waiting_room::{Seat, WaitingRoom};

/// Exposes the wire format to fuzz targets.
#[cfg(feature = "fuzzing")]
pub mod fuzzing {
    pub use super::shared::{Frame, FrameKind};
    pub use super::{join, split};
}

/// The mode byte for HTTP/1.1.
const DEDICATED: u8 = b'H';
/// The mode byte for [`shared`] frames.
const SHARED: u8 = b'S';
/// Maximum size of a head, in bytes.
const HEAD_MAX: usize = 64 << 20;
/// Payload chunks up to this size are joined with the head into one write.
const JOIN_MAX: usize = 16 << 10;

/// Whether a request to `path` must not queue behind large bodies, because keeping and discovering leaders depends on
/// it.
fn is_urgent(path: &str) -> bool {
    path == HEARTBEATS.path || path.starts_with("/raft/")
}

/// The error of a request whose connection has failed.
fn unknown(error: &(dyn std::error::Error + 'static)) -> CallError {
    // An error from our own body stream (the uploading client disconnected) is more informative than the connection's.
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(own) = error.downcast_ref::<CallError>() {
            return own.clone();
        }
        cause = error.source();
    }
    CallError::Unknown { reason: error.to_string() }
}

pub fn encode<T: Serialize>(head: &T) -> Bytes {
    let buffer = HeadBuffer(Vec::with_capacity(HEAD_ROOM));
    postcard::serialize_with_flavor(head, buffer).expect("heads are always encodable")
}

/// The room in bytes for the small fields of a head.
const HEAD_ROOM: usize = 256;

/// Leaves room after a long field, so that the fields that follow an inline body do not move it to a larger buffer.
struct HeadBuffer(Vec<u8>);

impl postcard::ser_flavors::Flavor for HeadBuffer {
    type Output = Bytes;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        if bytes.len() > HEAD_ROOM {
            self.0.reserve(bytes.len() + HEAD_ROOM);
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> Result<Bytes, Infallible> {
        Ok(self.0.into())
    }
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    postcard::from_bytes(bytes)
        .map_err(|error| CallError::Malformed { reason: format!("cannot decode the message head: {error:?}") })
}

/// Head and payload as one body.
pub fn join(head: &Bytes, payload: Body) -> Body {
    let len = payload.len.map(|len| len + 4 + head.len() as u64);
    let mut prefix = BytesMut::with_capacity(4 + head.len());
    prefix.put_u32_le(head.len() as u32);
    prefix.put_slice(head);
    if payload.len == Some(0) {
        return Body::from(prefix.freeze());
    }
    let mut prefix = Some(prefix);
    let stream = payload.stream.flat_map(move |chunk| {
        let pieces = match (prefix.take(), chunk) {
            (None, chunk) => [Some(chunk), None],
            (Some(mut prefix), Ok(chunk)) if chunk.len() <= JOIN_MAX => {
                prefix.extend_from_slice(&chunk);
                [Some(Ok(prefix.freeze())), None]
            }
            (Some(prefix), chunk) => [Some(Ok(prefix.freeze())), Some(chunk)],
        };
        futures::stream::iter(pieces.into_iter().flatten())
    });
    Body { len, stream: stream.boxed() }
}

/// Splits a body into its head and its payload.
pub async fn split(mut body: Body) -> Result<(Bytes, Body), CallError> {
    let mut buffer = BytesMut::new();
    let mut wanted = 4;
    loop {
        if buffer.len() >= 4 {
            let head = u32::from_le_bytes(buffer[..4].try_into().expect("4 bytes")) as usize;
            if head > HEAD_MAX {
                return Err(CallError::Malformed { reason: "the message head is too long".to_owned() });
            }
            wanted = 4 + head;
        }
        if buffer.len() >= wanted {
            break;
        }
        match body.stream.next().await.transpose()? {
            // The common case: everything in one chunk, nothing copied.
            Some(mut chunk) if buffer.is_empty() && chunk.len() >= 4 => {
                let head = u32::from_le_bytes(chunk[..4].try_into().expect("4 bytes")) as usize;
                if chunk.len() >= 4 + head {
                    chunk.advance(4);
                    let head_bytes = chunk.split_to(head);
                    return Ok((head_bytes, rest(body, chunk, 4 + head)));
                }
                buffer.extend_from_slice(&chunk);
            }
            Some(chunk) => buffer.extend_from_slice(&chunk),
            None => return Err(CallError::Unknown { reason: "the message head is truncated".to_owned() }),
        }
    }
    buffer.advance(4);
    let head = buffer.split_to(wanted - 4).freeze();
    Ok((head, rest(body, buffer.freeze(), wanted)))
}

/// The payload: what was read beyond the head, then the rest of the body.
fn rest(body: Body, first: Bytes, head: usize) -> Body {
    let len = body.len.map(|len| len.saturating_sub(head as u64));
    if first.is_empty() {
        return Body { len, stream: body.stream };
    }
    if len == Some(first.len() as u64) {
        return Body::from(first);
    }
    Body { len, stream: futures::stream::once(async move { Ok(first) }).chain(body.stream).boxed() }
}
