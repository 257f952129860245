//! Requests splits, and injects faults at chosen steps of them.

use holdfast_replica::node::SplitStep;
use holdfast_wire::id::GroupId;

use super::{Adversary, Event};
use crate::sim::cluster::{Cluster, name};
use crate::sim::scenario::Scenario;

const STEPS: [SplitStep; 5] =
    [SplitStep::Ordered, SplitStep::Preparing, SplitStep::Decided, SplitStep::Applied, SplitStep::Started];
/// How many splits [`Scenario::Surge`] requests at once, and the number of shards at which it stops.
const SURGE_SPLITS: usize = 3;
const SURGE_SHARDS_MAX: usize = 9;

/// A fault that is triggered by a step of a split.
#[derive(Clone, Copy)]
pub(super) struct SplitFault {
    shard: GroupId,
    step: SplitStep,
    /// The delay after that step, in ticks.
    delay: u64,
}

impl Adversary {
    /// Requests the next split, or several, if none is in progress.
    pub(super) fn order_split(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        if now < self.split_ms || cluster.split_step().is_some() {
            return None;
        }
        self.split_ms = now + self.scenario.split_pause_ms() + self.rng.below(200);
        let (root, shards) = (cluster.leader_of(GroupId::ROOT)?, cluster.shards());
        let shard = *match self.scenario {
            Scenario::Cascade => shards.keys().last(),
            Scenario::Directory => shards.keys().max_by_key(|shard| shards[shard].1),
            _ => shards.keys().nth(self.rng.below(shards.len().max(1) as u64) as usize),
        }?;
        let mut ordered = vec![shard];
        if self.scenario == Scenario::Surge {
            if shards.len() >= SURGE_SHARDS_MAX {
                return None;
            }
            ordered.extend(shards.keys().filter(|other| **other != shard).take(SURGE_SPLITS - 1));
        }
        for shard in &ordered {
            let asked = cluster.machines[root].node.lock().as_ref()?.split(*shard);
            // The request may be rejected.
            cluster.machines[root].host.spawn(async move { drop(asked.await) });
        }

        let split_fault = SplitFault { shard, step: *self.rng.pick(&STEPS), delay: self.rng.below(4) };
        let fault_percent = if self.scenario == Scenario::Surge { 60 } else { 25 };
        self.split_fault = (self.scenario == Scenario::Split || self.rng.percent(fault_percent)).then_some(split_fault);
        Some(ordered.iter().map(|shard| format!("shard {shard} is asked to split")).collect::<Vec<_>>().join(", "))
    }

    /// Reports each rise in the number of concurrent splits.
    pub(super) fn watch_splits(&mut self, cluster: &Cluster) -> Option<Event> {
        let count = cluster.splits_under_way();
        let before = std::mem::replace(&mut self.splits_seen, count);
        (count > before.max(1)).then(|| format!("{count} splits are under way at once"))
    }

    /// Injects the pending fault if the split has reached its step.
    pub(super) fn trigger_split_fault(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        let split_fault =
            self.split_fault.as_mut().filter(|split_fault| cluster.split_step() >= Some(split_fault.step))?;
        if split_fault.delay > 0 {
            split_fault.delay -= 1;
            return None;
        }
        let SplitFault { shard, step, .. } = self.split_fault.take()?;
        let mut victims = match self.rng.below(3) {
            0 => vec![cluster.leader_of(GroupId::ROOT)?],
            1 => vec![cluster.leader_of(shard)?],
            _ => (0..cluster.machines.len()).collect(),
        };
        victims.retain(|at| !self.is_down(cluster, *at));
        let power = self.rng.percent(70);
        for at in &victims {
            match power {
                true => cluster.cut_power(*at, self.rng.percent(50), &mut self.rng),
                false => cluster.kill(*at),
            }
            self.down.push((*at, now + 10 + self.rng.below(1500)));
        }
        self.installed += 1;
        let names: Vec<String> = victims.into_iter().map(name).collect();
        Some(format!(
            "the split is at {step:?}: {} {}",
            names.join(" "),
            if power { "without power" } else { "killed" }
        ))
    }
}
