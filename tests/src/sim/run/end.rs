//! The checks of the nodes' state at the end of a run, when clients have stopped.

use std::path::Path;
use std::sync::Arc;

use holdfast_replica::verify::{ReplicaDigest, verify};
use holdfast_wire::id::GroupId;

use super::{Simulation, WHOLE_WITHIN};
use crate::check::CheckResult;
use crate::check::replicas::{self, Replica};
use crate::sim::cluster::{Cluster, name};
use crate::sim::coding::file::SimBlobFile;
use crate::sim::host::paused_runtime;
use crate::sim::plan::{Kind, Setting};

/// How often all files are compared with the seats and codes, in milliseconds.
const MISFIT_INTERVAL: u64 = 20;

impl Simulation {
    /// The ranges of the shards tile the hash space.
    fn one_owner(&self) -> Result<(), String> {
        let mut ranges: Vec<_> = self.cluster.shards().into_values().map(|(range, _)| range).collect();
        ranges.sort_by_key(|range| range.first);
        let end = ranges
            .iter()
            .try_fold(0, |next, range| (next == u128::from(range.first)).then(|| u128::from(range.last) + 1));
        (end == Some(1 << 64)).then_some(()).ok_or_else(|| format!("one owner: the shards hold {ranges:x?}"))
    }

    /// A run of [`Kind::Recode`] proves nothing about a path that no blob has taken.
    fn took_every_path(&self) -> Result<(), String> {
        let paths = self.custody.history.paths;
        let has_all = ![paths.in_put, paths.fallbacks, paths.background].contains(&0);
        (has_all || !self.cluster.plan.has(Kind::Recode)).then_some(()).ok_or(format!("inconclusive: only {paths:?}"))
    }

    /// Checks that each data directory passes `holdfast verify` once all nodes are stopped. A scrub has had to repair
    /// all injected damage.
    pub fn sound(&mut self) -> Result<(), String> {
        for at in self.cluster.enabled_machines().collect::<Vec<_>>() {
            self.cluster.take_down(at, u64::MAX);
            let machine = &self.cluster.machines[at];
            let votes = |group: &GroupId| machine.id.is_some_and(|id| self.custody.groups[group].is_voter(id));
            let mut blobs = self.custody.blobs().filter(|(group, ..)| votes(group));
            if let Some(found) =
                blobs.find(|(group, blob, _)| machine.disk.is_damaged(&SimBlobFile::path(*group, *blob)))
            {
                return Err(format!("sound: after a scrub, {} still has a damaged file of {found:?}", name(at)));
            }

            let (files, engine) = (Arc::new(machine.disk.clone()), Arc::new(machine.engine.clone()));
            let clock = Arc::new(machine.clock.clone());
            let report = paused_runtime().block_on(verify(files, Path::new("/data"), engine, clock));
            let replica = Replica::new(&name(at), report);
            if let CheckResult::Violated(found) | CheckResult::Undecided(found) = replicas::sound(&[replica]) {
                return Err(format!("sound: {}", found.join("; ")));
            }
        }
        self.journal.note("every data directory is intact");
        Ok(())
    }

    /// Checks that replicas at the same applied index have the same state, and that no blob is missing. With erasure
    /// coding, every voter must have the very file that is called for, and the fragments must decode to the uploads.
    pub fn agreement(&mut self) -> Result<(), String> {
        let whole = |cluster: &Cluster| {
            let statuses: Vec<_> = cluster.members().map(|(_, status)| status).collect();
            let replicas = cluster.plan[Setting::Replicas] as usize;
            let has_room = cluster.enabled_machines().count() >= replicas
                && !cluster.plan.has_any(&[Kind::Domains, Kind::Shrink, Kind::Turnover, Kind::Recode]);
            cluster.is_ready()
                && statuses.iter().all(|status| !has_room || status.voters.len() >= replicas)
                && cluster.split_step().is_none()
                && statuses.iter().all(|status| {
                    let mut same = statuses.iter().filter(|other| other.group == status.group);
                    status.missing_blobs == 0 && same.all(|other| other.applied == status.applied)
                })
        };
        let settled = self.until("all replicas have applied everything and hold every blob", WHOLE_WITHIN, |run| {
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
        self.checkers.watch.complete(&self.cluster)?;
        self.took_every_path()?;
        self.one_owner()
    }

    fn misfit(&self) -> Option<String> {
        self.cluster.erasure.then(|| self.custody.misfit(&self.cluster, |_| true))?
    }
}
