//! An operator drawn from the seed. It runs the product's own logic of `holdfast cluster` and `holdfast backup`,
//! several commands at once, and destroys a disk in the tick after a command has allowed that.
//!
//! Each job is a task on the clients' host. What it does to machines it hands to the simulation, which does it between
//! two ticks.

mod decay;
mod nodes;
mod recode;
mod shards;
mod uploads;
mod volumes;
mod windows;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use holdfast::cluster::Cluster as Admin;
use holdfast_wire::id::NodeId;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::sleep;

pub(super) use self::recode::RecodeAct;
use super::archive::Archive;
use super::cluster::{Cluster, RunState};
use super::custody::{CopyRequirement, Custody};
use super::faults::Event;
use super::run::Options;
use super::scenario::Scenario;
use crate::rng::Rng;

/// The polling interval of a waiting command.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A task of the operator.
#[derive(Clone, Copy, Debug)]
enum Job {
    /// Add up to three nodes.
    Grow,
    /// Drain or remove up to three nodes at once.
    Shrink,
    /// Add as many nodes as there are, and decommission the old ones.
    Turnover,
    /// Drain a node, and cancel the drain.
    Reconsider,
    Split,
    Backup,
    /// Start a node with an empty volume.
    SwapVolume,
    /// Turn erasure coding off and on again.
    ToggleErasure,
}

/// The first job of a scenario, and those that later ones are drawn from.
fn jobs(scenario: Scenario) -> (Job, &'static [Job]) {
    use Job::{Backup, Grow, Reconsider, Shrink, Split, SwapVolume, ToggleErasure, Turnover};
    match scenario {
        Scenario::Turnover => (Turnover, &[Split]),
        Scenario::Volumes => (SwapVolume, &[SwapVolume, SwapVolume, Grow, Split, Shrink]),
        Scenario::Decay => (Shrink, &[Grow, Shrink, Shrink, Reconsider, Split, Backup, ToggleErasure]),
        Scenario::Surge => (Shrink, &[Grow, Shrink, Reconsider]),
        Scenario::Absence => (Split, &[Split]),
        _ => (Grow, &[Grow, Shrink, Shrink, Shrink, Reconsider, Reconsider, Split, Split, Backup, SwapVolume]),
    }
}

/// The state that a job may read and change between two ticks.
struct ClusterAccess<'a> {
    cluster: &'a mut Cluster,
    custody: &'a Custody,
    roster: &'a mut Roster,
    /// Whether no fault is active.
    calm: bool,
}

/// The state that jobs use to coordinate.
#[derive(Default)]
struct Roster {
    /// Machines that a job has claimed. No other job touches them.
    claimed: BTreeSet<usize>,
    /// Whether a node runs without its volume, and has not been replaced.
    swapping: bool,
    /// Whether no random fault may begin: an empty node could not tell that a cluster exists if the members fell
    /// silent, or a job is aiming faults of its own.
    needs_calm: bool,
}

impl ClusterAccess<'_> {
    /// Returns the nodes that have joined and that no job has claimed.
    fn staying(&self) -> Vec<(usize, NodeId)> {
        let free = self.cluster.enabled_machines().filter(|at| !self.roster.claimed.contains(at));
        free.filter_map(|at| Some((at, self.cluster.machines[at].id?))).collect()
    }

    /// Machines that are not retired.
    fn size(&self) -> usize {
        self.cluster.machines.iter().filter(|machine| machine.run_state != RunState::Retired).count()
    }

    /// Whether a disk is missing that groups may still count on.
    fn lacks_a_disk(&self) -> bool {
        self.roster.swapping || self.custody.voter_sets().flatten().any(|voter| self.cluster.lost.contains_key(voter))
    }
}

