//! Since when something is so, as this process has seen it: who was asked once knows only that it is.

use std::collections::BTreeMap;

use super::ClusterStatus;

/// A blob that a member has lacked for so long is not just on its way there.
const OLD_BLOB_MS: u64 = 2000;

/// What does not last for ever and has begun, with its beginning in Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub struct ConditionTimes {
    /// Groups that have fewer copies than they should.
    short: BTreeMap<u32, u64>,
    /// Members that lack blobs, by group and node: a log index up to which they did, and when.
    lacking: BTreeMap<(u32, u64), (u64, u64)>,
    /// Nodes that take no new objects.
    full: BTreeMap<u64, u64>,
    /// What happens when silent nodes are called.
    unreachable: BTreeMap<u64, String>,
}

impl ConditionTimes {
    /// Takes in why nodes are silent, as far as that is known.
    pub fn silent(&mut self, unreachable: BTreeMap<u64, String>) {
        self.unreachable = unreachable;
    }

    /// Counts each group's copies: the voters that take part and lack no old blob.
    fn count_copies(&mut self, status: &mut ClusterStatus, now_ms: u64) {
        let (mut lacking, mut counts) = (BTreeMap::new(), Vec::new());
        for group in &status.groups {
            let mut copies = status.living(group);
            for member in group.members.iter().filter(|member| member.missing_blobs > 0) {
                let key = (group.id, member.node);
                let earlier = self.lacking.get(&key).copied().filter(|(index, _)| member.whole_to < *index);
                let (index, since_ms) = earlier.unwrap_or((member.applied, now_ms));
                lacking.insert(key, (index, since_ms));
                let old = member.whole_to == 0 || now_ms.saturating_sub(since_ms) >= OLD_BLOB_MS;
                copies -= usize::from(old && group.voters.contains(&member.node) && status.serves(group, member.node));
            }
            counts.push(copies);
        }
        self.lacking = lacking;
        status.groups.iter_mut().zip(counts).for_each(|(group, copies)| group.copies = copies);
    }

    /// Takes in what is so at `now_ms`, and says in `status` since when.
    pub fn update(&mut self, status: &mut ClusterStatus, now_ms: u64) {
        self.count_copies(status, now_ms);
        let silent = |status: &ClusterStatus, id: u64| {
            let node = status.nodes.iter().find(|node| node.id == id && !node.alive);
            node.and_then(|node| node.heartbeat_age_ms)
        };
        let mut short = BTreeMap::new();
        for group in status.groups.iter().filter(|group| group.copies < group.copies_wanted) {
            // Whoever is silent was there until its last word.
            let longest = group.voters.iter().filter_map(|voter| silent(status, *voter)).max().unwrap_or(0);
            let since = self.short.get(&group.id).copied().unwrap_or(u64::MAX);
            short.insert(group.id, since.min(now_ms.saturating_sub(longest)));
        }
        self.short = short;
        let full = status.nodes.iter().filter(|node| node.alive && node.full).map(|node| node.id);
        self.full = full.map(|id| (id, self.full.get(&id).copied().unwrap_or(now_ms))).collect();
        for group in &mut status.groups {
            group.short_since_ms = self.short.get(&group.id).copied();
        }
        for node in &mut status.nodes {
            node.full_since_ms = self.full.get(&node.id).copied();
            node.unreachable = self.unreachable.get(&node.id).filter(|_| !node.alive).cloned();
        }
    }
}
