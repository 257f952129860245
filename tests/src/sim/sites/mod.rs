//! [`Scenario::Sites`](super::scenario::Scenario::Sites): a bucket and its standby, in two clusters.
//!
//! ```text
//! writer ─▶ primary ═▶ relay ═▶ standby        operator ─▶ start, switch, failover, recovery
//!    │         ╰──── observer ────╯
//!    ╰──▶ model ◀───────╯
//! ```
//!
//! Each [`site`] has its own network and its own faults. Only the [`relay`]s connect the two. They run on one host
//! together with all clients and the [`operator`], so that the [`model`] sees everything in one order. The invariants of
//! a single cluster are left to the other scenarios, because checking them costs more than all the rest.
//!
//! Every fifth seed pairs the [`whole`] sites instead, with their users and keys.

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
mod site;
mod whole;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use self::context::{SiteHandle, SitesContext, SitesLog, SitesPhase};
use self::operator::SitesOperator;
use self::plan::{SimSide, SitesPlan};
use self::site::SimSite;
use self::whole::WholeSiteOperator;
use super::host::Host;
use super::run::{Options, Run};
use super::stats::RunStats;

/// The timeout for bootstrapping the clusters, and for the operator's preparations, in milliseconds.
const PREPARED_WITHIN: u64 = 40_000;
/// Faults last this much longer than in other scenarios, in milliseconds, because the first pass takes its time.
const FAULTS_MIN: u64 = 6000;
/// After the last fault the script must end within this long, in milliseconds. Each of its acts may wait for a lease to
/// expire, and for a probe of the other site.
const FINISHED_WITHIN: u64 = 240_000;

struct SitesSimulation {
    sites: [SimSite; 2],
    clients: Host,
    log: Arc<Mutex<SitesLog>>,
    tick: Duration,
    trace: Vec<String>,
}

pub fn run(options: &Options) -> Run {
    let plan = SitesPlan::draw(options.seed);
    let mut simulation = SitesSimulation {
        sites: SimSide::BOTH.map(|side| SimSite::new(options, &plan, side)),
        clients: Host::default(),
        log: Arc::default(),
        tick: Duration::from_millis(options.scenario.tick_ms()),
        trace: vec![format!("scenario {} seed {}: {plan:?}", options.scenario, options.seed)],
    };
    let violation = simulation.through(options, plan).err();
    if let Some(violation) = &violation {
        simulation.note(format!("VIOLATION: {violation}"));
    }
    Run { figures: simulation.figures(), trace: simulation.trace, violation }
}

impl SitesSimulation {
    fn through(&mut self, options: &Options, plan: SitesPlan) -> Result<(), String> {
        let formed = |simulation: &Self| simulation.sites.iter().all(|site| site.cluster.is_ready());
        self.until("the clusters are formed", PREPARED_WITHIN, formed)?;
        let [east, west] = self.sites.each_ref().map(|site| SiteHandle::connect(&site.cluster));
        let (nets, log) = (self.sites.each_ref().map(|site| site.cluster.net.clone()), self.log.clone());
        self.clients.start(async move {
            let context = SitesContext::new(plan, nets, [east.await, west.await], log);
            match context.plan.is_whole {
                true => WholeSiteOperator::new(context).run().await,
                false => SitesOperator::new(context).run().await,
            }
        });
        self.until("faults begin", PREPARED_WITHIN, |simulation| simulation.phase() > SitesPhase::Preparing)?;
        let end = self.now_ms() + FAULTS_MIN + options.safety.as_millis() as u64 * options.scenario.length();
        while self.now_ms() < end && self.phase() == SitesPhase::Faults {
            for side in SimSide::BOTH {
                if let Some(event) = self.sites[side as usize].disturb() {
                    self.note(format!("{side:?}: {event}"));
                }
            }
            self.step()?;
        }
        self.log.lock().advance(SitesPhase::Calm);
        self.sites.iter_mut().for_each(SimSite::heal);
        self.note("all faults end".to_owned());
        self.until("the script has ended", FINISHED_WITHIN, |simulation| simulation.phase() == SitesPhase::Finished)?;
        let drained = |simulation: &Self| simulation.sites.iter().all(|site| !site.is_draining());
        self.until("the drains have ended", FINISHED_WITHIN, drained)
    }

    fn until(&mut self, what: &str, within: u64, done: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.now_ms() + within;
        while !done(self) {
            if self.now_ms() > deadline {
                let waiting = self.log.lock().waiting.clone();
                return Err(format!("liveness: timed out after {within} ms waiting until {what}: {waiting}"));
            }
            self.step()?;
        }
        self.note(what.to_owned());
        Ok(())
    }

    /// Runs one tick of both sites and of the clients' host.
    fn step(&mut self) -> Result<(), String> {
        for side in SimSide::BOTH {
            if let Some(event) = self.sites[side as usize].tick() {
                self.note(format!("{side:?}: {event}"));
            }
        }
        for site in &mut self.sites {
            site.uploads.check(&site.cluster)?;
            site.status.check(&site.cluster)?;
        }
        self.clients.step(self.tick);
        let (actions, events, violation) = {
            let mut log = self.log.lock();
            (std::mem::take(&mut log.actions), std::mem::take(&mut log.events), log.violation.take())
        };
        events.into_iter().for_each(|event| self.note(event));
        actions.into_iter().for_each(|action| action(&mut self.sites));
        violation.map_or(Ok(()), Err)
    }

    fn figures(&self) -> RunStats {
        let log = self.log.lock();
        let mut figures = RunStats {
            simulated_ms: self.now_ms(),
            operations: log.operations,
            acknowledged: log.acknowledged,
            ..RunStats::default()
        };
        let mut stats = log.stats;
        for site in &self.sites {
            figures.faults += site.faults();
            if site.cluster.erasure {
                let (sum, coding) = (figures.coding.get_or_insert_default(), site.uploads.stats());
                sum.blobs += coding.blobs;
                sum.fragments += coding.fragments;
            }
            stats.splits += site.splits();
            stats.drains += u64::from(site.has_drained());
        }
        RunStats { sites: Some(stats), ..figures }
    }

    fn phase(&self) -> SitesPhase {
        self.log.lock().phase
    }

    fn now_ms(&self) -> u64 {
        self.sites[0].cluster.now_ms()
    }

    fn note(&mut self, what: String) {
        self.trace.push(format!("{:>7} {what}", self.now_ms()));
    }
}
