//! Describes the problems of a cluster, the recovery in progress, and what the operator has to do.

use std::collections::{BTreeMap, BTreeSet};

use super::clocks::date_of;
use super::drain::DrainProgress;
use super::{ClusterStatus, NodeLoad, NodeView, ProblemKind, RaftGroupView, drain};

/// A disk is reported if less than 1/N of it is free.
pub(super) const DISK_PART: u64 = 20;
/// With this much free space, large objects fit regardless of the size of the disk.
const AMPLE_DISK_BYTES: u64 = 512 << 20;

const INDEX_DISK: &str = "index disk";
pub(super) const FULL_DISK_ADVICE: &str =
    "free disk space: delete objects (deletes still work), expand the disks, or add nodes";

/// The name of each of a node's disks in a message, and its free and total bytes.
fn disks_of(load: &NodeLoad) -> Vec<(&'static str, u64, u64)> {
    let (free, total) = (load.disk_free_bytes, load.disk_total_bytes);
    match load.index_disk_free_bytes.zip(load.index_disk_total_bytes) {
        Some((index_free, index_total)) => vec![("blob disk", free, total), (INDEX_DISK, index_free, index_total)],
        None => vec![("disk", free, total)],
    }
}

impl ClusterStatus {
    /// Fills in `health`, `problems`, `doing` and `todo`.
    pub fn diagnose(&mut self) {
        if self.groups.is_empty() {
            self.problem(
                ProblemKind::Bootstrapping,
                "the cluster has no shard map yet: it is still bootstrapping".to_owned(),
            );
        }
        self.diagnose_unreadable();
        self.diagnose_failed_disks();
        self.diagnose_scale_down();
        for node in self.nodes.clone() {
            self.diagnose_node(&node);
        }
        for group in self.groups.clone() {
            self.diagnose_group(&group);
        }
        self.diagnose_copies();
        self.diagnose_zones();
        self.diagnose_disks();
        let versions: BTreeSet<_> = self.nodes.iter().filter(|n| n.alive).map(|n| n.version.clone()).collect();
        if versions.len() > 1 {
            let versions: Vec<_> = versions.into_iter().collect();
            self.todo(
                "finish the rolling upgrade: upgrade the older nodes one at a time, and wait until each is ready",
            );
            self.problem(
                ProblemKind::MixedVersions,
                format!("the nodes run different versions: {}", versions.join(", ")),
            );
        }
    }

    /// Without a quorum, with unreachable objects, or while another node doubts its files, the disk of a node that is
    /// down may have the only copy of some data.
    pub(super) fn can_lose_disk(&self, node: &NodeView) -> bool {
        let is_safe = |group: &RaftGroupView| {
            self.has_majority(group)
                && group.members.iter().all(|member| member.node == node.id || member.unchecked_blobs == 0)
        };
        self.groups.iter().filter(|group| group.voters.contains(&node.id)).all(is_safe)
            && self.groups.iter().all(|group| self.unreachable_blobs(group) == 0)
    }

    /// Whether a live node could take the place of `node` in one of its groups, or it has no place to take.
    fn has_spare_for(&self, node: &NodeView) -> bool {
        let mut groups = self.groups.iter().filter(|group| group.voters.contains(&node.id)).peekable();
        let is_spare = |group: &RaftGroupView, other: &NodeView| {
            other.alive && !other.draining && !group.voters.contains(&other.id)
        };
        groups.peek().is_none() || groups.any(|group| self.nodes.iter().any(|other| is_spare(group, other)))
    }

