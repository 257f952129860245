//! The commands together, in virtual time.

mod fakes;
mod foreign;
mod rows;
mod unrestorable;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use holdfast_wire::id::BlobId;
use tokio::time::{sleep, timeout};

use self::fakes::{FakeCluster, MemoryStore};
use super::create::{CreatedBackup, until_consistent};
use super::missing::MissingCause;
use super::remove::RemovedBackups;
use super::verify::{VerifiedBackup, verify};
use super::*;

async fn back_up(store: &MemoryStore, cluster: &FakeCluster) -> Result<CreatedBackup, BackupError> {
    sleep(Duration::from_secs(1)).await;
    until_consistent(cluster, store, &store.seams).await
}

async fn prune(store: &MemoryStore) -> Result<RemovedBackups, BackupError> {
    remove(store, &BackupSelection::AllBut(1), &store.seams).await
}

async fn verify_newest(store: &MemoryStore, percent: f64) -> VerifiedBackup {
    verify(store, None, percent, &store.seams).await.unwrap()
}

fn path(blob: u128) -> String {
    manifest::blob_path(&BlobId(blob).to_string())
}

/// Starts a command at a random time, and kills one in four.
async fn disturbed<T>(store: &MemoryStore, command: impl Future<Output = T>) -> Option<T> {
    sleep(Duration::from_millis(store.below(10_000))).await;
    if store.below(4) > 0 {
        return Some(command.await);
    }
    timeout(Duration::from_millis(store.below(20_000)), command).await.ok()
}

#[tokio::test(start_paused = true)]
async fn paused_and_killed_commands_neither_damage_a_backup_nor_block_the_next() {
    let mut runs_with_spares = 0;
    for seed in 0..300 {
        let store = &MemoryStore::new(seed).await;
        back_up(store, &FakeCluster::of(0..4)).await.unwrap();
        let first = back_up(store, &FakeCluster::of([])).await.unwrap();

        let slow = &store.with_pauses();
        let clusters = [(); 3].map(|()| FakeCluster::of((0..4).filter(|_| store.below(2) == 0)));
        let backups = join_all(clusters.iter().map(|cluster| disturbed(slow, back_up(slow, cluster))));
        let (backups, prunes) = join(backups, join_all([(); 3].map(|()| disturbed(slow, prune(slow))))).await;

        assert!(prunes.iter().flatten().all(Result::is_ok), "seed {seed}: {prunes:?}");
        let mut succeeded = BTreeSet::from([first.manifest.name]);
        for backup in backups.into_iter().flatten() {
            match backup {
                Ok(created) => assert!(succeeded.insert(created.manifest.name), "seed {seed}: a shared name"),
                Err(error) => assert!(matches!(error, BackupError::Removed(_)), "seed {seed}: {error}"),
            }
        }

        let listed: BTreeSet<String> = list(store).await.unwrap().into_iter().map(|backup| backup.name).collect();
        assert!(listed.last() >= succeeded.last(), "seed {seed}: the newest backup is gone");
        for name in listed.intersection(&succeeded).chain(listed.last()) {
            let verified = verify(store, Some(name), 100.0, &store.seams).await;
            assert!(verified.as_ref().is_ok_and(|report| report.missing.is_empty()), "seed {seed}: {verified:?}");
        }
        runs_with_spares += usize::from(!store.list("spare/").await.unwrap().is_empty());

        back_up(store, &FakeCluster::of([0])).await.unwrap();
        assert!(prune(store).await.unwrap().unfinished.is_empty(), "seed {seed}");
        assert_eq!(verify_newest(store, 100.0).await.missing, [], "seed {seed}");
        let files = [store.list("blobs/").await.unwrap(), store.list("spare/").await.unwrap()].concat();
        assert!(files.iter().all(|(path, _)| path.contains(&BlobId(0).to_string())), "seed {seed}: {files:?}");
        assert_eq!(back_up(store, &FakeCluster::of([0])).await.unwrap().manifest.copied_blobs, 0, "seed {seed}");
    }
    assert!(runs_with_spares > 10, "backups met an announcement in only {runs_with_spares} runs");
}

