//! Appends events to a Redis stream. An entry has the fields `id`, `key` (`BUCKET/KEY`) and `event` (the JSON).

mod persistence;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::seam::Net;
use redis::{Value, cmd, parse_redis_value};
use tokio::time::timeout;

pub use self::persistence::PersistenceWarning;
use super::session::{LineStream, Protocol};
use super::{TargetConfig, TargetError};
use crate::feed::event::{Event, EventFormat, message};

pub struct RedisProtocol {
    net: Arc<dyn Net>,
    user: Option<String>,
    password: Option<String>,
    database: u32,
    stream: String,
    format: EventFormat,
}

impl RedisProtocol {
    pub fn new(config: &TargetConfig, net: Arc<dyn Net>) -> Self {
        Self {
            net,
            user: config.secrets.user.clone(),
            password: config.secrets.password.clone(),
            database: config.address.database,
            stream: config.topic(),
            format: config.format(),
        }
    }
}

#[async_trait::async_trait]
impl Protocol for RedisProtocol {
    type Session = LineStream;

    async fn connect(&self, server: &str) -> Result<LineStream, TargetError> {
        let mut session = LineStream::new(self.net.connect(server).await)?;
        if let Some(password) = &self.password {
            let request = cmd("AUTH").arg(&self.user).arg(password).get_packed_command();
            session.write(&request).await?;
            match response(&mut session).await? {
                Value::Okay => {}
                // The details are left out, because Redis quotes the arguments of a command that it does not know.
                Value::ServerError(error) => {
                    return Err(TargetError::Unreachable(format!("Redis authentication failed ({})", error.code())));
                }
                other => return Err(failure(&other)),
            }
        }
        if self.database != 0 {
            let request = cmd("SELECT").arg(self.database).get_packed_command();
            session.write(&request).await?;
            match response(&mut session).await? {
                Value::Okay => {}
                other => return Err(failure(&other)),
            }
        }
        Ok(session)
    }

    async fn publish(&self, session: &mut LineStream, events: &[Event]) -> Result<(), TargetError> {
        let mut requests = Vec::new();
        for event in events {
            let json = message(slice::from_ref(event), self.format);
            let mut add = cmd("XADD");
            add.arg(&self.stream).arg("*").arg("id").arg(&event.id).arg("key").arg(&event.key);
            add.arg("event").arg(&json[..]).write_packed_command(&mut requests);
        }
        session.write(&requests).await?;
        for _ in events {
            match response(session).await? {
                Value::BulkString(_entry_id) => {}
                other => return Err(failure(&other)),
            }
        }
        Ok(())
    }

    async fn inspect(&self, server: &str, within: Duration) -> Vec<PersistenceWarning> {
        let asked = timeout(within, async { persistence::inspect(&mut self.connect(server).await?).await });
        match asked.await {
            Ok(Ok(warnings)) => warnings,
            Ok(Err(error)) => vec![PersistenceWarning::Unreachable(error.to_string())],
            Err(_) => vec![PersistenceWarning::Unreachable(format!("no response within {within:?}"))],
        }
    }
}

/// Reads a status, an error, a string, or an array of two such values at most. The parser only works on complete values.
async fn response(session: &mut LineStream) -> Result<Value, TargetError> {
    let mut frame = scalar(session).await?;
    for _ in 0..length(&frame, '*').unwrap_or(0).min(2) {
        frame.extend(scalar(session).await?);
    }
    parse_redis_value(&frame).map_err(|_| unexpected())
}

/// Reads a line, and the string that it announces.
async fn scalar(session: &mut LineStream) -> Result<Vec<u8>, TargetError> {
    let mut frame = session.line().await?;
    if let Some(size) = length(&frame, '$') {
        frame.extend(session.bytes(size.saturating_add(2)).await?);
    }
    Ok(frame)
}

fn length(line: &[u8], kind: char) -> Option<usize> {
    std::str::from_utf8(line).ok()?.strip_prefix(kind)?.trim_end().parse().ok()
}

/// Redis never objects to the contents of an entry, so no error is the fault of an event.
fn failure(response: &Value) -> TargetError {
    let Value::ServerError(error) = response else { return unexpected() };
    TargetError::Unreachable(format!("Redis responded with {} {}", error.code(), error.details().unwrap_or_default()))
}

fn unexpected() -> TargetError {
    TargetError::Unreachable("the server's response is not that of Redis".to_owned())
}
