//! The storage of clusters in various states.

use holdfast_wire::balance::{GroupFigures, NodeFigures, SharedBytes};
use holdfast_wire::erasure::{CodedUsage, CodingWait, Seat, ShardCoding, ShardStorage};
use holdfast_wire::heartbeat::{ClusterView, RaftRole, UnreadableBlobs};
use holdfast_wire::id::{GroupId, NodeId};
use holdfast_wire::request::TrailingField;

use super::room::{self, NoRoom};
use super::*;
use crate::cluster::status::Health;
use crate::cluster::status::tests::healthy;

const GIB: u64 = 1 << 30;
const SHARD: GroupId = GroupId(1);

/// A cluster with one shard of 40 GiB, all of it coded, on disks of 100 GiB of which 10 GiB are in use. Node 2 leads
/// the shard.
pub struct CodedCluster {
    pub view: ClusterView,
    pub sample: StorageSample,
}

type CodedChange = fn(&mut CodedCluster);

impl CodedCluster {
    /// The first `voters` of the `nodes` are the voters.
    pub fn new(voters: u64, nodes: u64) -> Self {
        let (mut view, ids): (_, Vec<_>) = (healthy(), (1..=voters).map(NodeId).collect());
        for id in 4..=nodes {
            let mut heartbeat = view.heartbeats[2].0.clone();
            (heartbeat.node.id, heartbeat.node.name) = (NodeId(id), format!("n{id}"));
            heartbeat.groups.retain(|_| id <= voters);
            view.layout.nodes.push(heartbeat.node.clone());
            view.heartbeats.push((heartbeat, 100));
        }
        view.layout.copies = voters as u8;
        view.layout.map.groups.iter_mut().for_each(|place| place.voters.clone_from(&ids));
        let reports = view.heartbeats.iter_mut().flat_map(|(heartbeat, _)| &mut heartbeat.groups);
        reports.for_each(|report| report.voters.clone_from(&ids));
        let k = CodeWidth::for_voters(ids.len()).unwrap();
        let coding = ShardCoding {
            seats: ids.iter().map(|id| (*id, Seat(id.0 as u8 - 1))).collect(),
            changed: 9,
            coded: [(k, CodedUsage { blobs: 40, bytes: 40 * GIB })].into(),
        };
        let figures = |id| {
            let coding = coding.clone();
            let storage = ShardStorage { group: SHARD, coding, unreduced_bytes: 0, waiting: None, caught_up: id == 2 };
            let groups = vec![GroupFigures { group: SHARD, rows: 40, bytes: 40 * GIB, reads: 0 }];
            (id, NodeFigures { groups, storage: TrailingField(Some(vec![storage])), ..NodeFigures::default() })
        };
        let setting = Some(ErasureSetting { enabled: true, since_ms: 1 });
        Self { view, sample: StorageSample { setting, nodes: (1..=voters).map(figures).collect() } }
    }

    pub fn status(&self) -> ClusterStatus {
        let mut status = ClusterStatus::of(&self.view);
        status.add_storage(&self.sample);
        status
    }

    pub fn stop(&mut self, node: u64) {
        self.view.heartbeats[node as usize - 1].1 = 9000;
        self.sample.nodes.remove(&node);
    }

    /// The node lacks blobs, of which the oldest was referenced after `whole_to`.
    pub fn lack(&mut self, node: u64, whole_to: u64) {
        let report = &mut self.view.heartbeats[node as usize - 1].0.groups[1];
        (report.missing_blobs, report.whole_to) = (5, whole_to);
    }

    pub fn turn_off(&mut self) -> &mut Self {
        self.sample.setting = Some(ErasureSetting { enabled: false, since_ms: 2 });
        self
    }

    /// The shard keeps only copies, and has no seats.
    pub fn decode(&mut self) {
        self.sample.nodes.values_mut().for_each(|figures| figures.storage = TrailingField(Some(Vec::new())));
    }

