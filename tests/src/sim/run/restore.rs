//! Restores a backup onto the nodes of a new cluster, which is then checked like the first, and compared with what the
//! clients had written.

use holdfast_wire::id::GroupId;

use super::{SCAN_WITHIN, Simulation, WHOLE_WITHIN};
use crate::rng::Rng;
use crate::sim::cluster::name;
use crate::sim::handle::Handle;
use crate::sim::journal::{FAULTS, SIMULATED_MS};
use crate::sim::operator::Backup;
use crate::sim::plan::{Kind, Plan, Setting};

/// The numbers of nodes and of replicas. Each survives the loss of one of three zones.
const SHAPES: [(usize, u8); 5] = [(3, 3), (4, 3), (5, 3), (5, 5), (6, 6)];
const FAULTS_MAX: u64 = 6;
/// The longest time between two faults, and the longest outage, in milliseconds.
const PAUSE_MAX_MS: u64 = 700;

impl Simulation {
    pub(super) fn restore_elsewhere(&mut self, mut backup: Backup, number: usize) -> Result<(), String> {
        let plan = &self.cluster.plan;
        let mut rng = plan.rng(&format!("restore {number}"));
        let (nodes, replicas) = if plan.has(Kind::Restore) { *rng.pick(&SHAPES) } else { (1, 1) };
        backup.restore.erasure = if nodes > 1 { *rng.pick(&[None, Some(true), Some(false)]) } else { Some(false) };

        let erasure = if backup.restore.erasure.unwrap_or(self.cluster.erasure) { "erasure" } else { "" };
        let words = format!("nodes={nodes} peers={nodes} replicas={replicas} gateways=1 tick-ms=5 spacing=5 {erasure}");
        let words = format!("{words} inline-max={}", plan[Setting::InlineMax]);
        let mut restored = Self::new(&Plan::draw(&words, "", rng.next_u64() >> 16)?);
        restored.cluster.leapt_ms = self.cluster.leapt_ms + self.cluster.now_ms();
        restored.cluster.slow_down();
        restored.cluster.restore_from(backup.restore.clone());
        self.journal.note(format!("a backup is restored onto {words}"));

        let checked = restored.check_restore(self, backup, &mut rng);
        self.journal.absorb(&restored.journal, "restored");
        self.journal.count(SIMULATED_MS, restored.cluster.now_ms());
        checked.map_err(|violation| format!("{violation}, after the restore of a backup"))
    }

    fn check_restore(&mut self, origin: &Self, backup: Backup, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.cluster.machines.len();
        self.disturb_restore(if nodes > 1 { FAULTS_MAX } else { 0 }, rng)?;
        self.until("the restored cluster is ready", WHOLE_WITHIN, |run| run.cluster.is_ready())?;
        self.agreement()?;
        // A version ID is a position in a shard's log.
        for (group, shard) in self.custody.groups.iter().filter(|(group, _)| **group != GroupId::ROOT) {
            if origin.custody.groups.get(group).is_some_and(|old| shard.applied <= old.applied) {
                return Err(format!("restored: shard {group} repeats the version IDs after entry {}", shard.applied));
            }
        }

        if nodes > 1 {
            self.cluster.stop(rng.below(nodes as u64) as usize);
        }

        let connect = Handle::connect(&self.cluster);
        let archive = origin.archive.clone();
        let ledger = origin.ledger.clone();
        self.on_clients("the restored objects are read", async move {
            let handle = connect.await;
            archive.read_first(backup.archived, &handle).await?;
            let Some(ledger) = ledger else { return Ok(()) };
            ledger.check_restored(&handle, backup.span_ms).await
        })?;
        self.sound()
    }

    /// Injects faults until the first node has its identity. At most one disk is lost.
    fn disturb_restore(&mut self, faults: u64, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.cluster.machines.len();
        let mut has_lost_a_disk = false;
        for _ in 0..faults {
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
            self.journal.count(FAULTS, 1);
            self.journal.note(format!("{} has restored {files} files, and {fault}", name(at)));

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
}
