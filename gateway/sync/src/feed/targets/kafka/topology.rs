//! The leaders of the topic's partitions, as the cluster last reported them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::broker::{Broker, Dialer};
use super::error_code::ErrorCode;
use super::messages::Metadata;
use crate::feed::targets::{CONNECT_TIMEOUT, TargetError};

/// How long a report is used, and so how long it takes to notice new partitions.
const REPORT_LIFETIME: Duration = Duration::from_secs(300);
/// The same while a partition has no leader.
const LEADERLESS_LIFETIME: Duration = Duration::from_millis(500);

/// The `HOST:PORT` of each partition's leader, if it has one. There is at least one partition.
pub type Leaders = Arc<[Option<Arc<str>>]>;

pub struct Topology {
    bootstrap: Vec<String>,
    /// The brokers to ask, in this order. They are the bootstrap brokers and those of the last report.
    candidates: Vec<String>,
    /// The first candidate. Its connection carries no records, so that no quota delays it.
    informant: Broker,
    /// With the time until which they are used.
    leaders: Option<(Leaders, Instant)>,
}

impl Topology {
    pub fn new(bootstrap: Vec<String>) -> Self {
        Self { candidates: bootstrap.clone(), bootstrap, informant: Broker::default(), leaders: None }
    }

    /// Makes the next call ask again, unless a later report has replaced these leaders.
    pub fn distrust(&mut self, leaders: &Leaders) {
        self.leaders.take_if(|(known, _)| Arc::ptr_eq(known, leaders));
    }

    pub async fn leaders(&mut self, dialer: &Dialer, topic: &str) -> Result<Leaders, TargetError> {
        if let Some((leaders, _)) = self.leaders.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Ok(leaders.clone());
        }
        let Metadata { error, leaders, brokers } = self.ask_any(dialer, topic).await?;
        let informant = self.candidates[0].clone();
        self.candidates
            .retain(|known| *known == informant || self.bootstrap.contains(known) || brokers.contains(known));
        let new: Vec<_> = brokers.into_iter().filter(|broker| !self.candidates.contains(broker)).collect();
        self.candidates.extend(new);
        let problem = match error {
            ErrorCode::NONE if !leaders.is_empty() => None,
            ErrorCode::NONE | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Some("does not exist".to_owned()),
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                Some("does not exist, or this user may not describe it".to_owned())
            }
            other => Some(format!("is not available ({other})")),
        };
        if let Some(problem) = problem {
            return Err(TargetError::Unreachable(format!("the Kafka topic {topic:?} {problem}")));
        }
        let lifetime = if leaders.contains(&None) { LEADERLESS_LIFETIME } else { REPORT_LIFETIME };
        Ok(self.leaders.insert((leaders.into(), Instant::now() + lifetime)).0.clone())
    }

    /// A broker that fails is asked last the next time, so a cancelled call has still made progress.
    async fn ask_any(&mut self, dialer: &Dialer, topic: &str) -> Result<Metadata, TargetError> {
        let mut failure = None;
        for _ in 0..self.candidates.len() {
            let asked = timeout(CONNECT_TIMEOUT, self.ask_informant(dialer, topic)).await;
            match asked.unwrap_or_else(|_| Err(TargetError::connect_timeout())) {
                Ok(metadata) => return Ok(metadata),
                Err(error) => failure = failure.or(Some(error)),
            }
            self.candidates.rotate_left(1);
            self.informant = Broker::default();
        }
        Err(failure.unwrap_or_else(TargetError::connect_timeout))
    }

    async fn ask_informant(&mut self, dialer: &Dialer, topic: &str) -> Result<Metadata, TargetError> {
        loop {
            let is_reused = self.informant.prepare(dialer, &self.candidates[0], Instant::now()).await?;
            match self.informant.metadata(topic).await {
                Err(_) if is_reused => self.informant = Broker::default(),
                result => return result,
            }
        }
    }
}
