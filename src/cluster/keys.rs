//! Sends and collects the gateways' reports on their encryption keys, the KMS and their workers.

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use holdfast_cluster::worker::{Activity, Next, Worker, Workers};
use holdfast_gateway_sync::site::{GatewayRoster, SiteGateways};
use holdfast_replica::protocol::{GATEWAY_WORKERS, KEYS_FIND, KEYS_PUBLISH};
use holdfast_wire::encryption::key_report::{FoundReports, KeyReport, KeyReports, REPORT_INTERVAL, REPORT_LEASE};
use holdfast_wire::endpoint::Endpoint;
use holdfast_wire::format::NEWEST;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::{Instant, timeout_at};

use super::{Cluster, WATCH_INTERVAL};

const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a query waits for the other nodes after the first response, so that a hung node hardly delays the status.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(100);

/// What is known about the keys of the gateways.
#[derive(Clone, Debug, Default)]
pub struct GatewayKeys {
    /// Sorted by name. A gateway that has stopped stays listed for 30 seconds.
    pub reports: Vec<KeyReport>,
    /// Whether every gateway is listed whose report a majority of the root group has recently acknowledged.
    pub complete: bool,
}

/// The worker that sends a gateway's report whenever it or its recipients change, and periodically.
pub struct GatewayReporter<Current, Listed> {
    cluster: Cluster,
    workers: Workers,
    current: Current,
    listed: Listed,
    /// The last report, without its workers, and its recipients.
    sent: Option<(KeyReport, (Vec<NodeId>, usize))>,
    repeat_at: Instant,
}

impl<Current: Fn() -> KeyReport, Listed: Fn(Instant)> GatewayReporter<Current, Listed> {
    /// Each time that a majority has the `current` report, `listed` gets the end of the lease. The status of `workers` is
    /// added to each report, but its changes do not cause one.
    pub fn new(cluster: Cluster, workers: Workers, current: Current, listed: Listed) -> Self {
        Self { cluster, workers, current, listed, sent: None, repeat_at: Instant::now() }
    }
}

impl<Current, Listed> Worker for GatewayReporter<Current, Listed>
where
    Current: Fn() -> KeyReport + Send + 'static,
    Listed: Fn(Instant) + Send + 'static,
{
    const NAME: &'static str = "gateway-report";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(WATCH_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let cluster = &self.cluster;
        let current =
            KeyReport { undecryptable: cluster.undecryptable(), newest_format: Some(NEWEST), ..(self.current)() };
        let due = (current, cluster.key_report_holders());
        let began = Instant::now();
        if self.sent.as_ref() != Some(&due) || began >= self.repeat_at {
            let report = KeyReport { workers: Some(self.workers.statuses()), ..due.0.clone() };
            let (holders, majority) = &due.1;
            let calls = holders.iter().map(|node| cluster.call(*node, KEYS_PUBLISH, &report, TIMEOUT));
            let errors: Vec<_> = join_all(calls).await.into_iter().filter_map(Result::err).collect();
            for error in &errors {
                tracing::debug!(%error, "failed to report this gateway's encryption keys to a node; will retry");
                activity.failed(error);
            }
            let is_listed = holders.len() - errors.len() >= *majority;
            if is_listed {
                (self.listed)(began + REPORT_LEASE);
            }
            self.sent = Some(due);
            self.repeat_at = began + if is_listed { REPORT_INTERVAL } else { TIMEOUT };
        }
        // A round on the grid could begin just before `repeat_at`, which would delay the report by a second.
        Next::After(WATCH_INTERVAL)
    }
}

#[async_trait::async_trait]
impl GatewayRoster for Cluster {
    async fn gateways(&self) -> SiteGateways {
        let GatewayKeys { reports, complete } = self.gateway_keys().await;
        SiteGateways::new(reports.into_iter().map(|report| report.profile).collect(), complete)
    }
}

impl Cluster {
    /// Collects the reports from the voters of the root group.
    pub async fn gateway_keys(&self) -> GatewayKeys {
        let FoundReports { reports, complete } = self.find_reports(KEYS_FIND).await;
        GatewayKeys { reports: reports.into_iter().map(|(report, _)| report).collect(), complete }
    }

    /// Collects the reports with their workers.
    pub async fn gateway_workers(&self) -> FoundReports {
        self.find_reports(GATEWAY_WORKERS).await
    }

    /// The latest report of each gateway. The result is complete if those of a majority of the voters are.
    async fn find_reports(&self, endpoint: Endpoint<(), FoundReports>) -> FoundReports {
        let (holders, majority) = self.key_report_holders();
        let find = |node| self.call(node, endpoint, &(), TIMEOUT);
        let mut calls: FuturesUnordered<_> = holders.into_iter().map(find).collect();
        let (mut merged, mut complete, mut deadline) = (KeyReports::new(Instant::now()), 0, Instant::now() + TIMEOUT);
        while let Ok(Some(response)) = timeout_at(deadline, calls.next()).await {
            let Ok(found) = response else { continue };
            let now = Instant::now();
            for (report, age) in found.reports {
                merged.add(report, now.checked_sub(age).unwrap_or(now));
            }
            complete += usize::from(found.complete);
            deadline = deadline.min(now + STRAGGLER_TIMEOUT);
        }
        FoundReports { complete: complete >= majority, ..merged.current(Instant::now()) }
    }

    /// The live voters of the root group, and how many of all its voters are a majority.
    pub(super) fn key_report_holders(&self) -> (Vec<NodeId>, usize) {
        let (view, now) = (self.router.membership().view(), Instant::now());
        let voters = view.map().group(GroupId::ROOT).into_iter().flat_map(|root| root.voters.iter().copied());
        let majority = voters.clone().count() / 2 + 1;
        (voters.filter(|node| view.alive(*node, now).is_some()).collect(), majority)
    }
}
