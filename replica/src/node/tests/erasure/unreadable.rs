//! An unreadable blob holds up no change of voters, and nothing that is left of it is given up.

use std::path::PathBuf;

use super::*;
use crate::custody::missing::unreadable_objects;
use crate::custody::wanted::RepairOutcome;

impl CodedStand {
    fn path(&self) -> PathBuf {
        let name = self.stand.blob.to_string();
        format!("/data/blobs/{SHARD}/{}/{name}", &name[..2]).into()
    }

    /// Flips a bit in a node's file of the stand's blob, and has the node notice that.
    async fn damage(&self, at: usize) {
        self.stand.cluster.disks[at].corrupt(&self.path(), |bytes| bytes[0] ^= 1).unwrap();
        self.stand.cluster.host(at).blobs().verify(SHARD, self.stand.blob).await.unwrap_err();
    }

    async fn until_outcome(&self, at: usize, outcome: RepairOutcome) {
        let repair = self.stand.cluster.host(at).handler.custody.repair.clone();
        let found = || repair.with_outcome(SHARD, outcome, 1).contains(&self.stand.blob);
        self.stand.cluster.until(&format!("the blob is {outcome:?} for node {at}"), found).await;
    }

    async fn is_needed(&self, node: NodeId) -> bool {
        let leader = self.stand.cluster.host(self.stand.cluster.leading(SHARD).await);
        leader
            .member()
            .router()
            .pending_handovers(node, false, &|_| true)
            .await
            .iter()
            .any(|(group, _)| *group == SHARD)
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotten_fragment_counts_as_one_repair() {
    let coded = CodedStand::coded(4).await;
    let host = coded.stand.cluster.host(2);
    let fetched_before = host.handler.custody.repair.fetched();

    coded.damage(2).await;
    coded.stand.cluster.until("the fragment is repaired", || host.blobs().stats().repaired == 1).await;
    sleep(Duration::from_secs(1)).await;

    // A scrub reports the sum of both counters.
    assert_eq!(host.handler.custody.repair.fetched(), fetched_before);
}

#[tokio::test(start_paused = true)]
async fn a_dead_voter_is_replaced_and_saves_an_unreachable_blob_when_it_returns() {
    let mut coded = CodedStand::coded(4).await;
    coded.stand.cluster.kill(3);
    coded.damage(2).await;
    coded.stand.order_voters(&[0, 1, 2]).await;
    coded.stand.until_voters(&[0, 1, 2]).await;
    coded.until_outcome(0, RepairOutcome::Unreachable).await;
    let named = unreadable_objects(&coded.stand.cluster.host(0).handler.custody).await;
    assert!(matches!(&named[..], [one] if !one.lost && one.name.ends_with(&coded.stand.key)), "{named:?}");
    assert!(coded.is_needed(NodeId(4)).await);

    coded.stand.cluster.start_node(3).await;
    coded.until_stored(&[0, 1, 2], 2).await;
    coded.stand.cluster.until("the former voter is empty", || !coded.stand.has(3, SHARD)).await;
    coded.reads_all(1).await;
}

#[tokio::test(start_paused = true)]
async fn what_is_left_of_a_lost_blob_moves_with_its_shard() {
    let mut coded = CodedStand::coded(4).await;
    // Node 1 has an intact fragment, node 2 a damaged one, and node 3 none.
    let blocked = coded.stand.deprive(&[3], &[SHARD]).await;
    coded.damage(2).await;
    drop(blocked);
    coded.until_outcome(3, RepairOutcome::Lost).await;
    for (from, to, voters) in [(2, 0, [0, 1, 3]), (1, 2, [0, 2, 3]), (3, 1, [0, 1, 2])] {
        let (file, form) = (coded.stand.has(from, SHARD), coded.form(from, SHARD, coded.stand.blob).await);
        coded.stand.order_voters(&voters).await;
        coded.stand.until_voters(&voters).await;
        let has_left = || coded.stand.cluster.host(from).group(SHARD).is_err() && !coded.stand.has(from, SHARD);
        coded.stand.cluster.until("the former voter is empty", has_left).await;
        assert_eq!((coded.stand.has(to, SHARD), coded.form(to, SHARD, coded.stand.blob).await), (file, form));
    }
    coded.stand.cluster.kill(3);
    sleep(A_WHILE).await;
    assert!(!coded.is_needed(NodeId(4)).await, "a drained node is stopped before it is removed");
    coded.until_outcome(1, RepairOutcome::Lost).await;

    // The damaged fragment is the very one that node 2 had.
    coded.stand.cluster.disks[0].corrupt(&coded.path(), |bytes| bytes[0] ^= 1).unwrap();
    coded.until_stored(&[0, 1, 2], 2).await;
    coded.reads_all(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_a_file_of_a_lost_blob_that_cannot_be_copied() {
    let coded = CodedStand::filled(4).await;
    for at in VOTERS {
        coded.stand.cluster.disks[at].spoil(&coded.path()).unwrap();
    }
    coded.stand.order_voters(&[0, 1, 2]).await;
    coded.stand.until_voters(&[0, 1, 2]).await;
    coded.until_outcome(0, RepairOutcome::Lost).await;
    sleep(A_WHILE).await;
    assert!(coded.is_needed(NodeId(4)).await && coded.stand.has(3, SHARD));
}

/// A locked version cannot be deleted, so this state may last for years.
#[tokio::test(start_paused = true)]
async fn turning_erasure_coding_off_decodes_the_rest_and_keeps_what_is_left_of_a_lost_blob() {
    let mut coded = CodedStand::coded(4).await;
    let blocked = coded.stand.deprive(&[3], &[SHARD]).await;
    coded.damage(2).await;
    drop(blocked);
    coded.until_outcome(3, RepairOutcome::Lost).await;
    let lost = coded.objects.remove(0);
    coded.switch(false).await;
    coded.until_stored(&VOTERS, 1).await;
    // These are the facts from which the status concludes that decoding has finished.
    let is_decoded = |voters: [usize; 3]| {
        let coding = coded.storage(SHARD).unwrap().coding;
        let has_the_rest = |at: usize| {
            let heartbeat = coded.stand.cluster.host(at).reporter().heartbeat();
            heartbeat.unreadable_in(SHARD).is_some_and(|blobs| blobs.lost == 1 && blobs.obtainable_to >= coding.changed)
        };
        coding.coded.is_empty() && coding.seats.len() == 3 && voters.into_iter().all(has_the_rest)
    };
    coded.stand.cluster.until("only the lost blob is left", || is_decoded(VOTERS)).await;

    coded.stand.order_voters(&[0, 1, 3]).await;
    coded.stand.until_voters(&[0, 1, 3]).await;
    coded.stand.cluster.until("the former voter is empty", || !coded.stand.has(2, SHARD)).await;
    coded.stand.cluster.until("only the lost blob is left", || is_decoded([0, 1, 3])).await;

    // The damaged fragment has moved with its seat, and still saves the object.
    coded.stand.cluster.disks[0].corrupt(&coded.path(), |bytes| bytes[0] ^= 1).unwrap();
    coded.objects.push(lost);
    coded.until_stored(&[0, 1, 3], 1).await;
    coded.stand.cluster.until("the seats are gone", || coded.storage(SHARD).is_none()).await;
    coded.reads_all(1).await;
}
