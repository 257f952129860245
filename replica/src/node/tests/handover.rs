//! A node deletes a file only with a proof: when it leaves a shard, and when a split has given the blob to another
//! shard.

use super::custody::{A_WHILE, CHILD, SHARD, Stand, body};
use super::*;
use crate::custody::{proof, report};

/// Node 3 is drained and node 0 replaces it in the shard, without node 3 learning of that.
async fn replaced_unawares() -> Stand {
    let stand = Stand::start(4, NodeConfig::default()).await;
    stand.isolate(3, true);
    let drain = RootRequest::DrainNode { request: RequestId(1), node: stand.id(3), drain: true };
    assert_eq!(stand.cluster.ask(Request::Root(drain)).await, Response::Done);
    stand.until_voters(&[0, 1, 2]).await;
    stand
}

/// The new voters lack the blob, as they did under leaders of earlier releases.
#[tokio::test(start_paused = true)]
async fn a_leaving_node_keeps_its_files_for_a_shard_that_no_map_shows() {
    let stand = replaced_unawares().await;
    let blocked = stand.deprive(&[0, 1, 2], &[SHARD, CHILD]).await;
    stand.split_unshown().await;
    stand.isolate(3, false);
    sleep(2 * A_WHILE).await;
    assert_eq!(stand.handover(3).await.pending, None, "the parent lacks nothing any more");
    assert!(stand.has(3, SHARD), "it has the only copy");
    let pending = stand.cluster.host(1).member().router().pending_handovers(stand.id(3), false, &|_| true).await;
    assert!(pending.iter().any(|(shard, _)| *shard == CHILD), "{pending:?}");
    drop(blocked);
    stand.cluster.until("the former voter is empty", || !stand.has(3, SHARD)).await;
    assert!((0..3).filter(|at| stand.has(*at, CHILD)).count() >= 2);
    assert_eq!(stand.cluster.host(1).member().router().pending_handovers(stand.id(3), false, &|_| true).await, []);
}

/// Earlier releases removed nodes that had the only copies, and the upgrade restarts the others.
#[tokio::test(start_paused = true)]
async fn a_removed_node_among_the_peers_is_asked_for_blobs_when_its_address_is_forgotten() {
    let stand = replaced_unawares().await;
    let remove = RootRequest::RemoveNode { request: RequestId(2), node: stand.id(3) };
    assert_eq!(stand.cluster.ask(Request::Root(remove)).await, Response::Done);
    drop(stand.deprive(&[0, 1, 2], &[SHARD]).await);
    sleep(A_WHILE).await;
    stand.isolate(3, false);
    let have_blob = || {
        // A removed node of an earlier release sends no invitations.
        (0..3).for_each(|at| stand.cluster.host(at).member().peers().forget(stand.id(3)));
        (0..3).all(|at| stand.has(at, SHARD))
    };
    stand.cluster.until("the voters have the blob again", have_blob).await;
}

#[tokio::test(start_paused = true)]
async fn a_handover_covers_only_the_range_that_the_reports_cover() {
    let stand = replaced_unawares().await;
    let _blocked = stand.deprive(&[0, 1, 2], &[SHARD, CHILD]).await;
    // Fetches from the isolated node time out.
    sleep(2 * A_WHILE).await;
    let split = async {
        sleep(Duration::from_millis(50)).await;
        stand.split_unshown().await;
    };
    let (handover, ()) = tokio::join!(stand.handover(3), split);
    assert_eq!(handover.pending, None, "the voters have become whole through the split");
    assert_eq!(handover.last_split.map(|split| split.child), Some(CHILD));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_votes_again_does_not_use_its_earlier_proof() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let host = stand.cluster.host(3);
    let delay = host.hosted.changing.lock().await;
    stand.order_voters(&[0, 1, 2]).await;
    stand.until_voters(&[0, 1, 2]).await;
    sleep(A_WHILE).await;
    stand.order_voters(&[1, 2, 3]).await;
    stand.until_voters(&[1, 2, 3]).await;
    let member = host.group(SHARD).unwrap();
    drop(delay);
    sleep(A_WHILE).await;
    assert!(host.group(SHARD).is_ok_and(|group| Arc::ptr_eq(&group, &member)) && stand.has(3, SHARD));
}

#[tokio::test(start_paused = true)]
async fn a_parents_file_goes_only_when_the_child_has_its_link() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    stand.split_unshown().await;
    sleep(A_WHILE).await;
    let host = stand.cluster.host(2);
    host.blobs().remove(CHILD, stand.blob).await.unwrap();
    let proof = proof::unreferenced(&host.handler.custody, &host.group(SHARD).unwrap(), &[stand.blob]).await.unwrap();
    host.blobs().delete(proof).await.unwrap();
    assert_eq!((stand.has(2, SHARD), stand.has(2, CHILD)), (false, true));
}

