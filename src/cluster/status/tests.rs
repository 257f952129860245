//! The status of clusters in various states.

use holdfast_wire::heartbeat::{GroupStatus, Heartbeat, Layout, Load, NodeInfo, RaftRole};
use holdfast_wire::id::{ClusterId, Epoch, GroupId, NodeId};
use holdfast_wire::placement::{GroupPlacement, HashRange, ShardMap};

use super::*;
use crate::resource::cluster::report::text as table;

/// A healthy cluster with three nodes and one shard. Node 1 leads the root group, and node 2 the shard.
pub fn healthy() -> ClusterView {
    let ids = [NodeId(1), NodeId(2), NodeId(3)];
    let nodes: Vec<_> = ids
        .iter()
        .map(|id| NodeInfo {
            id: *id,
            name: format!("n{id}"),
            address: format!("127.0.0.1:700{id}"),
            version: "0.1.0".into(),
        })
        .collect();
    let groups = [(0, None), (1, Some(HashRange { first: 0, last: u64::MAX }))].map(|(group, range)| GroupPlacement {
        group: GroupId(group),
        range,
        epoch: Epoch(1),
        voters: ids.to_vec(),
    });
    let layout = Layout {
        version: 5,
        draining: Vec::new(),
        nodes: nodes.clone(),
        map: ShardMap { epoch: Epoch(1), groups: groups.to_vec() },
        copies: 3,
    };
    let heartbeat = |node: &NodeInfo| Heartbeat {
        cluster: ClusterId(7),
        node: node.clone(),
        clock_ms: 1_800_000_000_000,
        not_ready: None,
        load: Load { disk_free: 90 << 30, disk_total: 100 << 30, ..Load::default() },
        groups: [0, 1]
            .map(|group| GroupStatus {
                group: GroupId(group),
                role: if node.id.0 == u64::from(group) + 1 { RaftRole::Leader } else { RaftRole::Follower },
                leader: Some(NodeId(u64::from(group) + 1)),
                term: 2,
                voters: ids.to_vec(),
                last_log: 10,
                committed: 10,
                applied: 10,
                missing_blobs: 0,
                whole_to: 0,
            })
            .into_iter()
            .collect(),
        layout: layout.clone().into(),
        full: false,
        custody: true,
        hashes: Default::default(),
        durable: Default::default(),
        may_bootstrap: false,
        quiescent: Default::default(),
        takes_fragments: false,
        takes_unhashed: false,
        cluster_format: None,
        domain: None,
        files: Default::default(),
        unreadable: Vec::new(),
        build: None,
    };
    let heartbeats = nodes.iter().map(|node| (heartbeat(node), 100)).collect();
    ClusterView { cluster: ClusterId(7), layout: layout.clone(), heartbeats }
}

#[test]
fn a_healthy_cluster_has_no_problems() {
    let status = ClusterStatus::of(&healthy());
    assert_eq!((status.health, status.problems.len()), (Health::Ok, 0), "{:?}", status.problems);
    assert_eq!(status.groups.iter().map(|group| group.leader).collect::<Vec<_>>(), [Some(1), Some(2)]);
    assert_eq!(status.groups[1].range, Some(("0000000000000000".into(), "ffffffffffffffff".into())));
    assert_eq!(status.groups[0].members.len(), 3);
}

#[test]
fn a_down_node_is_reported_with_the_reason() {
    let mut view = healthy();
    view.heartbeats[2].1 = 9000;
    let mut since = StatusHistory::default();
    since.silent([(2, "not asked".to_owned()), (3, "the cluster secrets differ".to_owned())].into());
    let status = ClusterStatus::seen(&view, &mut since, 1_800_000_000_000);
    let told = "node n3 (id 3) at 127.0.0.1:7003 has been down for 9.0 s: the cluster secrets differ";
    assert!(status.problems.iter().any(|problem| problem == told), "{:?}", status.problems);
    assert_eq!(status.nodes[1].unreachable, None);
}

