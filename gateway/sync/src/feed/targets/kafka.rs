//! Produces events to a Kafka topic, which must already exist. A record has the key `BUCKET/KEY`, which selects its
//! partition, and the header `id`. It is confirmed with `acks=all`.
//!
//! This is the only file that uses `rskafka`, which opens its own sockets and so bypasses the proxy and the simulator.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::remote::RemoteSetting;
use holdfast_wire::seam::{Clock, Net};
use parking_lot::Mutex;
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use rustls::ClientConfig;
use tokio::time::{Instant, timeout, timeout_at};
use xxhash_rust::xxh3::xxh3_64;

use super::{CONNECT_TIMEOUT, QUEUE_LIMITS, SEND_TIMEOUT, Target, TargetConfig, TargetError, TargetLimits};
use crate::feed::event::{Event, EventFormat, message};

pub const DEFAULT_SASL: &str = "plain";
/// Keeps a request below a broker's default limit of 1 MiB, even with the longest keys.
const RECORDS_PER_REQUEST: usize = 128;
/// The maximum size of a broker's response in bytes. The largest one lists all topics.
const RESPONSE_MAX: usize = 32 << 20;
/// The library's own retries, which must end well before our deadline so that their error can be reported.
const RETRIES: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(50),
    max_backoff: Duration::from_millis(500),
    base: 2.0,
    deadline: Some(Duration::from_secs(1)),
};
/// How long a producer is used, and so how long it takes to notice new partitions.
const PRODUCER_LIFETIME: Duration = Duration::from_secs(300);
/// How long a producer is kept after a timeout. The library lets a broker work on a request for 30 s.
const TIMEOUT_GRACE: Duration = Duration::from_secs(30);

/// Returns the mechanism with this name in lower case.
pub fn sasl_mechanism(name: &str) -> Option<fn(Credentials) -> SaslConfig> {
    match name {
        DEFAULT_SASL => Some(SaslConfig::Plain),
        "scram-sha-256" => Some(SaslConfig::ScramSha256),
        "scram-sha-512" => Some(SaslConfig::ScramSha512),
        _ => None,
    }
}

pub struct KafkaTarget {
    brokers: Vec<String>,
    net: Arc<dyn Net>,
    tls: Option<Arc<ClientConfig>>,
    sasl: Option<SaslConfig>,
    topic: String,
    format: EventFormat,
    clock: Arc<dyn Clock>,
    producer: tokio::sync::Mutex<Option<Arc<Producer>>>,
}

/// The connections to a cluster.
struct Producer {
    client: Client,
    /// Each partition connects on first use, and has one request in flight.
    partitions: Vec<tokio::sync::Mutex<Option<PartitionClient>>>,
    expiry: Mutex<Expiry>,
}

/// When a producer is replaced.
///
/// A request that has timed out may still be executed. A broker executes the requests of one connection in order, so
/// the connection is kept for the retry. On a new one, the old request could follow a later change of the same key.
struct Expiry {
    at: Instant,
    timed_out: bool,
}

impl KafkaTarget {
    pub fn new(
        config: &TargetConfig,
        net: Arc<dyn Net>,
        tls: Option<Arc<ClientConfig>>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let mechanism = sasl_mechanism(config.setting(RemoteSetting::Sasl).unwrap_or(DEFAULT_SASL));
        let login = config.secrets.user.clone().zip(config.secrets.password.clone());
        Self {
            brokers: config.address.servers.clone(),
            net,
            tls,
            sasl: mechanism.zip(login).map(|(mechanism, (user, password))| mechanism(Credentials::new(user, password))),
            topic: config.topic(),
            format: config.format(),
            clock,
            producer: tokio::sync::Mutex::default(),
        }
    }

    async fn producer(&self) -> Result<Arc<Producer>, TargetError> {
        let mut current = self.producer.lock().await;
        current.take_if(|producer| producer.expiry.lock().at <= Instant::now());
        if let Some(producer) = &*current {
            return Ok(producer.clone());
        }
        let producer = Arc::new(self.connect().await?);
        *current = Some(producer.clone());
        Ok(producer)
    }

    async fn connect(&self) -> Result<Producer, TargetError> {
        let builder = ClientBuilder::new(self.reachable_brokers().await?);
        let mut builder = builder.client_id("holdfast").max_message_size(RESPONSE_MAX).backoff_config(RETRIES);
        if let Some(tls) = &self.tls {
            builder = builder.tls_config(tls.clone());
        }
        if let Some(sasl) = &self.sasl {
            builder = builder.sasl_config(sasl.clone());
        }
        let client = builder.build().await.map_err(failure)?;
        let topics = client.list_topics().await.map_err(failure)?;
        let count = topics.iter().find(|topic| topic.name == self.topic).map_or(0, |topic| topic.partitions.len());
        if count == 0 {
            let reason = format!("the Kafka topic {:?} does not exist, or this user may not describe it", self.topic);
            return Err(TargetError::Unreachable(reason));
        }
        let partitions = (0..count).map(|_| tokio::sync::Mutex::default()).collect();
        Ok(Producer { client, partitions, expiry: Mutex::new(Expiry::new(Instant::now())) })
    }

