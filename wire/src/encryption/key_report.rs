//! What gateways report about their encryption keys, the KMS, websites and their workers, kept in memory only. There is
//! no list of gateways, so each sends its report to the voters of the root group, and readers query those. Releases
//! before protocol version 3 reject both paths.
//!
//! Each message begins with the message of protocol version 3, which ignores what follows.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::error::CallError;
use crate::site::GatewayProfile;
use crate::transport::{decode, encode};
use crate::worker::WorkerStatus;

/// A gateway repeats an unchanged report at this interval.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// A gateway that has been silent for this long is considered stopped.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);
/// A gateway counts as listed for this long after it has sent a report that a majority of the voters acknowledged.
pub const REPORT_LEASE: Duration = Duration::from_secs(15);
/// How long a gateway that is not listed writes with a cached KMS key, whatever its `kms-cache-ttl` is.
pub const UNLISTED_TTL: Duration = Duration::from_secs(1);
const REPORTS_MAX: usize = 4096;

/// The keys with which a gateway encrypts new objects. It contains no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeySetup {
    /// The name of the first key of `encryption-keys`.
    pub newest_ring_key: Option<String>,
    /// Whether `kms-url` is set.
    pub has_kms: bool,
    /// The name of the key in `kms-default-key`.
    pub default_key: Option<String>,
    /// The name of the key in `kms-sse-s3-key`.
    pub sse_s3_key: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReport {
    /// The gateway's node name, or else its host name.
    pub gateway: String,
    /// The gateway's S3 listen address, which distinguishes the gateways of one host.
    pub listen: String,
    pub setup: KeySetup,
    /// Why the gateway cannot use the KMS.
    pub kms_error: Option<String>,
    /// Whether `website-listen` is set.
    pub serves_websites: bool,
    /// The gateway's `kms-cache-ttl`, or zero without a KMS. It is `None` if the gateway or the node that relayed the
    /// report runs an older release.
    #[serde(skip)]
    pub cache_ttl: Option<Duration>,
    /// The gateway's workers when it sent the report. It is `None` if the gateway runs an older release, and in the
    /// response of `KEYS_FIND`.
    #[serde(skip)]
    pub workers: Option<Vec<WorkerStatus>>,
    /// What the gateway has found that it cannot decrypt. Older releases neither report nor relay it.
    #[serde(skip)]
    pub undecryptable: Vec<String>,
    /// The newest format that the gateway reads. Older releases do not report it, and no node relays it.
    #[serde(skip)]
    pub newest_format: Option<u8>,
    /// Older releases neither report nor relay it.
    #[serde(skip)]
    pub profile: Option<GatewayProfile>,
}

impl KeyReport {
    /// The request of `KEYS_PUBLISH`.
    pub fn message(&self) -> impl Serialize {
        (self.with_workers(), &self.undecryptable, self.newest_format, &self.profile)
    }

    fn with_workers(&self) -> (&Self, Option<Duration>, Option<&[WorkerStatus]>) {
        (self, self.cache_ttl, self.workers.as_deref())
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CallError> {
        let (report, cache_ttl, workers, undecryptable, newest_format, profile) = decode(bytes)?;
        Ok(Self { cache_ttl, workers, undecryptable, newest_format, profile, ..report })
    }
}

/// The reports that one node has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundReports {
    /// Each report with its age, sorted by gateway.
    pub reports: Vec<(KeyReport, Duration)>,
    /// Whether the node has every report that it acknowledged within [`REPORT_LEASE`]. A restart forgets them.
    pub complete: bool,
}

