//! Groups on a simulated disk.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::SystemClock;
use tokio::time::Instant;

use super::rule::{GroupingRule, SLOW};
use crate::blob::buffer::RUN;
use crate::blob::lanes::begun;
use crate::blob::staged::DIRECT_FROM;
use crate::blob::tests::fixtures::{GROUP, Rig, bytes, read};
use crate::blob::{BlobError, BlobStore};
use crate::file::{DiskHang, DiskSpeed, Files, IoFault, PowerCut, SimulatedFiles};

const LEN: usize = 5000;
/// The first forms a group by itself. The other six gather behind it, and have two directories.
const BLOBS: [BlobId; 7] = [id(0, 1), id(1, 2), id(2, 3), id(1, 4), id(2, 5), id(1, 6), id(2, 7)];

type Upload = BoxFuture<'static, Result<u64, BlobError>>;

const fn id(directory: u128, number: u128) -> BlobId {
    BlobId((directory << 120) | number)
}

async fn open(disk: &SimulatedFiles) -> BlobStore {
    BlobStore::open(Arc::new(disk.process()), "/blobs".into(), Arc::new(SystemClock)).await.unwrap()
}

/// A store that has created its directories.
async fn prepared(disk: &SimulatedFiles) -> BlobStore {
    let store = open(disk).await;
    upload(&store, id(0, 0), LEN).await.unwrap();
    store
}

fn upload(store: &BlobStore, id: BlobId, len: usize) -> Upload {
    let mut writer = store.create(GROUP, id).unwrap();
    writer.push(&bytes(len, id.0 as u64));
    begun(writer.finish().boxed())
}

/// Uploads [`BLOBS`] to a disk that hangs until the caller thaws it.
fn gather(disk: &SimulatedFiles, store: &BlobStore, len_of: impl Fn(BlobId) -> usize) -> Vec<Upload> {
    store.0.commits.0.lock().rule = GroupingRule::grouping();
    disk.hang(DiskHang::Writes);
    BLOBS.iter().map(|id| upload(store, *id, len_of(*id))).collect()
}

