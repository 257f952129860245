//! Sends and collects the gateways' reports on their encryption keys and the KMS.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use holdfast_wire::encryption::key_report::{
    FoundReports, KEYS_FIND, KEYS_PUBLISH, KeyReport, KeyReports, REPORT_INTERVAL, REPORT_LEASE,
};
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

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

impl Cluster {
    /// Sends this gateway's report whenever it or its recipients change, and periodically. Each time that a majority
    /// has it, `listed` gets the end of the lease. Never returns.
    pub async fn publish_key_report(self, current: impl Fn() -> KeyReport, listed: impl Fn(Instant)) {
        let (mut sent, mut repeat_at) = (None, Instant::now());
        loop {
            let (due, began) = ((current(), self.key_report_holders()), Instant::now());
            if sent.as_ref() != Some(&due) || began >= repeat_at {
                let (message, (holders, majority)) = (due.0.message(), &due.1);
                let calls = holders.iter().map(|node| self.call_node::<_, ()>(*node, KEYS_PUBLISH, &message, TIMEOUT));
                let errors: Vec<_> = join_all(calls).await.into_iter().filter_map(Result::err).collect();
                for error in &errors {
                    tracing::debug!(%error, "failed to report this gateway's encryption keys to a node; will retry");
                }
                let is_listed = holders.len() - errors.len() >= *majority;
                if is_listed {
                    listed(began + REPORT_LEASE);
                }
                (sent, repeat_at) = (Some(due), began + if is_listed { REPORT_INTERVAL } else { TIMEOUT });
            }
            sleep(WATCH_INTERVAL).await;
        }
    }

    /// Collects the reports from the voters of the root group.
    pub async fn gateway_keys(&self) -> GatewayKeys {
        let (holders, majority) = self.key_report_holders();
        let find = |node| self.exchange(node, KEYS_FIND, Bytes::new(), TIMEOUT);
        let mut calls: FuturesUnordered<_> = holders.into_iter().map(find).collect();
        let (mut merged, mut complete, mut deadline) = (KeyReports::new(Instant::now()), 0, Instant::now() + TIMEOUT);
        while let Ok(Some(response)) = timeout_at(deadline, calls.next()).await {
            let Ok(found) = response.and_then(|head| FoundReports::decode(&head)) else { continue };
            let now = Instant::now();
            for (report, age) in found.reports {
                merged.add(report, now.checked_sub(age).unwrap_or(now));
            }
            complete += usize::from(found.complete);
            deadline = deadline.min(now + STRAGGLER_TIMEOUT);
        }
        let reports = merged.current(Instant::now()).reports.into_iter().map(|(report, _)| report).collect();
        GatewayKeys { reports, complete: complete >= majority }
    }

    /// The live voters of the root group, and how many of all its voters are a majority.
    fn key_report_holders(&self) -> (Vec<NodeId>, usize) {
        let (view, now) = (self.router.membership().view(), Instant::now());
        let voters = view.map().group(GroupId::ROOT).into_iter().flat_map(|root| root.voters.iter().copied());
        let majority = voters.clone().count() / 2 + 1;
        (voters.filter(|node| view.alive(*node, now).is_some()).collect(), majority)
    }
}
