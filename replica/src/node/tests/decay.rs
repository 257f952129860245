//! Files that have vanished or rotted unnoticed are found before another node gives up its own.

use std::path::{Path, PathBuf};

use holdfast_wire::handover::Unverified;

use super::custody::{A_WHILE, CHILD, SHARD, Stand, body};
use super::*;
use crate::custody::descendants::Descendants;
use crate::custody::wanted::RepairLimits;
use crate::custody::{probe, proof};
use crate::file::Files;

/// Only a handover can find damage in this cluster.
fn without_samples() -> NodeConfig {
    NodeConfig { repair: RepairLimits { spot_check: 0, ..RepairLimits::default() }, ..NodeConfig::default() }
}

impl Stand {
    fn file(&self, shard: GroupId) -> PathBuf {
        let name = self.blob.to_string();
        format!("/data/blobs/{shard}/{}/{name}", &name[..2]).into()
    }

    fn vanish(&self, at: usize, shard: GroupId) {
        self.cluster.disks[at].remove_file(&self.file(shard)).unwrap();
    }

    pub fn rot(&self, at: usize, shard: GroupId) {
        self.cluster.disks[at].corrupt(&self.file(shard), |bytes| bytes[100] ^= 1).unwrap();
    }

    pub fn is_intact(&self, at: usize, shard: GroupId) -> bool {
        self.has(at, shard) && !self.cluster.disks[at].is_damaged(&self.file(shard))
    }

