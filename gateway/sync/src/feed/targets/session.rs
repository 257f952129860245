//! Pooled connections for the protocols that pipeline requests over a stream: Redis and NATS.
//!
//! A call has a connection to itself, and returns it to the pool only after every event was confirmed. So a response is
//! never matched with the wrong request, even if a call is cancelled.

use std::io;
use std::time::Duration;

use holdfast_wire::seam::Connection;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use super::{CONNECT_TIMEOUT, PersistenceWarning, QUEUE_LIMITS, SEND_TIMEOUT, Target, TargetError, TargetLimits};
use crate::feed::event::{Event, EventFormat};

/// A connection that was unused for longer is not reused, because a firewall may have dropped it silently.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of connections from one gateway to one target.
const CONNECTIONS_MAX: usize = 32;
/// The maximum size of a line or message from the server in bytes.
const RESPONSE_MAX: usize = 64 << 10;

#[async_trait::async_trait]
pub trait Protocol: Send + Sync {
    /// An authenticated connection.
    type Session: Send;

    async fn connect(&self, server: &str) -> Result<Self::Session, TargetError>;

    /// Sends all events, and then waits for their confirmations.
    async fn publish(&self, session: &mut Self::Session, events: &[Event]) -> Result<(), TargetError>;

    /// See [`Target::inspect`].
    async fn inspect(&self, _server: &str, _within: Duration) -> Vec<PersistenceWarning> {
        Vec::new()
    }
}

pub struct SessionPool<P: Protocol> {
    protocol: P,
    format: EventFormat,
    /// In the order in which they are tried.
    servers: Mutex<Vec<String>>,
    /// With the time of their last use, the latest at the end.
    idle: Mutex<Vec<(P::Session, Instant)>>,
    slots: Semaphore,
}

impl<P: Protocol> SessionPool<P> {
    pub fn new(protocol: P, servers: Vec<String>, format: EventFormat) -> Self {
        let (servers, slots) = (Mutex::new(servers), Semaphore::new(CONNECTIONS_MAX));
        Self { protocol, format, servers, idle: Mutex::default(), slots }
    }

    fn reuse(&self) -> Option<P::Session> {
        let mut idle = self.idle.lock();
        idle.retain(|(_, used)| used.elapsed() < IDLE_TIMEOUT);
        idle.pop().map(|(session, _)| session)
    }

    /// Connects to the first server that works.
    async fn connect(&self) -> Result<P::Session, TargetError> {
        let (servers, mut failure) = (self.servers.lock().clone(), TargetError::connect_timeout());
        for server in servers {
            match timeout(CONNECT_TIMEOUT, self.protocol.connect(&server)).await {
                Ok(Ok(session)) => return Ok(session),
                Ok(Err(error)) => failure = error,
                Err(_) => failure = TargetError::connect_timeout(),
            }
            // The next call tries this server last.
            self.servers.lock().sort_by_key(|other| *other == server);
        }
        Err(failure)
    }

    async fn publish(&self, mut session: P::Session, events: &[Event], deadline: Instant) -> Result<(), TargetError> {
        let published = timeout_at(deadline, self.protocol.publish(&mut session, events)).await;
        let published = published.unwrap_or(Err(TargetError::TimedOut));
        match published {
            Ok(()) => self.idle.lock().push((session, Instant::now())),
            // The other connections probably have the same problem.
            Err(TargetError::Unreachable(_) | TargetError::TimedOut) => self.idle.lock().clear(),
            Err(TargetError::Rejected(_) | TargetError::Unconfigured(_) | TargetError::Partial { .. }) => {}
        }
        published
    }
}

#[async_trait::async_trait]
impl<P: Protocol> Target for SessionPool<P> {
    fn format(&self) -> EventFormat {
        self.format
    }

    fn limits(&self) -> TargetLimits {
        QUEUE_LIMITS
    }

    async fn send(&self, events: &[Event]) -> Result<(), TargetError> {
        let deadline = Instant::now() + SEND_TIMEOUT;
        let _slot = timeout_at(deadline, self.slots.acquire()).await.map_err(|_| TargetError::connect_timeout())?;
        if let Some(session) = self.reuse() {
            match self.publish(session, events, deadline).await {
                // The server may have closed the connection while it was idle, so only a new one can tell.
                Err(TargetError::Unreachable(_)) => {}
                outcome => return outcome,
            }
        }
        let session = timeout_at(deadline, self.connect()).await.map_err(|_| TargetError::connect_timeout())??;
        self.publish(session, events, deadline).await
    }

    async fn inspect(&self, within: Duration) -> Vec<PersistenceWarning> {
        let server = self.servers.lock().first().cloned().unwrap_or_default();
        self.protocol.inspect(&server, within).await
    }
}

/// A connection whose responses consist of lines, and are limited in size.
pub struct LineStream(BufReader<Box<dyn Connection>>);

impl LineStream {
    pub fn new(connected: io::Result<Box<dyn Connection>>) -> Result<Self, TargetError> {
        connected.map(|stream| Self(BufReader::new(stream))).map_err(TargetError::cannot_connect)
    }

    /// Discards what was received but not yet read.
    pub fn into_inner(self) -> Box<dyn Connection> {
        self.0.into_inner()
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), TargetError> {
        self.0.write_all(bytes).await.map_err(TargetError::broken)?;
        self.0.flush().await.map_err(TargetError::broken)
    }

    /// Waits until the server sends something or closes the connection, and consumes nothing.
    pub async fn speaks_within(&mut self, time: Duration) -> bool {
        timeout(time, self.0.fill_buf()).await.is_ok()
    }

    /// Reads a line, including its end.
    pub async fn line(&mut self) -> Result<Vec<u8>, TargetError> {
        let mut line = Vec::new();
        (&mut self.0).take(RESPONSE_MAX as u64).read_until(b'\n', &mut line).await.map_err(TargetError::broken)?;
        match line.last() {
            Some(b'\n') => Ok(line),
            _ if line.len() == RESPONSE_MAX => Err(too_long()),
            _ => Err(TargetError::Unreachable("the server closed the connection".to_owned())),
        }
    }

    pub async fn bytes(&mut self, count: usize) -> Result<Vec<u8>, TargetError> {
        if count > RESPONSE_MAX {
            return Err(too_long());
        }
        let mut bytes = vec![0; count];
        self.0.read_exact(&mut bytes).await.map_err(TargetError::broken)?;
        Ok(bytes)
    }
}

fn too_long() -> TargetError {
    TargetError::Unreachable("the server's response is too long".to_owned())
}