    fn diagnose_node(&mut self, node: &NodeView) {
        if self.has_failed_disk(&node.name) || self.diagnose_disk_fault(node) {
            return;
        }
        let name = self.name(node.id);
        if !node.alive {
            let mut since = match node.heartbeat_age_ms {
                Some(age) => format!("has been down for {:.1} s", age as f64 / 1000.0),
                None => "has not sent a heartbeat yet".to_owned(),
            };
            if let Some(why) = &node.unreachable {
                since += &format!(": {why}");
            }
            self.problem(ProblemKind::NodeDown, format!("node {name} at {} {since}", node.address));
            let short = &node.name;
            let mut advice = format!(
                "check the process, machine and network of {short}. It catches up automatically when it \
                 returns."
            );
            if self.can_lose_disk(node) {
                advice += " If its disk is lost, start it on an empty one to replace it";
                if self.has_spare_for(node) {
                    advice += &format!(
                        ", or run `holdfast cluster rebuild {short}` to rebuild its copies on other nodes now"
                    );
                }
                advice += &format!(". If it is permanently gone, run `holdfast cluster remove {short}`");
            }
            self.todo(advice);
            return;
        }
        self.diagnose_clock(node);
        if let Some(reason) = node.exhaustion() {
            self.diagnose_exhaustion(&format!("node {name}"), reason);
        } else if let Some(reason) = &node.not_ready {
            let text = format!("node {name} is not ready: {reason}");
            if reason.starts_with(holdfast_wire::heartbeat::DIVERGED) {
                self.problem(ProblemKind::Diverged, text);
            } else {
                self.problem(ProblemKind::NodeNotReady, text);
                self.doing(format!("{} is starting; it needs a quorum in each of its groups", node.name));
            }
        }
        self.diagnose_vanished(node);
        self.diagnose_damage(node);
        self.diagnose_slow_scrub(node);
        if node.draining
            && let Some(progress) = drain::progress(self, &node.id.to_string())
        {
            match progress {
                DrainProgress::Empty { .. } | DrainProgress::Unconfirmed { .. } => self.todo(progress.to_string()),
                progress => self.doing(progress.to_string()),
            }
        }
        for (disk, free, _) in node.load.iter().flat_map(disks_of).filter(|(_, free, total)| *free < total / DISK_PART)
        {
            let inodes = if free == 0 { ", or has run out of inodes (`df -i`)" } else { ", or few inodes (`df -i`)" };
            self.problem(
                ProblemKind::DiskNearlyFull,
                format!("node {name} has only {} MiB of {disk} left{inodes}", free >> 20),
            );
            self.todo(format!(
                "expand the {disk} of {}, delete objects, or add nodes; a full disk rejects writes",
                node.name
            ));
        }
    }

    /// Reports under-replicated groups, with one sentence for all that have the same number of copies since the same
    /// time.
    fn diagnose_copies(&mut self) {
        let mut alike: BTreeMap<(usize, usize, String), Vec<String>> = BTreeMap::new();
        for group in self.groups.iter().filter(|group| !group.voters.is_empty() && group.copies < group.copies_wanted) {
            let since = group.short_since_ms.map_or(String::new(), date_of);
            alike.entry((group.copies, group.copies_wanted, since)).or_default().push(group.title());
        }
        for ((copies, wanted, since), groups) in alike {
            let of = self.listed(&groups);
            self.problem(ProblemKind::FewCopies, format!("{copies} of {wanted} copies since {since}: {of}"));
        }
    }

    /// Reports full disks, and which writes are rejected as a result.
    fn diagnose_disks(&mut self) {
        let full: Vec<NodeView> = self.nodes.iter().filter(|node| node.alive && node.full).cloned().collect();
        let Some(since) = full.iter().filter_map(|node| node.full_since_ms).max().map(date_of) else { return };
        let disks: Vec<&str> = full.iter().map(|node| &node.name[..]).collect();
        let disks = disks.join(", ");
        let room = |group: &RaftGroupView| {
            let has_room = |id: &u64| self.serves(group, *id) && full.iter().all(|node| node.id != *id);
            group.voters.iter().filter(|id| has_room(id)).count()
        };
        let shards: Vec<&RaftGroupView> = self.groups.iter().filter(|group| group.kind != "root").collect();
        let stuck: Vec<String> =
            shards.iter().filter(|group| self.has_majority(group) && room(group) == 0).map(|it| it.title()).collect();
        let narrow = shards.iter().any(|group| room(group) <= group.voters.len() / 2);
        // The log reserves more space than blobs do, so small objects, which are stored in the log, are rejected first.
        let crammed = |node: &&NodeView| {
            let mut each = node.load.iter().flat_map(disks_of);
            // Every write needs a separate index disk.
            each.any(|(disk, free, total)| {
                disk == INDEX_DISK && free < total / DISK_PART || free < AMPLE_DISK_BYTES.min(total / DISK_PART)
            })
        };
        let has_index_room = |node: &NodeView| {
            let mut each = node.load.iter().flat_map(disks_of);
            each.any(|(disk, free, total)| disk == INDEX_DISK && free >= total / DISK_PART)
        };
        let what = match 2 * full.iter().filter(crammed).count() > full.len() {
            true if full.iter().all(has_index_room) => "blob disks are full: large objects are rejected",
            true => "disks are full: writes are rejected",
            false => "disks are nearly full: small objects are rejected, and large ones may be,",
        };
        let (kind, text) = match &stuck[..] {
            [] if narrow => (
                ProblemKind::DiskFull,
                format!("some writes may be rejected since {since}: the disks of {disks} are full"),
            ),
            [] => (
                ProblemKind::DiskFull,
                format!("the disk of {disks} is full since {since}: writes continue on other nodes"),
            ),
            all if all.len() == shards.len() => (ProblemKind::ShardFull, format!("{what} since {since} ({disks})")),
            some => (ProblemKind::ShardFull, format!("{what} in {} since {since} ({disks})", some.join(", "))),
        };
        self.problem(kind, text);
        self.todo(FULL_DISK_ADVICE);
    }

