//! Starts the clients of a run before its faults, and collects their verdicts afterwards.

use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::Router;
use parking_lot::Mutex;

use super::{FORMED_WITHIN, SCAN_WITHIN, Simulation, Slot, WHOLE_WITHIN};
use crate::check::Report;
use crate::client::raw::{Raw, Wire};
use crate::history::workload::{self, Workload};
use crate::sim::cluster::keys;
use crate::sim::coding;
use crate::sim::feed::{FeedLimit, FeedOperator, Phase, WEBHOOK};
use crate::sim::migration::MigrationOperator;
use crate::sim::objects::Objects;
use crate::sim::plan::{Kind, Setting};
use crate::sim::retry::call;
use crate::sim::source::SOURCE;

/// Faults wait at most this long for the first fragments.
const CODED_WITHIN: u64 = 6000;
/// After the last fault the migrations must be finished within this long. It allows for one that has to start again.
const MIGRATED_WITHIN: u64 = 90_000;
/// After the last fault the feed's backlog must be delivered within this long. Probes of a target that was down are
/// up to 30 s apart.
const DELIVERED_WITHIN: u64 = 150_000;
/// The checks of a shorter history may be inconclusive.
const OPERATIONS_MIN: u64 = 40;
/// The features that the client of [`Objects`] uses.
const OBJECT_FEATURES: [Kind; 8] = [
    Kind::Versions,
    Kind::Locks,
    Kind::Undelete,
    Kind::Rewind,
    Kind::Encryption,
    Kind::Lifecycle,
    Kind::Quota,
    Kind::Tenants,
];

impl Simulation {
    pub(super) fn start_clients(&mut self, admin: &holdfast::Admin, router: &Router) -> Result<Workload, String> {
        let plan = self.cluster.plan.clone();
        let migrates = plan.has(Kind::Migration);
        let wire = Wire(self.cluster.client_net());
        let gateways = self.cluster.gateways();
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
            net: wire.clone(),
            ..workload::Plan::new(gateways.clone(), keys(), "simulated")
        };

        self.cluster.clients.spawn(self.archive.clone().write(router.clone()));
        self.until("the archive has its first objects", FORMED_WITHIN, |run| run.archive.is_filled())?;
        if migrates {
            self.begin_migration(MigrationOperator::new(admin.clone(), workload.clone(), self.meetings.clone()))?;
        } else {
            let mut raw = Raw::over(wire.clone(), &gateways[0], keys(), workload.timeout);
            let preparations = workload.preparations();
            self.on_clients("the buckets are created", async move {
                for preparation in preparations {
                    call(&mut raw, preparation).await;
                }
                Ok(())
            })?;
        }

