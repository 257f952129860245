//! Erasure coding through the life of a shard: on, failures, moves, a split, growth and off.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::erasure::{CodeWidth, CodingWait, Seat, ShardStorage};
use holdfast_wire::id::NodeId;

use super::custody::{A_WHILE, CHILD, SHARD, Stand, body};
use super::volumes::Volume;
use super::*;
use crate::blob::BlobForm;
use crate::custody::share;
use crate::protocol::BlobQuery;

mod decay;
mod gathered;
mod load;
mod many_parts;
mod overwritten;
mod scatter;
mod unreadable;

const VOTERS: [usize; 3] = [1, 2, 3];

/// A [`Stand`] with objects of several stripes in [`SHARD`]. The stand's own object comes first.
struct CodedStand {
    stand: Stand,
    objects: Vec<(String, BlobId, Bytes)>,
}

impl CodedStand {
    /// The switch is still off.
    async fn filled(nodes: usize) -> Self {
        let config = NodeConfig { erasure_delay: Duration::from_millis(500), ..NodeConfig::default() };
        let stand = Stand::start(nodes, config).await;
        let mut filled = Self { objects: vec![(stand.key.clone(), stand.blob, body())], stand };
        for len in [65_537, 200_000, 330_000] {
            filled.put(len).await;
        }
        filled
    }

    async fn coded(nodes: usize) -> Self {
        let coded = Self::filled(nodes).await;
        coded.switch(true).await;
        coded.until_stored(&VOTERS, 2).await;
        coded
    }

    async fn put(&mut self, len: usize) -> BlobId {
        let object = self.upload(len).await;
        self.commit(object).await
    }

    async fn upload(&self, len: usize) -> (String, BlobId, Bytes) {
        let key = (0..).map(|number| format!("o{len}-{number}/k")).find(|key| self.shard_of(key) == SHARD).unwrap();
        let bytes: Bytes = (0..len).map(|at| (at % 251 + at / 4096) as u8).collect();
        let blob = self.stand.cluster.upload(self.stand.bucket.id, &key, bytes.clone()).await;
        (key, blob, bytes)
    }

    async fn commit(&mut self, (key, blob, bytes): (String, BlobId, Bytes)) -> BlobId {
        self.stand.cluster.commit(self.stand.bucket.id, &key, blob, bytes.len() as u64).await;
        self.objects.push((key, blob, bytes));
        blob
    }

    /// The `k` of a referenced blob on the leader of [`SHARD`].
    fn code_of(&self, blob: BlobId) -> CodeWidth {
        self.stand.leader().unwrap().index().reader().blob_row(blob).unwrap().unwrap().k
    }

    async fn assert_fragments(&self, blob: BlobId) {
        for at in VOTERS {
            let expected = share::called_for(CodeWidth(2), Some(self.seats()[&self.stand.id(at)]));
            assert_eq!(self.form(at, SHARD, blob).await, expected, "node {at}");
        }
    }

    fn shard_of(&self, key: &str) -> GroupId {
        self.stand.cluster.shard_of(self.stand.bucket.id, &key.parse().unwrap())
    }

    async fn switch(&self, enabled: bool) {
        let request = RootRequest::SetErasure { request: request_id(), enabled };
        let response = self.stand.cluster.ask(Request::Root(request)).await;
        assert!(!matches!(response, Response::RootRefused(_)), "{response:?}");
    }

    async fn form(&self, at: usize, shard: GroupId, blob: BlobId) -> Option<BlobForm> {
        let host = self.stand.cluster.running_node(at).inner.host().ok()?;
        host.blobs().durable(shard, blob).await.unwrap().map(|held| held.form)
    }