    fn storage(&mut self, node: u64) -> &mut ShardStorage {
        &mut self.sample.nodes.get_mut(&node).unwrap().storage.0.as_mut().unwrap()[0]
    }

    fn fill(&mut self, node: usize, gib: u64) {
        self.view.heartbeats[node - 1].0.load.disk_free = (100 - gib) * GIB;
    }
}

fn changed(voters: u64, nodes: u64, change: CodedChange) -> CodedCluster {
    let mut cluster = CodedCluster::new(voters, nodes);
    change(&mut cluster);
    cluster
}

#[test]
fn shared_data_counts_for_each_object_and_once_on_the_disks() {
    // Besides the coded blobs there is one of 2 GiB in copies. Only the first node has counted.
    let (mut cluster, shared) = (CodedCluster::new(3, 3), SharedBytes { coded: 30 * GIB, copied: 4 * GIB });
    for figures in cluster.sample.nodes.values_mut() {
        (figures.groups[0].bytes, figures.shared) = (76 * GIB, TrailingField(Some(Vec::new())));
    }
    assert!(!cluster.status().storage.unwrap().settled, "the figures are not known yet");
    cluster.sample.nodes.get_mut(&1).unwrap().shared = TrailingField(Some(vec![(SHARD, shared)]));
    let storage = cluster.status().storage.unwrap();
    let StorageUsage { object_bytes, coded_bytes, copied_bytes, disk_bytes, .. } = storage.usage.unwrap();
    assert_eq!([object_bytes, coded_bytes, copied_bytes, disk_bytes].map(|bytes| bytes / GIB), [76, 70, 6, 66]);
    assert!(storage.settled);
}

#[test]
fn a_coded_cluster_takes_one_and_a_half_bytes_for_a_byte() {
    for (voters, code) in [(3, "2+1"), (6, "4+2")] {
        let status = CodedCluster::new(voters, voters).status();
        assert_eq!((status.health, status.doing.len(), status.todo.len()), (Health::Ok, 0, 0), "{status:?}");
        let line = "40.00 GiB in fragments, 0 B in copies; 1.50 bytes of disk for a byte";
        assert_eq!(status.storage.as_ref().unwrap().to_string(), format!("storage: erasure coding {code}; {line}"));
        let json = serde_json::to_value(&status).unwrap();
        assert_eq!((&json["storage"]["disk_bytes"], &json["storage"]["settled"]), (&(60 * GIB).into(), &true.into()));
        assert_eq!(serde_json::from_value::<ClusterStatus>(json).unwrap(), status);
    }
}

#[test]
fn padding_counts_once_for_each_parity_seat() {
    for (voters, gib) in [(3, 65), (6, 70)] {
        let mut cluster = CodedCluster::new(voters, voters);
        cluster.sample.nodes.get_mut(&1).unwrap().padding = TrailingField(Some(vec![(SHARD, 5 * GIB)]));
        assert_eq!(cluster.status().storage.unwrap().usage.unwrap().disk_bytes, gib * GIB);
    }
}

#[test]
fn without_erasure_coding_the_status_gains_one_line() {
    let (mut status, before) = (ClusterStatus::of(&healthy()), ClusterStatus::of(&healthy()));
    status.add_storage(&StorageSample::default());
    assert_eq!(status, before, "nothing is known");
    status.add_storage(&StorageSample { setting: Some(ErasureSetting::default()), ..StorageSample::default() });
    let json = serde_json::to_value(&status).unwrap();
    assert!(json["storage"].get("disk_bytes").is_none(), "{json}");
    assert_eq!(serde_json::from_value::<ClusterStatus>(json).unwrap(), status);
    assert_eq!(status.storage.take().unwrap().to_string(), "storage: erasure coding is off");
    assert_eq!(status, before);
}

