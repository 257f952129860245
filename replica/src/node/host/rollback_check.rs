//! Detects a data directory that was rolled back, for example by restoring a volume snapshot.
//!
//! Such a directory keeps its node id but has lost votes and entries that it acknowledged, so its vote can elect a
//! leader that lacks committed writes. The node cannot detect that alone. Every node therefore remembers the highest
//! [`DurableMark`] that it has seen of each peer (`member/marks.rs`). A starting node asks each peer once, and stops if
//! its directory is behind a mark. Reachable peers are asked before any group starts, and the others as soon as their
//! heartbeats arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::DurableMark;
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::planted::PlantedBug;
use tokio::time::Instant;

use super::hosted::HostedGroups;
use crate::file::Files;
use crate::index::Index;
use crate::node::{NodeIdentity, rollback};
use crate::protocol::MARKS;

/// The timeout of a request for marks.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// The interval between checks for peers that have not responded yet.
const INTERVAL: Duration = Duration::from_millis(200);

/// Compares the data directory with the marks of each peer, once.
pub(super) struct RollbackCheck {
    hosted: Arc<HostedGroups>,
    identity: NodeIdentity,
    files: Arc<dyn Files>,
    data: PathBuf,
    /// The peers whose marks the directory has been compared with.
    checked: BTreeSet<NodeId>,
}

impl Worker for RollbackCheck {
    const NAME: &'static str = "rollback-check";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, _: &Activity) -> Next {
        if self.check(&BTreeMap::new()).await { Next::Interval } else { Next::Stop }
    }
}

impl RollbackCheck {
    pub fn new(hosted: Arc<HostedGroups>, identity: NodeIdentity, files: Arc<dyn Files>, data: PathBuf) -> Self {
        Self { hosted, identity, files, data, checked: BTreeSet::new() }
    }

    /// Compares the data directory with the marks of the live peers that have not responded yet, and fails the node if
    /// it was rolled back. `opened` has the indexes of groups that are not running yet. Returns whether the node may
    /// continue.
    pub async fn check(&mut self, opened: &BTreeMap<GroupId, Index>) -> bool {
        let member = &self.hosted.member;
        let view = member.view();
        let live = view.nodes().filter(|node| node.link.node != member.id() && node.alive(Instant::now()));
        let unchecked = live.filter(|node| !self.checked.contains(&node.link.node));
        let targets: Vec<_> = unchecked
            .filter_map(|node| Some((node.heard.as_ref()?.heartbeat.node.clone(), view.target(node.link.node)?)))
            .collect();
        let own = member.id();
        let asked = targets.iter().map(|(_, to)| member.client().call(to, MARKS, &own, REQUEST_TIMEOUT));
        for ((peer, _), answer) in targets.iter().zip(join_all(asked).await) {
            let Ok(marks) = answer else { continue };
            // No group is started or left while its state is read.
            let _unchanged = self.hosted.changing.lock().await;
            for seen in marks {
                let stored = self.stored(seen.group, opened);
                if (stored.term < seen.term || stored.index < seen.index) && !PlantedBug::RollbackUnnoticed.is_planted()
                {
                    self.refuse_directory(&peer.name, seen, stored);
                    return false;
                }
            }
            self.checked.insert(peer.id);
        }
        true
    }

    /// How far the data directory reaches in a group, according to its log, an installed snapshot, or the record of
    /// having left the group.
    fn stored(&self, group: GroupId, opened: &BTreeMap<GroupId, Index>) -> DurableMark {
        let log = self.hosted.log.group(group);
        let past = self.hosted.stamp.identity().and_then(|identity| identity.left.get(&group).copied());
        let index = self
            .hosted
            .member
            .group(group)
            .ok()
            .map(|group| group.index().clone())
            .or_else(|| opened.get(&group).cloned());
        let ends = [log.state().last, index.and_then(|index| index.applied().position), past.map(|past| past.reached)];
        let ballots = [log.ballot(), past.map(|past| past.ballot)];
        DurableMark {
            group,
            term: ballots.iter().flatten().map(|ballot| ballot.term).max().unwrap_or(0),
            index: ends.iter().flatten().map(|end| end.index).max().unwrap_or(0),
        }
    }

    fn refuse_directory(&self, peer: &str, seen: DurableMark, stored: DurableMark) {
        let (what, seen_at, stored_at) = match stored.index < seen.index {
            true => ("log index", seen.index, stored.index),
            false => ("term", seen.term, stored.term),
        };
        let reason = format!(
            "the data directory is older than what this node has acknowledged: {peer} has seen it at {what} {seen_at} \
             of group {}, but it ends at {what} {stored_at}. It was restored from a snapshot or copy, or its disk has \
             lost synced writes, and its vote could discard acknowledged objects. Mount the current volume, or set \
             this one aside and start the node on a new, empty one (docs/runbooks.md, \"A volume was restored from a \
             snapshot\")",
            seen.group
        );
        if let Err(error) = rollback::record(&*self.files, &self.data, &self.identity, &reason) {
            tracing::warn!(%error, "failed to mark the data directory as rolled back");
        }
        self.hosted.health.fail(reason);
    }
}