#[test]
fn under_replication_is_reported_with_its_start_time() {
    let mut view = healthy();
    view.heartbeats.iter_mut().for_each(|(heartbeat, _)| heartbeat.groups[1].voters.truncate(2));
    view.heartbeats[2].0.groups[1].role = RaftRole::Learner;
    let mut since = StatusHistory::default();
    let (began, later) = (1_800_000_000_000, 1_800_000_060_000);
    ClusterStatus::seen(&view, &mut since, began);
    let status = ClusterStatus::seen(&view, &mut since, later);
    assert_eq!(status.health, Health::Degraded);
    assert_eq!(status.problems, ["2 of 3 copies since 2027-01-15 08:00:00 UTC: shard 1"]);
    assert_eq!(status.doing, ["n3 (id 3) is receiving a copy of shard 1"]);
    let (root, shard) = (&status.groups[0], &status.groups[1]);
    assert_eq!((shard.copies, shard.copies_wanted, shard.short_since_ms), (2, 3, Some(began)));
    assert_eq!((root.copies, root.copies_wanted, root.short_since_ms), (3, 3, None));

    // One of three nodes was removed, and there is no replacement.
    view.layout.nodes.pop();
    let status = ClusterStatus::seen(&view, &mut since, later);
    assert_eq!(status.health, Health::Degraded);
    assert!(status.todo.iter().any(|todo| todo.contains("add nodes: a replication factor")), "{:?}", status.todo);
    // A problem that recurs gets a new start time.
    ClusterStatus::seen(&healthy(), &mut since, later);
    assert_eq!(ClusterStatus::seen(&view, &mut since, later).groups[1].short_since_ms, Some(later));
}

#[test]
fn a_cluster_is_healthy_with_as_many_copies_as_at_bootstrap() {
    let mut view = healthy();
    view.layout.nodes.truncate(1);
    view.heartbeats.truncate(1);
    view.layout.map.groups.iter_mut().for_each(|place| place.voters.truncate(1));
    for group in &mut view.heartbeats[0].0.groups {
        (group.voters, group.role) = (vec![NodeId(1)], RaftRole::Leader);
    }
    assert_eq!(ClusterStatus::of(&view).health, Health::Ok, "{:?}", ClusterStatus::of(&view).problems);
    view.layout.map.groups[1].epoch = Epoch(2);
    assert_eq!(ClusterStatus::of(&view).health, Health::Ok, "a split raises only the shard's epoch");
    view.layout.map.groups[0].epoch = Epoch(2);
    let status = ClusterStatus::of(&view);
    assert!(status.health == Health::Degraded && status.problems[0].starts_with("1 of 3 copies"), "{status:?}");
}

#[test]
fn a_store_that_takes_no_writes_is_unavailable_however_much_is_free() {
    let mut view = healthy();
    view.heartbeats[0].0.full = true;
    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Degraded);
    assert_eq!(
        status.problems,
        ["the disk of n1 is full since 2027-01-15 08:00:00 UTC: writes continue on other nodes"]
    );
    view.heartbeats[1].0.full = true;
    let status = ClusterStatus::of(&view);
    assert!(status.health == Health::Degraded && status.problems[0].starts_with("some writes may be rejected"));
    view.heartbeats[2].0.full = true;
    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Unavailable);
    assert!(
        status.problems[0].starts_with("disks are nearly full: small objects are rejected"),
        "{:?}",
        status.problems
    );
    view.heartbeats.iter_mut().for_each(|(heartbeat, _)| heartbeat.load.disk_free = 0);
    let status = ClusterStatus::of(&view);
    let full = "disks are full: writes are rejected since 2027-01-15 08:00:00 UTC (n1, n2, n3)";
    assert!(status.problems.iter().any(|problem| problem == full), "{:?}", status.problems);
    assert!(table(&status).contains("  unavailable\n"), "{}", table(&status));
    assert_eq!(status.nodes[0].full_since_ms, Some(1_800_000_000_000));
}

#[test]
fn injected_crashes_lose_quorum_although_heartbeats_arrive() {
    let mut view = healthy();
    for (heartbeat, _) in &mut view.heartbeats[1..] {
        heartbeat.groups.clear();
        heartbeat.not_ready = Some("crashed by order".to_owned());
    }
    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Unavailable);
    assert!(status.problems.iter().any(|problem| problem.contains("shard 1 has lost quorum (1 of 3")));
}

