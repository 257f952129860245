//! [`Kind::Sites`]: a bucket and its standby, in two clusters.
//!
//! ```text
//! writer ─▶ primary ═▶ relay ═▶ standby        operator ─▶ start, switch, failover, recovery
//!    │         ╰──── observer ────╯
//!    ╰──▶ model ◀───────╯
//! ```
//!
//! Each site is a whole [`Simulation`] with its own network, faults and checkers. Only the [`relay`]s connect the two.
//! They run on one host together with the bucket's clients and the [`operator`], so that the [`model`] sees everything
//! in one order. [`Kind::WholeSite`] pairs the [`whole`] sites instead, with their users and keys.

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

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use self::context::{SiteHandle, SitesContext, SitesLog, SitesPhase};
use self::operator::SitesOperator;
use self::plan::{SimSide, SitesPlan};
use self::whole::WholeSiteOperator;
use super::host::Host;
use super::meetings::Meetings;
use super::plan::{Kind, Plan, Setting};
use super::run::{FORMED_WITHIN, Simulation};

/// After the last fault the script must end within this long, in milliseconds. Each of its acts may wait for a lease to
/// expire, and for a probe of the other site.
const FINISHED_WITHIN: u64 = 240_000;
/// The words that make the plan of the second site from that of the first, whose leaps it follows.
const WEST: &str =
    "no-@buckets no-leap no-backup no-restore no-grow no-turnover no-probes clients=0 replicas=3 shards=1";

/// The second site, and the host of the clients that use both.
pub(super) struct Partner {
    west: Simulation,
    clients: Host,
    log: Arc<Mutex<SitesLog>>,
    meetings: Meetings,
}

impl Partner {
    pub fn new(east: &Plan, meetings: Meetings) -> Self {
        // The seed also determines the cluster's ID.
        let seed = east.rng("west").next_u64() >> 16;
        let plan = east.with(&format!("{WEST} seed={seed} nodes={}", east[Setting::PartnerNodes]));
        let west = Simulation::new(&plan.expect("the words are valid"), Meetings::default());
        Self { west, clients: Host::default(), log: Arc::default(), meetings }
    }

    /// Pairs the sites, if `east` has a partner, and lets the faults of the second one begin.
    pub fn begin(east: &mut Simulation) -> Result<(), String> {
        let Some(mut partner) = east.partner.take() else { return Ok(()) };
        partner.west.prepare()?;
        while east.cluster.now_ms() < partner.west.cluster.now_ms() {
            east.tick()?;
        }

        let plan = SitesPlan::draw(&east.cluster.plan);
        let clusters = [&east.cluster, &partner.west.cluster];
        let [first, second] = clusters.map(SiteHandle::connect);
        let (nets, log) = (clusters.map(|cluster| cluster.net.clone()), partner.log.clone());
        partner.clients.start(async {});
        partner.clients.spawn_local(async move {
            let context = SitesContext::new(plan, nets, [first.await, second.await], log);
            match context.plan.is_whole {
                true => WholeSiteOperator::new(context).run().await,
                false => SitesOperator::new(context).run().await,
            }
        });

        let log = partner.log.clone();
        east.partner = Some(partner);
        east.until("the sites are prepared", FORMED_WITHIN, |_| log.lock().phase > SitesPhase::Preparing)?;
        east.partner.iter_mut().for_each(|partner| partner.west.disturb(true));
        Ok(())
    }

    /// Whether the script has come to its last step.
    pub fn wants_calm(&self) -> bool {
        self.log.lock().phase > SitesPhase::Faults
    }

    pub fn calm_down(east: &mut Simulation) {
        if let Some(partner) = &mut east.partner {
            partner.log.lock().advance(SitesPhase::Calm);
            partner.west.disturb(false);
        }
    }

    /// Waits for the end of the script, and then runs the final checks of the second site.
    pub fn finish(east: &mut Simulation) -> Result<(), String> {
        let Some(log) = east.partner.as_ref().map(|partner| partner.log.clone()) else { return Ok(()) };
        east.until("the script has ended", FINISHED_WITHIN, |_| log.lock().phase == SitesPhase::Finished)?;

        let mut west = east.partner.take().expect("it was just there").west;
        let checked = west.recover().and_then(|()| west.agreement()).and_then(|()| west.sound());
        east.trace.extend(west.trace.drain(..).map(|line| format!("{line} (West)")));

        let log = log.lock();
        east.figures.faults += west.adversary.installed;
        east.figures.operations += log.operations;
        east.figures.acknowledged += log.acknowledged;
        east.figures.sites = Some(log.stats);
        checked.map_err(|violation| format!("{violation} (West)"))
    }

    /// Runs one tick of the second site and of the clients' host.
    pub fn step(&mut self, east: &mut Simulation) -> Result<(), String> {
        if let leap_ms @ 1.. = east.cluster.leapt_ms - self.west.cluster.leapt_ms {
            self.west.cluster.leap(leap_ms, true);
            self.clients.suspend(Duration::from_millis(leap_ms));
        }
        let ticked = self.west.tick();
        east.trace.extend(self.west.trace.drain(..).map(|line| format!("{line} (West)")));
        ticked.map_err(|violation| format!("{violation} (West)"))?;

        let acknowledged = self.log.lock().acknowledged;
        self.clients.step(Duration::from_millis(east.cluster.plan[Setting::TickMs]));
        let mut log = self.log.lock();
        if log.acknowledged > acknowledged {
            self.meetings.record(Kind::Sites);
        }
        log.events.drain(..).for_each(|event| east.note(event));
        let (actions, violation) = (std::mem::take(&mut log.actions), log.violation.take());
        drop(log);

        for (side, action) in actions {
            action(if side == SimSide::East { east } else { &mut self.west });
        }
        violation.map_or(Ok(()), Err)
    }

    pub fn complaints(&self) -> Vec<String> {
        let west = self.west.complaints().into_iter().map(|complaint| format!("West: {complaint}"));
        west.chain([self.log.lock().waiting.clone()]).collect()
    }
}
