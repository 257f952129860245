//! What gateways report about their encryption keys, the KMS and websites, kept in memory only. There is no list of
//! gateways, so each sends its report to the voters of the root group, and readers query those. Older releases reject
//! both paths.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// The path for sending a [`KeyReport`]. The response is empty.
pub const KEYS_PUBLISH: &str = "/keys/publish";
/// The path for querying the reports. The response is that of [`KeyReports::current`].
pub const KEYS_FIND: &str = "/keys/find";

/// A gateway repeats an unchanged report at this interval.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// A gateway that has been silent for this long is considered stopped.
const REPORT_LIFETIME: Duration = Duration::from_secs(30);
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
}

/// The last report of each gateway.
#[derive(Debug, Default)]
pub struct KeyReports(BTreeMap<(String, String), (KeyReport, Instant)>);

impl KeyReports {
    /// Keeps a report, unless a later one of the same gateway is known.
    pub fn add(&mut self, report: KeyReport, received: Instant) {
        self.0.retain(|_, (_, at)| received < *at + REPORT_LIFETIME);
        let gateway = (report.gateway.clone(), report.listen.clone());
        if self.0.get(&gateway).map_or(self.0.len() < REPORTS_MAX, |(_, at)| *at <= received) {
            self.0.insert(gateway, (report, received));
        }
    }

    /// The reports that have not expired, each with its age, sorted by gateway.
    pub fn current(&self, now: Instant) -> Vec<(KeyReport, Duration)> {
        let aged = self.0.values().map(|(report, at)| (report.clone(), now.saturating_duration_since(*at)));
        aged.filter(|(_, age)| *age < REPORT_LIFETIME).collect()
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
        let (mut reports, start, second) = (KeyReports::default(), Instant::now(), Duration::from_secs(1));
        reports.add(report(":1", None), start + second);
        reports.add(report(":1", Some("sealed")), start);
        reports.add(report(":2", Some("sealed")), start);
        let both = [(report(":1", None), Duration::ZERO), (report(":2", Some("sealed")), second)];
        assert_eq!(reports.current(start + second), both);
        assert_eq!(reports.current(start + REPORT_LIFETIME), [(report(":1", None), REPORT_LIFETIME - second)]);
    }
}
