//! The checks of the nodes' state at the end of a run, when clients have stopped.

use std::path::Path;
use std::sync::Arc;

use holdfast_replica::verify::{ReplicaDigest, verify};

use super::{Simulation, WHOLE_WITHIN};
use crate::check::CheckResult;
use crate::check::replicas::{self, Replica};
use crate::sim::cluster::{Cluster, name};
use crate::sim::faults::GROWN;
use crate::sim::scenario::Scenario;

/// How often all files are compared with the seats and codes, in milliseconds.
const MISFIT_INTERVAL: u64 = 20;

impl Simulation {
    /// The ranges of the shards tile the hash space.
    pub(super) fn one_owner(&self) -> Result<(), String> {
        let mut ranges: Vec<_> = self.cluster.shards().into_values().map(|(range, _)| range).collect();
        ranges.sort_by_key(|range| range.first);
        let end = ranges
            .iter()
            .try_fold(0, |next, range| (next == u128::from(range.first)).then(|| u128::from(range.last) + 1));
        (end == Some(1 << 64)).then_some(()).ok_or_else(|| format!("one owner: the shards hold {ranges:x?}"))
    }

    /// A run of [`Scenario::Recode`] proves nothing about a path that no blob has taken.
    pub(super) fn took_every_path(&self) -> Result<(), String> {
        let paths = self.custody.history.paths;
        match self.scenario == Scenario::Recode && [paths.in_put, paths.fallbacks, paths.background].contains(&0) {
            true => Err(format!("inconclusive: the run has {paths}")),
            false => Ok(()),
        }
    }

    /// Checks that each data directory passes `holdfast verify` once all nodes are stopped. Blobs with injected bit rot
    /// are excused if nothing, not even a scrub, has read them since.
    pub(super) fn sound(&mut self) -> Result<(), String> {
        for at in self.cluster.enabled_machines().collect::<Vec<_>>() {
            self.cluster.kill(at);
            let machine = &self.cluster.machines[at];
            let (files, engine) = (Arc::new(machine.disk.clone()), Arc::new(machine.engine.clone()));
            let clock = Arc::new(machine.clock.clone());
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            let runtime = runtime.expect("a runtime without I/O needs nothing that could be missing");
            let report = runtime.block_on(verify(files, Path::new("/data"), engine, clock));
            let mut replica = Replica::new(&name(at), report);
            let rots = self.scenario.rots();
            replica.problems.retain(|problem| {
                let bad = problem.contains(" is corrupt: ") || problem.ends_with(" cannot be read");
                !(rots && problem.starts_with("blob ") && bad)
            });
            if let CheckResult::Violated(found) | CheckResult::Undecided(found) = replicas::sound(&[replica]) {
                return Err(format!("sound: {}", found.join("; ")));
            }
        }
        self.note("every data directory is intact".to_owned());
        Ok(())
    }

    /// Checks that replicas at the same applied index have the same state, and that no blob is missing. With erasure
    /// coding, every voter must have the very file that is called for, and the fragments must decode to the uploads.
    pub(super) fn agreement(&mut self) -> Result<(), String> {
        let scenario = self.scenario;
        let whole = |cluster: &Cluster| {
            let nodes: Vec<_> = cluster.machines.iter().map(|machine| machine.node.lock()).collect();
            let statuses: Vec<_> = nodes.iter().flat_map(|node| node.iter().flat_map(|node| node.statuses())).collect();
            nodes.iter().all(|node| node.iter().all(|node| node.split_step().is_none()))
                && statuses.iter().all(|status| {
                    let grown = scenario != Scenario::Grow || nodes.len() < GROWN || status.voters.len() == GROWN;
                    let same = statuses.iter().filter(|other| other.group == status.group);
                    grown && status.missing_blobs == 0 && same.clone().all(|other| other.applied == status.applied)
                })
        };
        let settled =
            self.until_seen("all replicas have applied everything and hold every blob", WHOLE_WITHIN, |run| {
                let due = !run.cluster.erasure || run.cluster.now_ms().is_multiple_of(MISFIT_INTERVAL);
                due && whole(&run.cluster) && run.misfit().is_none()
            });
        settled.map_err(|late| [Some(late), self.misfit()].into_iter().flatten().collect::<Vec<_>>().join("; "))?;
        self.custody.decode_all(&self.cluster)?;
        let held = self.cluster.enabled_machines().map(|at| {
            let node = self.cluster.machines[at].node.lock();
            let digests = node.iter().flat_map(|node| node.digests());
            let states = digests.map(|(group, applied, hash)| ReplicaDigest { group, applied, hash }).collect();
            Replica { node: name(at), problems: Vec::new(), states }
        });
        let held: Vec<Replica> = held.collect();
        // With one replica of each group there is nothing to compare.
        if self.custody.voter_sets().any(|voters| voters.len() > 1)
            && let CheckResult::Violated(found) | CheckResult::Undecided(found) = replicas::agreement(&held)
        {
            return Err(format!("agreement: {}", found.join("; ")));
        }
        Ok(())
    }

    fn misfit(&self) -> Option<String> {
        self.cluster.erasure.then(|| self.custody.misfit(&self.cluster, |_| true))?
    }
}
