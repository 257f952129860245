//! Measures how far the copies of each lost node have been rebuilt, and estimates the rest.
//!
//! A copy is complete once its group no longer has the lost node as a voter. Until then, the bytes count that its
//! successor has fetched. The totals live in the root leader's memory, so a new leader begins with what is left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use holdfast_wire::balance::{RebuildProgress, Replacement};
use holdfast_wire::id::{GroupId, NodeId};

use super::GroupReport;
use super::replace::is_stuck;
use super::targets::PlanInput;

/// The rate is the mean over this time.
const WINDOW_MS: u64 = 300_000;

/// The bytes that each node has fetched for each of its groups.
pub type FetchedBytes = BTreeMap<(NodeId, GroupId), u64>;

/// The nodes that are down or were replaced, and that still vote somewhere.
#[derive(Debug, Default)]
pub struct RebuildTracker {
    /// A node that has been replaced is no longer in the layout.
    names: BTreeMap<NodeId, String>,
    lost: BTreeMap<NodeId, LostNode>,
}

#[derive(Debug, Default)]
struct LostNode {
    copies: BTreeMap<GroupId, LostCopy>,
    /// The recent rounds in which copies were moving.
    samples: VecDeque<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    bytes_rebuilt: u64,
    bytes_left: u64,
}

impl Sample {
    /// The bytes that were rebuilt in each second since `earlier`.
    fn rate_since(&self, earlier: &Self) -> Option<u64> {
        ((self.bytes_rebuilt - earlier.bytes_rebuilt) * 1000).checked_div(self.at_ms - earlier.at_ms)
    }

    /// Clients add to what is left, so this is lower than the rate, and `None` if they outpace the rebuild.
    fn gain_since(&self, earlier: &Self) -> Option<u64> {
        let gain = (earlier.bytes_left.checked_sub(self.bytes_left)? * 1000).checked_div(self.at_ms - earlier.at_ms);
        gain.filter(|gain| *gain > 0)
    }
}

#[derive(Clone, Copy, Debug)]
struct LostCopy {
    bytes: u64,
    fetched: u64,
    /// The live node that receives it.
    successor: Option<NodeId>,
    complete: bool,
}

impl RebuildTracker {
    /// Adds a round of the planner, at `now_ms` on a monotonic clock.
    pub fn observe(
        &mut self,
        input: PlanInput<'_>,
        fetched: &FetchedBytes,
        replacements: &[Replacement],
        now_ms: u64,
    ) -> Vec<RebuildProgress> {
        let live = input.live();
        self.lost.retain(|node, _| !live.contains(node));
        for (node, lost) in &mut self.lost {
            for (group, copy) in &mut lost.copies {
                copy.complete = input.report(*group).map_or(copy.complete, |report| !report.voters.contains(node));
                copy.successor = None;
            }
        }
        let mut stuck: BTreeSet<NodeId> = replacements.iter().filter(|it| is_stuck(it)).map(|it| it.node).collect();
        for report in input.groups {
            for &node in report.voters.iter().filter(|voter| !live.contains(voter)) {
                let (bytes, successor) = (report.takes.disk as u64, successor(input, report, node));
                stuck.extend(successor.is_some_and(|successor| !live.contains(&successor)).then_some(node));
                let successor = successor.filter(|successor| live.contains(successor));
                let fetched = successor.and_then(|successor| fetched.get(&(successor, report.group)));
                let copy =
                    LostCopy { bytes, fetched: fetched.map_or(0, |it| bytes.min(*it)), successor, complete: false };
                self.lost.entry(node).or_default().copies.insert(report.group, copy);
            }
        }
        self.lost.retain(|_, lost| lost.copies.values().any(|copy| !copy.complete));
        self.names.retain(|node, _| self.lost.contains_key(node));
        self.names.extend(input.layout.nodes.iter().map(|node| (node.id, node.name.clone())));
        // A group without a leader may have a copy of any size on a lost node.
        let all_report = input.layout.map.groups.iter().all(|place| input.report(place.group).is_some());
        let progress = self.lost.iter_mut().map(|(&node, lost)| {
            let can_end = all_report && !stuck.contains(&node);
            lost.progress(node, self.names.get(&node).cloned(), can_end, now_ms)
        });
        progress.collect()
    }
}

/// The node that is to take the vote of `lost`. Voters that leave and that arrive are matched in the order of their IDs.
fn successor(input: PlanInput<'_>, report: &GroupReport, lost: NodeId) -> Option<NodeId> {
    let wanted = &input.layout.map.group(report.group)?.voters;
    let position = report.voters.iter().filter(|voter| !wanted.contains(voter)).position(|voter| *voter == lost)?;
    wanted.iter().copied().filter(|voter| !report.voters.contains(voter)).nth(position)
}

impl LostNode {
    fn progress(&mut self, node: NodeId, name: Option<String>, can_end: bool, now_ms: u64) -> RebuildProgress {
        let left: Vec<LostCopy> = self.copies.values().copied().filter(|copy| !copy.complete).collect();
        let successors: Vec<NodeId> = left.iter().filter_map(|copy| copy.successor).collect();
        let bytes: u64 = self.copies.values().map(|copy| copy.bytes).sum();
        let bytes_left: u64 = left.iter().map(|copy| copy.bytes - copy.fetched).sum();
        let latest = Sample { at_ms: now_ms, bytes_rebuilt: bytes - bytes_left, bytes_left };
        let oldest = match successors.is_empty() {
            true => {
                self.samples.clear();
                latest
            }
            false => self.add(latest),
        };
        // With all bytes in place, a copy waits for something whose duration is unknown.
        let can_end = can_end && bytes_left > 0;
        RebuildProgress {
            node,
            name,
            copies: self.copies.len() as u32,
            copies_left: left.len() as u32,
            copies_moving: successors.len() as u32,
            receivers: BTreeSet::from_iter(successors).len() as u32,
            bytes,
            bytes_left,
            bytes_per_second: latest.rate_since(&oldest),
            seconds_left: latest.gain_since(&oldest).filter(|_| can_end).map(|gain| bytes_left.div_ceil(gain)),
        }
    }

    /// Adds a sample, and returns the oldest one.
    fn add(&mut self, latest: Sample) -> Sample {
        // The figure falls when a successor restarts, or a shard shrinks. Earlier samples then say nothing.
        self.samples.retain(|old| old.at_ms + WINDOW_MS >= latest.at_ms && old.bytes_rebuilt <= latest.bytes_rebuilt);
        self.samples.push_back(latest);
        self.samples[0]
    }
}
