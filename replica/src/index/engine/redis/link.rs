//! Connections to Redis. Every call has a timeout, failed connections are never reused, and the duration of an outage
//! is tracked.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use redis::{Client, Connection, ErrorKind, RedisError, RedisResult, Value};
use tokio::time::Instant;

use crate::index::engine::EngineError;

/// The maximum number of connections for readers.
const CONNECTIONS: usize = 16;
/// The delay before a writer retries.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The timeouts for Redis calls.
#[derive(Clone, Copy, Debug)]
pub struct RedisTimeouts {
    /// The timeout for one attempt to connect or to receive a response.
    pub attempt: Duration,
    /// Reads fail immediately once Redis has been unresponsive for this long.
    pub turn_away: Duration,
    /// A writer keeps retrying for this long. After that, the node stops.
    pub give_up: Duration,
}

impl Default for RedisTimeouts {
    fn default() -> Self {
        Self {
            attempt: Duration::from_secs(1),
            turn_away: Duration::from_millis(400),
            give_up: Duration::from_secs(30),
        }
    }
}

/// Why a call to Redis failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RedisCallError {
    /// A temporary failure, which may be retried.
    #[error("Redis at {place} {reason}")]
    Silent {
        /// The URL without credentials.
        place: String,
        reason: String,
    },
    /// A permanent failure, which requires a configuration change.
    #[error("Redis at {place} rejected the request: {reason}")]
    Refused { place: String, reason: String },
}

impl From<RedisCallError> for EngineError {
    fn from(error: RedisCallError) -> Self {
        Self(Box::new(error))
    }
}

/// A pool of connections to Redis.
pub struct RedisPool {
    client: Client,
    place: String,
    patience: RedisTimeouts,
    idle: Mutex<IdleConnections>,
    returned: Condvar,
    /// When Redis stopped responding, and the latest error.
    silent: Mutex<Option<(Instant, String)>>,
    /// The process is shutting down.
    leaving: AtomicBool,
}

#[derive(Default)]
struct IdleConnections {
    connections: Vec<Connection>,
    lent: usize,
}

impl fmt::Debug for RedisPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisPool").field("place", &self.place).finish_non_exhaustive()
    }
}

impl RedisPool {
    /// Creates a pool with no connections. `place` identifies the server in errors.
    pub fn new(client: Client, place: String, patience: RedisTimeouts) -> Self {
        let (idle, returned, silent) = (Mutex::default(), Condvar::new(), Mutex::default());
        Self { client, place, patience, idle, returned, silent, leaving: AtomicBool::new(false) }
    }

    /// The URL without credentials.
    pub fn place(&self) -> &str {
        &self.place
    }

    /// How long Redis has been unresponsive and why, if it is.
    pub fn silent(&self) -> Option<(Duration, String)> {
        self.silent.lock().as_ref().map(|(since, reason)| (since.elapsed(), reason.clone()))
    }

    /// Limits all retries to the duration of one attempt, for shutdown.
    pub fn leave(&self) {
        self.leaving.store(true, Ordering::Relaxed);
    }

    fn insists_for(&self) -> Duration {
        if self.leaving.load(Ordering::Relaxed) { self.patience.attempt } else { self.patience.give_up }
    }

    /// Records the result of an attempt that started at `began`.
    fn note<T>(&self, began: Instant, result: &RedisResult<T>) {
        let mut silent = self.silent.lock();
        match result {
            Ok(_) => *silent = None,
            Err(error) => {
                let reason = describe(error);
                match &mut *silent {
                    Some((_, last)) => *last = reason,
                    None => {
                        tracing::warn!(
                            redis = self.place,
                            reason,
                            "Redis is unavailable; this node will give up its leaderships until Redis recovers"
                        );
                        *silent = Some((began, reason));
                    }
                }
            }
        }
    }

    fn no_answer(&self, error: &RedisError) -> RedisCallError {
        let (place, reason) = (self.place.clone(), describe(error));
        if is_refusal(error) {
            RedisCallError::Refused { place, reason }
        } else {
            RedisCallError::Silent { place, reason }
        }
    }

    fn connect(&self) -> RedisResult<Connection> {
        let connection = self.client.get_connection_with_timeout(self.patience.attempt)?;
        connection.set_read_timeout(Some(self.patience.attempt))?;
        connection.set_write_timeout(Some(self.patience.attempt))?;
        Ok(connection)
    }

