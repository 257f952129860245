//! Asks members of a group up to which log index they have all blobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::backoff::Backoff;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::{Instant, sleep};

use super::Custody;
use super::holders::is_alive;
use crate::protocol::{CustodyReport, REPORT};

const TIMEOUT: Duration = Duration::from_millis(700);
/// The delays between rounds of requests.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));

/// Reports by member. A member that did not answer has none.
#[derive(Debug, Default)]
pub struct CustodyReports(pub BTreeMap<NodeId, CustodyReport>);

impl CustodyReports {
    /// The members whose report satisfies `test`.
    pub fn nodes_with(&self, test: impl Fn(&CustodyReport) -> bool) -> Vec<NodeId> {
        self.0.iter().filter(|(_, report)| test(report)).map(|(node, _)| *node).collect()
    }
}

/// This node's own report.
pub fn own(custody: &Custody, group: GroupId) -> Result<CustodyReport, CallError> {
    // Read the applied index first: an entry's missing blobs are registered before the entry counts as applied.
    let applied = custody.member.group(group)?.applied();
    Ok(custody.repair.report(group, applied))
}

/// A member's report; `None` if it does not answer.
pub(super) async fn of(custody: &Custody, group: GroupId, node: NodeId) -> Option<CustodyReport> {
    if !is_alive(custody, node) {
        return None;
    }
    custody.member.call(node, REPORT, &group, TIMEOUT).await.ok()
}

/// Asks `nodes`, at least once, until one round of their reports is `enough` or the time is up. Returns the last round.
pub async fn gather(
    custody: &Custody,
    group: GroupId,
    nodes: &BTreeSet<NodeId>,
    until: Instant,
    enough: impl Fn(&CustodyReports) -> bool,
) -> CustodyReports {
    let mut backoff = BACKOFF;
    loop {
        let asked = nodes.iter().map(|&node| async move { Some((node, of(custody, group, node).await?)) });
        let reports = CustodyReports(join_all(asked).await.into_iter().flatten().collect());
        if enough(&reports) || Instant::now() + backoff.delay() >= until {
            return reports;
        }
        sleep(backoff.next_delay()).await;
    }
}
