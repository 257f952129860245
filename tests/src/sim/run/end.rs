//! The checks of the nodes' state at the end of a run, when clients have stopped.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use holdfast::cluster::Cluster as Admin;
use holdfast_replica::protocol::SCRUB;
use holdfast_replica::verify::{ReplicaDigest, verify};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::scrub::ScrubCommand;

use super::{MOVED_WITHIN, Simulation, WHOLE_WITHIN};
use crate::check::CheckResult;
use crate::check::replicas::{self, Replica};
use crate::sim::cluster::{Cluster, name};
use crate::sim::coding::file::SimBlobFile;
use crate::sim::handle::Handle;
use crate::sim::host::paused_runtime;
use crate::sim::plan::{Kind, Setting};
use crate::sim::retry::{RETRY_DELAY, persist};

/// A node looks up 16 blobs every ten seconds, and every third of these runs moves its cursor through a shard.
const PATROL_MS_PER_BLOB: u64 = 3 * 10_000 / 16;
/// A clock may have been a day ahead. Then the trash expires, a search finds the orphan, and its observation ends.
const GARBAGE_DAYS: u64 = 5;

impl Simulation {
    /// Checks what [`Kind::Idle`] demands. A scrub must then repair the damage that nothing else has met.
    pub fn mend(&mut self) -> Result<(), String> {
        if self.cluster.plan.has(Kind::Idle) {
            let patrol_ms = (self.custody.blobs().count() * self.custody.groups.len()) as u64 * PATROL_MS_PER_BLOB;
            let patrols = self.cluster.plan[Setting::SpotCheck] > 0;
            self.until_none("vanished files are replaced", WHOLE_WITHIN + patrol_ms, |run| {
                run.custody.misfit(&run.cluster, |blob| patrols && run.cluster.decayed.contains(&blob))
            })?;
            // A deletion that a power cut undoes is repeated after 240 rounds, unless time has leapt by hours.
            let within = MOVED_WITHIN + 240 * self.cluster.plan[Setting::CollectMs];
            let link = |run: &Self| run.garbage(false).filter(|_| run.cluster.leapt_ms == 0);
            self.until_none("the links of splits are deleted", within, link)?;
            for _ in 0..GARBAGE_DAYS {
                self.cluster.leap(25 * 3_600_000, false);
                self.run_for(3000, |_| false)?;
            }
            self.until_none("all garbage is deleted", WHOLE_WITHIN, |run| run.garbage(true))?;
        }
        if self.cluster.decayed.is_empty() {
            return Ok(());
        }

        let connect = Handle::connect(&self.cluster);
        let nodes = self.access().0.staying();
        self.on_clients("every node is scrubbed", async move {
            let handle = connect.await;
            join_all(nodes.into_iter().map(|(_, node)| scrub(&handle.admin.cluster, node))).await;
            Ok(())
        })
    }

    /// Waits until `find` describes no obstacle. It is costly, so most ticks skip it.
    fn until_none(&mut self, what: &str, within: u64, find: impl Fn(&Self) -> Option<String>) -> Result<(), String> {
        let is_clear = |run: &Self| run.cluster.now_ms().is_multiple_of(100) && find(run).is_none();
        self.until(what, within, is_clear).map_err(|late| format!("{late}; {}", find(self).unwrap_or_default()))
    }

    /// Describes a file whose reference has moved to another shard, or with `has_expired` any unreferenced one.
    fn garbage(&self, has_expired: bool) -> Option<String> {
        self.cluster.enabled_machines().find_map(|at| {
            let (group, blob) = self.cluster.blob_files(at).into_iter().find(|(group, blob)| {
                let mut owners = self.custody.groups.iter().filter(|(_, shard)| shard.blobs.contains_key(blob));
                let is_link = self.custody.links.contains(&(at, *group, *blob)) && owners.clone().count() > 0;
                (has_expired || is_link) && owners.all(|(owner, _)| owner != group)
            })?;
            Some(format!("{} keeps blob {blob} under group {group}", name(at)))
        })
    }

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
        self.until_none("all replicas have applied everything and hold every blob", WHOLE_WITHIN, |run| {
            let misfit = || run.custody.misfit(&run.cluster, |_| run.cluster.erasure);
            if whole(&run.cluster) { misfit() } else { Some("a replica lags".to_owned()) }
        })?;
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
}

/// `holdfast scrub start --wait`. A scrub that is running may have passed a file before its damage.
async fn scrub(admin: &Admin, node: NodeId) {
    for mut command in [ScrubCommand::Status, ScrubCommand::Start] {
        while persist(|| admin.call(node, SCRUB, &command, Duration::from_secs(3))).await.running.is_some() {
            command = ScrubCommand::Status;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
