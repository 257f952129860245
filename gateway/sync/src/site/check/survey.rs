//! The nodes, disks and default keys of a site, as one of its gateways knows them.

use std::collections::BTreeSet;

use holdfast_gateway_store::encryption::rewrap::newest_key;
use holdfast_wire::encryption::KmsChoice;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::NodeId;
use holdfast_wire::site::SiteLink;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::SiteCheckReport;
use crate::site::error::summary;
use crate::site::protocol::{SiteAnswer, SiteCall};
use crate::site::{SiteError, SiteReplicator};

/// A disk is low on space if less than one part in this many is free.
const LOW_SPACE_PART: u64 = 10;

/// The two methods for which a client needs to name no key, in the order of [`SiteSurvey::default_keys`].
const METHODS: [&str; 2] = ["SSE-S3", "SSE-KMS without a key ID"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteSurvey {
    /// The names of the nodes that send no heartbeats.
    down: Vec<String>,
    /// The names of the nodes with a disk that is low on space.
    low_on_space: Vec<String>,
    free_bytes: u64,
    /// For each of [`METHODS`], why it cannot be used.
    default_keys: [Option<String>; 2],
}

impl SiteReplicator {
    pub(in crate::site) async fn survey(&self) -> SiteSurvey {
        let default_keys =
            [self.default_key_error(None).await, self.default_key_error(Some(&KmsChoice::default())).await];
        let mut survey = SiteSurvey { down: Vec::new(), low_on_space: Vec::new(), free_bytes: 0, default_keys };
        let (view, now) = (self.router().membership().view(), Instant::now());
        for node in &view.layout().nodes {
            let Some(Heartbeat { load, .. }) = view.alive(node.id, now).map(|heartbeat| &**heartbeat) else {
                survey.down.push(node.name.clone());
                continue;
            };
            let mut disks =
                load.index_disk.map(|it| (it.free, it.total)).into_iter().chain([(load.disk_free, load.disk_total)]);
            survey
                .low_on_space
                .extend(disks.any(|(free, total)| free < total / LOW_SPACE_PART).then(|| node.name.clone()));
            survey.free_bytes += load.disk_free;
        }
        survey
    }

    pub(in crate::site) async fn default_key_error(&self, choice: Option<&KmsChoice>) -> Option<String> {
        let local = &self.replicator.stores().local;
        let Some(keys) = local.keys.as_deref() else { return Some("it has no master keys".to_owned()) };
        newest_key(keys, choice, &*local.random).await.err().map(|error| error.to_string())
    }

    pub(super) async fn compare_surveys(&self, link: &SiteLink, report: &mut SiteCheckReport) -> Result<(), SiteError> {
        let (_, SiteAnswer::Surveyed(standby)) = self.partner(&link.remote).await?.call(SiteCall::Survey).await? else {
            return Err(SiteError::unexpected_response());
        };
        report.standby_free_bytes = Some(standby.free_bytes);
        report.warnings.extend(warnings(&self.survey().await, &standby));
        Ok(())
    }
}

/// A method that is in use shows in the standby's objects or in a bucket's default, where its failure is a problem.
fn warnings(primary: &SiteSurvey, standby: &SiteSurvey) -> Vec<String> {
    let nodes = [("are down", &standby.down), ("have less than a tenth of a disk free", &standby.low_on_space)];
    let nodes = nodes.into_iter().filter(|(_, names)| !names.is_empty());
    let mut found: Vec<_> =
        nodes.map(|(what, names)| format!("nodes of the standby {what}: {}", summary(names))).collect();
    for ((method, here), there) in METHODS.iter().zip(&primary.default_keys).zip(&standby.default_keys) {
        if let (None, Some(cause)) = (here, there) {
            found.push(format!("{method} works at this site, but not at the standby: {cause}"));
        }
    }
    found
}

/// What keeps a standby's nodes from taking writes or serving all objects. `heartbeat` returns that of a running node.
pub(in crate::site) fn storage_obstacles<'a>(
    groups: impl Iterator<Item = &'a [NodeId]>,
    heartbeat: impl Fn(NodeId) -> Option<&'a Heartbeat>,
) -> Vec<String> {
    let (mut cramped, mut full, mut lost) = (0, BTreeSet::new(), BTreeSet::new());
    for voters in groups {
        let running: Vec<&Heartbeat> = voters.iter().filter_map(|voter| heartbeat(*voter)).collect();
        if running.iter().filter(|node| !node.full).count() <= voters.len() / 2 {
            cramped += 1;
            full.extend(running.iter().filter(|node| node.full).map(|node| node.node.name.clone()));
        }
        let unreadable = running.iter().flat_map(|node| &node.unreadable);
        lost.extend(unreadable.filter(|blobs| blobs.lost > 0).map(|blobs| blobs.group));
    }
    let mut found = Vec::new();
    if cramped > 0 {
        let cause = match full.is_empty() {
            true => "most of their nodes are down".to_owned(),
            false => format!("the disks of these nodes are full: {}", summary(&Vec::from_iter(full))),
        };
        found.push(format!("the standby cannot take writes in {cramped} of its shards, because {cause}"));
    }
    if !lost.is_empty() {
        let count = lost.len();
        found.push(format!(
            "the standby has lost data in {count} of its shards; `holdfast cluster status` there names it"
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use holdfast_wire::heartbeat::{NodeInfo, UnreadableBlobs};
    use holdfast_wire::id::{ClusterId, GroupId};

    use super::*;

    /// Each character stands for a voter of one shard, which is `o`k, `f`ull, `d`own, or has `l`ost a blob.
    fn obstacles(states: &str) -> String {
        let lost = UnreadableBlobs { group: GroupId(1), lost: 1, unreachable: 0, obtainable_to: 0, reachable_to: 0 };
        let heartbeat = |(id, state): (u64, char)| Heartbeat {
            cluster: ClusterId(1),
            node: NodeInfo { id: NodeId(id), name: format!("n{id}"), address: String::new(), version: String::new() },
            full: state == 'f',
            custody: true,
            takes_fragments: true,
            takes_unhashed: true,
            unreadable: Vec::from_iter((state == 'l').then_some(lost)),
            ..Heartbeat::default()
        };
        let running: Vec<_> = (1..).zip(states.chars()).filter(|(_, state)| *state != 'd').map(heartbeat).collect();
        let voters = [1, 2, 3].map(NodeId);
        storage_obstacles([&voters[..]].into_iter(), |id| running.iter().find(|it| it.node.id == id)).concat()
    }

    #[test]
    fn a_shard_needs_a_majority_that_runs_and_has_room() {
        assert_eq!(["ooo", "foo", "odo"].map(obstacles), ["", "", ""]);
        for (states, text) in [("ffo", "full: n1; n2"), ("dfo", "full: n2"), ("ddo", "are down"), ("olo", "lost data")]
        {
            assert!(obstacles(states).contains(text), "{states}: {}", obstacles(states));
        }
    }

    #[test]
    fn a_method_is_named_only_if_it_works_at_the_primary_alone() {
        let survey = |sse_s3: Option<&str>| SiteSurvey {
            down: Vec::new(),
            low_on_space: Vec::new(),
            free_bytes: 0,
            default_keys: [sse_s3.map(str::to_owned), Some("no default key".to_owned())],
        };
        let (with, without) = (survey(None), survey(Some("sealed")));
        assert_eq!(warnings(&with, &without), ["SSE-S3 works at this site, but not at the standby: sealed"]);
        assert!(warnings(&without, &with).is_empty() && warnings(&without, &without).is_empty());
    }
}