type Action = Box<dyn FnOnce(&mut ClusterAccess<'_>) + Send>;

/// The state shared between the jobs and the simulation.
#[derive(Default)]
struct Shared {
    actions: Vec<Action>,
    events: Vec<Event>,
    /// The reason why each subject is waiting, for the report of a stalled run.
    waits: BTreeMap<String, String>,
    violation: Option<String>,
    done: bool,
}

/// The context that all jobs use.
#[derive(Clone)]
struct JobContext {
    admin: Admin,
    archive: Archive,
    /// Whether the run uses erasure coding.
    erasure: bool,
    shared: Arc<Mutex<Shared>>,
}

impl JobContext {
    /// Has `action` run before the next tick.
    async fn with_cluster<T: Send + 'static>(
        &self,
        action: impl FnOnce(&mut ClusterAccess<'_>) -> T + Send + 'static,
    ) -> T {
        let (done, result) = oneshot::channel();
        self.shared.lock().actions.push(Box::new(move |site| drop(done.send(action(site)))));
        result.await.expect("the simulation runs every action")
    }

    fn note(&self, event: Event) {
        self.shared.lock().events.push(format!("operator: {event}"));
    }

    /// Records what `subject` waits for, and sleeps until the next poll.
    async fn wait(&self, subject: &str, reason: impl ToString) {
        self.shared.lock().waits.insert(subject.to_owned(), reason.to_string());
        sleep(POLL_INTERVAL).await;
    }

    /// Records that `subject` waits no longer.
    fn conclude(&self, subject: &str, outcome: &str) {
        self.shared.lock().waits.remove(subject);
        self.note(format!("{subject}: {outcome}"));
    }

    fn begin(&self, job: Job, mut rng: Rng) -> BoxFuture<'_, ()> {
        let outcome = async move {
            match job {
                Job::Grow => self.grow(1 + rng.below(3) as usize).await,
                Job::Shrink => self.shrink(1 + rng.below(3) as usize, rng).await,
                Job::Turnover => self.turn_over(rng).await,
                Job::Reconsider => self.reconsider(rng).await,
                Job::Split => self.split(rng).await,
                Job::ToggleErasure => return self.toggle_erasure(rng).await,
                Job::Backup => return self.back_up().await,
                Job::SwapVolume => return self.swap_volume(rng).await,
            }
            Ok(())
        };
        outcome.map(|outcome| self.shared.lock().report(outcome)).boxed()
    }

    /// Runs the scenario's jobs, then waits for all replica moves to finish.
    async fn work(self, options: Options, span: Duration) {
        if options.scenario == Scenario::Recode {
            let outcome = self.recode(options.seed).await;
            self.shared.lock().report(outcome);
        } else if options.scenario == Scenario::Zones {
            let outcome = self.rearrange(options.seed).await;
            self.shared.lock().report(outcome);
        } else if options.scenario == Scenario::Decay {
            futures::join!(self.decay(options.seed, span), self.draw_jobs(options, span));
            self.await_moves().await;
            self.scrub().await;
        } else if options.scenario == Scenario::Surge {
            futures::join!(self.keep_backing_up(span), self.draw_jobs(options, span));
        } else {
            self.draw_jobs(options, span).await;
        }
        self.await_moves().await;
        self.shared.lock().done = true;
    }

    /// Starts jobs for `span`, and waits for them.
    async fn draw_jobs(&self, options: Options, span: Duration) {
        let mut rng = Rng::new(options.seed ^ 0x6f70_6572_6174_6f72);
        let (mut job, later) = jobs(options.scenario);
        let (mut after, mut running) = (Duration::from_millis(rng.below(500)), Vec::new());
        // Each split costs CPU time for the rest of the run.
        let mut splits_left = 3;
        while after < span {
            let skipped = match job {
                Job::Split => splits_left == 0,
                // With older leaders a lost disk may have had the last copy.
                Job::SwapVolume => options.demand == CopyRequirement::LastCopy,
                _ => false,
            };
            if !skipped {
                splits_left -= u32::from(matches!(job, Job::Split));
                let begun = self.begin(job, Rng::new(rng.next_u64()));
                running.push(sleep(after).then(|()| begun));
            }
            (job, after) = (*rng.pick(later), after + Duration::from_millis(100 + rng.below(2500)));
        }
        running.into_iter().collect::<futures::stream::FuturesUnordered<_>>().collect::<()>().await;
    }

    /// Waits until every group has the voters that the map gives it.
    async fn await_moves(&self) {
        loop {
            let places = self.admin.view().map(|view| view.layout.map.groups.clone()).unwrap_or_default();
            let moving = self.with_cluster(move |site| {
                let wanted = places.iter().map(|place| (place.group, place.voters.iter().copied().collect()));
                let mut wanted = wanted.collect::<BTreeMap<_, BTreeSet<_>>>();
                let moving = site.custody.groups.iter().filter_map(|(group, shard)| {
                    let wanted = wanted.remove(group).unwrap_or_default();
                    let text = format!("group {group} from {:?} to {wanted:?}", shard.voters);
                    (shard.voters != [wanted]).then_some(text)
                });
                moving.collect::<Vec<_>>()
            });
            match &moving.await[..] {
                [] => return self.conclude("moves", "ended"),
                moving => self.wait("moves", moving.join(", ")).await,
            }
        }
    }
}

impl Shared {
    fn report(&mut self, outcome: Result<(), String>) {
        self.violation = self.violation.take().or(outcome.err());
    }
}

/// The operator, as the simulation sees it.
pub struct Operator {
    shared: Arc<Mutex<Shared>>,
    roster: Roster,
}

impl Operator {
    /// Starts an operator who begins jobs until `end_ms`.
    pub(super) fn start(options: &Options, cluster: &Cluster, admin: Admin, archive: Archive, end_ms: u64) -> Self {
        let context = JobContext { admin, archive, erasure: cluster.erasure, shared: Arc::default() };
        let shared = context.shared.clone();
        cluster.clients.spawn(context.work(options.clone(), Duration::from_millis(end_ms - cluster.now_ms())));
        Self { shared, roster: Roster::default() }
    }

    /// Runs the jobs' queued actions, and returns their events or a job's failure. `calm` means that no fault is
    /// active.
    pub fn act(&mut self, cluster: &mut Cluster, custody: &Custody, calm: bool) -> Result<Vec<Event>, String> {
        let actions = std::mem::take(&mut self.shared.lock().actions);
        let mut site = ClusterAccess { cluster, custody, roster: &mut self.roster, calm };
        actions.into_iter().for_each(|action| action(&mut site));
        let mut shared = self.shared.lock();
        shared.violation.take().map_or_else(|| Ok(std::mem::take(&mut shared.events)), Err)
    }

    /// Whether no fault may begin now.
    pub fn needs_calm(&self) -> bool {
        self.roster.needs_calm
    }

    /// Whether all jobs and all moves have ended.
    pub fn is_done(&self) -> bool {
        self.shared.lock().done
    }

    /// What the jobs wait for.
    pub fn pending(&self) -> Vec<String> {
        self.shared.lock().waits.iter().map(|(subject, reason)| format!("{subject}: {reason}")).collect()
    }
}
