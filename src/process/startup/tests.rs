//! The startup gate of n3, which follows n1 in the root group and n2 in shard 1.

use holdfast_wire::heartbeat::{ClusterView, GroupStatus};
use holdfast_wire::id::NodeId;
use holdfast_wire::transport::ReachReport;

use super::*;
use crate::cluster::status::tests::healthy;

struct Scene {
    gate: StartupGate,
    view: ClusterView,
    reached: Vec<GroupId>,
    reports: Vec<ReachReport>,
    began: Instant,
}

impl Scene {
    fn of(node: Option<&str>) -> Self {
        let (gate, reached) = (StartupGate::new(node.map(str::to_owned)), vec![GroupId(0), GroupId(1)]);
        Self { gate, view: healthy(), reached, reports: Vec::new(), began: Instant::now() }
    }

    /// The status of shard 1 on node number `node`.
    fn shard(&mut self, node: usize) -> &mut GroupStatus {
        &mut self.view.heartbeats[node - 1].0.groups[1]
    }

    fn set_voters(&mut self, voters: [u64; 3]) {
        (1..=3).for_each(|node| self.shard(node).voters = voters.map(NodeId).to_vec());
    }

    fn waiting_at(&mut self, seconds: u64) -> String {
        let facts = StartupFacts { view: Some(&self.view), reached: &self.reached, reports: &self.reports };
        self.gate.evaluate(&facts, self.began + Duration::from_secs(seconds)).waiting.join("; ")
    }
}

#[test]
fn a_node_waits_without_a_limit_for_its_leaders_and_the_log() {
    let mut scene = Scene::of(Some("n3"));
    scene.reached.pop();
    scene.shard(2).committed = 20;
    for seconds in [0, 9000] {
        assert_eq!(scene.waiting_at(seconds), "waiting for the leader to reach this node in groups 1");
    }
    scene.reached.push(GroupId(1));
    assert_eq!(scene.waiting_at(9001), "catching up with the log in groups 1");
    (scene.shard(2).committed, scene.shard(3).applied) = (5000, 20);
    assert_eq!(scene.waiting_at(9002), "catching up with the log in groups 1");
    scene.shard(3).applied = 4990;
    assert_eq!(scene.waiting_at(9003), "", "a follower under load is always slightly behind");
}

#[test]
fn a_node_that_lags_on_a_full_disk_names_the_disk() {
    let mut scene = Scene::of(Some("n3"));
    scene.shard(2).committed = 20;
    scene.view.heartbeats[2].0.full = true;
    for seconds in [0, 9000] {
        assert!(scene.waiting_at(seconds).starts_with("the disk is full"));
    }
    scene.shard(3).applied = 20;
    assert_eq!(scene.waiting_at(9001), "");
}

#[test]
fn a_node_waits_for_blobs_as_long_as_they_arrive() {
    let mut scene = Scene::of(Some("n3"));
    for (seconds, missing) in [(0, 9), (100, 8), (109, 8)] {
        scene.shard(3).missing_blobs = missing;
        assert_eq!(scene.waiting_at(seconds), "fetching missing blobs in groups 1");
    }
    assert_eq!(scene.waiting_at(110), "");
}

#[test]
fn a_group_without_a_quorum_delays_a_node_but_isolation_blocks_it() {
    let mut scene = Scene::of(Some("n3"));
    scene.set_voters([3, 4, 5]);
    assert_eq!(scene.waiting_at(0), "waiting for a quorum of voters to be reachable in groups 1");
    assert_eq!(scene.waiting_at(40), "");
    scene.view.heartbeats.drain(..2);
    assert_eq!(scene.waiting_at(9000), "waiting for a quorum of voters to be reachable in groups 0, 1");
}

#[test]
fn a_learner_beside_three_voters_waits_only_if_it_replaces_a_removed_one() {
    let mut scene = Scene::of(Some("n3"));
    scene.set_voters([1, 2, 9]);
    assert_eq!(scene.waiting_at(0), "waiting to replace a removed voter in groups 1");
    let mut other = scene.view.layout.nodes[0].clone();
    other.id = NodeId(9);
    scene.view.layout.nodes.push(other);
    assert_eq!(scene.waiting_at(0), "");
}

#[test]
fn a_new_node_waits_without_a_limit_while_a_group_cannot_spare_a_voter() {
    for voters in [vec![NodeId(2)], vec![NodeId(1), NodeId(2)]] {
        let mut scene = Scene::of(Some("n3"));
        (1..=3).for_each(|node| scene.shard(node).voters.clone_from(&voters));
        for seconds in [0, 9000] {
            let reason = "waiting to become a voter, because fewer than three nodes have a copy in groups 1";
            assert_eq!(scene.waiting_at(seconds), reason);
        }
        scene.set_voters([1, 2, 3]);
        assert_eq!(scene.waiting_at(9001), "");
    }
}

#[test]
fn a_new_node_waits_only_briefly_for_another_one_that_is_down() {
    let mut scene = Scene::of(Some("n3"));
    (1..=3).for_each(|node| scene.shard(node).voters = vec![NodeId(2)]);
    scene.view.layout.map.groups[1].voters = [2, 3, 4].map(NodeId).to_vec();
    assert!(scene.waiting_at(0).starts_with("waiting to become a voter"));
    assert_eq!(scene.waiting_at(40), "");

    scene.reached.pop();
    assert_eq!(scene.waiting_at(41), "", "the leader may not have added it yet");
}

#[test]
fn the_node_with_the_only_copy_is_ready_and_a_move_delays_no_node() {
    let mut scene = Scene::of(Some("n2"));
    (1..=3).for_each(|node| scene.shard(node).voters = vec![NodeId(2)]);
    assert_eq!(scene.waiting_at(0), "");

    scene.gate = StartupGate::new(Some("n3".to_owned()));
    scene.view.layout.map.groups[1].voters = vec![NodeId(3)];
    assert_eq!(scene.waiting_at(0), "");
}

#[test]
fn a_node_that_joins_a_single_one_does_not_go_by_the_layout_from_before() {
    let mut scene = Scene::of(Some("n3"));
    scene.view.layout.nodes.truncate(1);
    scene.view.layout.map.groups.truncate(1);
    scene.view.layout.map.groups[0].voters = vec![NodeId(1)];
    scene.view.heartbeats[0].0.groups[0].voters = vec![NodeId(1)];
    assert_eq!(scene.waiting_at(0), "waiting for a layout that lists this node");
    assert_eq!(scene.waiting_at(40), "", "it may have been removed");
}

#[test]
fn a_node_waits_for_a_gateway_that_does_not_reach_it() {
    let mut scene = Scene::of(Some("n3"));
    scene.reports.push(ReachReport { process: "gateway-a".to_owned(), unreachable: vec![NodeId(3)] });
    assert_eq!(scene.waiting_at(0), "gateway-a does not reach this node yet");
    assert_eq!(scene.waiting_at(40), "");
}

#[test]
fn a_gateway_waits_for_a_node_only_if_the_others_reach_it() {
    let mut scene = Scene::of(None);
    scene.view.heartbeats.pop();
    scene.reports.push(ReachReport { process: "n1".to_owned(), unreachable: Vec::new() });
    assert_eq!(scene.waiting_at(0), "this process does not reach n3 at 127.0.0.1:7003 yet");
    scene.reports[0].unreachable.push(NodeId(3));
    assert_eq!(scene.waiting_at(0), "");
}
