//! What heartbeats cost with 48 nodes and 1,280 shards of six voters. Run with `--nocapture` for the figures.

use holdfast_wire::heartbeat::{AppliedHash, DurableMark, GroupStatus, Layout, NodeBuild, RaftRole};
use holdfast_wire::id::{Epoch, GroupId};
use holdfast_wire::placement::{GroupPlacement, HashRange, ShardMap};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{read_heartbeats, serve_heartbeats};

use super::*;
use crate::fake::{FakeCluster, info};

const NODES: u64 = 48;
const SHARDS: u32 = 1280;
/// A log index after a few million writes.
const INDEX: u64 = 3_000_000;

/// The heartbeat of every node of an idle cluster.
fn idle_heartbeats() -> Vec<Heartbeat> {
    let place = |(id, range): (u32, HashRange)| {
        let voters = (0..6).map(|seat| NodeId(u64::from(id) % 8 + 8 * seat + 1)).collect();
        GroupPlacement { group: GroupId(id), range: Some(range), epoch: Epoch(1), voters }
    };
    let map = ShardMap { epoch: Epoch(1), groups: (1..).zip(HashRange::tile(SHARDS)).map(place).collect() };
    let nodes = (1..=NODES).map(|id| info(NodeId(id))).collect();
    let layout = Arc::new(Layout { version: 1, nodes, draining: Vec::new(), map, copies: 6 });
    let model = FakeCluster::new(1, 1).node(1).heartbeat();
    let heartbeat = |id: NodeId| {
        let own = || layout.map.groups.iter().filter(move |place| place.voters.contains(&id));
        let status = |place: &GroupPlacement| GroupStatus {
            group: place.group,
            role: if place.voters[0] == id { RaftRole::Leader } else { RaftRole::Follower },
            leader: Some(place.voters[0]),
            term: 3,
            voters: place.voters.clone(),
            last_log: INDEX,
            committed: INDEX,
            applied: INDEX,
            missing_blobs: 0,
            whole_to: INDEX,
        };
        let hashes = |group| [4096, 2048, 64, 32, 0].map(|age| AppliedHash { group, index: INDEX - age, hash: !age });
        Heartbeat {
            node: info(id),
            clock_ms: 1_800_000_000_000,
            groups: own().map(status).collect(),
            hashes: own().flat_map(|place| hashes(place.group)).collect(),
            durable: own().map(|place| DurableMark { group: place.group, term: 3, index: INDEX }).collect(),
            quiescent: own().map(|place| place.group).collect(),
            build: Some(NodeBuild { commit: Some("7538f97c".to_owned()), format: 4 }),
            layout: layout.clone(),
            ..model.clone()
        }
    };
    (1..=NODES).map(NodeId).map(heartbeat).collect()
}

fn write_to_every_group(heartbeat: &mut Heartbeat) {
    for status in &mut heartbeat.groups {
        (status.last_log, status.committed, status.applied, status.whole_to) =
            (INDEX + 1, INDEX + 1, INDEX + 1, INDEX + 1);
    }
    heartbeat.hashes.iter_mut().filter(|at| at.index == INDEX).for_each(|at| at.index += 1);
    heartbeat.durable.iter_mut().for_each(|mark| mark.index += 1);
    heartbeat.quiescent.clear();
}

fn move_a_shard(heartbeat: &mut Heartbeat) {
    let layout = Arc::make_mut(&mut heartbeat.layout);
    layout.version += 1;
    layout.map.groups[640].voters[5] = NodeId(NODES);
}

/// The CPU time of this thread in µs. Yielding brings the kernel's count up to date.
fn cpu_us() -> u64 {
    std::thread::yield_now();
    #[expect(clippy::disallowed_methods, reason = "the thread's own accounting")]
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    stat.split(' ').next().and_then(|ns| ns.parse::<u64>().ok()).unwrap() / 1000
}

/// The mean bytes and CPU µs of a node's heartbeat in each round: encoding it, decoding it and updating the view.
async fn costs(rounds: &[Vec<Heartbeat>]) -> Vec<(u64, u64)> {
    let sizes = Arc::new(Mutex::new(0));
    let open = |node: usize| {
        let sent: Vec<Heartbeat> = rounds.iter().map(|round| round[node].clone()).collect();
        let ((_, body), sizes) = (serve_heartbeats(futures::stream::iter(sent).boxed()), sizes.clone());
        let counted = body.stream.inspect(move |record| *sizes.lock() += record.as_ref().unwrap().len() as u64);
        read_heartbeats(Body::streamed(counted)).boxed()
    };
    let mut streams: Vec<_> = (0..NODES as usize).map(open).collect();
    let service = FakeCluster::new(1, 1).node(1).clone();
    let mut link = |_, node, _: &_| Arc::new(NodeLink::new(node, true, String::new(), service.clone()));
    let (mut view, mut costs) = (MembershipView::default(), Vec::new());
    for round in rounds {
        let began = cpu_us();
        for stream in &mut streams {
            view =
                view.after(stream.next().await.unwrap(), HeartbeatSource::Local, Instant::now(), &mut link).unwrap().0;
        }
        costs.push((std::mem::take(&mut *sizes.lock()) / NODES, (cpu_us() - began) / NODES));
        assert!(round.iter().all(|sent| **view.alive(sent.node.id, Instant::now()).unwrap() == *sent));
    }
    assert_eq!(view.leader(GroupId(SHARDS)), Some(Leader { node: NodeId(1), term: 3 }));
    costs
}

#[tokio::test(start_paused = true)]
async fn heartbeats_of_48_nodes_with_1280_shards_carry_only_what_has_changed() {
    let mut rounds = vec![idle_heartbeats(); 2];
    for change in [move_a_shard, write_to_every_group] {
        let mut round = rounds[rounds.len() - 1].clone();
        round.iter_mut().for_each(change);
        rounds.push(round);
    }
    let changes = costs(&rounds).await;
    let limits = [("first", 70_000), ("idle", 100), ("a shard has moved", 150), ("all groups written", 10_000)];
    for (at, (name, limit)) in limits.into_iter().enumerate() {
        println!("{name}: (bytes, µs) {:?}", changes[at]);
        assert!(changes[at].0 <= limit, "{name}: {} bytes", changes[at].0);
    }
    assert!(2 * changes[1].1 < changes[3].1, "an idle heartbeat takes time for each group");
}
