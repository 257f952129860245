//! Produces events to a Kafka topic, which must already exist. A record has the key `BUCKET/KEY`, which selects its
//! partition, and the header `id`. It is confirmed with `acks=all`.
//!
//! ```text
//! any broker     ApiVersions, SASL, Metadata     the leaders of the partitions; the topic is never created
//! each leader    ApiVersions, SASL, Produce…     concurrently, and each partition has its own result
//! ```
//!
//! The producer is our own, because the backlog already batches and retries, and the libraries do not fit. rskafka 0.6
//! resends what a throttling broker has stored, and lets its requests create topics. krafka and samsa open their own
//! sockets, which bypasses the network seam and its checks, and krafka and kafka-protocol are about 100,000 lines each.

mod broker;
mod codec;
mod connection;
mod error_code;
mod messages;
mod sasl;
mod topology;

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::remote::RemoteSetting;
use holdfast_wire::seam::{Clock, Net, Seams};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};
use xxhash_rust::xxh3::xxh3_64;

use self::broker::{Broker, Dialer};
use self::codec::Malformed;
use self::error_code::{ErrorClass, ErrorCode};
use self::messages::{Produced, Record, produce_request};
use self::sasl::Login;
pub use self::sasl::SaslMechanism;
use self::topology::{Leaders, Topology};
use super::{QUEUE_LIMITS, SEND_TIMEOUT, Target, TargetConfig, TargetError, TargetLimits};
use crate::feed::event::{Event, EventFormat, message};

/// Keeps a request below a broker's default limit of 1 MiB.
const REQUEST_BYTES: usize = 512 << 10;
/// No request is sent with less time than this for its response, because a timeout causes duplicates.
const RESPONSE_TIME: Duration = Duration::from_secs(4);
/// A broker is asked to give up this much earlier than the sender, so that its error arrives.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);

pub struct KafkaTarget {
    dialer: Dialer,
    topic: String,
    format: EventFormat,
    clock: Arc<dyn Clock>,
    topology: Mutex<Topology>,
    /// The leaders by address.
    brokers: parking_lot::Mutex<BTreeMap<String, Arc<Mutex<Broker>>>>,
}

/// Why a record was not confirmed.
#[derive(Clone)]
struct Failure {
    error: TargetError,
    resend: Resend,
}

/// Whether a record is sent again in the same call. The backlog repeats what is still unconfirmed afterwards.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Resend {
    /// After the leaders were requested again: they are outdated, or an old connection was closed.
    Always,
    /// Only if that request shows other leaders. A broker that is cut off from its cluster still believes that it leads.
    IfLeadersChanged,
    Never,
}

impl From<TargetError> for Failure {
    fn from(error: TargetError) -> Self {
        let resend = if matches!(error, TargetError::Rejected(_)) { Resend::Never } else { Resend::IfLeadersChanged };
        Self { error, resend }
    }
}

impl KafkaTarget {
    pub fn new(config: &TargetConfig, net: Arc<dyn Net>, tls: Option<Arc<dyn TlsClient>>, seams: &Seams) -> Self {
        let mechanism = config.setting(RemoteSetting::Sasl).and_then(SaslMechanism::parse).unwrap_or_default();
        let login = config.secrets.user.clone().zip(config.secrets.password.clone());
        let login = login.map(|(user, password)| Login { mechanism, user, password });
        Self {
            dialer: Dialer { net, tls, random: seams.random.clone(), login },
            topic: config.topic(),
            format: config.format(),
            clock: seams.clock.clone(),
            topology: Mutex::new(Topology::new(config.address.servers.clone())),
            brokers: parking_lot::Mutex::default(),
        }
    }

    /// `outdated` are leaders that have just failed.
    async fn leaders(&self, outdated: Option<&Leaders>, deadline: Instant) -> Result<Leaders, TargetError> {
        let asked = timeout_at(deadline, async {
            let mut topology = self.topology.lock().await;
            if let Some(outdated) = outdated {
                topology.distrust(outdated);
            }
            topology.leaders(&self.dialer, &self.topic).await
        });
        let leaders = asked.await.map_err(|_| TargetError::connect_timeout())??;
        self.brokers.lock().retain(|address, _| leaders.iter().flatten().any(|leader| **leader == **address));
        Ok(leaders)
    }