    /// Makes one attempt on the connection in `slot`, or on a new one. A failed connection is dropped, so that a late
    /// response cannot be mistaken for the next one.
    pub fn attempt<T>(
        &self,
        slot: &mut Option<Connection>,
        ask: &mut dyn FnMut(&mut Connection) -> RedisResult<T>,
    ) -> Result<T, RedisCallError> {
        let began = Instant::now();
        let result = match slot.take() {
            Some(connection) => Ok(connection),
            None => self.connect(),
        };
        let result = result.and_then(|mut connection| {
            let answer = ask(&mut connection);
            // After an error response from Redis itself, the connection is still usable.
            if answer.as_ref().map_or_else(|error| error_code_and_detail(error).is_some(), |_| true) {
                *slot = Some(connection);
            }
            answer
        });
        self.note(began, &result);
        result.map_err(|error| self.no_answer(&error))
    }

    /// Retries until the call succeeds, fails permanently or times out.
    pub fn insist<T>(
        &self,
        slot: &mut Option<Connection>,
        ask: &mut dyn FnMut(&mut Connection) -> RedisResult<T>,
    ) -> Result<T, RedisCallError> {
        let began = Instant::now();
        loop {
            match self.attempt(slot, ask) {
                Err(RedisCallError::Silent { .. }) if began.elapsed() < self.insists_for() => {
                    std::thread::sleep(RETRY_DELAY)
                }
                result => return result,
            }
        }
    }

    /// Runs a read on a connection from the pool. With `insist` it is retried; otherwise it fails fast while Redis is
    /// unresponsive.
    pub fn ask<T>(
        &self,
        insist: bool,
        ask: &mut dyn FnMut(&mut Connection) -> RedisResult<T>,
    ) -> Result<T, RedisCallError> {
        if !insist
            && let Some((since, reason)) = self.silent()
            && since >= self.patience.turn_away
        {
            return Err(RedisCallError::Silent { place: self.place.clone(), reason });
        }
        let mut slot = self.borrow(insist)?;
        let kept = slot.is_some();
        let result = if insist {
            self.insist(&mut slot, ask)
        } else {
            match self.attempt(&mut slot, ask) {
                // The pooled connection may have been closed long ago by a restart of Redis.
                Err(RedisCallError::Silent { .. }) if kept && slot.is_none() => self.attempt(&mut slot, ask),
                result => result,
            }
        };
        let mut idle = self.idle.lock();
        idle.lent -= 1;
        idle.connections.extend(slot);
        drop(idle);
        self.returned.notify_one();
        result
    }

    /// Takes an idle connection. `None` permits the caller to open a new one.
    fn borrow(&self, insist: bool) -> Result<Option<Connection>, RedisCallError> {
        let within = || if insist { self.insists_for() } else { self.patience.attempt };
        let began = Instant::now();
        let mut idle = self.idle.lock();
        while idle.lent >= CONNECTIONS {
            if began.elapsed() >= within() {
                let reason = "has not responded to earlier requests".to_owned();
                return Err(RedisCallError::Silent { place: self.place.clone(), reason });
            }
            self.returned.wait_for(&mut idle, Duration::from_millis(20));
        }
        idle.lent += 1;
        Ok(idle.connections.pop())
    }
}

/// The error for a response of an unexpected type.
pub fn unexpected(answer: &Value) -> RedisError {
    let kind = match answer {
        Value::Nil => "nothing",
        Value::Int(_) => "a number",
        Value::Array(_) => "a list",
        _ => "something else",
    };
    (ErrorKind::UnexpectedReturnType, "unexpected response type", kind.to_owned()).into()
}

/// The code and detail of an error response from Redis. For a pipeline, it is the first error.
fn error_code_and_detail(error: &RedisError) -> Option<(String, String)> {
    let errors = error.clone().into_server_errors()?;
    let (_, first) = errors.first()?;
    Some((first.code().to_owned(), first.details().unwrap_or_default().to_owned()))
}

fn describe(error: &RedisError) -> String {
    if error.is_timeout() {
        return "does not answer in time".to_owned();
    }
    if error.is_connection_refusal() {
        return "cannot be reached: connection refused".to_owned();
    }
    let said = error_code_and_detail(error);
    match said.as_ref().map(|(code, _)| &code[..]) {
        Some("OOM") => "is out of memory (maxmemory)".to_owned(),
        Some("LOADING") => "is still loading its data".to_owned(),
        Some("MISCONF") => "cannot persist its data to disk (MISCONF)".to_owned(),
        Some(code) => format!("returned the error {code} {}", said.as_ref().map_or("", |(_, detail)| detail)),
        None => format!("cannot be used: {error}"),
    }
}

/// Whether the error is permanent, so that retrying cannot help.
fn is_refusal(error: &RedisError) -> bool {
    matches!(error.kind(), ErrorKind::AuthenticationFailed | ErrorKind::InvalidClientConfig)
        || error_code_and_detail(error).is_some_and(|(code, _)| matches!(&code[..], "NOAUTH" | "WRONGPASS" | "NOPERM"))
}