#[test]
fn a_down_node_degrades_the_cluster_and_does_not_count_as_leader() {
    let mut view = healthy();
    view.heartbeats[1].1 = 4000;
    let status = ClusterStatus::of(&view);
    assert!(!status.nodes[1].alive);
    assert_eq!(status.groups[1].leader, None);
    assert_eq!(status.health, Health::Unavailable, "until the others have elected");
    view.heartbeats[2].0.groups[1].role = RaftRole::Leader;
    view.heartbeats[2].0.groups[1].term = 3;
    let status = ClusterStatus::of(&view);
    assert_eq!((status.health, status.groups[1].leader, status.groups[1].term), (Health::Degraded, Some(3), 3));
    assert_eq!(
        status.problems,
        [
            "node n2 (id 2) at 127.0.0.1:7002 has been down for 4.0 s",
            "2 of 3 copies since 2027-01-15 07:59:56 UTC: all groups"
        ]
    );
}

#[test]
fn a_group_without_voters_is_bootstrapping_only_in_its_first_epoch() {
    let mut view = healthy();
    for (heartbeat, _) in &mut view.heartbeats {
        heartbeat.groups[1].role = RaftRole::Learner;
        heartbeat.groups[1].voters.clear();
    }
    let status = ClusterStatus::of(&view);
    assert_eq!(status.problems, ["shard 1 has no voters yet: it is still bootstrapping"]);
    assert!(status.health == Health::Unavailable && status.todo.is_empty(), "{status:?}");

    view.layout.map.groups[1].epoch = Epoch(2);
    view.heartbeats.truncate(1);
    let status = ClusterStatus::of(&view);
    assert!(status.problems.iter().any(|p| p.contains("shard 1 has lost quorum (1 of 3 voters alive)")), "{status:?}");
}

#[test]
fn lost_quorum_is_unavailable() {
    let mut view = healthy();
    view.heartbeats.truncate(1);
    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Unavailable);
    assert!(status.problems.iter().any(|p| p.contains("shard 1 has lost quorum (1 of 3 voters alive)")), "{status:?}");
    assert!(
        status.problems.iter().any(|p| p.contains("n3 (id 3)") && p.contains("not sent a heartbeat")),
        "{status:?}"
    );
}

#[test]
fn lagging_full_and_mixed_nodes_are_named() {
    let mut view = healthy();
    view.heartbeats[0].0.groups[0].committed = 5000;
    view.heartbeats[1].0.groups[0].applied = 2000;
    view.heartbeats[0].0.groups[0].applied = 5000;
    view.heartbeats[2].0.groups[0].applied = 5000;
    view.heartbeats[2].0.groups[1].missing_blobs = 3;
    view.heartbeats[2].0.load.disk_free = 1 << 30;
    view.heartbeats[2].0.node.version = "0.2.0".into();
    view.heartbeats[0].0.not_ready = Some("replaying the log".into());
    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Degraded);
    let said = status.problems.join("\n");
    for told in [
        "n2 (id 2) is 3000 entries behind in the root group",
        "3 blobs of shard 1",
        "2 of 3 copies",
        "1024 MiB",
        "0.1.0, 0.2.0",
        "replaying the log",
    ] {
        assert!(said.contains(told), "{told}: {said}");
    }
    assert_eq!(status.problems.len(), 6, "{said}");
}

#[test]
fn a_cluster_that_is_not_formed_says_so() {
    let mut view = healthy();
    view.layout = Layout::default();
    view.heartbeats.clear();
    assert_eq!(ClusterStatus::of(&view).health, Health::Unavailable);
}

#[test]
fn json_is_stable_and_text_has_every_node_and_group() {
    let status = ClusterStatus::of(&healthy());
    let json = serde_json::to_value(&status).unwrap();
    assert_eq!(json["health"], "ok");
    assert_eq!(json["tolerance"], serde_json::json!({ "nodes": 1, "machines": null, "zones": null }));
    assert!(json["space"]["free_bytes"].is_u64(), "{json}");
    assert_eq!(json["groups"][0]["kind"], "root");
    assert_eq!(json["groups"][1]["members"][2]["applied"], 10);
    assert_eq!(serde_json::from_value::<ClusterStatus>(json).unwrap(), status);
    let text = table(&status);
    assert!(text.contains("\nfault tolerance: any 1 node may fail\nusable space: 85.00 GiB of "), "{text}");
    for told in ["00000000000000000000000000000007  ok", "n3", "127.0.0.1:7002", "0000…–ffff…", "n1:10/10/10"] {
        assert!(text.contains(told), "{told}:\n{text}");
    }
}

