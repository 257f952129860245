//! Decides whether this node is much slower than its peers, and transfers its leaderships while it is.
//!
//! Only the node itself decides, and its heartbeats carry the result. [`window`] has its measurements, [`compare`] sets
//! them against those of its peers, and [`verdict`] turns a series of findings into a state that does not flap. Waits
//! alone cannot tell a slow device from a busy one, so [`disk_test`] and [`link_test`] give a peer the same work.

mod compare;
mod cpu_limit;
pub mod disk_test;
mod link;
pub mod link_test;
mod verdict;
mod window;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_cluster::shortage::{SLOWDOWN, is_short_of, wait_ms};
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::error::CallError;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::NodeId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::pressure::Resource;
use holdfast_wire::seam::scheduler::Scheduler;
use holdfast_wire::seam::split_disk;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::compare::{Finding, waits_of};
use self::verdict::Verdict;
use self::window::{Round, Window};
use super::leader_transfer::{LeaderCandidate, LeadershipHandoff, candidates};
use crate::file::exhaustion;
use crate::group::RaftGroup;
use crate::member::{Member, NodeHealth};
use crate::protocol::{DISK_TEST, DiskTest};
use crate::report::Reporter;

pub(crate) use link::LinkMonitor;

const INTERVAL: Duration = Duration::from_secs(1);
/// The delay before a failed leadership transfer is retried.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// A peer's measurements count for this long, because the heartbeats of an overloaded one can be late.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(5);

/// Judges the disks and the CPU, and acts on any verdict.
pub(crate) struct SlowNodeMonitor {
    reporter: Arc<Reporter>,
    /// Counts the leaderships that were transferred because of a disk.
    transfers: Arc<AtomicU64>,
    scheduler: Scheduler,
    window: Window,
    sampled_at: Instant,
    verdicts: BTreeMap<Resource, Verdict>,
    /// For each slow disk resource, the test that shows its recovery.
    recovery_tests: BTreeMap<Resource, DiskTest>,
    handoff: LeadershipHandoff,
}

impl Worker for SlowNodeMonitor {
    const NAME: &'static str = "slow-disk";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let task_wait = time_task(&self.scheduler).await;
        let used_cpu_millis = self.sample(task_wait);
        let peers = recent_peers(&self.reporter.member);
        self.judge_cpu(used_cpu_millis, &peers);
        // Work that waits for a descriptor or for memory lengthens the queues of a healthy disk.
        if exhaustion::reason().is_none() {
            for resource in [Resource::DiskWrites, Resource::DiskReads] {
                self.judge_disks(resource, &peers).await;
            }
        }

        let reporter = &*self.reporter;
        for (resource, verdict) in &self.verdicts {
            publish(&reporter.health, *resource, verdict, activity);
        }
        if let Some(resource) = reporter.health.slow_resource() {
            let moved = self.handoff.try_all(&reporter.member, |group| successor(reporter, resource, group)).await;
            if matches!(resource, Resource::DiskWrites | Resource::DiskReads) {
                self.transfers.fetch_add(moved, Ordering::Relaxed);
            }
        }
        Next::Interval
    }
}

impl SlowNodeMonitor {
    pub fn new(reporter: Arc<Reporter>, transfers: Arc<AtomicU64>, scheduler: Scheduler) -> Self {
        Self {
            reporter,
            transfers,
            scheduler,
            window: Window::default(),
            sampled_at: Instant::now(),
            verdicts: BTreeMap::new(),
            recovery_tests: BTreeMap::new(),
            handoff: LeadershipHandoff::new("this node is slow", RETRY_DELAY),
        }
    }

    /// Adds a round to the window. Returns the processor time that this process uses, in thousandths of a core.
    fn sample(&mut self, task_wait: Duration) -> u32 {
        let reporter = &*self.reporter;
        let now = Instant::now();
        let view = reporter.member.view();
        let heard = view.node(reporter.member.id()).and_then(|node| node.heard.as_ref());
        let load = heard.map(|heard| heard.heartbeat.load).unwrap_or_default();

        let mut round = Round {
            duration: now - self.sampled_at,
            disks: reporter.watchdog.take_samples(),
            cpu_wait: reporter.watchdog.cpu_wait(),
            task_wait,
        };
        round.add_queues(reporter.blobs.backlog(), Duration::from_micros(load.read_us.into()));
        self.window.push(round);
        self.sampled_at = now;

        let cpu_limit_millis = cpu_limit::quota_millis(&*reporter.files).unwrap_or(u32::MAX);
        reporter.health.edit_waits(|waits| {
            self.window.report(waits);
            waits.cpu_limit_millis = cpu_limit_millis.min(reporter.settings.cpu_millis);
        });
        tracing::debug!(waits = ?reporter.health.waits(), load.cpu_millis, "measured this node's waits");
        load.cpu_millis
    }

