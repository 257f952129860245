//! Compares this node's waits for its disks and CPU with those of its peers. Pure.
//!
//! A peer that waits about as long counts against a verdict. One that waits much less counts for it only if it could
//! also carry this node's load, and otherwise does not count.

use holdfast_cluster::shortage::{SLOWDOWN, calls_of, limit_ms};
use holdfast_wire::heartbeat::Load;
use holdfast_wire::pressure::{CallLoad, DiskCalls, Resource, Waits};

use crate::protocol::DiskTest;

/// A smaller difference in [`CallLoad::work`] is that of a few probes.
const WORK_TOLERANCE: u32 = 32;
/// A peer could carry this node's load if it may use this many times the processor time that this node gets.
const CPU_HEADROOM: u32 = 3;

/// The result of one comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// This node waits much longer than its peers: this many milliseconds.
    Slower(u32),
    Normal,
    /// Nothing was measured.
    Unknown,
}

/// The reads or the writes of one of this node's disks.
pub struct OwnDisk {
    pub resource: Resource,
    pub has_blobs: bool,
    /// The wait in the latest round, if that had a call.
    pub wait_ms: Option<u32>,
    /// Shorter waits are normal.
    pub limit_ms: u32,
    /// Whether a write has been pending for some seconds, which no load explains.
    pub is_stalled: bool,
    pub recent: CallLoad,
    /// The work over the period that peers report.
    pub work: u32,
    pub test: DiskTest,
}

impl OwnDisk {
    /// The same calls on the peer's disk with the same job.
    pub fn counterpart(&self, peer: &Waits) -> CallLoad {
        calls_of(peer.blob_disk.filter(|_| self.has_blobs).unwrap_or(peer.data_disk), self.resource)
    }

    /// Whether the peer does about as much work in far less time. Its waits would not show that, because among equally
    /// busy disks, the whole queue forms at the slowest one.
    pub fn is_outpaced_by(&self, peer: &CallLoad) -> bool {
        let does_as_much = peer.work > 0 && peer.work.saturating_add(WORK_TOLERANCE) >= self.work / 4 * 3;
        let own_cost = u64::from(self.recent.busy_ms) * u64::from(peer.work);
        let peer_cost = u64::from(peer.busy_ms) * u64::from(self.recent.work);
        does_as_much && own_cost / u64::from(SLOWDOWN) >= peer_cost
    }
}

pub fn disk(own: &OwnDisk, peers: &[CallLoad]) -> Finding {
    let Some(wait_ms) = own.wait_ms else { return Finding::Unknown };
    let peers = peers.iter().map(|peer| (peer.wait_ms, own.is_stalled || own.is_outpaced_by(peer)));
    vote(wait_ms, own.limit_ms, peers)
}

/// `used_millis` is the processor time that this node gets, in thousandths of a core.
pub fn cpu(wait_ms: u32, used_millis: u32, peers: &[Waits]) -> Finding {
    let peers = peers.iter().map(|peer| (peer.cpu_ms, peer.cpu_limit_millis / CPU_HEADROOM >= used_millis));
    vote(wait_ms, limit_ms(Resource::Cpu, 0), peers)
}

/// Whether this node has less than a core, and most peers have far more. Its waits would return with its load.
pub fn has_small_quota(own: &Waits, peers: &[Waits]) -> bool {
    let larger = peers.iter().filter(|peer| peer.cpu_limit_millis / CPU_HEADROOM >= own.cpu_limit_millis);
    (1..1000).contains(&own.cpu_limit_millis) && larger.count() > peers.len() / 2
}

/// Takes each peer's wait, and whether it could carry this node's load.
fn vote(wait_ms: u32, limit_ms: u32, peers: impl Iterator<Item = (u32, bool)>) -> Finding {
    let votes =
        peers.map(|(peer_ms, has_capacity)| if peer_ms > wait_ms / SLOWDOWN { -1 } else { i32::from(has_capacity) });
    if wait_ms >= limit_ms && votes.sum::<i32>() > 0 { Finding::Slower(wait_ms) } else { Finding::Normal }
}