#[tokio::test(start_paused = true)]
async fn the_parents_names_go_soon_after_a_split() {
    let (gc_every, gc_grace) = (Duration::from_millis(500), Duration::from_secs(3));
    let stand = Stand::start(4, NodeConfig { gc_every, gc_grace, ..NodeConfig::default() }).await;
    // Pins that came after the entry have expired by then.
    sleep(Duration::from_secs(20)).await;
    stand.split_unshown().await;
    stand.cluster.until("only the child has it", || (1..=3).all(|at| !stand.has(at, SHARD))).await;
    assert!((1..=3).all(|at| stand.has(at, CHILD)));
}

/// Simulated disks without a clock date every file to 1970, as a file server with a wrong clock might.
#[tokio::test(start_paused = true)]
async fn a_file_that_only_looks_old_is_watched_before_it_counts_as_an_orphan() {
    let (gc_every, upload_max) = (Duration::from_millis(100), Duration::from_secs(40));
    let config = NodeConfig { gc_every, upload_max, orphan_search_every: 20 * gc_every, ..NodeConfig::default() };
    let mut stand = Stand::start(4, config).await;
    stand.blob = stand.cluster.upload(stand.bucket.id, &stand.key, body()).await;
    sleep(Duration::from_secs(35)).await;
    assert!((1..=3).all(|at| stand.has(at, SHARD)));
    stand.cluster.until("the orphan is gone", || (1..=3).all(|at| !stand.has(at, SHARD))).await;
}

#[tokio::test(start_paused = true)]
async fn a_blob_is_either_counted_as_a_copy_or_deleted() {
    let mut stand = Stand::start(4, NodeConfig::default()).await;
    stand.blob = stand.cluster.upload(stand.bucket.id, &stand.key, body()).await;
    let host = stand.cluster.host(2);
    let prove =
        async || proof::unreferenced(&host.handler.custody, &host.group(SHARD).unwrap(), &[stand.blob]).await.unwrap();
    assert_eq!(prove().await.blobs(), Some(&[][..]), "its entry may be on its way");
    host.blobs().unpin(SHARD, stand.blob);
    let proof = prove().await;
    assert_eq!(proof.blobs(), Some(&[stand.blob][..]));
    assert!(!host.blobs().pin(SHARD, stand.blob));
}

/// A node has such a directory if it made links for a split and left the parent before the split was applied.
#[tokio::test(start_paused = true)]
async fn the_directory_of_a_shard_that_does_not_run_here_goes_after_the_handover_test() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let blocked = stand.deprive(&[1, 2, 3], &[SHARD]).await;
    let mut writer = stand.cluster.host(0).blobs().create_copy(SHARD, stand.blob, 0).unwrap();
    writer.write(body()).await.unwrap();
    writer.finish().await.unwrap();
    sleep(A_WHILE).await;
    assert!(stand.has(0, SHARD), "it is the only copy");
    drop(blocked);
    stand.cluster.until("the directory is gone", || !stand.has(0, SHARD)).await;
    assert!((1..=3).filter(|at| stand.has(*at, SHARD)).count() >= 2);
}

/// A removed node may have the last copy, and a restart forgets its address.
#[tokio::test(start_paused = true)]
async fn a_node_calls_no_blob_lost_in_the_first_seconds_after_its_restart() {
    let mut stand = Stand::start(4, NodeConfig::default()).await;
    stand.cluster.kill(2);
    stand.cluster.start_node(2).await;
    let verdicts = || {
        let report = report::own(&stand.cluster.host(2).handler.custody, SHARD).ok()?;
        report.unreadable.0.map(|unreadable| (unreadable.blobs.lost, unreadable.blobs.unreachable))
    };
    stand.cluster.until("it runs the shard", || stand.cluster.group(2).is_some()).await;

    drop(stand.deprive(&[1, 2, 3], &[SHARD]).await);
    sleep(Duration::from_secs(2)).await;
    assert_eq!(verdicts(), None);
    stand.cluster.until("the blob is lost", || verdicts() == Some((1, 0))).await;
}

/// The deletion of an orphan can be under way when a late entry references it.
#[tokio::test(start_paused = true)]
async fn a_file_that_is_being_deleted_does_not_settle_its_repair() {
    let stand = Stand::start(4, NodeConfig::default()).await;
    let host = stand.cluster.host(2);
    let deletion = host.blobs().condemn(SHARD, &[stand.blob]);
    assert_eq!(deletion.blobs(), [stand.blob]);
    host.handler.custody.repair.want(SHARD, stand.blob);
    sleep(A_WHILE).await;
    assert_eq!(report::own(&host.handler.custody, SHARD).unwrap().missing, 1);

    host.blobs().remove(SHARD, stand.blob).await.unwrap();
    drop(deletion);
    stand.cluster.until("it has the blob again", || stand.has(2, SHARD)).await;
}
