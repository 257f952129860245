//! Locations that share their directory or their prefix with other files.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;

use holdfast_replica::blob::marker::{Marker, PairSide};
use holdfast_replica::file::{self, Files, RealFiles};
use holdfast_wire::seam::Seams;

use super::*;

fn folder(path: &Path) -> directory::DirectoryStore {
    directory::DirectoryStore::new(path.to_str().unwrap(), Arc::new(RealFiles))
}

fn write(path: &Path) {
    RealFiles.create_dir_all(path.parent().unwrap()).unwrap();
    file::replace(&RealFiles, path, b"content").unwrap();
}

#[tokio::test(start_paused = true)]
async fn no_command_deletes_a_foreign_file_or_is_stopped_by_one() {
    let store = &MemoryStore::new(1).await;
    let old = back_up(store, &FakeCluster::of(0..3)).await.unwrap().manifest.name;
    let foreign = [
        "backups/1960-11-30/postgres.dump".to_owned(),
        "backups/1960-11-30T00-00-00Z/manifest.json".to_owned(),
        "backups/1960/group-1".to_owned(),
        "backups/1960/started-by-cron".to_owned(),
        format!("backups/{old}/notes.txt"),
        "blobs/sha256/0123abcd".to_owned(),
        path(77),
        format!("damaged/{}", path(0)),
        format!("spare/{}/notes.txt", BlobId(0)),
        "scratch/thesis.tex".to_owned(),
        "scratch/2024-notes/01-1".to_owned(),
        "removing".to_owned(),
    ];
    for name in &foreign {
        store.put(name, vec![7; 101].into()).await.unwrap();
    }
    let nested =
        [format!("backups/backups/{old}/group-1"), format!("blobs/{}", path(1)), format!("scratch/{}", path(1))];
    for name in &nested {
        trailer::write(store, name, vec![7; 101]).await.unwrap();
    }

    sleep(Duration::from_secs(8 * 24 * 3600)).await;
    let new = back_up(store, &FakeCluster::of([2])).await.unwrap().manifest.name;
    let pruned = RemovedBackups { backups: vec![old], blobs: 2, bytes: 128, unrecognized: 1, ..Default::default() };
    assert_eq!(prune(store).await.unwrap(), pruned);
    for name in ["1960-11-30", "1960-11-30T00-00-00Z", "1960", "backups", &new] {
        let removed = remove(store, &BackupSelection::Named(vec![name.to_owned()]), &store.seams).await;
        assert_eq!(removed.is_ok(), name == new, "{name}");
    }

    let left: BTreeSet<_> = store.list("").await.unwrap().into_iter().map(|(path, _)| path).collect();
    assert_eq!(left, foreign.into_iter().chain(nested).chain([manifest::MARKER.to_owned()]).collect());
}

#[tokio::test(start_paused = true)]
async fn backups_without_claims_and_truncated_blobs_are_still_pruned() {
    let store = &MemoryStore::new(1).await;
    let interrupted = back_up(store, &FakeCluster::of([1])).await.unwrap().manifest.name;
    store.remove(&Manifest::paths(&interrupted)[0]).await.unwrap();
    back_up(store, &FakeCluster::of([2])).await.unwrap();
    store.put(&path(2), vec![7; 31].into()).await.unwrap();
    back_up(store, &FakeCluster::of([3])).await.unwrap();
    for (claim, _) in store.list("backups/").await.unwrap().iter().filter(|(path, _)| path.contains("started")) {
        store.remove(claim).await.unwrap();
    }

    let removed = prune(store).await.unwrap();
    assert_eq!((removed.backups.len(), removed.blobs), (2, 2));
    assert_eq!(verify_newest(store, 100.0).await.missing, []);
}

#[tokio::test(start_paused = true)]
async fn empty_files_go_only_if_no_other_program_uses_the_names_of_blobs() {
    let store = &MemoryStore::new(1).await;
    back_up(store, &FakeCluster::of([])).await.unwrap();
    for blob in 0..5 {
        store.put(&path(blob), Bytes::new()).await.unwrap();
    }

    store.put(&path(77), vec![7; 101].into()).await.unwrap();
    assert_eq!(prune(store).await.unwrap(), RemovedBackups { unrecognized: 6, ..Default::default() });

    store.remove(&path(77)).await.unwrap();
    assert_eq!(prune(store).await.unwrap(), RemovedBackups { blobs: 5, ..Default::default() });
}

