//! Restores a backup onto the nodes of a new cluster, which is then checked like the first, and compared with what the
//! clients had written.

use holdfast_wire::id::GroupId;

use super::{SCAN_WITHIN, Simulation, WHOLE_WITHIN};
use crate::rng::Rng;
use crate::sim::cluster::name;
use crate::sim::handle::Handle;
use crate::sim::journal::{FAULTS, SIMULATED_MS, Stage};
use crate::sim::operator::Backup;
use crate::sim::plan::{Kind, Plan, Setting};
use crate::sim::retry::persist;

/// The numbers of nodes and of replicas. Each survives the loss of one of three zones.
const SHAPES: [(usize, u8); 5] = [(3, 3), (4, 3), (5, 3), (5, 5), (6, 6)];
/// The faults of a restore onto several nodes, and how long they go on, in milliseconds.
const FAULT_WORDS: &str = "kill power power partition burst=2 rest-ms=700 outage-ms=700";
const FAULTS_MS: u64 = 4000;

impl Simulation {
    pub(super) fn restore_elsewhere(&mut self, mut backup: Backup, number: usize) -> Result<(), String> {
        let plan = &self.cluster.plan;
        let mut rng = plan.rng(&format!("restore {number}"));
        let (nodes, replicas) = if plan.has(Kind::Restore) { *rng.pick(&SHAPES) } else { (1, 1) };
        backup.restore.erasure = if nodes > 1 { *rng.pick(&[None, Some(true), Some(false)]) } else { Some(false) };

        let erasure = if backup.restore.erasure.unwrap_or(self.cluster.erasure) { "erasure" } else { "" };
        let words = format!("nodes={nodes} peers={nodes} replicas={replicas} gateways=1 tick-ms=5 spacing=5 {erasure}");
        let faults = if nodes > 1 { FAULT_WORDS } else { "" };
        let words = format!("{words} inline-max={} {faults}", plan[Setting::InlineMax]);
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
        self.disturb_restore(rng)?;
        self.until("the restored cluster is ready", WHOLE_WITHIN, |run| {
            run.adversary.is_idle() && run.cluster.is_ready()
        })?;
        self.agreement()?;
        // A version ID is a position in a shard's log.
        for (group, shard) in self.custody.groups.iter().filter(|(group, _)| **group != GroupId::ROOT) {
            if origin.custody.groups.get(group).is_some_and(|old| shard.applied <= old.applied) {
                return Err(format!("restored: shard {group} repeats the version IDs after entry {}", shard.applied));
            }
        }

        if let nodes @ 2.. = self.cluster.machines.len() as u64 {
            self.cluster.stop(rng.below(nodes) as usize);
        }

        let connect = Handle::connect(&self.cluster);
        let archive = origin.archive.clone();
        let ledger = origin.ledger.clone();
        self.on_clients("the restored objects are read", async move {
            let handle = connect.await;
            persist(|| handle.admin.cluster.read_expiry()).await.pause.ok_or("restored: expiry is not paused")?;
            archive.read_first(backup.archived, &handle).await?;
            let Some(ledger) = ledger else { return Ok(()) };
            ledger.check_copy("restored", &handle, backup.span_ms).await
        })?;
        self.sound()
    }

    /// Runs the restore until a node has an identity. Until then, nothing is committed, so only the contents of new
    /// files are checked, and no burst waits for a write. At most one disk is lost.
    fn disturb_restore(&mut self, rng: &mut Rng) -> Result<(), String> {
        let nodes = self.cluster.machines.len() as u64;
        let mut loss_ms = (nodes > 1).then(|| rng.below(FAULTS_MS / 2));
        while self.cluster.machines.iter().all(|machine| machine.id.is_none()) && self.cluster.now_ms() < SCAN_WITHIN {
            let now_ms = self.cluster.now_ms();
            if loss_ms.take_if(|ms| *ms <= now_ms).is_some() {
                let at = rng.below(nodes) as usize;
                let files = self.cluster.blob_files(at).len();
                self.journal.note(format!("{} has restored {files} files, and loses its disk", name(at)));
                self.cluster.take_down(at, rng.below(700));
                self.cluster.wipe(at);
                self.journal.count(FAULTS, 1);
            }

            self.journal.advance(if now_ms < FAULTS_MS { Stage::Faults } else { Stage::Calm });
            self.act(now_ms)?;
            self.cluster.tick();
            self.custody.uploads.check(&self.cluster)?;
        }
        self.journal.advance(Stage::Calm);
        Ok(())
    }
}
