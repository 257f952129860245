//! The blob store on a simulated disk that takes time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt, TryStreamExt};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::SystemClock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::WorkClass;
use crate::blob::{BlobStore, DeletionProof};
use crate::file::{DiskSpeed, Files, OpenMode, SimulatedFiles};

const GROUP: GroupId = GroupId(1);
const STORED: BlobId = BlobId(0);
const KIB: usize = 1 << 10;
const SECOND: Duration = Duration::from_secs(1);
/// Stores five blobs of [`SMALL`] bytes in a second.
const THROTTLED: DiskSpeed = DiskSpeed { bytes_per_second: 20 << 10, ..DiskSpeed::INSTANT };
const FAST: DiskSpeed = DiskSpeed { sync: Duration::from_millis(10), ..DiskSpeed::INSTANT };
const SMALL: usize = 4 * KIB;

struct LoadedDisk {
    files: SimulatedFiles,
    store: BlobStore,
    ids: Arc<AtomicU64>,
    tasks: JoinSet<()>,
}

async fn put(store: &BlobStore, id: BlobId, len: usize) {
    let mut writer = store.create(GROUP, id).unwrap();
    for chunk in vec![7; len].chunks(64 * KIB) {
        writer.write(Bytes::copy_from_slice(chunk)).await.unwrap();
    }
    writer.finish().await.unwrap();
}

/// By how much `counter` grows in the next `seconds`.
async fn growth(counter: &AtomicU64, seconds: u32) -> u64 {
    let before = counter.load(Ordering::Relaxed);
    sleep(seconds * SECOND).await;
    counter.load(Ordering::Relaxed) - before
}

async fn timed(work: impl Future) -> Duration {
    let began = Instant::now();
    work.await;
    began.elapsed()
}

impl LoadedDisk {
    async fn new(speed: DiskSpeed) -> Self {
        let files = SimulatedFiles::new(1);
        let store = BlobStore::open(Arc::new(files.process()), "/blobs".into(), Arc::new(SystemClock)).await.unwrap();
        put(&store, STORED, SMALL).await;
        files.open("/log".as_ref(), OpenMode::Create).unwrap();
        files.set_speed(speed);
        Self { files, store, ids: Arc::new(AtomicU64::new(1)), tasks: JoinSet::new() }
    }

    /// Starts writers that each store one blob after the other. Returns the count of their blobs.
    fn write(&mut self, class: WorkClass, writers: usize, len: usize) -> Arc<AtomicU64> {
        let stored = Arc::new(AtomicU64::new(0));
        for _ in 0..writers {
            let store = self.store.clone();
            let ids = self.ids.clone();
            let stored = stored.clone();
            self.tasks.spawn(class.scope(async move {
                loop {
                    put(&store, BlobId(u128::from(ids.fetch_add(1, Ordering::Relaxed)).swap_bytes()), len).await;
                    stored.fetch_add(1, Ordering::Relaxed);
                }
            }));
        }
        stored
    }

    /// The longest of ten requests that bypass the queue, as those of the log do.
    async fn longest_log_sync(&self) -> Duration {
        let lane = self.files.lane("log");
        let mut longest = Duration::ZERO;
        for _ in 0..10 {
            let file = self.files.open("/log".as_ref(), OpenMode::Write).unwrap();
            longest = longest.max(timed(lane.run(move || file.sync_data().unwrap())).await);
            sleep(SECOND / 3).await;
        }
        longest
    }

    fn delay_ms(&self) -> u32 {
        self.store.backlog().delay_ms
    }
}

