//! What a status costs in a large cluster. Run with `--nocapture` for the figures.

use holdfast_wire::heartbeat::{AppliedHash, GroupStatus, Heartbeat, NodeInfo, RaftRole};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::placement::GroupPlacement;

use super::tests::healthy;
use super::*;

/// A cluster in which one of the six voters of every group is down. `nodes` must be a multiple of six.
fn cluster(nodes: u64, shards: u32) -> ClusterView {
    let mut view = healthy();
    let (model, shard, stride) = (view.heartbeats[0].0.clone(), view.layout.map.groups[1].clone(), nodes / 6);
    let voters = |id: u32| (0..6).map(|seat| NodeId(u64::from(id) % stride + stride * seat + 1)).collect();
    let place = |id| GroupPlacement { group: GroupId(id), voters: voters(id), ..shard.clone() };
    let node = |id| NodeInfo { id: NodeId(id), name: format!("n{id}"), ..model.node.clone() };
    view.layout.map.groups = (0..=shards).map(place).collect();
    (view.layout.nodes, view.layout.copies) = ((1..=nodes).map(node).collect(), 6);
    let heartbeat = |node: &NodeInfo| {
        let own = || view.layout.map.groups.iter().filter(|place| place.voters.contains(&node.id));
        let status = |place: &GroupPlacement| GroupStatus {
            group: place.group,
            role: if place.voters[0] == node.id { RaftRole::Leader } else { RaftRole::Follower },
            leader: Some(place.voters[0]),
            voters: place.voters.clone(),
            ..model.groups[0].clone()
        };
        let hashes = |group| (1..=5).map(move |index| AppliedHash { group, index, hash: index });
        let (groups, hashes) = (own().map(status).collect(), own().flat_map(|place| hashes(place.group)).collect());
        (
            Heartbeat { node: node.clone(), groups, hashes, ..model.clone() },
            if node.id.0 > 5 * stride { 60_000 } else { 100 },
        )
    };
    view.heartbeats = view.layout.nodes.iter().map(heartbeat).collect();
    view
}

/// The CPU time of this thread in µs. Yielding brings the kernel's count up to date.
fn cpu_us() -> u64 {
    std::thread::yield_now();
    #[expect(clippy::disallowed_methods, reason = "the thread's own accounting")]
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    stat.split(' ').next().and_then(|ns| ns.parse::<u64>().ok()).unwrap() / 1000
}

fn cost_us(view: &ClusterView) -> u64 {
    let once = |_| {
        let began = cpu_us();
        let status = ClusterStatus::of(view);
        assert_eq!(status.health, Health::Degraded);
        cpu_us() - began
    };
    (0..3).map(once).min().unwrap()
}

#[test]
fn a_status_takes_time_in_proportion_to_the_copies_of_shards() {
    let (small, large) = (cost_us(&cluster(6, 160)), cost_us(&cluster(48, 1280)));
    // Eight times as many copies, with a margin for sorting. Searching every heartbeat for every shard costs 64 times.
    assert!(large < 30 * small, "{small} µs and {large} µs");
}
