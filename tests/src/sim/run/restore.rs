//! The end of [`Scenario::Restore`](crate::sim::scenario::Scenario::Restore): a backup is restored onto the nodes of a
//! new cluster, which is then checked like the first.

use std::sync::Arc;

use holdfast::cluster::Cluster as Admin;
use holdfast_replica::node::RestoreConfig;

use super::{Options, SCAN_WITHIN, Simulation, Slot, WHOLE_WITHIN};
use crate::rng::Rng;
use crate::sim::backup::back_up;
use crate::sim::cluster::{Cluster, name};
use crate::sim::custody::Custody;
use crate::sim::faults::Adversary;

/// The numbers of nodes and of replicas. Each survives the loss of one of three zones.
const SHAPES: [(usize, u8); 5] = [(3, 3), (4, 3), (5, 3), (5, 5), (6, 6)];
const FAULTS_MAX: u64 = 6;
/// The longest time between two faults, and the longest outage, in milliseconds.
const PAUSE_MAX_MS: u64 = 700;

impl Simulation {
    pub(super) fn restore_elsewhere(&mut self, admin: Admin, options: &Options) -> Result<(), String> {
        let backup = self.on_clients("the backup is taken", async move { back_up(&admin, 0).await })?;

        let mut rng = Rng::new(options.seed ^ 0x7265_7374_6f72_6500);
        let mut setup = self.cluster.setup;
        (setup.nodes, setup.replicas) = *rng.pick(&SHAPES);
        setup.peers = setup.nodes;
        let erasure = *rng.pick(&[None, Some(true), Some(false)]);
        self.note(format!(
            "restoring onto {} nodes with {} replicas and erasure {erasure:?}",
            setup.nodes, setup.replicas
        ));
        let is_coded = erasure.unwrap_or(self.cluster.erasure);
        self.cluster = Cluster::new(rng.next_u64() >> 16, setup, self.scenario, is_coded);
        self.cluster.clients.start(async {});
        self.cluster.slow_down();
        let source = Arc::new(backup);
        self.cluster.restore_from(RestoreConfig {
            source,
            backup: None,
            erasure,
            allow_shared_zones: false,
            skip_damaged: false,
        });
        self.reset_checkers(options);

        self.disturb_restore(&mut rng)?;
        self.until("the restored cluster is ready", WHOLE_WITHIN, Cluster::is_ready)?;
        self.agreement()?;
        self.one_owner()?;

        self.cluster.stop(rng.below(setup.nodes as u64) as usize);
        let connect = self.cluster.connect();
        let archive = self.archive.clone();
        let read = async move { archive.read_all(&connect.await.0).await };
        self.on_clients("the restored archive is read without one node", read).map(drop)
    }

    /// The checkers know nothing of the new cluster.
    fn reset_checkers(&mut self, options: &Options) {
        let faults = self.adversary.installed;
        self.adversary = Adversary::new(self.scenario, options.seed);
        self.adversary.installed = faults;
        self.custody = Custody::new(options.demand);
        self.watch = Default::default();
        self.durable = Default::default();
        self.status = Default::default();
        self.pending = Default::default();
        self.look_ms = 0;
    }

    /// Injects faults until the first node has its identity. At most one disk is lost.
    fn disturb_restore(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.cluster.machines.len();
        let mut has_lost_a_disk = false;
        for _ in 0..FAULTS_MAX {
            if !self.restore_for(rng.below(PAUSE_MAX_MS))? {
                break;
            }

            let at = rng.below(nodes as u64) as usize;
            let files = self.cluster.blob_files(at).len();
            let fault = match rng.below(5) {
                0 => {
                    self.cluster.kill(at);
                    "is killed"
                }
                1 => {
                    (0..nodes).for_each(|at| self.cluster.cut_power(at, true, rng));
                    "loses its power with all others"
                }
                2 => {
                    (0..nodes).for_each(|other| self.cluster.net.cut(&name(at), &name(other)));
                    "is cut off"
                }
                3 if !has_lost_a_disk => {
                    has_lost_a_disk = true;
                    self.cluster.kill(at);
                    self.cluster.wipe(at);
                    "loses its disk"
                }
                _ => {
                    self.cluster.cut_power(at, false, rng);
                    "loses its power"
                }
            };
            self.adversary.installed += 1;
            self.note(format!("{} has restored {files} files, and {fault}", name(at)));

            self.restore_for(rng.below(PAUSE_MAX_MS))?;
            self.cluster.net.heal();
            for at in 0..nodes {
                if !self.cluster.machines[at].host.runs() {
                    self.cluster.start(at);
                }
            }
        }
        while self.cluster.now_ms() < SCAN_WITHIN && self.restore_for(PAUSE_MAX_MS)? {}
        Ok(())
    }

    /// Runs the restore, and returns `false` as soon as a node has an identity. Until then, nothing is committed, so only
    /// the contents of new files are checked.
    fn restore_for(&mut self, ms: u64) -> Result<bool, String> {
        let end = self.cluster.now_ms() + ms;
        while self.cluster.machines.iter().all(|machine| machine.id.is_none()) {
            if self.cluster.now_ms() >= end {
                return Ok(true);
            }
            self.cluster.tick();
            self.custody.uploads.check(&self.cluster)?;
            if let Some(why) = self.cluster.machines.iter().find_map(|machine| machine.died.lock().clone()) {
                return Err(format!("liveness: a node has exited during the restore: {why}"));
            }
        }
        Ok(false)
    }

    /// Runs `work` on the clients' host.
    pub(super) fn on_clients<T: Send + 'static>(
        &mut self,
        what: &str,
        work: impl Future<Output = Result<T, String>> + Send + 'static,
    ) -> Result<T, String> {
        let result = Slot::default();
        let slot = result.clone();
        self.cluster.clients.spawn(async move {
            let done = work.await;
            *slot.lock() = Some(done);
        });
        self.until(what, SCAN_WITHIN, |_| result.lock().is_some())?;
        result.lock().take().ok_or("the clients' host has no result")?
    }
}
