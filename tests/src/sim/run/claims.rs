//! The checks of *honest status* that need a quiet cluster: the tolerance, the sizes, and the report of a loss.

use futures::FutureExt;
use holdfast::cluster::Cluster as Admin;
use holdfast::cluster::status::ClusterStatus;
use holdfast_replica::file::Files;
use holdfast_wire::id::{BlobId, GroupId};

use super::{Simulation, WHOLE_WITHIN};
use crate::sim::cluster::{name, names};
use crate::sim::coding::file::SimBlobFile;
use crate::sim::handle::Handle;

/// The pause between two requests for the status, in milliseconds.
const POLL_MS: u64 = 200;

type Tick = fn(&mut Simulation) -> Result<(), String>;

impl Simulation {
    /// Takes down as many nodes or zones as the status says may fail, and then writes to the archive and reads all of it.
    pub(super) fn survive_as_claimed(&mut self, handle: &Handle) -> Result<(), String> {
        let observer = handle.admin.cluster.clone();
        let tolerance = self.on_clients("the status is read", async move { Ok(observer.status()) })?;
        let tolerance = tolerance.and_then(|status| status.tolerance).ok_or("honest status: it has no tolerance")?;

        let mut rng = self.cluster.plan.rng("tolerance");
        let mut victims: Vec<usize> = self.cluster.enabled_machines().collect();
        victims.sort_by_cached_key(|_| rng.next_u64());
        if tolerance.zones > Some(0) && rng.percent(50) {
            let [zone, _] = self.cluster.plan.domain(victims[0]);
            victims.retain(|at| self.cluster.plan.domain(*at)[0] == zone);
        } else {
            victims.truncate(tolerance.nodes);
        }
        victims.iter().for_each(|at| self.cluster.take_down(*at, u64::MAX));

        let archive = self.archive.clone();
        let handle = handle.clone();
        let served = self.on_clients(&format!("the archive is served without [{}]", names(&victims)), async move {
            archive.add_one().await;
            archive.read_first(archive.acknowledged(), &handle).await
        });
        victims.into_iter().for_each(|at| self.cluster.take_down(at, 0));
        served.map_err(|violation| format!("{violation}; the status has said: {tolerance}"))
    }

    /// The coded bytes and the spare fragments are those of the committed state, which the files are known to match.
    pub(super) fn storage_is_as_reported(&mut self, admin: &Admin) -> Result<(), String> {
        if !self.cluster.erasure {
            return Ok(());
        }
        self.until_status(admin, "the status reports the coded bytes and spare fragments", Self::tick, |run, status| {
            let Some(storage) = &status.storage else { return false };
            let mut bytes = 0;
            let spares_agree = run.custody.groups.iter().all(|(group, shard)| {
                let coded = || shard.blobs.values().filter(|row| row.k.is_coded());
                bytes += coded().map(|row| row.references * row.len).sum::<u64>();
                let voters = shard.voters.last().map_or(0, |voters| voters.len() as i64);
                let spare = coded().map(|row| voters - i64::from(row.k.0)).min();
                storage.shard(group.0).and_then(|shard| shard.spare) == spare
            });
            spares_agree && storage.usage.unwrap_or_default().coded_bytes == bytes
        })
    }

    /// Destroys files of an object while all nodes are stopped, until it depends on a voter that stays down. The status
    /// must name the object, but call it lost only when that voter has returned without its file.
    pub(super) fn lose_an_object(&mut self, admin: &Admin) -> Result<(), String> {
        let is_spread = |group: &GroupId| self.custody.groups[group].voters.iter().all(|set| set.len() > 2);
        let rows = self.custody.blobs().filter(|(group, ..)| is_spread(group));
        let objects = rows.filter_map(|(group, blob, row)| Some((self.archive.object_of(blob)?, group, blob, row)));
        let (object, group, blob, row) =
            objects.max_by_key(|(.., row)| row.len).ok_or("inconclusive: the archive has no object to lose")?;
        let machines: Vec<usize> = self.cluster.enabled_machines().collect();
        let votes =
            |at: &usize| self.cluster.machines[*at].id.is_some_and(|id| self.custody.groups[&group].is_voter(id));
        let keepers: Vec<usize> = machines.iter().copied().filter(votes).take(row.k.0.into()).collect();
        let down = keepers[0];
        for &at in &machines {
            if !keepers.contains(&at) {
                self.destroy(at, group, blob);
            }
            if at != down {
                self.cluster.start(at);
            }
        }
        self.journal.note(format!("{object} depends on {}, which is down", name(down)));
        // The other invariants do not hold any more.
        let tick: Tick = |run| {
            run.cluster.tick();
            run.checkers.status.check(&run.cluster, &run.custody)
        };
        let names = |status: &ClusterStatus, lost: bool| {
            matches!(&status.unreadable[..], [one] if one.object == object && one.lost == lost)
                && status.problems.iter().any(|problem| problem.ends_with(&object))
                && status.doing.iter().all(|doing| !doing.contains("fetching"))
        };
        self.until_status(admin, "the status names it as unreadable", tick, |_, status| names(status, false))?;
        self.destroy(down, group, blob);
        self.cluster.start(down);
        // A node that was replaced, but is silent and still in the cluster, may have kept a file.
        let running: Vec<String> = machines.into_iter().map(name).collect();
        self.until_status(admin, "the status names it as lost, unless a node stays down", tick, |_, status| {
            let have_returned = status.nodes.iter().all(|node| node.alive == running.contains(&node.name));
            have_returned && names(status, status.nodes.iter().all(|node| node.alive))
        })
    }

    fn destroy(&self, at: usize, group: GroupId, blob: BlobId) {
        let files = self.cluster.machines[at].disk.process();
        // Most of these directories do not have the file.
        SimBlobFile::paths(group, blob).for_each(|path| drop(files.remove_file(&path)));
    }

    /// Requests the status as an operator does, until it `agrees`.
    fn until_status(
        &mut self,
        admin: &Admin,
        what: &str,
        tick: Tick,
        agrees: impl Fn(&Self, &ClusterStatus) -> bool,
    ) -> Result<(), String> {
        let deadline = self.cluster.now_ms() + WHOLE_WITHIN;
        loop {
            let next_ms = self.cluster.now_ms() + POLL_MS;
            let admin = admin.clone();
            let request = self.cluster.clients.spawn_task(async move {
                admin.refresh_storage().await;
                let mut status = admin.status()?;
                admin.name_unreadable(&mut status).await;
                Some(status)
            });
            while !request.is_finished() {
                tick(self)?;
            }
            let status = request.now_or_never().and_then(Result::ok).flatten();
            if status.as_ref().is_some_and(|status| agrees(self, status)) {
                self.journal.note(what);
                return Ok(());
            }
            if self.cluster.now_ms() > deadline {
                let said = status.map(|status| (status.problems, status.doing, status.storage));
                return Err(format!("honest status: timed out waiting until {what}: {said:?}"));
            }
            while self.cluster.now_ms() < next_ms {
                tick(self)?;
            }
        }
    }
}