    fn diagnose_group(&mut self, group: &RaftGroupView) {
        let what = group.title();
        if group.voters.is_empty() {
            self.problem(ProblemKind::Bootstrapping, format!("{what} has no voters yet: it is still bootstrapping"));
            return;
        }
        let alive = self.living(group);
        let quorum = group.voters.len() / 2 + 1;
        if !self.has_majority(group) {
            let stopped =
                if group.kind == "root" { "buckets cannot be created or deleted" } else { "it rejects writes" };
            let of = group.voters.len();
            self.problem(
                ProblemKind::NoQuorum,
                format!("{what} has lost quorum ({alive} of {of} voters alive): {stopped}"),
            );
            self.todo(format!(
                "restart enough of the down nodes that {quorum} of {of} voters of every group are alive. \
                 Keep their disks unchanged: do not wipe or remove them"
            ));
        } else if group.leader.is_none() {
            self.problem(
                ProblemKind::NoLeader,
                format!("{what} has no leader; the election should finish within seconds"),
            );
            self.doing(format!("{what} is electing a leader"));
        }
        if group.copies < group.copies_wanted && group.voters.len() < group.copies_wanted {
            let learning = group.members.iter().filter(|member| member.role == "learner").map(|it| self.name(it.node));
            let learning: Vec<_> = learning.collect();
            let homes = self.nodes.iter().filter(|node| node.alive && !node.draining).count();
            match &learning[..] {
                [] if homes <= group.voters.len() => self.todo(format!(
                    "add nodes: a replication factor of {} needs that many nodes, and none is available for \
                     another copy",
                    group.copies_wanted
                )),
                [] => self.doing(format!("{what} is getting another copy")),
                names => self.doing(format!("{} is receiving a copy of {what}", names.join(", "))),
            }
        }
        let front = group.members.iter().map(|member| member.committed).max().unwrap_or(0);
        for arriving in group.arriving.iter().filter(|_| group.voters.len() >= group.copies_wanted) {
            let name = self.short(*arriving);
            let left = match group.members.iter().find(|member| member.node == *arriving) {
                Some(member) => {
                    let (entries, blobs) = (front.saturating_sub(member.applied), member.fetching_blobs());
                    format!("{entries} log entries and {blobs} blobs remaining")
                }
                None => "about to start".to_owned(),
            };
            self.doing(format!("a copy of {what} is moving to {name}: {left}"));
        }
        for voter in &group.voters {
            let name = self.name(*voter);
            match group.members.iter().find(|member| member.node == *voter) {
                _ if !self.is_alive(*voter) => {}
                None => self.problem(
                    ProblemKind::VoterAbsent,
                    format!("node {name} is a voter of {what} but does not serve it"),
                ),
                Some(member) => {
                    if member.behind {
                        // A slow node may fall further behind.
                        if self.nodes.iter().all(|node| node.id != *voter || node.slow.is_none()) {
                            self.doing(format!("{name} is catching up in {what}"));
                        }
                        let lag = front.saturating_sub(member.applied);
                        self.problem(
                            ProblemKind::ReplicaBehind,
                            format!("node {name} is {lag} entries behind in {what}"),
                        );
                    }
                    if let count @ 1.. = member.fetching_blobs() {
                        self.problem(
                            ProblemKind::BlobsMissing,
                            format!("node {name} is missing {count} blobs of {what}"),
                        );
                        self.doing(format!("{name} is fetching the missing blobs of {what} from other replicas"));
                    }
                }
            }
        }
    }
}