#[tokio::test(start_paused = true)]
async fn exactly_the_unreferenced_blobs_go_when_the_references_exceed_memory() {
    let store = &MemoryStore::new(1).await;
    let ids = || (0..60_u128).map(|number| (number % 2) << 127 | number);
    back_up(store, &FakeCluster::of(ids())).await.unwrap();
    back_up(store, &FakeCluster::of(ids().skip(20))).await.unwrap();

    assert_eq!(prune(store).await.unwrap().blobs, 20);
    let left: BTreeSet<_> = store.list("blobs/").await.unwrap().into_iter().map(|(path, _)| path).collect();
    assert_eq!(left, ids().skip(20).map(path).collect());
    assert_eq!(store.list("scratch/").await.unwrap(), []);
    assert_eq!(store.list("deleting/").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn damaged_metadata_stops_a_prune_until_its_backup_is_removed() {
    for file in ["group-1", "manifest.json"] {
        let store = &MemoryStore::new(1).await;
        back_up(store, &FakeCluster::of([1])).await.unwrap();
        let name = back_up(store, &FakeCluster::of([2])).await.unwrap().manifest.name;
        store.put(&format!("backups/{name}/{file}"), vec![7; 60].into()).await.unwrap();

        assert!(verify(store, None, 0.0, &store.seams).await.unwrap_err().to_string().contains(file));
        assert!(prune(store).await.unwrap_err().to_string().contains(file));

        let named = BackupSelection::Named(vec![name]);
        assert_eq!(remove(store, &named, &store.seams).await.unwrap().blobs, 1);
        assert!(matches!(remove(store, &named, &store.seams).await, Err(BackupError::NoSuchBackup(_))));
        assert_eq!(verify_newest(store, 100.0).await.missing, []);
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_backup_replaces_files_that_are_missing_truncated_or_found_rotten() {
    let store = &MemoryStore::new(1).await;
    let cluster = &FakeCluster::of(0..4);
    back_up(store, cluster).await.unwrap();
    for (percent, read) in [(0.0, 0), (0.1, 1), (50.0, 2), (75.0, 3), (100.0, 4)] {
        assert_eq!(verify_newest(store, percent).await.read_blobs, read);
    }

    store.remove(&path(0)).await.unwrap();
    store.put(&path(1), Bytes::new()).await.unwrap();
    assert_eq!(verify_newest(store, 0.0).await.damaged_blobs, 2);
    assert_eq!(back_up(store, cluster).await.unwrap().manifest.copied_blobs, 2);

    store.put(&path(2), vec![0; 16 + trailer::TRAILER as usize].into()).await.unwrap();
    for (percent, damaged) in [(0.0, 0), (100.0, 1), (0.0, 1)] {
        assert_eq!(verify_newest(store, percent).await.damaged_blobs, damaged);
    }
    for copied in [1, 0] {
        assert_eq!(back_up(store, cluster).await.unwrap().manifest.copied_blobs, copied);
    }
    assert_eq!(verify_newest(store, 100.0).await.missing, []);
}

#[tokio::test(start_paused = true)]
async fn only_what_the_cluster_calls_lost_is_lost_and_an_outage_makes_no_backup() {
    use MissingCause::{Lost, Unreachable, Unreadable};

    let store = &MemoryStore::new(1).await;
    let outage = FakeCluster { failing: (0..40).map(|blob| (blob, None)).collect(), ..FakeCluster::of(0..40) };
    assert!(matches!(back_up(store, &outage).await, Err(BackupError::Unavailable { .. })));
    assert_eq!(store.list("backups/").await.unwrap(), []);

    let failing = [(0, Some(Lost)), (1, Some(Unreachable)), (2, None), (9, None)].into();
    let cluster = FakeCluster { failing, deleted: Some(9).into(), ..FakeCluster::of(0..4) };
    let missing = back_up(store, &cluster).await.unwrap().missing;
    assert_eq!(missing.iter().map(|object| object.cause).collect::<Vec<_>>(), [Lost, Unreachable, Unreadable]);
    assert_eq!(verify_newest(store, 100.0).await.missing, missing);
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_backup_is_unfinished_only_for_the_previous_release() {
    let store = &MemoryStore::new(1).await;
    let complete = back_up(store, &FakeCluster::of([1])).await.unwrap().manifest;
    let damaged = FakeCluster { failing: [(0, Some(MissingCause::Lost))].into(), ..FakeCluster::of(0..4) };
    let incomplete = back_up(store, &damaged).await.unwrap().manifest;

    // Release 0.2.0 recognizes a finished backup by this file.
    for (backup, is_recognized) in [(&complete, true), (&incomplete, false)] {
        let file = store.read(&format!("backups/{}/manifest.json", backup.name)).await.unwrap();
        assert_eq!(file.is_some(), is_recognized);
    }
    assert_eq!(list(store).await.unwrap(), [complete, incomplete.clone()]);
    assert!(prune(store).await.unwrap().unfinished.is_empty());

    remove(store, &BackupSelection::Named(vec![incomplete.name.clone()]), &store.seams).await.unwrap();
    assert_eq!(store.list(&manifest::directory(&incomplete.name)).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn the_marker_of_an_earlier_release_blocks_backups_only_for_some_hours() {
    let store = &MemoryStore::new(1).await;
    store.put("removing", "old backups are being removed\n".into()).await.unwrap();
    prune(store).await.unwrap();
    assert!(matches!(back_up(store, &FakeCluster::of([1])).await, Err(BackupError::Removing(_))));

    sleep(Duration::from_secs(sweep::OLD_MARKER_HOURS * 3600)).await;
    back_up(store, &FakeCluster::of([1])).await.unwrap();
    assert!(store.read("removing").await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_manifest_that_leads_to_the_wrong_rows_costs_no_blob() {
    let store = &MemoryStore::new(1).await;
    let intact = back_up(store, &FakeCluster::of([1])).await.unwrap().manifest;
    let renamed = Manifest { name: "another".to_owned(), ..intact.clone() };
    let repeated = Manifest { groups: vec![intact.groups[0].clone(); 2], ..intact.clone() };
    for damaged in [renamed, repeated] {
        store.put(&Manifest::paths(&intact.name)[0], serde_json::to_vec(&damaged).unwrap().into()).await.unwrap();
        assert!(matches!(verify(store, None, 0.0, &store.seams).await, Err(BackupError::Manifest { .. })));
        assert!(prune(store).await.unwrap_err().to_string().contains("backup remove"));
    }

    let emptied = Manifest { groups: Vec::new(), ..intact };
    emptied.save(store).await.unwrap();
    assert_eq!(prune(store).await.unwrap().blobs, 0);
}
