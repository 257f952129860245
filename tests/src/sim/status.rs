//! Checks the invariant *honest status*: what `cluster status` says about blobs agrees with the files on the disks.
//!
//! The nodes take turns at computing the status from their own heartbeats, which sends no message. A status is older
//! than the disks, so most claims may be false for a while. The claim that a blob is lost may never be.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast::cluster::status::{ClusterStatus, MemberView, RaftGroupView};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::cluster::{Cluster, DISK_HUNG_MS, Machine};
use super::coding::rules::rebuilds;
use super::custody::Custody;
use super::plan::Kind;

/// The interval between two checks, in milliseconds.
const INTERVAL_MS: u64 = 1000;
/// How long a claim about a missing file may be out of date.
const STALE_MS: u64 = 5000;
/// How long a blob may still be called unreachable. The next attempt may run into timeouts.
const RETRIED_MS: u64 = 20_000;

/// Compares the status of one cluster with its disks.
#[derive(Default)]
pub struct StatusChecker {
    due_ms: u64,
    computed: Arc<Mutex<Option<ClusterStatus>>>,
    /// The claims that the last check has found false, and since when they are.
    false_since: BTreeMap<String, u64>,
}

impl StatusChecker {
    /// Call it after every tick.
    pub fn check(&mut self, cluster: &Cluster, custody: &Custody) -> Result<(), String> {
        let now = cluster.now_ms();
        if now >= self.due_ms {
            self.due_ms = now + INTERVAL_MS;
            self.request(cluster);
        }
        let Some(status) = self.computed.lock().take() else { return Ok(()) };
        let mut claims = false_tolerance(cluster, custody, &status);
        for group in &status.groups {
            let is_current = |member: &&MemberView| {
                status.serves(group, member.node)
                    && (group.voters.contains(&member.node) || group.arriving.contains(&member.node))
            };
            for member in group.members.iter().filter(is_current) {
                let name = |(claim, ms)| (format!("in group {}, node {} {claim}", group.id, member.node), ms);
                claims.extend(false_claims(cluster, &status, group, member).into_iter().map(name));
            }
        }

        let earlier = std::mem::take(&mut self.false_since);
        for (claim, tolerated_ms) in claims {
            let since = earlier.get(&claim).copied().unwrap_or(now);
            if now - since >= tolerated_ms {
                return Err(format!("honest status: {claim}; it says {:?} {:?}", status.problems, status.doing));
            }
            self.false_since.insert(claim, since);
        }
        Ok(())
    }

    /// The ages of heartbeats can only be read in the runtime of their receiver.
    fn request(&self, cluster: &Cluster) {
        let running = cluster.machines.iter().filter(|machine| !machine.host.is_paused);
        let running: Vec<&Machine> = running.filter(|machine| machine.node.lock().is_some()).collect();
        let turn = (cluster.now_ms() / INTERVAL_MS) as usize;
        let Some(machine) = running.get(turn % running.len().max(1)) else { return };
        let Some(membership) = machine.node.lock().as_ref().map(|node| node.membership().clone()) else { return };
        let computed = self.computed.clone();
        machine.host.spawn(async move {
            *computed.lock() = membership.view().report(Instant::now()).map(|view| ClusterStatus::of(&view));
        });
    }
}

/// The groups that would not survive as many more failures as the status claims.
fn false_tolerance(cluster: &Cluster, custody: &Custody, status: &ClusterStatus) -> Vec<(String, u64)> {
    let Some(claimed) = status.tolerance.map(|tolerance| tolerance.nodes).filter(|nodes| *nodes > 0) else {
        return Vec::new();
    };
    let outage = |voter: &NodeId| match cluster.machine_of(*voter).map(|at| &cluster.machines[at]) {
        Some(machine) if machine.host.runs() && !machine.disk.hangs() => None,
        Some(machine) => Some((voter.0, machine.lives, machine.device.hung_ms)),
        None => Some((voter.0, 0, 0)),
    };

    let mut claims = Vec::new();
    for (group, shard) in &custody.groups {
        for voters in &shard.voters {
            let outages: Vec<_> = voters.iter().filter_map(outage).collect();
            if 2 * (outages.len() + claimed) >= voters.len() {
                let claim = format!("{claimed} nodes may fail, but of {voters:?} in group {group}, {outages:?} have");
                claims.push((claim, STALE_MS));
            }
        }
    }
    claims
}

/// What the status wrongly says about one member, each with the time for which that is tolerated.
fn false_claims(
    cluster: &Cluster,
    status: &ClusterStatus,
    view: &RaftGroupView,
    member: &MemberView,
) -> Vec<(String, u64)> {
    let machine_of = |node: u64| cluster.machine_of(NodeId(node)).map(|at| &cluster.machines[at]);
    let (group, Some(machine)) = (GroupId(view.id), machine_of(member.node)) else { return Vec::new() };
    let Some(rows) = machine.node.lock().as_ref().and_then(|node| node.named_blobs(group).ok()) else {
        return Vec::new();
    };
    let blobs = || rows.iter().map(|(blob, _)| *blob);
    let rebuilt_by = |blob: BlobId, only_live: bool| {
        let nodes = status.nodes.iter().filter(|node| node.alive || !only_live);
        rebuilds(nodes.filter_map(|node| machine_of(node.id)).flat_map(|it| it.intact_files(group, blob)))
    };
    let mut claims = Vec::new();
    let is_heard = status.nodes.iter().any(|node| node.id == member.node && node.heartbeat_age_ms < Some(500));
    if machine.disk.hangs() && !machine.host.is_paused && is_heard {
        let claim = format!("is said to serve, but its disk has hung since {} ms", machine.device.hung_ms);
        // The time of the first probe and of a heartbeat comes on top of the limit. A probe reads only after its sync.
        claims.push((claim, if cluster.plan.has(Kind::Stall) { 3 * DISK_HUNG_MS } else { 3 * DISK_HUNG_MS / 2 }));
    }
    if member.lost_blobs > 0 && blobs().all(|blob| rebuilt_by(blob, false)) {
        claims.push(("is said to lack a lost blob, but the disks rebuild every blob".to_owned(), 0));
    }
    if member.unreachable_blobs > 0 && blobs().all(|blob| rebuilt_by(blob, true)) {
        let claim = "is said to lack an unreachable blob, but the live nodes rebuild every blob";
        claims.push((claim.to_owned(), RETRIED_MS));
    }
    // For five seconds after its start, a node waits for removed nodes before it calls a blob lost.
    let has_waited = cluster.now_ms() >= machine.started_ms + 5000 || status.nodes.iter().any(|it| !it.alive);
    let can_know = view.leader.is_some() && status.has_majority(view) && has_waited;
    // The node cannot know of a file that has vanished until it looks for it.
    for blob in blobs().filter(|blob| !machine.has_file(group, *blob) && !cluster.decayed.contains(blob)) {
        if member.missing_blobs == 0 {
            claims.push((format!("is said to lack nothing, but has no file of blob {blob}"), STALE_MS));
        } else if member.fetching_blobs() == member.missing_blobs && can_know && !rebuilt_by(blob, true) {
            claims.push((format!("is said to be fetching blob {blob}, which the live nodes cannot rebuild"), STALE_MS));
        }
    }
    claims
}
