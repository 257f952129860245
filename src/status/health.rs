//! What is wrong with a cluster, in words, and who is to do something about it.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClusterStatus, Health, NodeLoad, NodeView, RaftGroupView, clocks, drain};
use crate::tls::date;

/// Entries that a voter may be behind before it is mentioned.
const LAG_ENTRIES: u64 = 1000;
/// Below this part of the disk free (1/N), the disk is mentioned.
const DISK_PART: u64 = 20;
/// With so many bytes free, large objects find room however small a part of the disk that is.
const AMPLE_DISK_BYTES: u64 = 512 << 20;

/// A node whose syncs take so long says that its disk is slow, microseconds.
const SLOW_SYNC_US: u32 = holdfast_replica::task::slow_disk::SLOW_P99_US as u32;

impl ClusterStatus {
    /// Says what is wrong, what is being done about it, and what is left to do.
    pub(super) fn judge(&mut self) {
        if self.groups.is_empty() {
            self.problem(Health::Unavailable, "the cluster has no shard map yet: it is still being formed".to_owned());
        }
        for node in self.nodes.clone() {
            self.judge_node(&node);
        }
        for group in self.groups.clone() {
            self.judge_group(&group);
        }
        self.judge_copies();
        self.judge_room();
        let versions: BTreeSet<_> = self.nodes.iter().filter(|n| n.alive).map(|n| n.version.clone()).collect();
        if versions.len() > 1 {
            let versions: Vec<_> = versions.into_iter().collect();
            self.todo("finish the upgrade: replace the older nodes one by one, each when the one before is ready");
            self.problem(Health::Degraded, format!("the nodes run different versions: {}", versions.join(", ")));
        }
    }

    fn judge_node(&mut self, node: &NodeView) {
        let name = self.name(node.id);
        if !node.alive {
            let mut since = match node.heartbeat_age_ms {
                Some(age) => format!("has been silent for {:.1} s", age as f64 / 1000.0),
                None => "has not been heard yet".to_owned(),
            };
            if let Some(why) = &node.unreachable {
                since += &format!(": {why}");
            }
            self.problem(Health::Degraded, format!("node {name} at {} {since}", node.address));
            let short = &node.name;
            let mut advice = format!(
                "look after {short}: is its process, machine, network well? It catches up by itself when it is back."
            );
            // While a majority is missing, what its disk holds may be all that there is.
            if self.groups.iter().filter(|group| group.voters.contains(&node.id)).all(|group| self.has_majority(group))
            {
                advice += &format!(
                    " If its disk is lost, start it on an empty one: it takes its old place. If it is gone for good: \
                     `holdfast cluster remove {short}`"
                );
            }
            self.todo(advice);
            return;
        }
        if let Some(ahead) = node.clock_ahead_ms.filter(|ahead| ahead.unsigned_abs() > clocks::OFF_MS) {
            let (seconds, way) = (ahead.unsigned_abs() / 1000, if ahead > 0 { "ahead of" } else { "behind" });
            self.problem(Health::Degraded, format!("the clock of node {name} is {seconds} s {way} the others'"));
            self.todo(format!(
                "set the clock of {} (chrony, systemd-timesyncd): clients are refused whose clocks differ by 15 minutes, and \
                 certificates, locks and lifecycle rules go by it",
                node.name
            ));
        }
        if let Some(reason) = &node.not_ready {
            self.problem(Health::Degraded, format!("node {name} is not ready: {reason}"));
            if !reason.starts_with(holdfast_wire::heartbeat::DIVERGED) {
                self.doing(format!("{} is starting; it needs a majority of every group it is in", node.name));
            }
        }
        if node.draining
            && let Some(progress) = drain::progress(self, &node.id.to_string())
        {
            match progress {
                drain::DrainProgress::Empty { .. } | drain::DrainProgress::Unconfirmed { .. } => {
                    self.todo(progress.to_string())
                }
                progress => self.doing(progress.to_string()),
            }
        }
        if let Some(load) = node.load.as_ref().filter(|load| load.sync_us >= SLOW_SYNC_US) {
            let (short, ms) = (&node.name, load.sync_us / 1000);
            self.doing(format!(
                "the disk of {short} is slow (syncs take up to {ms} ms): faster voters lead in its stead"
            ));
            self.todo(format!("look after the disk of {short}: who else uses it, is it failing?"));
        }
        if let Some(load) = &node.load
            && load.disk_total_bytes > 0
            && load.disk_free_bytes < load.disk_total_bytes / DISK_PART
        {
            let free = load.disk_free_bytes >> 20;
            let inodes = if load.disk_free_bytes == 0 { ", or has run out of inodes (`df -i`)" } else { "" };
            self.problem(Health::Degraded, format!("node {name} has only {free} MiB of disk left{inodes}"));
            self.todo(format!(
                "give {} a larger disk, delete objects, or add nodes; a full disk takes no writes",
                node.name
            ));
        }
    }