    /// Tries the bootstrap brokers through the network seam. This applies its address checks, and keeps the library,
    /// which has no connect timeout, away from brokers that do not respond.
    async fn reachable_brokers(&self) -> Result<Vec<String>, TargetError> {
        let attempts = self.brokers.iter().map(|broker| timeout(CONNECT_TIMEOUT, self.net.connect(broker)));
        let attempts = join_all(attempts).await;
        let (mut reachable, mut failure) = (Vec::new(), TargetError::connect_timeout());
        for (broker, attempt) in self.brokers.iter().zip(attempts) {
            match attempt {
                Ok(Ok(_connection)) => reachable.push(broker.clone()),
                Ok(Err(error)) => failure = TargetError::cannot_connect(error),
                Err(_) => {}
            }
        }
        if reachable.is_empty() { Err(failure) } else { Ok(reachable) }
    }

    async fn produce(&self, producer: &Producer, events: &[Event]) -> Result<(), TargetError> {
        let mut batches: BTreeMap<usize, Vec<&Event>> = BTreeMap::new();
        for event in events {
            batches.entry(partition_of(&event.key, producer.partitions.len())).or_default().push(event);
        }
        let mut requests = Vec::new();
        for (partition, events) in &batches {
            requests.push(self.produce_to(producer, *partition, events));
        }
        // A failure in one partition must not abandon the requests to the others.
        join_all(requests).await.into_iter().collect::<Result<(), Error>>().map_err(failure)
    }

    async fn produce_to(&self, producer: &Producer, partition: usize, events: &[&Event]) -> Result<(), Error> {
        let mut slot = producer.partitions[partition].lock().await;
        let client = match &mut *slot {
            Some(client) => client,
            empty => {
                let (topic, handling) = (self.topic.clone(), UnknownTopicHandling::Error);
                empty.insert(producer.client.partition_client(topic, partition as i32, handling).await?)
            }
        };
        for events in events.chunks(RECORDS_PER_REQUEST) {
            let records = events.iter().map(|event| self.record(event)).collect();
            client.produce(records, Compression::NoCompression).await?;
        }
        Ok(())
    }

    fn record(&self, event: &Event) -> Record {
        Record {
            key: Some(event.key.clone().into_bytes()),
            value: Some(message(slice::from_ref(event), self.format).to_vec()),
            headers: [("id".to_owned(), event.id.clone().into_bytes())].into(),
            timestamp: DateTime::from_timestamp_millis(self.clock.unix_millis() as i64).unwrap_or_default(),
        }
    }
}

#[async_trait::async_trait]
impl Target for KafkaTarget {
    fn format(&self) -> EventFormat {
        self.format
    }

    fn limits(&self) -> TargetLimits {
        QUEUE_LIMITS
    }

    async fn send(&self, events: &[Event]) -> Result<(), TargetError> {
        let deadline = Instant::now() + SEND_TIMEOUT;
        let producer = timeout_at(deadline, self.producer()).await.map_err(|_| TargetError::connect_timeout())??;
        let produced = timeout_at(deadline, self.produce(&producer, events)).await;
        let produced = produced.unwrap_or(Err(TargetError::TimedOut));
        if let Err(error) = &produced {
            producer.expiry.lock().failed(error, Instant::now());
        }
        produced
    }
}

impl Expiry {
    fn new(now: Instant) -> Self {
        Self { at: now + PRODUCER_LIFETIME, timed_out: false }
    }

    fn failed(&mut self, error: &TargetError, now: Instant) {
        match error {
            // The grace period is neither cut short nor extended, because the connection may be dead.
            _ if self.timed_out => {}
            TargetError::TimedOut => *self = Self { at: now + TIMEOUT_GRACE, timed_out: true },
            TargetError::Unreachable(_) => self.at = now,
            TargetError::Rejected(_) | TargetError::Unconfigured(_) => {}
        }
    }
}

/// Consumers rely on a key staying in its partition, so this function must never change.
fn partition_of(key: &str, partitions: usize) -> usize {
    (xxh3_64(key.as_bytes()) % partitions as u64) as usize
}

fn failure(error: Error) -> TargetError {
    let Error::ServerError { protocol_error, .. } = error else { return TargetError::Unreachable(error.to_string()) };
    let reason = format!("Kafka responded with {protocol_error:?}");
    match protocol_error {
        ProtocolError::MessageTooLarge | ProtocolError::RecordListTooLarge | ProtocolError::InvalidRecord => {
            TargetError::Rejected(reason)
        }
        _ => TargetError::Unreachable(reason),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_kept_for_a_limited_time_after_a_timeout() {
        let (start, broken) = (Instant::now(), TargetError::Unreachable(String::new()));
        let mut expiry = Expiry::new(start);
        expiry.failed(&TargetError::Rejected(String::new()), start);
        assert_eq!(expiry.at, start + PRODUCER_LIFETIME);
        expiry.failed(&broken, start);
        assert_eq!(expiry.at, start);

        let (mut expiry, late) = (Expiry::new(start), start + PRODUCER_LIFETIME);
        expiry.failed(&TargetError::TimedOut, late);
        expiry.failed(&broken, late);
        expiry.failed(&TargetError::TimedOut, late + SEND_TIMEOUT);
        assert_eq!(expiry.at, late + TIMEOUT_GRACE);
    }

    #[test]
    fn the_partition_of_a_key_is_stable() {
        // The XXH3 hash of no input is 0x2D06800538D394C2.
        assert_eq!(partition_of("", 1 << 16), 0x94C2);
    }
}