#[tokio::test(start_paused = true)]
async fn archived_blobs_expire_with_their_backup_and_any_other_fails_the_prune() {
    let store = &mut MemoryStore::new(1).await;
    store.is_archived = true;
    back_up(store, &FakeCluster::of(0..31)).await.unwrap();
    back_up(store, &FakeCluster::of((0..31).step_by(3))).await.unwrap();
    assert_eq!(prune(store).await.unwrap().blobs, 20);

    store.put(&path(77), vec![7; 101].into()).await.unwrap();
    back_up(store, &FakeCluster::of([])).await.unwrap();
    assert!(matches!(prune(store).await, Err(BackupError::UnreadableOrphan(_))));
    assert_eq!(store.list("blobs/").await.unwrap(), [(path(77), 101)]);
}

#[tokio::test(start_paused = true)]
async fn a_truncated_backup_without_a_claim_is_damaged_and_not_foreign() {
    let store = &MemoryStore::new(1).await;
    back_up(store, &FakeCluster::of([1])).await.unwrap();
    for file in ["group-0", "manifest.json"] {
        store.put(&format!("backups/2026-11-20T16-19-03Z/{file}"), Bytes::new()).await.unwrap();
    }
    assert!(matches!(verify(store, None, 0.0, &store.seams).await, Err(BackupError::Manifest { .. })));
}

#[tokio::test]
async fn only_generated_temporary_names_are_abandoned_writes() {
    let dir = tempfile::tempdir().unwrap();
    for (name, stays) in [
        ("scratch/counterpart".to_owned(), true),
        ("backups/films/film.0123456789abcdef.part".to_owned(), true),
        (format!("{}.part", path(1)), true),
        (format!("{}.4711-3.part", path(1)), false),
        ("backups/2026-11-20T16-19-03Z/manifest.0123456789abcdef.part".to_owned(), false),
    ] {
        write(&dir.path().join(&name));
        folder(dir.path()).remove_abandoned_writes(u64::MAX).await.unwrap();
        assert_eq!(dir.path().join(&name).exists(), stays, "{name}");
    }
}

#[tokio::test]
async fn a_prune_follows_a_link_to_another_disk_but_no_link_below_it() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let [own, other] = ["own", "other"].map(|name| folder(&at(name)));
    let seams = Seams::real();
    manifest::check(&own, true).await.unwrap();
    RealFiles.create_dir_all(&at("disk")).unwrap();
    symlink(at("disk"), at("own/blobs")).unwrap();
    trailer::write(&own, &path(77), vec![7; 101]).await.unwrap();
    trailer::write(&other, &path(u128::MAX), vec![7; 101]).await.unwrap();
    symlink(at("other/blobs/ff"), at("own/blobs/ff")).unwrap();

    // With more blobs than fit in memory, each directory is listed by its name.
    until_consistent(&FakeCluster::of(0..9), &own, &seams).await.unwrap();
    assert_eq!(remove(&own, &BackupSelection::AllBut(1), &seams).await.unwrap().blobs, 1);
    assert!(at("own").join(path(u128::MAX)).exists());
}

#[tokio::test]
async fn a_location_shares_no_directory_with_a_node_or_another_location() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    for name in ["n1/log.salt", "n1/blobs/1/file", "minio/.holdfast/log.salt", "first/blobs/file"] {
        write(&at(name));
    }
    for existing in ["n1", "first", "hdd/blobs/earlier"] {
        manifest::check(&folder(&at(existing)), true).await.unwrap();
    }
    let marker = Marker {
        pair: 1,
        name: "n2".to_owned(),
        owner: None,
        blobs: at("hdd/blobs"),
        mount: at("hdd"),
        disk_total: 0,
        counter: 2,
    };
    marker.write(&RealFiles, PairSide::Blobs, &marker.blobs).unwrap();
    for (link, target) in [("alias", "n1"), ("shard/blobs", "n1/blobs/1"), ("second/blobs", "first/blobs")] {
        RealFiles.create_dir_all(at(link).parent().unwrap()).unwrap();
        symlink(at(target), at(link)).unwrap();
    }

    let pruned = remove(&folder(&at("n1")), &BackupSelection::AllBut(1), &Seams::real()).await;
    assert!(pruned.is_err_and(|error| error.to_string().contains("belongs to a node")));
    for name in ["alias", "n1/blobs/1/a/b", "n1/log", "hdd", "hdd/blobs", "hdd/blobs/a", "minio/a", "shard", "second"] {
        assert!(folder(&at(name)).check_overlap().await.is_err(), "{name}");
    }
    for name in ["", "n1/backups", "hdd/backups", "hdd/blobs/earlier", "minio/.backups", "first", "first/backups"] {
        folder(&at(name)).check_overlap().await.unwrap();
    }
}
