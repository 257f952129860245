//! The plans with `sites`: a bucket and its standby, in two clusters.
//!
//! ```text
//! writer ─▶ primary ═▶ relay ═▶ standby        operator ─▶ start, switch, failover, recovery
//!    │         ╰──── observer ────╯
//!    ╰──▶ model ◀───────╯
//! ```
//!
//! Each site is a whole [`Simulation`] with its own network, faults and checkers. Only the [`relay`]s connect the two.
//! They run on one host together with the bucket's clients and the [`operator`], so that the [`model`] sees everything
//! in one order. `whole-site` pairs the [`whole`] sites instead, with their users and keys.

mod context;
mod failover;
mod lifecycle;
mod model;
mod observer;
mod operator;
mod plan;
mod recovery;
mod relay;
mod rollback;
mod whole;
mod writer;

use std::time::Duration;

use futures::TryFutureExt;

use self::context::{SiteHandle, SitesContext};
use self::model::FOLLOWS;
use super::handle::Handle;
use super::host::Host;
use super::journal::Stage;
use super::objects;
use super::plan::{Plan, Setting};
use super::retry::persist;
use super::run::{FORMED_WITHIN, Simulation};

/// The subject of the operator's script in the journal.
pub const SCRIPT: &str = "the script";
/// After the last fault the script must end within this long, in milliseconds. Each of its acts may wait for a lease to
/// expire, and for a probe of the other site.
pub const FINISHED_WITHIN: u64 = 240_000;
/// The words that make the plan of the second site from that of the first, whose leaps it follows.
const WEST: &str =
    "no-@buckets no-leap no-backup no-restore no-grow no-turnover no-probes clients=0 replicas=3 shards=1";

/// The second site, and the host of the clients that use both.
pub(super) struct Partner {
    west: Simulation,
    clients: Host,
}

impl Partner {
    pub fn new(east: &Plan) -> Self {
        // The seed also determines the cluster's ID.
        let seed = east.rng("west").next_u64() >> 16;
        let plan = east.with(&format!("{WEST} seed={seed} nodes={}", east[Setting::PartnerNodes]));
        Self { west: Simulation::new(&plan.expect("the words are valid")), clients: Host::default() }
    }

    /// Pairs the sites, if `east` has a partner, and lets the faults of the second one begin.
    pub fn begin(east: &mut Simulation) -> Result<(), String> {
        let Some(mut partner) = east.partner.take() else { return Ok(()) };
        let handle = partner.west.prepare()?;
        while east.cluster.now_ms() < partner.west.cluster.now_ms() {
            east.tick()?;
        }

        let clusters = [&east.cluster, &partner.west.cluster];
        let [first, second] = clusters.map(Handle::connect);
        let nets = clusters.map(|cluster| cluster.net.clone());
        let script = async move { SitesContext::new(nets, [first.await, second.await]).run().await };
        partner.clients.start(async {});
        partner.clients.spawn_local(east.journal.track(SCRIPT, script));

        east.partner = Some(partner);
        east.until("the sites are prepared", FORMED_WITHIN, |run| run.journal.stage() > Stage::Preparing)?;
        east.partner.as_mut().expect("it was just there").west.disturb(handle);
        Ok(())
    }

    /// Runs the final checks of the second site, once the clients have ended.
    pub fn finish(east: &mut Simulation, handle: &Handle) -> Result<(), String> {
        if let Some((partner, ledger)) = east.partner.as_ref().zip(east.ledger.clone()) {
            let standby = Handle::connect(&partner.west.cluster);
            let primary = SiteHandle::new(handle.clone());
            east.on_clients("the bucket with features is replicated", async move {
                let has_sent = || async { primary.has_sent(&*primary.bucket(objects::BUCKET).await?).await };
                persist(|| has_sent().inspect_err(|state| _ = primary.journal.wait("replication", state))).await;
                let now_ms = primary.now_ms();
                ledger.check_copy(FOLLOWS, &standby.await, now_ms..now_ms).await
            })?;
        }

        let Some(Self { mut west, .. }) = east.partner.take().map(|partner| *partner) else { return Ok(()) };
        let checked = [Simulation::recover, Simulation::mend, Simulation::agreement, Simulation::sound]
            .iter()
            .try_for_each(|check| check(&mut west));
        east.journal.absorb(&west.journal, "West");
        checked.map_err(|violation| format!("{violation} (West)"))
    }

    /// Runs one tick of the second site and of the clients' host.
    pub fn step(&mut self, east: &Simulation) -> Result<(), String> {
        if let leap_ms @ 1.. = east.cluster.leapt_ms - self.west.cluster.leapt_ms {
            // A rollback goes unnoticed if all peers restart at that moment.
            let restarts = !self.west.access().0.needs_calm();
            self.west.cluster.leap(leap_ms, restarts);
            self.clients.suspend(Duration::from_millis(leap_ms));
        }
        self.west.journal.advance(east.journal.stage());
        let ticked = self.west.tick();
        east.journal.absorb(&self.west.journal, "West");
        ticked.map_err(|violation| format!("{violation} (West)"))?;

        self.clients.step(Duration::from_millis(east.cluster.plan[Setting::TickMs]));
        east.journal.verdict()
    }

    pub fn complaints(&self) -> impl Iterator<Item = String> {
        self.west.complaints().into_iter().map(|complaint| format!("West: {complaint}"))
    }
}