    /// Waits until `nodes` have copies of a blob if `k` is 1, and otherwise fragments of that code for different seats.
    async fn until_blob(&self, (key, blob, _): &(String, BlobId, Bytes), nodes: &[usize], k: u8) {
        let deadline = Instant::now() + Duration::from_secs(40);
        loop {
            let (mut copies, mut seats) = (0, BTreeSet::new());
            for at in nodes {
                match self.form(*at, self.shard_of(key), *blob).await {
                    Some(BlobForm::Copy) => copies += 1,
                    Some(BlobForm::Fragment(kind)) if kind.k == CodeWidth(k) => seats.extend([kind.seat]),
                    _ => {}
                }
            }
            if nodes.len() == if k == 1 { copies } else { seats.len() } {
                return;
            }
            assert!(Instant::now() < deadline, "{key}, k = {k}: {copies} copies and the seats {seats:?}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn until_stored(&self, nodes: &[usize], k: u8) {
        for object in &self.objects {
            self.until_blob(object, nodes, k).await;
        }
    }

    async fn reads_all(&self, at: usize) {
        for (key, _, bytes) in &self.objects {
            assert!(self.stand.cluster.read(at, self.stand.bucket.id, key).await.as_ref() == Some(bytes), "{key}");
        }
    }

    /// What node 1, the leader, reports.
    fn storage(&self, shard: GroupId) -> Option<ShardStorage> {
        let figures = self.stand.cluster.host(1).reporter().figures(Default::default());
        figures.storage.0.unwrap().into_iter().find(|storage| storage.group == shard)
    }

    fn seats(&self) -> BTreeMap<NodeId, Seat> {
        self.storage(SHARD).unwrap().coding.seats
    }

    async fn turn_off(&self, shards: &[GroupId]) {
        self.switch(false).await;
        let unseated = || shards.iter().all(|shard| self.storage(*shard).is_none());
        self.stand.cluster.until("the seats are gone", unseated).await;
        for (key, blob, _) in &self.objects {
            for at in VOTERS {
                assert_eq!(self.form(at, self.shard_of(key), *blob).await, Some(BlobForm::Copy), "{key} on {at}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn blobs_are_coded_while_all_voters_live_and_become_copies_again() {
    let mut coded = CodedStand::filled(4).await;
    let single = coded.put(65_536).await;
    let single_object = coded.objects.pop().unwrap();
    assert_eq!(coded.storage(SHARD), None);
    coded.switch(true).await;
    coded.until_stored(&VOTERS, 2).await;
    sleep(Duration::from_secs(1)).await;
    let storage = coded.storage(SHARD).unwrap();
    assert_eq!((storage.coding.coded[&CodeWidth(2)].blobs, storage.unreduced_bytes, storage.waiting), (4, 0, None));
    assert_eq!(coded.form(2, SHARD, single).await, Some(BlobForm::Copy));
    let ask = BlobQuery { group: SHARD, blob: coded.stand.blob };
    assert_eq!(share::holds(&coded.stand.cluster.host(2).handler.custody, ask).await, Ok(true), "for ack=all");
    let leader = coded.stand.leader().unwrap();
    coded.stand.cluster.until("the coded shard is quiescent", || !leader.timers().are_running()).await;

    coded.stand.cluster.kill(2);
    coded.reads_all(1).await;
    let late = coded.put(150_000).await;
    sleep(A_WHILE).await;
    assert_eq!(coded.storage(SHARD).unwrap().waiting, Some(CodingWait::Away(NodeId(3))));
    assert_eq!(coded.form(1, SHARD, late).await, Some(BlobForm::Copy));
    coded.stand.cluster.start_node(2).await;
    coded.until_stored(&VOTERS, 2).await;

    coded.objects.push(single_object);
    coded.turn_off(&[SHARD]).await;
    coded.reads_all(1).await;
}

/// The others may have changed the code or the seats meanwhile.
#[tokio::test(start_paused = true)]
async fn a_member_that_is_cut_off_does_not_decide_which_fragment_to_write() {
    let CodedStand { stand, .. } = CodedStand::coded(4).await;
    let host = stand.cluster.host(3);
    let group = host.group(SHARD).unwrap();
    let look_up = async || {
        let claim = host.blobs().claim(SHARD, stand.blob).unwrap();
        let found = crate::erasure::replace::look_up(&host.handler.custody, &group, vec![claim]).await;
        found.map(|(shares, _)| shares.len())
    };
    assert_eq!(look_up().await, Ok(1));

    stand.isolate(3, true);
    assert_eq!(look_up().await, Err(CallError::NotFresh));
}

#[tokio::test(start_paused = true)]
async fn an_upload_is_stored_as_fragments_unless_a_voter_falls_silent() {
    let mut coded = CodedStand::coded(4).await;
    let object = coded.upload(300_000).await;
    coded.assert_fragments(object.1).await;
    let direct = coded.commit(object).await;
    assert_eq!(coded.code_of(direct), CodeWidth(2));

    // The others still take it for alive, so the upload begins as fragments.
    coded.stand.isolate(3, true);
    let fallen_back = coded.put(310_000).await;
    assert_eq!(coded.code_of(fallen_back), CodeWidth::COPIES);
    for at in [1, 2] {
        assert_eq!(coded.form(at, SHARD, fallen_back).await, Some(BlobForm::Copy), "node {at}");
    }
    coded.stand.isolate(3, false);
    coded.until_stored(&VOTERS, 2).await;
    coded.stand.cluster.kill(2);
    let leader = coded.stand.cluster.leading(SHARD).await;
    coded.reads_all(leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_too_full_for_the_fallback_to_copies_fails_the_upload_with_no_space() {
    // Node 1 receives the upload, and node 2 is its follower.
    for full in [1, 2] {
        let coded = CodedStand::coded(4).await;
        let (stand, bytes) = (&coded.stand, Bytes::from(vec![7; 200_000]));
        stand.isolate(3, true);
        // Nodes 1 and 2 have their fragments by then, and the upload waits for node 3.
        let fill = async {
            sleep(Duration::from_millis(500)).await;
            let disk = &stand.cluster.disks[full];
            disk.set_capacity(disk.used() + 1000);
        };
        let (uploaded, ()) = tokio::join!(stand.cluster.upload_at(1, stand.bucket.id, &stand.key, &bytes), fill);
        assert_eq!(stand.cluster.host(1).metrics().uploads.fallbacks, 1, "node {full}");
        assert_eq!(uploaded, Err(CallError::NoSpace), "node {full}");
    }
}

#[tokio::test(start_paused = true)]
async fn fragments_whose_seats_are_gone_before_their_write_become_copies() {
    let mut coded = CodedStand::coded(4).await;
    let object = coded.upload(300_000).await;
    coded.assert_fragments(object.1).await;
    coded.turn_off(&[SHARD]).await;
    let blob = coded.commit(object).await;
    assert_eq!(coded.code_of(blob), CodeWidth::COPIES);
    coded.until_stored(&VOTERS, 1).await;
    coded.reads_all(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_blob_that_one_voter_lacks_stays_in_copies_and_holds_up_no_other() {
    let coded = CodedStand::filled(4).await;
    let blocked = coded.stand.deprive(&[3], &[SHARD]).await;
    coded.switch(true).await;
    for object in &coded.objects[1..] {
        coded.until_blob(object, &VOTERS, 2).await;
    }
    sleep(A_WHILE).await;
    assert_eq!(coded.form(1, SHARD, coded.stand.blob).await, Some(BlobForm::Copy));
    drop(blocked);
    coded.until_stored(&VOTERS, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_wiped_node_gets_its_seat_and_fragments_back() {
    let mut coded = CodedStand::coded(4).await;
    let mut seats = coded.seats();
    let seat = seats.remove(&NodeId(4)).unwrap();
    seats.insert(NodeId(5), seat);
    coded.stand.cluster.mount(3, Volume::empty());
    coded.stand.cluster.start_node(3).await;
    coded.until_stored(&VOTERS, 2).await;
    coded.stand.cluster.until("only the successor has the seat", || coded.seats() == seats).await;
    coded.stand.cluster.kill(2);
    coded.reads_all(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_votes_with_all_its_fragments_and_the_old_ones_go_when_every_voter_is_whole() {
    let coded = CodedStand::coded(4).await;
    let stand = &coded.stand;
    let newcomer = stand.deprive(&[0], &[SHARD]).await;
    stand.order_voters(&[0, 1, 2]).await;
    sleep(A_WHILE).await;
    assert_eq!(stand.voters(), VOTERS);
    assert_eq!(coded.seats()[&stand.id(0)], coded.seats()[&stand.id(3)]);

    let staying = stand.deprive(&[2], &[SHARD]).await;
    drop(newcomer);
    stand.until_voters(&[0, 1, 2]).await;
    sleep(A_WHILE).await;
    assert!(stand.has(3, SHARD), "two of the voters cannot rebuild the blob without it");
    drop(staying);
    stand.cluster.until("the former voter is empty", || !stand.has(3, SHARD)).await;
    coded.until_stored(&[0, 1, 2], 2).await;
    assert!(coded.seats().into_keys().eq(stand.ids(&[0, 1, 2])));
}

#[tokio::test(start_paused = true)]
async fn a_learner_that_gets_another_seat_replaces_its_fragments_before_it_votes() {
    let coded = CodedStand::coded(4).await;
    let stand = &coded.stand;
    let blocked = stand.deprive(&[0], &[SHARD]).await;
    stand.order_voters(&[0, 1, 2]).await;
    for object in &coded.objects[1..] {
        coded.until_blob(object, &[0, 1, 2], 2).await;
    }
    stand.order_voters(&[0, 1, 3]).await;
    stand.cluster.until("it has the other seat", || coded.seats()[&stand.id(0)] == coded.seats()[&stand.id(2)]).await;
    drop(blocked);
    stand.until_voters(&[0, 1, 3]).await;
    for (key, blob, _) in &coded.objects {
        let expected = share::called_for(CodeWidth(2), Some(Seat(1)));
        assert_eq!(coded.form(0, SHARD, *blob).await, expected, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_blob_does_not_hold_up_the_successor_of_a_removed_node() {
    let mut coded = CodedStand::coded(4).await;
    coded.stand.cluster.kill(3);
    drop(coded.stand.deprive(&[2], &[SHARD]).await);
    let remove = RootRequest::RemoveNode { request: RequestId(1), node: NodeId(4) };
    assert_eq!(coded.stand.cluster.ask(Request::Root(remove)).await, Response::Done);
    coded.stand.until_voters(&[0, 1, 2]).await;
    assert!(coded.stand.has(1, SHARD) && !coded.stand.has(0, SHARD), "the last fragment stays");
    coded.objects.remove(0);
    coded.until_stored(&[0, 1, 2], 2).await;
}

#[tokio::test(start_paused = true)]
async fn both_halves_of_a_split_shard_keep_their_fragments_and_decode_them() {
    let mut coded = CodedStand::coded(4).await;
    coded.stand.cluster.order_split(SHARD).await.unwrap();
    let moved = || coded.objects.iter().any(|(key, ..)| coded.shard_of(key) == CHILD);
    coded.stand.cluster.until("the map shows the new shard", moved).await;
    assert_eq!(coded.storage(CHILD).unwrap().coding.seats, coded.seats());
    coded.put(140_000).await;
    coded.until_stored(&VOTERS, 2).await;
    coded.reads_all(1).await;
    coded.turn_off(&[SHARD, CHILD]).await;
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_grows_to_six_voters_is_coded_again_and_survives_two_failures() {
    let mut coded = CodedStand::coded(6).await;
    let all = [0, 1, 2, 3, 4, 5];
    coded.stand.order_voters(&all).await;
    coded.until_stored(&all, 4).await;
    assert_eq!(coded.stand.voters(), all);
    coded.stand.cluster.kill(2);
    coded.stand.cluster.kill(3);
    coded.reads_all(1).await;
}