#[test]
fn problems_come_with_recovery_work_and_advice() {
    let well = ClusterStatus::of(&healthy());
    assert!(well.doing.is_empty() && well.todo.is_empty(), "{well:?}");
    let mut view = healthy();
    view.heartbeats[2].1 = 4000;
    let status = ClusterStatus::of(&view);
    assert!(status.todo.iter().any(|todo| todo.contains("network of n3")), "{:?}", status.todo);
    view.heartbeats[1].1 = 4000;
    let status = ClusterStatus::of(&view);
    let keep = "do not wipe or remove them";
    assert!(status.todo.iter().any(|todo| todo.contains(keep)), "a lost majority: {:?}", status.todo);
    assert!(table(&status).contains(keep));
    let dangerous = status.todo.iter().filter(|todo| todo.contains("empty") || todo.contains("cluster remove"));
    assert_eq!(dangerous.count(), 0, "{:?}", status.todo);
    assert_eq!(status.todo.iter().filter(|todo| todo.contains(keep)).count(), 1, "{:?}", status.todo);
    let mut view = healthy();
    view.heartbeats[0].0.groups[1].missing_blobs = 7;
    let status = ClusterStatus::of(&view);
    assert!(status.doing.iter().any(|doing| doing.contains("n1 (id 1) is fetching")), "{:?}", status.doing);
    assert!(table(&status).contains("to do: nothing yet"));
}

#[test]
fn a_drain_is_reported_until_the_node_is_empty() {
    use drain::{DrainProgress, progress};
    let mut view = healthy();
    assert_eq!(progress(&ClusterStatus::of(&view), "n9"), None);
    let told = |view: &ClusterView| progress(&ClusterStatus::of(view), "n3");
    assert_eq!(told(&view), Some(DrainProgress::Stays { name: "n3".to_owned() }));
    view.layout.draining.push(NodeId(3));
    let holds =
        |votes, hosts| Some(DrainProgress::Holds { name: "n3".to_owned(), leads: 0, votes, hosts, waits: Vec::new() });
    assert_eq!(told(&view), holds(2, 2));
    for (heartbeat, _) in &mut view.heartbeats {
        heartbeat.groups.iter_mut().for_each(|group| group.voters.retain(|voter| voter.0 != 3));
    }
    assert_eq!(told(&view), holds(0, 2), "its data are still there");
    view.heartbeats[2].0.groups.clear();
    assert_eq!(told(&view), Some(DrainProgress::Empty { name: "n3".to_owned() }));
    assert!(ClusterStatus::of(&view).todo.iter().any(|todo| todo.contains("holdfast cluster remove n3")));

    let unconfirmed = |view: &ClusterView| matches!(told(view), Some(DrainProgress::Unconfirmed { .. }));
    view.heartbeats[2].0.not_ready = Some("starting: waiting out leases".to_owned());
    assert!(unconfirmed(&view), "it has not opened its groups yet");
    (view.heartbeats[2].0.not_ready, view.heartbeats[2].1) = (None, 9000);
    assert!(unconfirmed(&view), "silence is no evidence");
}

