//! Starts the clients of a run before its faults, and collects their verdicts afterwards.

use std::time::Duration;

use futures::FutureExt;

use super::{FORMED_WITHIN, SCAN_WITHIN, Simulation, WHOLE_WITHIN};
use crate::check::Report;
use crate::history::workload::{self, Workload};
use crate::sim::cluster::keys;
use crate::sim::feed::{self, FEED, WEBHOOK};
use crate::sim::handle::Handle;
use crate::sim::journal::{ACKNOWLEDGED, OPERATIONS, PREPARATION, Stage};
use crate::sim::migration::MigrationOperator;
use crate::sim::plan::{Kind, Setting};
use crate::sim::retry::call;
use crate::sim::source::SOURCE;
use crate::sim::{coding, objects};

const ARCHIVE: &str = "the archive";
const OBJECTS: &str = "the client with features";
const MIGRATION: &str = "the migration";
/// Faults wait at most this long for the first fragments.
const CODED_WITHIN: u64 = 6000;
/// After the last fault the migrations must be finished within this long. It allows for one that has to start again.
const MIGRATED_WITHIN: u64 = 90_000;
/// After the last fault the feed's backlog must be delivered within this long. Probes of a target that was down are
/// up to 30 s apart.
const DELIVERED_WITHIN: u64 = 150_000;
/// The checks of a shorter history may be inconclusive.
const OPERATIONS_MIN: u64 = 40;

impl Simulation {
    pub(super) fn start_clients(&mut self, handle: &Handle) -> Result<Workload, String> {
        let plan = &handle.plan;
        let migrates = plan.has(Kind::Migration);
        let workload = workload::Plan {
            clients: plan[Setting::Clients] as u32,
            directories: if plan.has(Kind::Directory) { 1 } else { 8 },
            generation: if migrates { 200 } else { 600 },
            think: Duration::from_millis(plan[Setting::ThinkMs]),
            early: plan.has(Kind::LeaderAck),
            // A remote bucket does not recognize retries.
            repeats: !migrates,
            large: plan.has(Kind::Large),
            seed: plan.seed,
            net: handle.wire.clone(),
            ..workload::Plan::new(handle.gateways.clone(), keys(), "simulated")
        };

        self.start(ARCHIVE, self.archive.clone().write(handle.clone()))?;
        if migrates {
            self.start(MIGRATION, MigrationOperator { handle: handle.clone(), plan: workload.clone() }.run())?;
            // With a distant source, clients meet more keys that have not been copied yet.
            self.cluster.net.set_distance(SOURCE, *plan.rng("distance").pick(&[0, 30_000, 150_000]));
        } else {
            let mut raw = handle.client(0, keys(), workload.timeout);
            let preparations = workload.preparations();
            self.on_clients("the buckets are created", async move {
                for preparation in preparations {
                    call(&mut raw, preparation).await;
                }
                Ok(())
            })?;
        }

        self.cluster.slow_down();
        if objects::is_used(plan) {
            self.start(OBJECTS, objects::run(handle.clone()))?;
        }
        if plan.has(Kind::Erasure) && !plan.has(Kind::Recode) {
            self.begin_coding(handle.admin.cluster.clone())?;
        }
        if plan.has(Kind::Feed) {
            self.start(FEED, feed::run(handle.clone(), workload.clone(), self.cluster.net.host(WEBHOOK)))?;
        }
        self.on_clients("clients run", async move { Ok(Workload::start(workload)) })
    }

    /// Starts a client, and waits until it is prepared.
    fn start(
        &mut self,
        subject: &'static str,
        work: impl Future<Output = Result<(), String>> + Send + 'static,
    ) -> Result<(), String> {
        self.journal.wait(PREPARATION, subject);
        self.cluster.clients.spawn(self.journal.track(subject, work));
        self.until(&format!("{subject} is prepared"), FORMED_WITHIN, |run| run.journal.has_ended(PREPARATION))
    }

    /// Turns erasure coding on. Nothing is coded while a voter is away, so most seeds let the backlog be coded before
    /// the faults begin. In the others the switch meets the first faults.
    fn begin_coding(&mut self, admin: holdfast::cluster::Cluster) -> Result<(), String> {
        let mut rng = self.cluster.plan.rng("coding");
        let late = rng.percent(20).then(|| Duration::from_millis(rng.below(1000)));
        self.cluster.clients.spawn(coding::turn_on(admin, late.unwrap_or_default()));

        let has_begun = |run: &Self| run.custody.history.paths.background > 0 && run.custody.uploads.fragments > 0;
        self.run_for(if late.is_some() { 0 } else { CODED_WITHIN }, has_begun)
    }

    /// Stops all clients, lets them read everything again, and checks what they have seen.
    pub(super) fn finish_clients(&mut self, workload: Workload) -> Result<(), String> {
        if let Some(tier) = self.cluster.tier.clone() {
            self.await_end(MIGRATION, MIGRATED_WITHIN)?;
            self.cluster.net.set_distance(SOURCE, 0);
            self.journal.note(format!("the cache tier had {} hits", tier.hits()));
        }
        let wanted = OPERATIONS_MIN.max(workload.operations() + 10 + self.cluster.plan[Setting::Clients]);
        self.until("operations resume", WHOLE_WITHIN, |_| workload.operations() >= wanted)?;

        self.journal.advance(Stage::Finishing);
        let scan = self.cluster.clients.spawn_task(async move {
            let mut finished = workload.stop().await;
            let unread = finished.scan().await;
            (finished, unread)
        });
        self.await_end(FEED, DELIVERED_WITHIN)?;
        self.until("everything is read again", SCAN_WITHIN, |run| {
            scan.is_finished() && run.journal.has_ended(ARCHIVE) && run.journal.has_ended(OBJECTS)
        })?;

        let (finished, unread) = scan.now_or_never().and_then(Result::ok).ok_or("the scan has no result")?;
        let history = &finished.history;
        self.journal.count(OPERATIONS, history.operations() as u64);
        self.journal.count(ACKNOWLEDGED, (history.acknowledged() + self.archive.acknowledged()) as u64);
        history.records.iter().for_each(|record| self.journal.note(format!("{record:?}")));
        history.versioned.iter().for_each(|record| self.journal.note(format!("{record:?}")));

        let mut report = Report::of(history);
        report.and_answers(&finished.statuses, history.keys() as u64, &unread);
        if report.passed() { Ok(()) } else { Err(format!("the history violates an invariant:\n{report}")) }
    }
}