fn staged_files(disk: &SimulatedFiles) -> usize {
    disk.names(Path::new("/blobs/staging")).unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn a_group_syncs_each_file_and_each_directory_once() {
    let disk = SimulatedFiles::new(1);
    let store = prepared(&disk).await;
    let before = store.stats().syncs;

    let uploads = gather(&disk, &store, |_| LEN);
    disk.thaw();
    assert!(join_all(uploads).await.iter().all(Result::is_ok));
    assert_eq!(store.stats().syncs - before, BLOBS.len() as u64 + 3);
}

/// Stores a blob, and returns the number of writes to its file.
async fn count_writes(rig: &Rig, id: BlobId, len: usize) -> usize {
    let data = bytes(len, 1);
    rig.put(id, &data).await;
    assert_eq!(read(&rig.store, id, 0..u64::MAX).await.unwrap(), data);

    let trace = std::mem::take(&mut *rig.faults.trace.lock());
    trace.iter().filter(|(call, path)| *call == "write" && path.starts_with(rig.store.0.staging())).count()
}

#[tokio::test]
async fn a_group_writes_a_file_together_with_its_footer() {
    let rig = Rig::new().await;
    rig.store.0.commits.0.lock().rule = GroupingRule::grouping();

    assert_eq!(count_writes(&rig, BLOBS[0], 2 * DIRECT_FROM).await, 1);
}

#[tokio::test]
async fn a_single_commit_writes_a_short_file_together_with_its_footer_once_the_disk_is_slow() {
    let rig = Rig::new().await;
    *rig.faults.sync_delay.lock() = 10 * SLOW;

    assert_eq!(count_writes(&rig, BLOBS[0], DIRECT_FROM).await, 2);
    assert_eq!(count_writes(&rig, BLOBS[1], DIRECT_FROM).await, 1);
    assert!(count_writes(&rig, BLOBS[2], 2 * RUN).await > 1);
}

#[tokio::test]
async fn a_failed_writeback_fails_the_upload_although_its_sync_would_succeed() {
    let rig = Rig::new().await;
    rig.store.0.commits.0.lock().rule = GroupingRule::grouping();
    rig.faults.fail_writeback.store(true, Ordering::Relaxed);

    let uploaded = upload(&rig.store, BLOBS[0], LEN).await;
    assert!(matches!(uploaded, Err(BlobError::SyncFailed)), "{uploaded:?}");
    assert!(!rig.faults.trace.lock().iter().any(|(call, _)| *call == "rename"));
}

#[tokio::test(start_paused = true)]
async fn a_power_cut_leaves_a_groups_files_whole_or_unreported_and_absent() {
    for cut in [PowerCut::Clean, PowerCut::Torn] {
        for count in 0.. {
            let disk = SimulatedFiles::new(count);
            let store = prepared(&disk).await;
            let uploads = gather(&disk, &store, |_| LEN);
            disk.crash_after(count);
            disk.thaw();
            let results = join_all(uploads).await;
            let has_crashed = disk.has_crashed();
            disk.power_cut(cut);

            let store = open(&disk).await;
            for (id, result) in BLOBS.into_iter().zip(&results) {
                if store.holds(GROUP, id).await.unwrap() {
                    let stored = read(&store, id, 0..u64::MAX).await.unwrap();
                    assert_eq!(stored, bytes(LEN, id.0 as u64), "after {count} operations");
                } else {
                    assert!(result.is_err(), "a blob reported after {count} operations was lost");
                }
            }
            if !has_crashed {
                assert!(results.iter().all(Result::is_ok) && count > 20, "{count}");
                break;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lack_of_space_fails_only_the_file_that_does_not_fit() {
    let disk = SimulatedFiles::new(1);
    let store = prepared(&disk).await;
    let large = BLOBS[3];

    let uploads = gather(&disk, &store, |id| if id == large { 20 * LEN } else { LEN });
    disk.set_capacity(disk.used() + 10 * LEN as u64);
    disk.thaw();

    for (id, result) in BLOBS.into_iter().zip(join_all(uploads).await) {
        assert_eq!(matches!(result, Err(BlobError::NoSpace)), id == large, "{result:?}");
        assert_eq!(result.is_ok(), id != large);
        assert_eq!(store.holds(GROUP, id).await.unwrap(), id != large);
    }
    assert!(!store.has_failed());
    assert_eq!(staged_files(&disk), 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_of_a_file_or_directory_fails_the_group_and_the_store() {
    // The first group takes two syncs. The last file of the second takes the eighth, and its last directory the tenth.
    for passing in [7, 9] {
        let disk = SimulatedFiles::new(1);
        let store = prepared(&disk).await;
        let uploads = gather(&disk, &store, |_| LEN);
        disk.fail_after(IoFault::Sync, passing);
        disk.thaw();

        let results = join_all(uploads).await;
        assert!(results[0].is_ok());
        assert!(results[1..].iter().all(|result| matches!(result, Err(BlobError::SyncFailed))), "{results:?}");
        assert!(store.has_failed());
        for id in &BLOBS[1..] {
            assert!(!store.holds(GROUP, *id).await.unwrap());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_members_keep_their_claims_and_are_committed() {
    let disk = SimulatedFiles::new(1);
    let store = prepared(&disk).await;
    drop(gather(&disk, &store, |_| LEN));
    assert!(BLOBS.iter().all(|id| store.is_claimed(GROUP, *id)));

    disk.thaw();
    for id in BLOBS {
        assert!(!store.is_claimed(GROUP, id));
        assert!(store.holds(GROUP, id).await.unwrap());
    }
    upload(&store, id(3, 8), LEN).await.unwrap();
}

/// The syncs and the time that `clients` need to store 40 blobs each, all in one directory.
async fn load(speed: DiskSpeed, clients: u128) -> (u64, Duration) {
    let disk = SimulatedFiles::new(1);
    let store = &prepared(&disk).await;
    disk.set_speed(speed);
    upload(store, id(0, 1), LEN).await.unwrap();

    let before = store.stats().syncs;
    let began = Instant::now();
    let client = |client: u128| async move {
        for number in 0..40 {
            upload(store, id(1, client * 40 + number), LEN).await.unwrap();
        }
    };
    join_all((0..clients).map(client)).await;
    (store.stats().syncs - before, began.elapsed())
}

#[tokio::test(start_paused = true)]
async fn concurrent_uploads_to_a_parallel_volume_do_not_wait_for_each_other() {
    let sync = Duration::from_millis(30);
    let (syncs, took) = load(DiskSpeed { sync, ..DiskSpeed::INSTANT }, 8).await;
    assert_eq!(syncs, 2 * 8 * 40);
    assert!(took < sync * 2 * 41, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn concurrent_uploads_to_a_serial_disk_share_the_syncs_of_their_directory() {
    let (syncs, _) = load(DiskSpeed { iops: 500, ..DiskSpeed::INSTANT }, 8).await;
    assert!(syncs < 8 * 40 * 3 / 2, "{syncs}");
}
