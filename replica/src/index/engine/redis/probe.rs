//! Inspects a Redis server before it is used.

use std::time::Duration;

use redis::{Client, Connection, RedisResult, cmd};
use tokio::time::Instant;

use super::link::{RedisPool, RedisTimeouts};
use super::{RedisUrlError, place_of};
use crate::file::blocking;
use crate::index::engine::EngineError;

/// The properties of a Redis server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisInfo {
    /// The URL without credentials.
    pub place: String,
    pub version: String,
    /// Bytes of memory in use.
    pub used: u64,
    /// The value of `maxmemory` in bytes; 0 means unlimited.
    pub limit: u64,
    /// The value of `maxmemory-policy`. Only `noeviction` is suitable.
    pub policy: String,
    /// The round-trip time of one request.
    pub question: Duration,
}

/// Inspects the Redis server at `url`. Takes a few seconds at most.
pub fn look(url: &str) -> Result<RedisInfo, EngineError> {
    let client = Client::open(url).map_err(|_| EngineError(Box::new(RedisUrlError)))?;
    let patience = RedisTimeouts { give_up: Duration::from_secs(3), ..RedisTimeouts::default() };
    let link = RedisPool::new(client, place_of(url), patience);
    blocking(|| {
        let mut slot = None;
        let info = link.insist(&mut slot, &mut |connection: &mut Connection| -> RedisResult<String> {
            cmd("INFO").query(connection)
        })?;
        let began = Instant::now();
        link.insist(&mut slot, &mut |connection: &mut Connection| -> RedisResult<()> {
            cmd("EVAL").arg("return redis.status_reply('OK')").arg(0).query(connection)
        })?;
        let question = began.elapsed();
        let field = |name: &str| {
            let lines = info.lines().filter_map(|line| line.split_once(':'));
            lines.filter(|(key, _)| *key == name).map(|(_, value)| value.trim().to_owned()).next().unwrap_or_default()
        };
        Ok(RedisInfo {
            place: link.place().to_owned(),
            version: field("redis_version"),
            used: field("used_memory").parse().unwrap_or_default(),
            limit: field("maxmemory").parse().unwrap_or_default(),
            policy: field("maxmemory_policy"),
            question,
        })
    })
}