    /// The nodes of one machine share its processors, so they count as one.
    fn judge_cpu(&mut self, used_millis: u32, peers: &[Arc<Heartbeat>]) {
        let own_address = &self.reporter.member.info().address;
        let (siblings, others): (Vec<_>, Vec<_>) =
            peers.iter().partition(|peer| share_machine(own_address, &peer.node.address));
        let used_millis = siblings.iter().fold(used_millis, |sum, peer| sum.saturating_add(peer.load.cpu_millis));
        let others: Vec<_> = others.iter().filter_map(|peer| Some(peer.load.pressure?.waits)).collect();

        let now = Instant::now();
        let own = self.reporter.health.waits();
        let verdict = self.verdicts.entry(Resource::Cpu).or_default();
        verdict.observe(compare::cpu(self.window.latest_cpu_ms(), used_millis, &others), now);
        if verdict.needs_confirmation(now) {
            verdict.confirm(true, now);
        } else if verdict.needs_recovery_test(now) {
            verdict.record_recovery_test(!compare::has_small_quota(&own, &others), now);
        }
    }

    async fn judge_disks(&mut self, resource: Resource, peers: &[Arc<Heartbeat>]) {
        let reporter = &*self.reporter;
        let Some(own) = self.window.slowest_disk(resource) else { return };
        let peers: Vec<_> = peers.iter().map(|peer| (peer.node.id, own.counterpart(&waits_of(&peer.load)))).collect();
        let loads: Vec<_> = peers.iter().map(|(_, load)| *load).collect();
        let finding = compare::disk(&own, &loads);

        let is_alive = |node: NodeId| reporter.member.peer(node).is_some();
        let live = peers.iter().filter(|(node, _)| is_alive(*node));
        let fastest = live.min_by_key(|(_, load)| (!own.is_outpaced_by(load), load.wait_ms)).map(|(node, _)| *node);

        let now = Instant::now();
        let verdict = self.verdicts.entry(resource).or_default();
        verdict.observe(finding, now);
        if own.is_stalled && matches!(finding, Finding::Slower(_)) && verdict.slow_wait_ms().is_none() {
            verdict.confirm(true, now);
            self.recovery_tests.insert(resource, own.test);
        } else if verdict.needs_confirmation(now) {
            let is_confirmed = peer_passes(&reporter.member, fastest, own.test).await;
            verdict.confirm(is_confirmed, Instant::now());
            self.recovery_tests.insert(resource, own.test);
        } else if verdict.needs_recovery_test(now) {
            let test = self.recovery_tests.get(&resource).copied().unwrap_or(own.test);
            let has_recovered =
                disk_test::run(reporter, test).await || !peer_passes(&reporter.member, fastest, test).await;
            verdict.record_recovery_test(has_recovered, Instant::now());
        }
    }
}

/// How long a task that transfers a body waits for its turn, up to a quarter of a round.
async fn time_task(scheduler: &Scheduler) -> Duration {
    let began = Instant::now();
    let task = AbortOnDropHandle::new(tokio::spawn(scheduler.heavy(std::future::ready(()))));
    let _ = timeout(INTERVAL / 4, task).await;
    began.elapsed()
}

async fn peer_passes(member: &Member, peer: Option<NodeId>, test: DiskTest) -> bool {
    holdfast_wire::needed_for_protocol!(5);
    let Some(peer) = peer else { return false };
    let result = member.call(peer, DISK_TEST, &test, disk_test::TIMEOUT).await;
    tracing::debug!(%peer, ?test, ?result, "tested the disk of a peer");
    // An older release does not know the path, so its measurements have to suffice.
    matches!(result, Ok(true) | Err(CallError::OlderPeer { .. }))
}

fn recent_peers(member: &Member) -> Vec<Arc<Heartbeat>> {
    let view = member.view();
    view.peers()
        .filter(|heard| heard.silence(Instant::now()) <= HEARTBEAT_AGE_MAX)
        .map(|heard| heard.heartbeat.clone())
        .collect()
}

/// Whether two peer addresses are those of disks of one machine.
fn share_machine(one: &str, other: &str) -> bool {
    split_disk(one).0 == split_disk(other).0
}

/// Passes a verdict on to the heartbeats, and logs a change.
fn publish(health: &NodeHealth, resource: Resource, verdict: &Verdict, activity: &Activity) {
    let wait_ms = verdict.slow_wait_ms().filter(|_| !PlantedBug::SlowNodeUnnoticed.is_planted());
    if !health.set_slow(resource, wait_ms) {
        return;
    }
    if let Some(wait_ms) = wait_ms {
        tracing::warn!(?resource, wait_ms, "this node is much slower than its peers; transferring its leaderships");
        activity.failed(format_args!("this node is slow: it waits {wait_ms} ms ({resource:?})"));
    } else {
        tracing::info!(?resource, "this node is no longer slow");
    }
}

/// A voter that is better off than this node. Two slow nodes would pass a leadership back and forth, so a slow one
/// takes over only from a stalled disk.
fn successor(reporter: &Reporter, resource: Resource, group: &RaftGroup) -> Option<NodeId> {
    let own_wait_ms = wait_ms(&reporter.health.waits(), resource);
    let is_slow = |voter: &LeaderCandidate| voter.load.pressure.is_some_and(|pressure| pressure.slow.is_some());

    let mut voters = candidates(&reporter.member, &reporter.blobs, group);
    voters.retain(|voter| {
        let waits = waits_of(&voter.load);
        !is_short_of(&waits, resource) || wait_ms(&waits, resource) <= own_wait_ms / SLOWDOWN
    });
    if reporter.watchdog.stall().is_none() || !voters.iter().all(is_slow) {
        voters.retain(|voter| !is_slow(voter));
    }

    // The group's number spreads the leaderships over the voters.
    let index = (group.id().0 as usize).checked_rem(voters.len())?;
    Some(voters[index].node)
}