#[tokio::test(start_paused = true)]
async fn a_throttled_disk_stays_busy_and_its_log_syncs_stay_short() {
    for speed in [THROTTLED, DiskSpeed { iops: 15, ..DiskSpeed::INSTANT }] {
        let mut disk = LoadedDisk::new(speed).await;
        let stored = disk.write(WorkClass::Client, 50, SMALL);
        sleep(10 * SECOND).await;
        let count = growth(&stored, 20).await;
        assert!(count >= 95, "{count} blobs with {speed:?}");
        assert!((8000..15_000).contains(&disk.delay_ms()), "{} ms with {speed:?}", disk.delay_ms());

        let sync = disk.longest_log_sync().await;
        assert!(sync < SECOND * 7 / 10, "{sync:?} with {speed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn long_uploads_starve_neither_the_log_nor_a_new_file() {
    let mut disk = LoadedDisk::new(DiskSpeed { bytes_per_second: 2 << 20, ..DiskSpeed::INSTANT }).await;
    disk.write(WorkClass::Client, 10, 8 << 20);
    sleep(15 * SECOND).await;
    let sync = disk.longest_log_sync().await;
    assert!(sync < SECOND * 7 / 10, "{sync:?}");

    let took = timed(put(&disk.store, BlobId(1), SMALL)).await;
    assert!(took < 4 * SECOND, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_large_files_waits_outside_a_throttled_device_and_shows_at_once() {
    let mut disk = LoadedDisk::new(DiskSpeed { bytes_per_second: 512 << 10, ..DiskSpeed::INSTANT }).await;
    put(&disk.store, BlobId(1), 1100 * KIB).await;
    disk.write(WorkClass::Client, 10, 1100 * KIB);
    sleep(SECOND / 5).await;
    assert!(disk.delay_ms() >= 3000, "{} ms", disk.delay_ms());

    let sync = disk.longest_log_sync().await;
    assert!(sync < 4 * SECOND, "{sync:?}");
}

#[tokio::test(start_paused = true)]
async fn slow_syncs_that_run_in_parallel_are_no_backlog() {
    for jitter in [Duration::ZERO, SECOND / 2] {
        let mut disk = LoadedDisk::new(FAST).await;
        let stored = disk.write(WorkClass::Client, 16, SMALL);
        sleep(SECOND / 5).await;
        disk.files.set_speed(DiskSpeed { sync: SECOND - jitter / 2, jitter, ..DiskSpeed::INSTANT });
        sleep(15 * SECOND).await;

        let count = growth(&stored, 20).await;
        assert!(count >= 150, "{count} blobs with a jitter of {jitter:?}");
        assert_eq!(disk.delay_ms(), 0);

        disk.files.set_speed(THROTTLED);
        sleep(40 * SECOND).await;
        let sync = disk.longest_log_sync().await;
        assert!(sync < SECOND, "the old latency still counts: {sync:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_delay_follows_a_throttle_within_seconds() {
    let mut disk = LoadedDisk::new(FAST).await;
    let stored = disk.write(WorkClass::Client, 40, SMALL);
    sleep(SECOND / 2).await;
    assert!(disk.delay_ms() < 100, "{} ms", disk.delay_ms());

    disk.files.set_speed(THROTTLED);
    sleep(SECOND).await;
    assert!(disk.delay_ms() >= 900, "{} ms", disk.delay_ms());
    sleep(4 * SECOND).await;
    assert!(disk.delay_ms() >= 5000, "{} ms", disk.delay_ms());

    disk.files.set_speed(FAST);
    sleep(2 * SECOND).await;
    assert!(disk.delay_ms() < 100, "{} ms", disk.delay_ms());
    assert!(growth(&stored, 1).await >= 350);
}

#[tokio::test(start_paused = true)]
async fn classes_share_the_disk_by_weight_and_only_clients_have_a_delay() {
    let mut disk = LoadedDisk::new(THROTTLED).await;
    let repaired = disk.write(WorkClass::Repair, 30, SMALL);
    sleep(10 * SECOND).await;
    assert_eq!(disk.delay_ms(), 0);

    let uploaded = disk.write(WorkClass::Client, 10, SMALL);
    let coded = disk.write(WorkClass::Maintenance, 10, SMALL);
    let counts = tokio::join!(growth(&uploaded, 40), growth(&repaired, 40), growth(&coded, 40));
    assert!(matches!(counts, (110..=135, 55..=70, 8..=21)), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn abandoned_writes_are_dropped_with_their_files() {
    let mut disk = LoadedDisk::new(DiskSpeed::INSTANT).await;
    let mut begun = disk.store.create(GROUP, BlobId(1)).unwrap();
    begun.write(vec![7; 2 << 20].into()).await.unwrap();
    disk.files.set_speed(THROTTLED);
    disk.write(WorkClass::Client, 100, SMALL);
    sleep(10 * SECOND).await;

    let staged = || disk.files.names("/blobs/staging".as_ref()).unwrap().len();
    assert_eq!(staged(), 1);
    let finished = disk.store.stats().finished;
    assert!(begun.finish().now_or_never().is_none());
    disk.tasks.shutdown().await;
    sleep(SECOND).await;

    assert_eq!(staged(), 0);
    assert_eq!(disk.delay_ms(), 0);
    assert!(disk.store.stats().finished <= finished + 3);
    assert!(!disk.store.is_claimed(GROUP, BlobId(1)));
    assert!(!disk.store.holds(GROUP, BlobId(1)).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn reads_and_deletions_do_not_wait_for_queued_writes() {
    let mut disk = LoadedDisk::new(THROTTLED).await;
    disk.write(WorkClass::Client, 100, SMALL);
    sleep(5 * SECOND).await;

    let began = Instant::now();
    let reader = disk.store.open_blob(GROUP, STORED).await.unwrap().unwrap();
    reader.read(0..reader.len()).try_collect::<Vec<_>>().await.unwrap();
    disk.store.delete(DeletionProof::never_proposed(GROUP, STORED)).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn background_work_rests_longer_beside_clients_until_its_deadline() {
    let mut disk = LoadedDisk::new(DiskSpeed { read: Duration::from_millis(10), ..FAST }).await;
    let store = disk.store.clone();
    let verify = || async {
        for _ in 0..10 {
            store.verify(GROUP, STORED).await.unwrap();
        }
    };
    let unpaced = timed(verify()).await;
    let factor = |took: Duration| took.div_duration_f64(unpaced).round() as u32;

    sleep(2 * SECOND).await;
    assert_eq!(factor(timed(WorkClass::Handover.scope(verify())).await), 1);
    assert_eq!(factor(timed(WorkClass::Maintenance.scope(verify())).await), 2);
    let two_shards = futures::future::join(verify(), verify());
    assert_eq!(factor(timed(WorkClass::Maintenance.scope(two_shards)).await), 4);

    disk.write(WorkClass::Client, 1, SMALL);
    assert_eq!(factor(timed(WorkClass::Handover.scope(verify())).await), 2);
    assert_eq!(factor(timed(WorkClass::Maintenance.scope(verify())).await), 4);
    let deadline = Instant::now() + unpaced / 10;
    assert_eq!(factor(timed(WorkClass::Maintenance.scope_until(deadline, verify())).await), 1);
}
