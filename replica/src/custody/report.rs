//! Asks members of a group up to which log index they have all blobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::backoff::Backoff;
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::UnreadableBlobs;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::request::TrailingField;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::Custody;

/// The RPC path that takes a [`GroupId`] and returns a [`CustodyReport`].
pub const REPORT: &str = "/custody/report";

const TIMEOUT: Duration = Duration::from_millis(700);
/// The delays between rounds of requests.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));

/// What one member has of a group's blobs. After a split it covers only the half that the shard has kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustodyReport {
    /// Up to this log index the member lacks no blob.
    pub whole_to: u64,
    /// Up to this log index, the member lacks only blobs of which no node in the cluster reports an intact copy.
    pub obtainable_to: u64,
    /// How many blobs it lacks.
    pub missing: u64,
    /// Some blobs that it has failed to fetch.
    pub failing: Vec<BlobId>,
    /// `None` if it lacks no unreadable blob, or runs an older release.
    pub unreadable: TrailingField<UnreadableReport>,
}

/// The results of a member's [surveys](super::survey).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableReport {
    pub blobs: UnreadableBlobs,
    /// The nodes whose disks are known to add nothing to any of these blobs.
    pub dispensable: BTreeSet<NodeId>,
}

impl CustodyReport {
    /// Up to this log index, the member has every blob that the responding nodes can supply or rebuild.
    pub fn reachable_to(&self) -> u64 {
        self.unreadable.0.as_ref().map_or(self.obtainable_to, |unreadable| unreadable.blobs.reachable_to)
    }

    /// Whether the disk of `node` may have something of a blob that is unreadable for this member.
    pub fn relies_on(&self, node: NodeId) -> bool {
        self.unreadable.0.as_ref().is_some_and(|unreadable| !unreadable.dispensable.contains(&node))
    }

    /// Up to this log index, the member lacks no blob that `node` could help it to get.
    pub fn whole_without(&self, node: NodeId) -> u64 {
        if self.unreadable.0.is_none() || self.relies_on(node) { self.whole_to } else { self.reachable_to() }
    }
}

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
    if node == custody.member.id() {
        return own(custody, group).ok();
    }
    custody.member.peer(node)?;
    custody.member.ask_peer(node, REPORT, &group, TIMEOUT).await.ok()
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