#[test]
fn disk_usage_and_settling_follow_the_reports() {
    let cases: [(&str, CodedChange, f64, bool); 13] = [
        ("small objects", |it| it.sample.nodes.values_mut().for_each(|it| it.groups[0].bytes *= 2), 2.25, true),
        ("a voter has its copies still", |it| it.storage(3).unreduced_bytes = 40 * GIB, 2.0, false),
        ("blobs wait to be coded", |it| it.storage(2).caught_up = false, 1.5, false),
        ("a voter has not applied the last batch", |it| it.storage(1).coding.changed = 8, 1.5, false),
        ("a voter is down", |it| it.stop(3), 1.5, false),
        ("a voter lacks fragments", |it| it.lack(3, 0), 1.5, false),
        ("a move", |it| it.view.layout.map.groups[1].voters[2] = NodeId(4), 1.5, false),
        ("the shard waits for its turn to grow", |it| it.view.layout.copies = 4, 1.5, false),
        ("no leader", |it| it.view.heartbeats[1].0.groups[1].role = RaftRole::Follower, 1.5, false),
        ("the switch is unknown", |it| it.sample.setting = None, 1.5, false),
        ("on, without seats yet", CodedCluster::decode, 3.0, false),
        ("off, with fragments", |it| _ = it.turn_off(), 1.5, false),
        ("off and decoded", |it| it.turn_off().decode(), 3.0, true),
    ];
    for (case, change, ratio, settled) in cases {
        let storage = changed(3, 4, change).status().storage.unwrap();
        assert_eq!((storage.usage.unwrap().disk_per_byte, storage.settled), (ratio, settled), "{case}");
    }
    let mut grown = CodedCluster::new(6, 6);
    let old = CodedUsage { blobs: 1, bytes: 1 };
    (1..=6).for_each(|node| grown.storage(node).coding.coded.extend([(CodeWidth(2), old)]));
    assert!(!grown.status().storage.unwrap().settled, "a blob has the code of three voters");
}

#[test]
fn lost_objects_do_not_keep_decoding_from_finishing() {
    /// The node lacks a lost blob, and has all others up to `obtainable_to`.
    fn lose(cluster: &mut CodedCluster, node: usize, obtainable_to: u64) {
        let heartbeat = &mut cluster.view.heartbeats[node - 1].0;
        (heartbeat.groups[1].missing_blobs, heartbeat.groups[1].whole_to) = (1, 0);
        let reachable_to = obtainable_to;
        heartbeat.unreadable =
            vec![UnreadableBlobs { group: SHARD, lost: 1, unreachable: 0, obtainable_to, reachable_to }];
    }
    let cases: [(&str, CodedChange, bool); 5] = [
        ("only the lost blob is left", |_| (), true),
        ("a voter is fetching the last batch", |it| lose(it, 3, 8), false),
        ("a voter is down", |it| it.stop(3), false),
        (
            "a blob is still coded",
            |it| {
                (1..=3).for_each(|node| it.storage(node).coding.coded = [(CodeWidth(2), CodedUsage::default())].into())
            },
            false,
        ),
        (
            "the blob is not known to be lost",
            |it| it.view.heartbeats.iter_mut().for_each(|it| it.0.unreadable.clear()),
            false,
        ),
    ];
    for (case, change, settled) in cases {
        let mut cluster = CodedCluster::new(3, 3);
        for node in 1..=3 {
            cluster.turn_off().storage(node).coding.coded.clear();
            lose(&mut cluster, node as usize, 9);
        }
        change(&mut cluster);
        let status = cluster.status();
        let says = |text: &str| status.doing.iter().any(|line| line.contains(text));
        assert_eq!((says("lost objects are kept in shard 1"), says("turned back")), (settled, !settled), "{case}");
        let storage = status.storage.as_ref().unwrap();
        assert_eq!((storage.settled, storage.shards.len()), (settled, 1), "{case}");
    }
}

