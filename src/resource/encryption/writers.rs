//! Finds out which gateways write encrypted objects, and for how long they may use a cached key.

use std::time::Duration;

use holdfast_wire::encryption::key_report::{REPORT_LEASE, UNLISTED_TTL};
use tokio::time::{Instant, sleep};

use crate::admin::Admin;
use crate::cluster::keys::GatewayKeys;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const INCOMPLETE: &str = "the list of gateways may be incomplete, because most voters of the root group are down, have \
                          just restarted or run an older version";

/// Collects the reports. With `wait`, it gives nodes that have just restarted the time to receive them all.
pub async fn collect(admin: &Admin, wait: bool) -> GatewayKeys {
    let until = Instant::now() + REPORT_LEASE;
    loop {
        let is_last = !wait || Instant::now() >= until;
        let gateways = admin.cluster.gateway_keys().await;
        if gateways.complete || is_last {
            return gateways;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Why the settings of some gateway may be unknown.
pub fn gap(admin: &Admin, gateways: &GatewayKeys) -> Option<String> {
    let (view, now) = (admin.cluster.router().membership().view(), Instant::now());
    let down = view.layout().nodes.iter().find(|node| view.alive(node.id, now).is_none());
    let down = down.map(|node| format!("node {} is down, and may come back with settings that use it", node.name));
    down.or_else(|| (!gateways.complete).then(|| INCOMPLETE.to_owned()))
}

/// The longest time for which any gateway writes with a version of a KMS key after its rotation, or why that is
/// unknown.
pub fn longest_cache(gateways: &GatewayKeys) -> Result<Duration, String> {
    let mut longest = UNLISTED_TTL;
    for report in gateways.reports.iter().filter(|report| report.setup.has_kms) {
        let unknown = || format!("the kms-cache-ttl of gateway {} is unknown: finish the upgrade", report.gateway);
        longest = longest.max(report.cache_ttl.ok_or_else(unknown)?);
    }
    if gateways.complete { Ok(longest) } else { Err(INCOMPLETE.to_owned()) }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::encryption::key_report::{KeyReport, KeySetup};

    use super::*;

    fn longest(ttls: &[Option<u64>], complete: bool) -> Result<u64, String> {
        let report = |ttl: &Option<u64>| KeyReport {
            setup: KeySetup { has_kms: true, ..KeySetup::default() },
            cache_ttl: ttl.map(Duration::from_secs),
            ..KeyReport::default()
        };
        longest_cache(&GatewayKeys { reports: ttls.iter().map(report).collect(), complete }).map(|ttl| ttl.as_secs())
    }

    #[test]
    fn the_longest_ttl_counts_and_is_unknown_unless_every_gateway_has_reported_one() {
        assert_eq!(longest(&[Some(2), Some(100), Some(60)], true), Ok(100));
        assert!(longest(&[Some(2), None], true).unwrap_err().contains("finish the upgrade"));
        assert!(longest(&[Some(2)], false).unwrap_err().contains("incomplete"));
    }
}
