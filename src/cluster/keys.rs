//! Sends and collects the gateways' reports on their encryption keys and the KMS.

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::key_report::{KEYS_FIND, KEYS_PUBLISH, KeyReport, KeyReports, REPORT_INTERVAL};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Cluster, WATCH_INTERVAL};

const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a query waits for the other nodes after the first response, so that a hung node hardly delays the status.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(100);

impl Cluster {
    /// Sends this gateway's report whenever it or its recipients change, and periodically. Never returns.
    pub async fn publish_key_report(self, current: impl Fn() -> KeyReport) {
        let (mut sent, mut repeat_at) = (None, Instant::now());
        loop {
            let due = (current(), self.key_report_holders());
            if sent.as_ref() != Some(&due) || Instant::now() >= repeat_at {
                let (report, holders) = &due;
                let calls = holders.iter().map(|node| self.call_node::<_, ()>(*node, KEYS_PUBLISH, report, TIMEOUT));
                for error in join_all(calls).await.into_iter().filter_map(Result::err) {
                    tracing::debug!(%error, "failed to report this gateway's encryption keys to a node; will retry");
                }
                (sent, repeat_at) = (Some(due), Instant::now() + REPORT_INTERVAL);
            }
            sleep(WATCH_INTERVAL).await;
        }
    }

    /// The reports of the gateways, sorted by name; `None` if no node responds. A gateway is missing if it runs an
    /// older release or has not reached a node for 30 seconds, and one that has stopped stays listed for that long.
    pub async fn key_reports(&self) -> Option<Vec<KeyReport>> {
        let mut calls = FuturesUnordered::new();
        for node in self.key_report_holders() {
            calls.push(self.call_node::<_, Vec<(KeyReport, Duration)>>(node, KEYS_FIND, &(), TIMEOUT));
        }
        let (mut merged, mut deadline) = (None, Instant::now() + TIMEOUT);
        while let Ok(Some(response)) = timeout_at(deadline, calls.next()).await {
            let Ok(reports) = response else { continue };
            let (known, now) = (merged.get_or_insert_with(KeyReports::default), Instant::now());
            for (report, age) in reports {
                known.add(report, now.checked_sub(age).unwrap_or(now));
            }
            deadline = deadline.min(now + STRAGGLER_TIMEOUT);
        }
        Some(merged?.current(Instant::now()).into_iter().map(|(report, _)| report).collect())
    }

    /// The live voters of the root group.
    fn key_report_holders(&self) -> Vec<NodeId> {
        let (view, now) = (self.router.membership().view(), Instant::now());
        let voters = view.map().group(GroupId::ROOT).into_iter().flat_map(|root| root.voters.iter().copied());
        voters.filter(|node| view.alive(*node, now).is_some()).collect()
    }
}