    async fn store_copy(&self, at: usize, shard: GroupId) {
        let mut writer = self.cluster.host(at).blobs().create_copy(shard, self.blob, 0).unwrap();
        writer.write(body()).await.unwrap();
        writer.finish().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_voter_is_repaired_before_the_others_delete_their_copies() {
    for damage in [Stand::vanish, Stand::rot] {
        let stand = Stand::start(4, without_samples()).await;
        stand.order_voters(&[1, 2]).await;
        stand.cluster.until("the first has left", || !stand.has(3, SHARD)).await;

        // The verification for the first node says nothing about this.
        damage(&stand, 1, SHARD);
        stand.order_voters(&[1]).await;
        stand.cluster.until("the second has left", || !stand.has(2, SHARD)).await;
        assert!(stand.is_intact(1, SHARD));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_with_files_of_a_shard_that_it_has_left_needs_a_new_proof() {
    let mut stand = Stand::start(4, without_samples()).await;
    stand.order_voters(&[0, 1, 2]).await;
    stand.cluster.until("it has left", || stand.cluster.host(3).blobs().directories().is_empty()).await;
    stand.store_copy(3, SHARD).await;
    stand.cluster.kill(3);

    (0..3).for_each(|at| stand.rot(at, SHARD));
    stand.cluster.start_node(3).await;
    stand.cluster.until("its file is gone", || !stand.has(3, SHARD)).await;
    assert!((0..3).filter(|at| stand.is_intact(*at, SHARD)).count() >= 2);
}

#[tokio::test(start_paused = true)]
async fn a_shard_on_other_nodes_gets_a_link_only_if_its_own_files_are_bad() {
    let stand = Stand::start(4, without_samples()).await;
    stand.split_unshown().await;
    sleep(A_WHILE).await;
    let custody = stand.cluster.host(0).handler.custody.clone();
    let heirs = Descendants::search(&custody, stand.leader().unwrap().index().last_split().unwrap()).await.unwrap();

    // This keeps the node from cleaning up the directories of shards that it does not run.
    let host = stand.cluster.host(0);
    let _paused = host.hosted.changing.lock().await;
    stand.store_copy(0, SHARD).await;
    heirs.link(&custody, &[stand.blob]).await.unwrap();
    assert!(!stand.has(0, CHILD));

    // Without these claims, the voters would repair their files from this node while they are being asked.
    let claims = [1, 2, 3].map(|at| stand.cluster.host(at).blobs().claim(CHILD, stand.blob).unwrap());
    (1..=3).for_each(|at| stand.rot(at, CHILD));
    heirs.link(&custody, &[stand.blob]).await.unwrap();
    assert!(stand.has(0, CHILD));

    drop(claims);
    stand.cluster.until("the child is repaired", || (1..=3).all(|at| stand.is_intact(at, CHILD))).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_a_rotten_log_is_not_handed_the_only_copy() {
    let mut stand = Stand::start(4, without_samples()).await;
    let log = Path::new("/data/log");
    for file in stand.cluster.disks[1].read_dir(log).unwrap() {
        let flip = |bytes: &mut Vec<u8>| bytes.iter_mut().take(1 << 20).step_by(7).for_each(|byte| *byte ^= 4);
        stand.cluster.disks[1].corrupt(&log.join(&file.name), flip).unwrap();
    }

    stand.order_voters(&[1]).await;
    stand.until_voters(&[1]).await;
    sleep(A_WHILE).await;
    let unverified = stand.handover(2).await.unverified.0.unwrap();
    assert!(matches!(&unverified[..], [(_, Unverified::Failed(why))] if why.contains("log")), "{unverified:?}");
    assert!(stand.has(2, SHARD) && stand.cluster.group(2).is_some());
    assert!(stand.cluster.host(1).reporter().heartbeat().files.damage.is_some());

    // The wait may be long, so it must not hold up a rolling restart.
    stand.cluster.stop_node(2).await;
    stand.cluster.start_node(2).await;
    stand.cluster.wait_ready().await;
    assert!(stand.has(2, SHARD));
}

/// That is the state after a repair between the preparation of a split and the split itself.
#[tokio::test(start_paused = true)]
async fn a_rotten_link_of_a_child_is_replaced_before_the_intact_file_of_its_parent_goes() {
    let stand = Stand::start(4, without_samples()).await;
    stand.split_unshown().await;
    sleep(A_WHILE).await;
    stand.vanish(2, SHARD);
    stand.store_copy(2, SHARD).await;
    (1..=3).for_each(|at| stand.rot(at, CHILD));

    let host = stand.cluster.host(2);
    host.blobs().unpin(SHARD, stand.blob);
    let proof = proof::unreferenced(&host.handler.custody, &host.group(SHARD).unwrap(), &[stand.blob]).await.unwrap();
    host.blobs().delete(proof).await.unwrap();
    assert!(!stand.has(2, SHARD) && stand.is_intact(2, CHILD));
}

#[tokio::test(start_paused = true)]
async fn a_large_blob_that_must_be_read_has_no_verdict_until_it_is() {
    let cluster = Cluster::start(3, NodeConfig { shards: 1, ..without_samples() }).await;
    let bucket = cluster.create_bucket("bucket").await.id;
    let intact = cluster.put_blob(bucket, "intact", vec![1; 1_100_003].into()).await;
    let rotten = cluster.put_blob(bucket, "rotten", vec![2; 1_100_003].into()).await;
    sleep(A_WHILE).await;
    let name = rotten.to_string();
    let path = PathBuf::from(format!("/data/blobs/{SHARD}/{}/{name}", &name[..2]));
    cluster.disks.iter().for_each(|disk| disk.corrupt(&path, |bytes| bytes[1_100_000] ^= 1).unwrap());

    let host = cluster.host(cluster.leading(SHARD).await);
    let group = host.group(SHARD).unwrap();
    let ask =
        |must_read| probe::unreadable(&host.handler.custody, &group, vec![intact, rotten], Duration::ZERO, must_read);
    assert_eq!(ask(false).await, Ok(Some(Vec::new())), "opening the files does not reveal the damage");

    // No request leaves time for reading, so the reads must go on between them.
    for _ in 0..20 {
        if let Some(unreadable) = ask(true).await.unwrap() {
            return assert_eq!(unreadable, [rotten]);
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("the files were never read");
}