impl FoundReports {
    pub fn encode(&self) -> Bytes {
        let ttls: Vec<_> = self.reports.iter().map(|(report, _)| report.cache_ttl).collect();
        let undecryptable: Vec<_> = self.reports.iter().map(|(report, _)| &report.undecryptable).collect();
        let profiles: Vec<_> = self.reports.iter().map(|(report, _)| &report.profile).collect();
        encode(&(&self.reports, ttls, self.complete, undecryptable, profiles))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CallError> {
        type Message = (Vec<(KeyReport, Duration)>, Vec<Option<Duration>>, bool);
        type Profiles = Vec<Option<GatewayProfile>>;
        let ((mut reports, ttls, complete), undecryptable, profiles): (Message, Vec<Vec<String>>, Profiles) =
            decode(bytes)?;
        reports.iter_mut().zip(undecryptable).for_each(|((report, _), found)| report.undecryptable = found);
        reports.iter_mut().zip(profiles).for_each(|((report, _), profile)| report.profile = profile);
        reports.iter_mut().zip(ttls).for_each(|((report, _), ttl)| report.cache_ttl = ttl);
        Ok(Self { reports, complete })
    }

    /// The response of `GATEWAY_WORKERS`.
    pub fn encode_with_workers(&self) -> Bytes {
        let reports: Vec<_> = self.reports.iter().map(|(report, age)| (report.with_workers(), age)).collect();
        encode(&(reports, self.complete))
    }

    pub fn decode_with_workers(bytes: &[u8]) -> Result<Self, CallError> {
        let (reports, complete): (Vec<_>, _) = decode(bytes)?;
        let report = |((report, cache_ttl, workers), age)| (KeyReport { cache_ttl, workers, ..report }, age);
        Ok(Self { reports: reports.into_iter().map(report).collect(), complete })
    }
}

/// The last report of each gateway.
#[derive(Debug)]
pub struct KeyReports {
    reports: BTreeMap<(String, String), (KeyReport, Instant)>,
    /// From this time on, no lease rests on a report that is missing here.
    complete_at: Instant,
}

impl KeyReports {
    pub fn new(now: Instant) -> Self {
        Self { reports: BTreeMap::new(), complete_at: now + REPORT_LEASE }
    }

    /// Keeps a report, unless a later one of the same gateway is known.
    pub fn add(&mut self, report: KeyReport, received: Instant) {
        self.reports.retain(|_, (_, at)| received < *at + REPORT_LIFETIME);
        let gateway = (report.gateway.clone(), report.listen.clone());
        let known = self.reports.get(&gateway);
        if known.is_none() && self.reports.len() >= REPORTS_MAX {
            self.complete_at = received + REPORT_LEASE;
        } else if known.is_none_or(|(_, at)| *at <= received) {
            self.reports.insert(gateway, (report, received));
        }
    }

    /// The reports that have not expired.
    pub fn current(&self, now: Instant) -> FoundReports {
        let aged = self.reports.values().map(|(report, at)| (report.clone(), now.saturating_duration_since(*at)));
        let reports = aged.filter(|(_, age)| *age < REPORT_LIFETIME).collect();
        FoundReports { reports, complete: now >= self.complete_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_report_of_each_gateway_counts_until_it_expires() {
        let report = |listen: &str, error: Option<&str>| KeyReport {
            listen: listen.to_owned(),
            kms_error: error.map(str::to_owned),
            ..KeyReport::default()
        };
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let mut reports = KeyReports::new(start);
        reports.add(report(":1", None), start + second);
        reports.add(report(":1", Some("sealed")), start);
        reports.add(report(":2", Some("sealed")), start);
        let both = [(report(":1", None), Duration::ZERO), (report(":2", Some("sealed")), second)];
        assert_eq!(reports.current(start + second), FoundReports { reports: both.to_vec(), complete: false });
        let last = vec![(report(":1", None), REPORT_LIFETIME - second)];
        assert_eq!(reports.current(start + REPORT_LIFETIME), FoundReports { reports: last, complete: true });
    }

    #[test]
    fn a_report_is_relayed_with_either_its_findings_or_its_workers() {
        let worker = WorkerStatus {
            name: "migration".to_owned(),
            busy: true,
            progress: None,
            last_run_age_ms: Some(20),
            errors: 0,
            last_error: None,
            interval_ms: Some(1000),
            throttle: None,
        };
        let bare = KeyReport { gateway: "a".to_owned(), cache_ttl: Some(Duration::ZERO), ..KeyReport::default() };
        let profile = Some(GatewayProfile { background: true, ..GatewayProfile::default() });
        let with_findings = KeyReport { undecryptable: vec!["objects".to_owned()], profile, ..bare.clone() };
        let with_workers = KeyReport { workers: Some(vec![worker]), ..bare };
        let report = KeyReport { workers: with_workers.workers.clone(), ..with_findings.clone() };
        assert_eq!(KeyReport::decode(&encode(&report.message())).unwrap(), report);

        let found = |report| FoundReports { reports: vec![(report, Duration::from_secs(3))], complete: true };
        let all = found(report);
        assert_eq!(FoundReports::decode_with_workers(&all.encode_with_workers()).unwrap(), found(with_workers));
        assert_eq!(FoundReports::decode(&all.encode()).unwrap(), found(with_findings));
    }
}