    /// One sentence for all groups that have as many copies since as long.
    fn judge_copies(&mut self) {
        let mut alike: BTreeMap<(usize, usize, String), Vec<String>> = BTreeMap::new();
        for group in self.groups.iter().filter(|group| group.copies < group.copies_wanted) {
            let since = group.short_since_ms.map_or(String::new(), moment);
            alike.entry((group.copies, group.copies_wanted, since)).or_default().push(group.title());
        }
        for ((copies, wanted, since), groups) in alike {
            let of = if groups.len() == self.groups.len() { "everything".to_owned() } else { groups.join(", ") };
            self.problem(Health::Degraded, format!("{copies} of {wanted} copies since {since}: {of}"));
        }
    }

    /// Which disks are full, and what is refused for that.
    fn judge_room(&mut self) {
        let full: Vec<NodeView> = self.nodes.iter().filter(|node| node.alive && node.full).cloned().collect();
        let Some(since) = full.iter().filter_map(|node| node.full_since_ms).max().map(moment) else { return };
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
        // The log keeps more room than the blobs: what is too small for a blob is refused first.
        let crammed = |node: &&NodeView| {
            let room = |load: &NodeLoad| load.disk_free_bytes < AMPLE_DISK_BYTES.min(load.disk_total_bytes / DISK_PART);
            node.load.as_ref().is_some_and(room)
        };
        let what = match 2 * full.iter().filter(crammed).count() > full.len() {
            true => "full: no writes",
            false => "nearly full: small objects are refused, large ones may be,",
        };
        let (health, text) = match &stuck[..] {
            [] if narrow => {
                (Health::Degraded, format!("some writes may be refused since {since}: full disks of {disks}"))
            }
            [] => (Health::Degraded, format!("the disk of {disks} is full since {since}: other nodes take its part")),
            all if all.len() == shards.len() => (Health::Unavailable, format!("{what} since {since} ({disks})")),
            some => (Health::Unavailable, format!("{what} in {} since {since} ({disks})", some.join(", "))),
        };
        self.problem(health, text);
        self.todo("make room: delete objects, which goes on, give the nodes larger disks, or add nodes");
    }

    fn judge_group(&mut self, group: &RaftGroupView) {
        let what = group.title();
        let alive = self.living(group);
        let quorum = group.voters.len() / 2 + 1;
        if !self.has_majority(group) {
            let stopped =
                if group.kind == "root" { "buckets cannot be created or deleted" } else { "it takes no writes" };
            let of = group.voters.len();
            self.problem(
                Health::Unavailable,
                format!("{what} has lost its majority ({alive} of {of} voters alive): {stopped}"),
            );
            self.todo(format!(
                "bring back enough of the silent nodes that {quorum} of {of} voters of every group live, with their disks as \
                 they were: do not wipe or remove them"
            ));
        } else if group.leader.is_none() {
            self.problem(Health::Unavailable, format!("{what} has no leader; an election should end within seconds"));
            self.doing(format!("{what} elects a leader"));
        }
        if group.copies < group.copies_wanted && group.voters.len() < group.copies_wanted {
            let learning = group.members.iter().filter(|member| member.role == "learner").map(|it| self.name(it.node));
            let learning: Vec<_> = learning.collect();
            let homes = self.nodes.iter().filter(|node| node.alive && !node.draining).count();
            match &learning[..] {
                [] if homes <= group.voters.len() => self.todo(format!(
                    "start more nodes: {} copies of everything need as many, and nobody is there for another one",
                    group.copies_wanted
                )),
                [] => self.doing(format!("{what} gets another copy")),
                names => self.doing(format!("{} gets a copy of {what}", names.join(", "))),
            }
        }
        let front = group.members.iter().map(|member| member.committed).max().unwrap_or(0);
        for arriving in group.arriving.iter().filter(|_| group.voters.len() >= group.copies_wanted) {
            let name = self.short(*arriving);
            let left = match group.members.iter().find(|member| member.node == *arriving) {
                Some(member) => {
                    let (entries, blobs) = (front.saturating_sub(member.applied), member.missing_blobs);
                    format!("{entries} entries and {blobs} blobs to go")
                }
                None => "about to begin".to_owned(),
            };
            self.doing(format!("a copy of {what} moves to {name}: {left}"));
        }
        for voter in &group.voters {
            let name = self.name(*voter);
            match group.members.iter().find(|member| member.node == *voter) {
                _ if !self.is_alive(*voter) => {}
                None => {
                    self.problem(Health::Degraded, format!("node {name} does not serve {what} although it is a voter"))
                }
                Some(member) => {
                    let lag = front.saturating_sub(member.applied);
                    if lag > LAG_ENTRIES {
                        self.doing(format!("{name} catches up in {what}"));
                        self.problem(Health::Degraded, format!("node {name} is {lag} entries behind in {what}"));
                    }
                    if member.missing_blobs > 0 {
                        let count = member.missing_blobs;
                        self.problem(Health::Degraded, format!("node {name} has {count} blobs of {what} yet to fetch"));
                        self.doing(format!("{name} fetches what it lacks of {what} from other copies"));
                    }
                }
            }
        }
    }
}

fn moment(unix_ms: u64) -> String {
    date((unix_ms / 1000) as i64)
}
