//! The requests that reads make to a device.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use holdfast_fragments::protocol::{FragmentRequest, FragmentSelection, ReadHead};
use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::error::CallError;
use holdfast_wire::id::BlobId;
use holdfast_wire::seam::SystemClock;
use holdfast_wire::service::Body;
use holdfast_wire::transport::encode;

use super::format::BLOCK;
use super::read_ahead::WINDOW;
use super::reader::READ;
use super::tests::fixtures::{GROUP, Rig, bytes, kind};
use super::{BlobStore, ExpectedBytes, peer};
use crate::erasure::assemble::serve_fragment;
use crate::file::{DiskSpeed, SimulatedFiles};

const BLOB: BlobId = BlobId(1);
const KIB: u64 = 1 << 10;
const CHUNK: u64 = READ as u64;
const HARD_DISK: DiskSpeed = DiskSpeed { read: Duration::from_millis(10), ..DiskSpeed::INSTANT };

/// A store with one blob, of which nothing is cached.
struct ColdBlob {
    disk: SimulatedFiles,
    store: BlobStore,
    data: Bytes,
}

impl ColdBlob {
    async fn copy(len: u64) -> Self {
        let disk = SimulatedFiles::new(1);
        let store = BlobStore::open(Arc::new(disk.process()), "/blobs".into(), Arc::new(SystemClock)).await.unwrap();
        let data = bytes(len as usize, 1);
        let mut writer = store.create(GROUP, BLOB).unwrap();
        writer.write(data.clone()).await.unwrap();
        writer.finish().await.unwrap();

        disk.trace_reads();
        Self { disk, store, data }
    }

    /// The first of two data fragments.
    async fn fragment(len: u64) -> Self {
        let blob = Self::copy(len).await;
        let copy = blob.store.open_blob(GROUP, BLOB).await.unwrap().unwrap();
        blob.store.claim(GROUP, BLOB).unwrap().reduce(kind(2, 0), &copy).await.unwrap();

        blob.disk.trace_reads();
        blob
    }

    fn file_len(&self) -> u64 {
        self.disk.len_of(&self.store.0.path(GROUP, BLOB)).unwrap()
    }

    async fn read_copy(&self, range: Option<(u64, u64)>) -> Vec<u8> {
        body(peer::serve_read(&self.store, encode(&ReadHead { group: GROUP, id: BLOB, range })).await).await
    }

    async fn read_fragment(&self, k: CodeWidth, stripes: Range<u64>) -> Vec<u8> {
        let blocks = Some(FragmentSelection { k, seat: None, stripes });
        let request = FragmentRequest { group: GROUP, id: BLOB, footer: false, blocks };
        body(serve_fragment(&self.store, encode(&request)).await).await
    }

    fn assert_one_pass(&self) {
        let whole = 0..self.file_len();
        assert_eq!(self.disk.traced_reads(), [whole]);
    }

    /// The offset and length of each read of the device that begins before `blocks_len`.
    fn block_reads(&self, blocks_len: u64) -> Vec<(u64, u64)> {
        let reads = self.disk.traced_reads().into_iter().filter(|read| read.start < blocks_len);
        reads.map(|read| (read.start, read.end - read.start)).collect()
    }
}

async fn body(response: Result<(Bytes, Body), CallError>) -> Vec<u8> {
    response.unwrap().1.stream.try_collect::<Vec<_>>().await.unwrap().concat()
}

#[tokio::test(start_paused = true)]
async fn a_small_file_is_downloaded_with_one_read() {
    for len in [100 * KIB, 256 * KIB, 1024 * KIB, WINDOW] {
        let blob = ColdBlob::copy(len).await;
        assert!(blob.read_copy(None).await == blob.data);
        blob.assert_one_pass();
    }

    for len in [100 * KIB, 256 * KIB, 1024 * KIB, 2 * WINDOW] {
        let blob = ColdBlob::fragment(len).await;
        let expected = blob.data.chunks(BLOCK).step_by(2).collect::<Vec<_>>().concat();
        assert!(blob.read_fragment(CodeWidth(2), 0..len.div_ceil(2 * BLOCK as u64)).await == expected);
        blob.assert_one_pass();
    }
}

#[tokio::test(start_paused = true)]
async fn a_repair_that_begins_with_the_footer_costs_one_read() {
    let blob = ColdBlob::fragment(1024 * KIB).await;
    assert!(blob.read_fragment(CodeWidth::COPIES, 0..u64::MAX).await.is_empty());
    assert_eq!(blob.read_fragment(CodeWidth(2), 0..8).await.len() as u64, 512 * KIB);
    blob.assert_one_pass();
}

#[tokio::test(start_paused = true)]
async fn short_ranges_and_lookups_read_no_further_blocks() {
    let copy = ColdBlob::copy(1024 * KIB).await;
    copy.disk.set_speed(HARD_DISK);
    copy.store.durable(GROUP, BLOB).await.unwrap().unwrap();
    assert_eq!(copy.read_copy(Some((70 * KIB, 4 * KIB))).await.len() as u64, 4 * KIB);
    assert_eq!(copy.block_reads(1024 * KIB), [(64 * KIB, 64 * KIB)]);

    let fragment = ColdBlob::fragment(1024 * KIB).await;
    fragment.read_fragment(CodeWidth(2), 0..1).await;
    assert_eq!(fragment.block_reads(512 * KIB), [(0, 64 * KIB)]);
}

#[tokio::test(start_paused = true)]
async fn only_a_slow_disk_is_read_in_windows_and_none_exceeds_the_range() {
    let len = 3 * WINDOW;
    let count = 2 * WINDOW + 3 * CHUNK;

    let slow = ColdBlob::copy(len).await;
    slow.disk.set_speed(HARD_DISK);
    assert!(slow.read_copy(Some((0, count - 9))).await == slow.data.slice(..count as usize - 9));
    let windows = [(0, CHUNK), (CHUNK, WINDOW), (CHUNK + WINDOW, WINDOW), (CHUNK + 2 * WINDOW, 2 * CHUNK)];
    assert_eq!(slow.block_reads(len), windows);

    let fast = ColdBlob::copy(len).await;
    fast.read_copy(None).await;
    assert_eq!(fast.block_reads(len), (0..len).step_by(READ).map(|start| (start, CHUNK)).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_file_with_a_cached_name_is_read_ahead_only_if_its_start_is_not_cached() {
    let rig = Rig::new().await;
    rig.put(BLOB, &bytes(2 * READ, 1)).await;

    // With a cached footer, the opener waits for each chunk, so that they count against the budget of reads.
    for (evicted, hints, waited) in [(0..0, 0, 0), (0..2 * CHUNK, 1, 3), (0..u64::MAX, 1, 1)] {
        *rig.faults.evicted.lock() = evicted.clone();
        rig.store.open_to_read(GROUP, BLOB, ExpectedBytes::ALL).await.unwrap().unwrap();
        assert_eq!(rig.faults.hints.swap(0, Ordering::Relaxed), hints, "{evicted:?}");
        assert_eq!(rig.faults.waited.swap(0, Ordering::Relaxed), waited, "{evicted:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_file_is_verified_from_its_start_to_its_footer() {
    let fragment = ColdBlob::fragment(256 * KIB).await;
    assert_eq!(fragment.store.verify(GROUP, BLOB).await.unwrap(), Some(256 * KIB));
    fragment.assert_one_pass();

    let copy = ColdBlob::copy(2 * CHUNK - 9).await;
    assert_eq!(copy.store.verify(GROUP, BLOB).await.unwrap(), Some(2 * CHUNK - 9));
    copy.assert_one_pass();
}
