//! How busy this process is, read from `/proc` and the file system.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::heartbeat::{GroupStatus, Load, WriteLoad};
use holdfast_wire::pressure::DiskBacklog;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::backlog::{self, ApplyLag};
use crate::blob::BlobStore;
use crate::file::{Files, OpenMode};
use crate::log::Log;

/// Kernel clock ticks per second in `/proc/PID/stat` (`USER_HZ`, 100 on every Linux port in use).
const TICKS_PER_SECOND: u64 = 100;
/// The period over which writes of blobs are averaged. A stall has to last for half of it to make a disk busy.
const WRITE_WINDOW: Duration = Duration::from_secs(6);

/// Counts requests in flight and samples resource usage.
#[derive(Default)]
pub struct LoadMeter {
    in_flight: AtomicU32,
    read_us: AtomicU64,
    sampled: Mutex<Option<Sample>>,
    /// From the oldest to the newest.
    writes: Mutex<VecDeque<WriteSample>>,
    apply_lag: Mutex<ApplyLag>,
    /// The sum of the reads and entries of all groups, as last observed.
    requests: AtomicU64,
}

/// The totals of the blob store at one moment.
#[derive(Clone, Copy)]
struct WriteSample {
    at: Instant,
    busy: Duration,
    bytes: u64,
}

struct Sample {
    at: Instant,
    cpu_ticks: u64,
    cpu_millis: u32,
    load: Load,
}

/// Counts a request as in flight until dropped.
pub struct InFlight<'a>(&'a LoadMeter);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

impl LoadMeter {
    pub fn enter(&self) -> InFlight<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        InFlight(self)
    }

    /// Adds a read's time to first byte, in microseconds, to the moving average.
    pub fn read_took(&self, us: u64) {
        let old = self.read_us.load(Ordering::Relaxed);
        self.read_us.store(old - old / 16 + us / 16, Ordering::Relaxed);
    }

    /// Takes the state of all groups, which have served `reads` so far.
    pub fn observe_groups(&self, statuses: &[GroupStatus], reads: u64, blobs: &BlobStore) {
        self.apply_lag.lock().observe(statuses, Instant::now());

        let requests = reads + statuses.iter().map(|status| status.committed).sum::<u64>();
        if self.requests.swap(requests, Ordering::Relaxed) != requests {
            blobs.note_request();
        }
    }

    pub fn backlog(&self, blobs: &BlobStore, log: &Log) -> DiskBacklog {
        backlog::combined(blobs.backlog(), log.backlog(), self.apply_lag.lock().delay())
    }

    /// The current load. Memory, CPU and disk are sampled at most once a second.
    pub fn load(&self, files: &dyn Files, blobs: &BlobStore, sync_us: u32) -> Load {
        let mut sampled = self.sampled.lock();
        let now = Instant::now();
        let fresh = sampled.as_ref().is_some_and(|sample| (now - sample.at).as_millis() < 1000);
        if !fresh {
            let cpu_ticks = cpu_ticks(files).unwrap_or(0);
            let cpu_millis = sampled.as_ref().map_or(0, |last| {
                let ticks = cpu_ticks.saturating_sub(last.cpu_ticks);
                let millis = (now - last.at).as_millis().max(1) as u64;
                (ticks * 1000 * 1000 / TICKS_PER_SECOND / millis) as u32
            });
            let space = blobs.space().ok();
            let load = Load {
                memory: kib_field(files, "/proc/self/status", "VmRSS:").unwrap_or(0),
                disk_free: space.map_or(0, |space| space.blobs.free),
                disk_total: space.map_or(0, |space| space.blobs.total),
                index_disk: space.and_then(|space| space.index_disk()),
                blob_writes: self.blob_writes(blobs, now),
                ..Load::default()
            };
            *sampled = Some(Sample { at: now, cpu_ticks, cpu_millis, load });
        }
        let sample = sampled.as_ref().expect("sampled just now");
        Load {
            in_flight: self.in_flight.load(Ordering::Relaxed),
            cpu_millis: sample.cpu_millis,
            read_us: self.read_us.load(Ordering::Relaxed) as u32,
            sync_us,
            ..sample.load
        }
    }

    fn blob_writes(&self, blobs: &BlobStore, now: Instant) -> Option<WriteLoad> {
        let newest = WriteSample { at: now, busy: blobs.write_time(), bytes: blobs.stats().bytes_written };
        let mut samples = self.writes.lock();
        samples.push_back(newest);
        while samples.get(1).is_some_and(|sample| now - sample.at >= WRITE_WINDOW) {
            samples.pop_front();
        }

        let oldest = *samples.front()?;
        let window_ms = (now - oldest.at).max(WRITE_WINDOW).as_millis() as u64;
        let busy_ms = (newest.busy.saturating_sub(oldest.busy).as_millis() as u64 * 1000 / window_ms) as u16;
        let bytes_per_second = (newest.bytes - oldest.bytes) * 1000 / window_ms;
        (busy_ms > 0 || bytes_per_second > 0).then_some(WriteLoad { busy_ms, bytes_per_second })
    }
}

/// The machine's memory in bytes (`proc_meminfo(5)`).
pub fn machine_memory(files: &dyn Files) -> Option<u64> {
    kib_field(files, "/proc/meminfo", "MemTotal:")
}

/// A field of a `/proc` file that is given in KiB, whatever the page size, converted to bytes.
fn kib_field(files: &dyn Files, path: &str, name: &str) -> Option<u64> {
    let text = proc_file(files, path)?;
    let kib: u64 = text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()?;
    Some(kib << 10)
}

/// `/proc` files have no length: the fields that are needed come with one read.
fn proc_file(files: &dyn Files, path: &str) -> Option<String> {
    let file = files.open(Path::new(path), OpenMode::Read).ok()?;
    let mut buffer = vec![0; 4096];
    let count = file.read_at(&mut buffer, 0).ok()?;
    buffer.truncate(count);
    String::from_utf8(buffer).ok()
}

fn cpu_ticks(files: &dyn Files) -> Option<u64> {
    let text = proc_file(files, "/proc/self/stat")?;
    // Fields 14 and 15 of proc(5), counted from the end of field 2, the command in parentheses.
    let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}