    /// Sends the events at these positions, and returns the failures by position.
    async fn attempt(
        &self,
        leaders: &Leaders,
        events: &[Event],
        positions: Vec<usize>,
        deadline: Instant,
    ) -> BTreeMap<usize, Failure> {
        let mut by_leader: BTreeMap<&str, Vec<(usize, Record<'_>)>> = BTreeMap::new();
        let mut failures = BTreeMap::new();
        for position in positions {
            let event = &events[position];
            let partition = partition_of(&event.key, leaders.len());
            let Some(leader) = &leaders[partition] else {
                failures.insert(position, self.partition_error(partition, "has no leader").into());
                continue;
            };
            let value = message(slice::from_ref(event), self.format);
            let record = Record { partition, key: &event.key, id: &event.id, value };
            by_leader.entry(leader).or_default().push((position, record));
        }
        let mut sends = Vec::new();
        for (leader, records) in &by_leader {
            sends.push(self.produce(leader, records, deadline));
        }
        failures.extend(join_all(sends).await.into_iter().flatten());
        failures
    }

    /// Sends records to their leader, and returns the failures with their positions.
    async fn produce(&self, leader: &str, records: &[(usize, Record<'_>)], deadline: Instant) -> Vec<(usize, Failure)> {
        let largest = records.iter().map(|(_, record)| record.key.len() + record.value.len()).max().unwrap_or(1);
        let mut failures = Vec::new();
        for chunk in records.chunks((REQUEST_BYTES / largest).max(1)) {
            let sent: Vec<&Record<'_>> = chunk.iter().map(|(_, record)| record).collect();
            let produced = self.request(leader, &sent, deadline).await;
            for (position, Record { partition, .. }) in chunk {
                let failure = match produced.as_ref().map(|produced| produced.partitions.get(partition).copied()) {
                    Ok(Some(ErrorCode::NONE)) => continue,
                    Ok(Some(code)) => {
                        let error = self.partition_error(*partition, &format!("responded with {code}"));
                        let resend = match code.class() {
                            ErrorClass::InvalidMetadata => Resend::Always,
                            ErrorClass::Retriable => Resend::IfLeadersChanged,
                            ErrorClass::Final => Resend::Never,
                        };
                        Failure { error, resend }
                    }
                    Ok(None) => TargetError::from(Malformed).into(),
                    Err(failure) => failure.clone(),
                };
                failures.push((*position, failure));
            }
        }
        failures
    }

    async fn request(&self, leader: &str, records: &[&Record<'_>], deadline: Instant) -> Result<Produced, Failure> {
        let (broker, latest) =
            (self.brokers.lock().entry(leader.to_owned()).or_default().clone(), deadline - RESPONSE_TIME);
        let busy =
            || TargetError::Unreachable("the Kafka broker is busy with earlier events, or throttles them".to_owned());
        let mut broker = timeout_at(latest, broker.lock()).await.map_err(|_| busy())?;
        let is_reused =
            timeout_at(latest, broker.prepare(&self.dialer, leader, latest)).await.map_err(|_| busy())??;
        if Instant::now() > latest {
            return Err(busy().into());
        }
        let timeout = deadline.saturating_duration_since(Instant::now()).saturating_sub(RESPONSE_MARGIN);
        let request = produce_request(&self.topic, records, self.clock.unix_millis(), timeout);
        let produced =
            timeout_at(deadline, broker.produce(&self.topic, &request)).await.map_err(|_| TargetError::TimedOut)?;
        produced.map_err(|error| if is_reused { Failure { error, resend: Resend::Always } } else { error.into() })
    }

    /// The other partitions may work, so this is no outage of the target.
    fn partition_error(&self, partition: usize, problem: &str) -> TargetError {
        TargetError::Rejected(format!("partition {partition} of the Kafka topic {:?} {problem}", self.topic))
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
        let leaders = self.leaders(None, deadline).await?;
        let mut failures = self.attempt(&leaders, events, (0..events.len()).collect(), deadline).await;
        let mut outage = None;
        if failures.values().any(|failure| failure.resend != Resend::Never) {
            match self.leaders(Some(&leaders), deadline).await {
                Ok(current) => {
                    let has_changed = current != leaders;
                    let again = failures.extract_if(.., |_, failure| match failure.resend {
                        Resend::Always => true,
                        Resend::IfLeadersChanged => has_changed,
                        Resend::Never => false,
                    });
                    let again: Vec<usize> = again.map(|(position, _)| position).collect();
                    failures.extend(self.attempt(&current, events, again, deadline).await);
                    // While the cluster responds, a broker that does not concerns only its own partitions.
                    if current.iter().flatten().any(|leader| Some(leader) != current[0].as_ref()) {
                        failures.values_mut().for_each(Failure::confine);
                    }
                }
                Err(error) => outage = Some(error),
            }
        }
        let Some(first) = failures.values().next() else { return Ok(()) };
        let cause = outage.filter(|_| first.error != TargetError::TimedOut).unwrap_or_else(|| first.error.clone());
        let confirmed: Vec<usize> = (0..events.len()).filter(|position| !failures.contains_key(position)).collect();
        Err(if confirmed.is_empty() { cause } else { TargetError::Partial { confirmed, cause: Box::new(cause) } })
    }
}

impl Failure {
    fn confine(&mut self) {
        if let TargetError::Unreachable(reason) = &self.error {
            self.error = TargetError::Rejected(format!("the leader of its Kafka partition is unavailable: {reason}"));
        }
    }
}

/// Consumers rely on a key staying in its partition, so this function must never change.
fn partition_of(key: &str, partitions: usize) -> usize {
    (xxh3_64(key.as_bytes()) % partitions as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partition_of_a_key_is_stable() {
        // The XXH3 hash of no input is 0x2D06800538D394C2.
        assert_eq!(partition_of("", 1 << 16), 0x94C2);
    }
}