#[test]
fn a_voter_that_is_missing_old_blobs_does_not_count_as_a_copy() {
    let (mut view, mut since) = (healthy(), StatusHistory::default());
    let mut copies = |view: &ClusterView, now_ms| ClusterStatus::seen(view, &mut since, now_ms).groups[1].copies;
    let set = |view: &mut ClusterView, (applied, whole_to)| {
        let member = &mut view.heartbeats[2].0.groups[1];
        (member.applied, member.whole_to, member.missing_blobs) = (applied, whole_to, 1);
    };
    set(&mut view, (150, 140));
    assert_eq!(copies(&view, 0), 3, "the newest blobs may be on their way");
    set(&mut view, (160, 155));
    assert_eq!(copies(&view, 3000), 3, "those have arrived, and others are on their way");
    assert_eq!(copies(&view, 6000), 2);
    set(&mut view, (170, 165));
    assert_eq!(copies(&view, 7000), 3);
    set(&mut view, (170, 0));
    assert_eq!(copies(&view, 7001), 2, "it lacks blobs of its snapshot");
    set(&mut view, (0, 0));
    view.heartbeats[2].0.groups[1].missing_blobs = 0;
    assert_eq!(copies(&view, 7002), 2, "it has yet to receive a snapshot");
}

#[test]
fn clock_skew_is_attributed_to_the_right_node() {
    let mut view = healthy();
    view.heartbeats[2].0.clock_ms += 86_400_000;
    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Degraded);
    assert_eq!(status.problems, ["the clock of node n3 (id 3) is 86400 s ahead of the other nodes"]);
    assert!(status.todo.iter().any(|todo| todo.starts_with("synchronize the clock of n3")), "{:?}", status.todo);
    let off: Vec<_> = status.nodes.iter().map(|node| node.clock_ahead_ms).collect();
    assert_eq!(off, [Some(0), Some(0), Some(86_400_000)]);
    // An old heartbeat does not mean that the clock is behind.
    let mut view = healthy();
    (view.heartbeats[1].0.clock_ms, view.heartbeats[1].1) = (1_800_000_000_000 - 1300, 1400);
    assert!(ClusterStatus::of(&view).problems.is_empty());
    view.heartbeats[0].0.clock_ms -= 6_000;
    assert!(ClusterStatus::of(&view).problems[0].ends_with("is 6 s behind the other nodes"));
}

#[test]
fn a_rebuild_is_advised_only_with_a_spare_node() {
    let advises_rebuild = |view: &ClusterView| ClusterStatus::of(view).todo.concat().contains("cluster rebuild n3");
    let mut view = healthy();
    view.heartbeats[2].1 = 9000;
    assert!(!advises_rebuild(&view));

    let mut spare = view.heartbeats[0].clone();
    spare.0.node = NodeInfo { id: NodeId(4), name: "n4".into(), address: "127.0.0.1:7004".into(), ..spare.0.node };
    spare.0.groups = Default::default();
    view.layout.nodes.push(spare.0.node.clone());
    view.heartbeats.push(spare);
    assert!(advises_rebuild(&view));
}

#[test]
fn a_full_index_disk_is_told_from_a_full_blob_disk() {
    let mut view = healthy();
    let index_disk = |free| Some(holdfast_wire::heartbeat::IndexDisk { free, total: 10 << 30 });
    view.heartbeats[0].0.load.index_disk = index_disk(100 << 20);
    view.heartbeats[1].0.load =
        Load { disk_free: 1 << 30, index_disk: index_disk(9 << 30), ..view.heartbeats[1].0.load };
    assert_eq!(
        ClusterStatus::of(&view).problems,
        [
            "node n1 (id 1) has only 100 MiB of index disk left, or few inodes (`df -i`)",
            "node n2 (id 2) has only 1024 MiB of blob disk left, or few inodes (`df -i`)"
        ]
    );
}

#[test]
fn a_node_that_doubts_its_files_is_no_copy_and_is_not_said_to_lack_the_unchecked_ones() {
    let mut view = healthy();
    let heartbeat = &mut view.heartbeats[1].0;
    heartbeat.groups[1].missing_blobs = 60;
    heartbeat.groups[1].whole_to = 0;
    heartbeat.files.doubted.push((GroupId(1), 45));

    let status = ClusterStatus::of(&view);
    assert_eq!(status.health, Health::Degraded);
    assert_eq!(status.groups[1].copies, 2);
    assert!(!status.can_lose_disk(&status.nodes[0]));
    let text = format!("{:?} {:?}", status.problems, status.doing);
    for expected in ["files have vanished from the disk of node n2", "is missing 15 blobs", "45 blobs are left"] {
        assert!(text.contains(expected), "{text}");
    }
}
