//! A connection to one broker, with one request in flight.
//!
//! A request whose caller has given up may still be executed. A broker executes the requests of one connection in order,
//! so the connection is kept, and the next caller first waits for that response. On a new connection, the old request
//! could follow a later change of the same key.

use std::time::Duration;

use bytes::BufMut;
use holdfast_wire::seam::Connection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use super::codec::{Malformed, put_string};
use super::messages::{Api, CLIENT};
use crate::feed::targets::TargetError;

/// The maximum size of a response in bytes. The largest one lists the partitions of one topic.
const RESPONSE_MAX: usize = 8 << 20;
/// How long a response is awaited before the connection counts as dead.
const RESPONSE_GRACE: Duration = Duration::from_secs(30);

/// Every method may be cancelled. After an error, the connection must be dropped.
pub struct BrokerConnection {
    stream: Box<dyn Connection>,
    /// The correlation ID of the last request.
    last: i32,
    state: Exchange,
    /// The part of the response that has arrived.
    received: Vec<u8>,
}

#[derive(Clone, Copy)]
enum Exchange {
    Idle,
    /// If it stays so, the request is incomplete, and the broker will never execute it.
    Writing,
    AwaitingSince(Instant),
}

impl BrokerConnection {
    pub fn new(stream: Box<dyn Connection>) -> Self {
        Self { stream, last: 0, state: Exchange::Idle, received: Vec::new() }
    }

    /// Waits for the response to a request whose caller has given up. Returns whether the connection is still usable.
    pub async fn settle(&mut self) -> bool {
        match self.state {
            Exchange::Idle => true,
            Exchange::Writing => false,
            Exchange::AwaitingSince(sent) => {
                matches!(tokio::time::timeout_at(sent + RESPONSE_GRACE, self.response()).await, Ok(Ok(_)))
            }
        }
    }

    /// Sends a request on a settled connection, and returns the body of its response.
    pub async fn call(&mut self, api: Api, version: i16, body: &[u8]) -> Result<Vec<u8>, TargetError> {
        self.last = self.last.wrapping_add(1);
        let mut request = Vec::new();
        request.put_i32((2 + 2 + 4 + 2 + CLIENT.len() + body.len()) as i32);
        request.put_i16(api as i16);
        request.put_i16(version);
        request.put_i32(self.last);
        put_string(&mut request, CLIENT);
        request.put_slice(body);
        self.state = Exchange::Writing;
        self.stream.write_all(&request).await.map_err(TargetError::broken)?;
        self.stream.flush().await.map_err(TargetError::broken)?;
        self.state = Exchange::AwaitingSince(Instant::now());
        self.response().await
    }

    async fn response(&mut self) -> Result<Vec<u8>, TargetError> {
        loop {
            if let Some((size, rest)) = self.received.split_first_chunk::<4>() {
                let size = u32::from_be_bytes(*size) as usize;
                if size > RESPONSE_MAX || rest.len() > size {
                    return Err(Malformed.into());
                }
                if rest.len() == size {
                    let body = rest.strip_prefix(&self.last.to_be_bytes()[..]).ok_or(Malformed)?.to_vec();
                    (self.state, self.received) = (Exchange::Idle, Vec::new());
                    return Ok(body);
                }
            }
            self.received.reserve(4096);
            if self.stream.read_buf(&mut self.received).await.map_err(TargetError::broken)? == 0 {
                let reason = "the broker closed the connection; check whether its port needs TLS or SASL";
                return Err(TargetError::Unreachable(reason.to_owned()));
            }
        }
    }
}
