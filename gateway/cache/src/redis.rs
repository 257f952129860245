//! A cache tier in Redis, which several gateways and clusters may share.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_store::cache::tier::{BlockName, Tier, TierError};
use holdfast_replica::file::{Files, Lane};
use parking_lot::Mutex;
use redis::{Client, Connection, RedisResult, cmd};

/// Number of connections, each served by its own thread.
const LANES: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_millis(50);
/// Timeout for each read or write on the socket.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(100);
/// Time to live of a block, in seconds.
const DAY: u64 = 24 * 60 * 60;

pub struct RedisTier {
    client: Client,
    lanes: Vec<(Lane, Arc<Mutex<Option<Connection>>>)>,
}

impl RedisTier {
    /// Connects lazily, on first use.
    pub fn new(url: &str, files: &dyn Files) -> RedisResult<Self> {
        let lane = |at| (files.lane(&format!("cache-redis-{at}")), Arc::default());
        Ok(Self { client: Client::open(url)?, lanes: (0..LANES).map(lane).collect() })
    }

    async fn ask<T: Send + 'static>(
        &self,
        name: BlockName,
        ask: impl FnOnce(&mut Connection, String) -> RedisResult<T> + Send + 'static,
    ) -> Result<T, TierError> {
        let (lane, connection) = &self.lanes[usize::from(name.0[0]) % LANES];
        let (client, connection) = (self.client.clone(), connection.clone());
        let asked = lane.run(move || {
            let mut slot = connection.lock();
            let mut connection = match slot.take() {
                Some(connection) => connection,
                None => connect(&client)?,
            };
            let answer = ask(&mut connection, format!("holdfast:cache:{name}"));
            // An error reply leaves the connection usable, unless a failover has made the server a replica.
            let usable = |error: &redis::RedisError| {
                error.clone().into_server_errors().is_some() && !matches!(error.code(), Some("READONLY" | "MASTERDOWN"))
            };
            if answer.as_ref().map_or_else(usable, |_| true) {
                *slot = Some(connection);
            }
            answer
        });
        asked.await.map_err(|error| TierError(error.to_string()))
    }
}

fn connect(client: &Client) -> RedisResult<Connection> {
    let connection = client.get_connection_with_timeout(CONNECT_TIMEOUT)?;
    connection.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    connection.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    Ok(connection)
}

#[async_trait::async_trait]
impl Tier for RedisTier {
    fn label(&self) -> &'static str {
        "redis"
    }

    async fn get(&self, name: BlockName) -> Result<Option<Vec<u8>>, TierError> {
        self.ask(name, |connection, key| cmd("GET").arg(key).query(connection)).await
    }

    async fn put(&self, name: BlockName, sealed: Vec<u8>) -> Result<(), TierError> {
        self.ask(name, move |connection, key| cmd("SET").arg(key).arg(sealed).arg("EX").arg(DAY).exec(connection)).await
    }
}
