//! Damage that the page cache or an open file hides.

use std::path::Path;
use std::sync::Arc;

use holdfast_wire::id::BlobId;
use holdfast_wire::seam::SystemClock;

use super::BlobStore;
use super::tests::fixtures::{GROUP, bytes, kind};
use super::writer::BATCH;
use crate::file::{self, Files, OpenMode, SimulatedFiles};

const BLOB: BlobId = BlobId(1);

async fn open(disk: &SimulatedFiles) -> BlobStore {
    BlobStore::open(Arc::new(disk.process()), "/blobs".into(), Arc::new(SystemClock)).await.unwrap()
}

/// A store whose file has a flipped bit at this distance from its end, below the cache.
async fn with_hidden_damage(len: usize, is_coded: bool, from_end: usize) -> BlobStore {
    let disk = SimulatedFiles::new(1);
    let store = open(&disk).await;
    let mut writer = store.create(GROUP, BLOB).unwrap();
    writer.write(bytes(len, 1)).await.unwrap();
    writer.finish().await.unwrap();
    if is_coded {
        let copy = store.open_blob(GROUP, BLOB).await.unwrap().unwrap();
        store.claim(GROUP, BLOB).unwrap().reduce(kind(2, 1), &copy).await.unwrap();
    }
    store.verify(GROUP, BLOB).await.unwrap();

    let path = store.0.path(GROUP, BLOB);
    let intact = disk.read_whole(&path).unwrap();
    disk.corrupt(&path, |bytes| bytes[intact.len() - from_end] ^= 1).unwrap();
    disk.hide_damage(&path).unwrap();
    assert!(disk.read_whole(&path).unwrap() == intact);
    store
}

#[tokio::test(start_paused = true)]
async fn verification_finds_damage_below_the_cache_in_footers_and_last_blocks() {
    for (len, from_end) in
        [(100_003, 1), (100_003, 58), (100_003, 999), (362_147, 999), (5_000_003, 1), (5_000_003, 9999)]
    {
        for is_coded in [false, true] {
            let store = with_hidden_damage(len, is_coded, from_end).await;
            assert!(store.verify(GROUP, BLOB).await.is_err(), "{len} bytes, {from_end}, coded: {is_coded}");
            assert!(store.is_damaged(GROUP, BLOB));
        }

        let store = with_hidden_damage(len, false, from_end).await;
        let copy = store.open_blob(GROUP, BLOB).await.unwrap().unwrap();
        assert!(copy.verify_for_coding().await.is_err(), "{len} bytes, {from_end}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_file_is_verified_with_one_read() {
    let disk = SimulatedFiles::new(1);
    let store = open(&disk).await;
    let mut writer = store.create(GROUP, BLOB).unwrap();
    writer.write(bytes(600_000, 1)).await.unwrap();
    writer.finish().await.unwrap();

    disk.trace_reads();
    assert_eq!(store.verify(GROUP, BLOB).await.unwrap(), Some(600_000));
    let whole = 0..disk.len_of(&store.0.path(GROUP, BLOB)).unwrap();
    assert_eq!(disk.traced_reads(), [whole]);
}

#[tokio::test]
async fn an_upload_fails_if_its_staged_file_is_truncated_or_replaced() {
    for is_replaced in [false, true] {
        let disk = SimulatedFiles::new(1);
        let store = open(&disk).await;
        let mut writer = store.create(GROUP, BLOB).unwrap();
        for part in 0..3 {
            writer.write(bytes(BATCH + 999, part)).await.unwrap();
        }

        let staging = Path::new("/blobs/staging");
        let part = staging.join(&disk.names(staging).unwrap()[0]);
        if is_replaced {
            file::replace(&disk, &part, b"").unwrap();
        } else {
            disk.open(&part, OpenMode::Write).unwrap().set_len(0).unwrap();
        }

        assert!(writer.finish().await.is_err(), "replaced: {is_replaced}");
        assert!(!store.holds(GROUP, BLOB).await.unwrap());
    }
}