#[test]
fn only_live_voters_with_all_their_fragments_are_spares() {
    let cases: [(&str, u64, CodedChange, Option<i64>); 10] = [
        ("all are well", 3, |_| (), Some(1)),
        ("one is down", 3, |it| it.stop(3), Some(0)),
        ("one lacks old blobs", 3, |it| it.lack(3, 0), Some(0)),
        ("one lacks only new or decoded blobs", 3, |it| it.lack(3, 8), Some(1)),
        ("one does not serve the shard", 3, |it| it.view.heartbeats[2].0.groups.clear(), Some(0)),
        ("one awaits its snapshot", 3, |it| it.view.heartbeats[2].0.groups[1].applied = 0, Some(0)),
        ("two lack old blobs", 3, |it| [1, 3].into_iter().for_each(|node| it.lack(node, 0)), Some(-1)),
        ("one of six is down", 6, |it| it.stop(3), Some(1)),
        ("two of six are down", 6, |it| (3..=4).for_each(|node| it.stop(node)), Some(0)),
        ("nothing is coded", 3, CodedCluster::decode, None),
    ];
    for (case, voters, change, spare) in cases {
        let storage = changed(voters, voters, change).status().storage.unwrap();
        assert_eq!(storage.shards[0].spare, spare, "{case}");
        assert_eq!(storage.no_spare == [1], spare.is_some_and(|spare| spare < 1), "{case}");
    }
}

#[test]
fn problems_name_their_cause() {
    let cases: [(CodedChange, &str); 7] = [
        (
            |it| it.stop(3),
            "no spare fragment since 2027-01-15 07:59:51 UTC: one more lost disk loses objects of shard 1",
        ),
        (|it| it.stop(3), "nothing is coded while n3 is away: disks fill twice as fast"),
        (|it| [1, 3].into_iter().for_each(|node| it.lack(node, 0)), "objects of shard 1 may be unreadable"),
        (|it| it.storage(2).waiting = Some(CodingWait::VoterCount), "nothing is coded: erasure coding needs 3 to 7"),
        (|it| it.storage(2).waiting = Some(CodingWait::FewerVoters), "no node can take over its fragments"),
        (|it| it.storage(2).waiting = Some(CodingWait::DiskFull(NodeId(1))), "fill the disk of n1 beyond 80 %"),
        (|it| it.turn_off().stop(3), "nothing is decoded while n3 is away"),
    ];
    for (change, expected) in cases {
        let status = changed(3, 3, change).status();
        assert_eq!(status.health, Health::Degraded, "{expected}");
        assert!(status.problems.iter().any(|problem| problem.contains(expected)), "{expected}: {:?}", status.problems);
    }
    for wait in [CodingWait::Changing, CodingWait::Away(NodeId(3))] {
        let mut cluster = CodedCluster::new(3, 3);
        cluster.storage(2).waiting = Some(wait);
        assert_eq!(cluster.status().health, Health::Ok, "a move is normal, and n3 has returned: {wait:?}");
    }
}

#[test]
fn copies_must_fit_on_every_disk() {
    let check = |cluster: &CodedCluster| room::for_copies(&cluster.status(), &cluster.sample);
    let mut cluster = CodedCluster::new(3, 4);
    cluster.fill(1, 60);
    cluster.stop(4);
    assert_eq!(check(&cluster), Ok(()), "exactly 80 %, and n4 holds nothing");
    cluster.fill(1, 61);
    let refusal = check(&cluster).unwrap_err().to_string();
    assert!(refusal.contains("n1 would be 81 % full"), "{refusal}");
    assert!(refusal.contains("uses 61.00 GiB of 100.00 GiB, and would need 20.00 GiB more"), "{refusal}");
    cluster.storage(1).unreduced_bytes = 2 * GIB;
    assert_eq!(check(&cluster), Ok(()), "it has some copies still");
    cluster.stop(3);
    assert_eq!(check(&cluster), Err(NoRoom::Unreported("n3".to_owned())));
    cluster.decode();
    assert_eq!(check(&cluster), Ok(()), "no disk grows");
    cluster.sample.nodes.clear();
    assert_eq!(check(&cluster), Err(NoRoom::Unreported("n1".to_owned())), "the shard may have fragments");
}
