//! Fragments that have rotted unnoticed are found before a node gives up what could rebuild them.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_late_voter_keeps_the_only_intact_copy() {
    let coded = CodedStand::coded(4).await;
    let stand = &coded.stand;
    let host = stand.cluster.host(3);
    let created_ms = host.blobs().open_stored(SHARD, stand.blob).await.unwrap().map(|stored| match stored {
        crate::blob::StoredBlob::Copy(_) => panic!("it is coded"),
        crate::blob::StoredBlob::Fragment(fragment) => fragment.created_ms(),
    });
    let mut copy = host.blobs().replace(SHARD, stand.blob, created_ms.unwrap()).unwrap();
    copy.write(body()).await.unwrap();
    copy.finish().await.unwrap();

    (1..=2).for_each(|at| stand.rot(at, SHARD));
    host.handler.custody.repair.rescan(SHARD);
    stand.cluster.until("the others are repaired", || (1..=2).all(|at| stand.is_intact(at, SHARD))).await;
    coded.until_stored(&VOTERS, 2).await;
    coded.reads_all(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_move_repairs_the_fragments_of_the_voters_that_stay() {
    let coded = CodedStand::coded(4).await;
    let stand = &coded.stand;
    stand.rot(1, SHARD);

    stand.order_voters(&[0, 1, 2]).await;
    stand.cluster.until("the former voter is empty", || !stand.has(3, SHARD)).await;
    assert!((0..3).all(|at| stand.is_intact(at, SHARD)));
}
