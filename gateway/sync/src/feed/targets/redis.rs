//! Appends events to a Redis stream. An entry has the fields `id`, `key` (`BUCKET/KEY`) and `event` (the JSON).

use std::slice;
use std::sync::Arc;

use holdfast_wire::seam::Net;
use redis::{Value, cmd, parse_redis_value};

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
}

/// Reads a status, an error or an entry ID. The parser only works on complete values, and these span at most two lines.
async fn response(session: &mut LineStream) -> Result<Value, TargetError> {
    let mut frame = session.line().await?;
    if matches!(frame[..], [b'$', b'0'..=b'9', ..]) {
        frame.extend(session.line().await?);
    }
    parse_redis_value(&frame).map_err(|_| unexpected())
}

/// Redis never objects to the contents of an entry, so no error is the fault of an event.
fn failure(response: &Value) -> TargetError {
    let Value::ServerError(error) = response else { return unexpected() };
    TargetError::Unreachable(format!("Redis responded with {} {}", error.code(), error.details().unwrap_or_default()))
}

fn unexpected() -> TargetError {
    TargetError::Unreachable("the server's response is not that of Redis".to_owned())
}