/// A peer's waits. An older release reports only the syncs of its log and its writes of blobs.
pub fn waits_of(load: &Load) -> Waits {
    holdfast_wire::needed_for_protocol!(5);
    if let Some(pressure) = load.pressure {
        return pressure.waits;
    }
    let busy_ms = load.blob_writes.map_or(0, |writes| u32::from(writes.busy_ms));
    // Its work is not known, so it counts only while it has time to spare.
    let work = if busy_ms <= 1000 / SLOWDOWN { u32::MAX } else { 0 };
    let writes = CallLoad { wait_ms: load.sync_us / 1000, busy_ms, work };
    Waits { data_disk: DiskCalls { writes, ..DiskCalls::default() }, ..Waits::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load([wait_ms, busy_ms, work]: [u32; 3]) -> CallLoad {
        CallLoad { wait_ms, busy_ms, work }
    }

    fn own_disk(recent: CallLoad) -> OwnDisk {
        OwnDisk {
            resource: Resource::DiskWrites,
            has_blobs: true,
            wait_ms: Some(recent.wait_ms),
            limit_ms: 100,
            is_stalled: false,
            recent,
            work: recent.work,
            test: DiskTest::of_one_second(Resource::DiskWrites, true, Default::default()),
        }
    }

    #[test]
    fn a_disk_is_slower_only_if_most_peers_with_as_much_work_outpace_it() {
        let slow = [400, 1000, 500];
        let fast = [5, 50, 500];
        let idle = [5, 1, 6];
        let table = [
            ("one of three", slow, vec![fast, fast], true),
            ("a peer is down", slow, vec![fast], true),
            ("two of five", slow, vec![slow, fast, fast, fast], true),
            ("other shards are idle", slow, vec![fast, fast, idle, idle, idle], true),
            ("busy peers do far more", slow, vec![[20, 1000, 9000]; 2], true),
            ("all only run their probes", [400, 130, 12], vec![idle, idle], true),
            ("a single node", slow, vec![], false),
            ("all are overloaded", slow, vec![slow, slow], false),
            ("two of three", slow, vec![slow, fast], false),
            ("the queue forms here", slow, vec![[30, 800, 500]; 2], false),
            ("only this node has work", slow, vec![idle, idle], false),
            ("a hot shard", slow, vec![slow, slow, idle, idle, idle], false),
            ("the wait is short", [90, 1000, 500], vec![fast, fast], false),
        ];
        for (case, own, peers, is_slower) in table {
            let peers: Vec<_> = peers.into_iter().map(load).collect();
            assert_eq!(disk(&own_disk(load(own)), &peers) != Finding::Normal, is_slower, "{case}");
        }
    }

    #[test]
    fn disks_are_compared_with_those_that_have_the_same_job() {
        let calls = |wait_ms| DiskCalls { writes: load([wait_ms, 0, 0]), ..DiskCalls::default() };
        let peer = Waits { data_disk: calls(1), blob_disk: Some(calls(240)), ..Waits::default() };
        let wait_ms = |has_blobs| OwnDisk { has_blobs, ..own_disk(CallLoad::default()) }.counterpart(&peer).wait_ms;
        assert_eq!([wait_ms(false), wait_ms(true)], [1, 240]);
    }

    #[test]
    fn an_older_release_counts_by_its_syncs() {
        let own = own_disk(load([400, 1000, 500]));
        let beside = |sync_us| disk(&own, &[own.counterpart(&waits_of(&Load { sync_us, ..Load::default() }))]);
        assert_eq!([beside(900), beside(250_000)], [Finding::Slower(400), Finding::Normal]);
    }

    #[test]
    fn a_node_lacks_cpu_only_if_its_peers_have_more() {
        let peers = |cpu_ms, cpu_limit_millis| [Waits { cpu_ms, cpu_limit_millis, ..Waits::default() }; 2];
        assert_eq!(cpu(60, 100, &peers(1, 2000)), Finding::Slower(60));
        assert_eq!(cpu(60, 100, &peers(1, 100)), Finding::Normal, "all have the same quota");
        assert_eq!(cpu(60, 1900, &peers(1, 2000)), Finding::Normal, "it has all the clients");
        assert_eq!(cpu(60, 100, &peers(30, 2000)), Finding::Normal, "all share a busy machine");

        assert!(has_small_quota(&peers(0, 100)[0], &peers(0, 2000)));
        assert!(!has_small_quota(&peers(0, 100)[0], &peers(0, 100)));
    }
}