        self.cluster.slow_down();
        if plan.has_any(&OBJECT_FEATURES) {
            let objects = Objects::new(&plan, self.meetings.clone());
            self.cluster.clients.spawn(objects.clone().run(admin.clone(), router.clone(), wire, gateways));
            self.until("the bucket with features is prepared", FORMED_WITHIN, |_| objects.is_prepared())?;
            self.objects = Some(objects);
        }
        if plan.has(Kind::Erasure) && !plan.has(Kind::Recode) {
            self.begin_coding(admin.cluster.clone())?;
        }
        if plan.has(Kind::Feed) {
            self.begin_feed(FeedOperator {
                admin: admin.clone(),
                router: router.clone(),
                plan: workload.clone(),
                keeps_workload: !migrates,
                limit: FeedLimit::of(&plan),
                log: self.feed.clone(),
            })?;
        }
        self.on_clients("clients run", async move { Ok(Workload::start(workload)) })
    }

    /// Turns erasure coding on. Nothing is coded while a voter is away, so most seeds let the backlog be coded before
    /// the faults begin. In the others the switch meets the first faults.
    fn begin_coding(&mut self, admin: holdfast::cluster::Cluster) -> Result<(), String> {
        let mut rng = self.cluster.plan.rng("coding");
        let late = rng.percent(20).then(|| Duration::from_millis(rng.below(1000)));
        self.cluster.clients.spawn(coding::turn_on(admin, late.unwrap_or_default()));

        let has_begun =
            |run: &Self| run.custody.history.paths.background > 0 && run.custody.uploads.stats().fragments > 0;
        self.run_for(if late.is_some() { 0 } else { CODED_WITHIN }, has_begun)
    }

    fn begin_migration(&mut self, operator: MigrationOperator) -> Result<(), String> {
        self.migration = operator.log.clone();
        let attaching = operator.clone();
        self.on_clients("the remote buckets are attached", async move {
            attaching.attach().await;
            Ok(())
        })?;
        self.cluster.clients.spawn(operator.run());

        // With a distant source, clients meet more keys that have not been copied yet.
        let distance_us = *self.cluster.plan.rng("distance").pick(&[0, 30_000, 150_000]);
        self.cluster.net.set_distance(SOURCE, distance_us);
        Ok(())
    }

    fn begin_feed(&mut self, operator: FeedOperator) -> Result<(), String> {
        self.cluster.clients.spawn(operator.run(self.cluster.net.host(WEBHOOK), self.meetings.clone()));
        self.until("the bucket has a target", FORMED_WITHIN, |run| {
            let log = run.feed.lock();
            log.phase == Phase::Faults || log.result.is_some()
        })?;
        self.feed.lock().result.clone().transpose().map(drop)
    }

    fn finish_feed(&mut self) -> Result<(), String> {
        self.feed.lock().phase = Phase::Provoking;
        let ended = self.until("the feed is drained", DELIVERED_WITHIN, |run| run.feed.lock().result.is_some());

        let mut log = std::mem::take(&mut *self.feed.lock());
        self.feed.lock().phase = Phase::Drained;
        ended.map_err(|violation| format!("{violation}; the feed is {:?}: {}", log.phase, log.status))?;
        self.note(log.result.take().ok_or("the feed has no result")??);
        Ok(())
    }

    fn finish_migration(&mut self) -> Result<(), String> {
        self.until("the migrations are finished", MIGRATED_WITHIN, |run| run.migration.lock().result.is_some())?;
        self.migration.lock().result.take().transpose().map_err(|violation| format!("migration: {violation}"))?;
        self.cluster.net.set_distance(SOURCE, 0);
        self.note(format!("the cache tier had {} hits", self.cluster.tier.as_ref().map_or(0, |tier| tier.hits())));
        Ok(())
    }

    /// Stops all clients, lets them read everything again, and checks what they have seen.
    pub(super) fn finish_clients(&mut self, workload: Workload) -> Result<(), String> {
        if self.cluster.plan.has(Kind::Migration) {
            self.finish_migration()?;
        }
        let wanted = OPERATIONS_MIN.max(workload.operations() + 2 * self.cluster.plan[Setting::Clients]);
        self.until("operations resume", WHOLE_WITHIN, |_| workload.operations() >= wanted)?;

        self.archive.finish();
        self.objects.iter().for_each(Objects::finish);
        let scanned: Slot<_> = Arc::new(Mutex::new(None));
        let slot = scanned.clone();
        self.cluster.clients.spawn(async move {
            let mut finished = workload.stop().await;
            let unread = finished.scan().await;
            *slot.lock() = Some((finished, unread));
        });
        if self.cluster.plan.has(Kind::Feed) {
            self.finish_feed()?;
        }

        let verdict = |run: &Self| run.objects.as_ref().map_or(Some(Ok(0)), Objects::verdict);
        self.until("everything is read again", SCAN_WITHIN, |run| {
            scanned.lock().is_some() && run.archive.has_ended() && verdict(run).is_some()
        })?;
        let (finished, unread) = scanned.lock().take().ok_or("the scan has no result")?;
        let history = &finished.history;
        self.figures.operations += history.operations() as u64;
        self.figures.acknowledged += (history.acknowledged() + self.archive.acknowledged()) as u64;
        self.figures.acknowledged += verdict(self).ok_or("the bucket with features has no result")??;
        self.trace.extend(history.records.iter().map(|record| format!("{record:?}")));
        self.trace.extend(history.versioned.iter().map(|record| format!("{record:?}")));

        let mut report = Report::of(history);
        report.and_answers(&finished.statuses, history.keys() as u64, &unread);
        if report.passed() { Ok(()) } else { Err(format!("the history violates an invariant:\n{report}")) }
    }
}
