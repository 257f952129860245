//! Tests whether a disk can do one second of a slow disk's work in much less time.
//!
//! A throttled volume responds at once until it reaches its limit, so short waits do not show that it has room. A peer
//! must therefore pass this test before a disk counts as slow, and the disk itself must pass it to recover.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::pressure::Resource;
use tokio::time::timeout;

use crate::file::{ALIGNED, File, Files, Lane};
use crate::protocol::DiskTest;
use crate::report::Reporter;
use crate::watchdog::{CallSample, unnamed_file};

/// The timeout of a request for a test.
pub const TIMEOUT: Duration = Duration::from_secs(3);

/// A disk passes if it finishes within this time. The test then ends in any case, which bounds its cost.
const BUDGET: Duration = Duration::from_millis(400);
const PREPARATION_TIMEOUT: Duration = Duration::from_secs(2);
const OPERATIONS_PER_LANE: u64 = 16;
const OPERATIONS_MAX: u64 = 4096;
const LANES_MAX: u64 = 8;
const LEN_MAX: u64 = 1 << 20;

impl DiskTest {
    /// The work that the disk of `sample` does in a second while it is busy.
    pub fn of_one_second(resource: Resource, on_blob_disk: bool, sample: CallSample) -> Self {
        let per_second = |amount: u64| (amount * 1000).div_ceil((sample.busy.as_millis() as u64).max(100));
        Self { resource, on_blob_disk, operations: per_second(sample.operations), bytes: per_second(sample.bytes) }
    }
}

/// Whether this node passes. An I/O error fails the test.
pub(crate) async fn run(reporter: &Reporter, test: DiskTest) -> bool {
    // Each further test would leave its threads waiting.
    if reporter.watchdog.stall().is_some() {
        return false;
    }
    let operations = test.operations.max(test.bytes.div_ceil(LEN_MAX)).clamp(1, OPERATIONS_MAX);
    let len = ((test.bytes / operations).clamp(1, LEN_MAX) as usize).next_multiple_of(ALIGNED);
    let lanes = operations.div_ceil(OPERATIONS_PER_LANE).min(LANES_MAX);

    let dir = reporter.watchdog.dir(test.on_blob_disk);
    let path = |lane| dir.join(format!(".probe-{}-{lane}", reporter.member.info().name));
    let creations: Vec<_> =
        (0..lanes).map(|lane| TestFile::create(reporter.files.clone(), path(lane), test.resource, len)).collect();
    let Ok(Ok(files)) = timeout(PREPARATION_TIMEOUT, try_join_all(creations)).await else { return false };

    let runs: Vec<_> = files.into_iter().map(|file| file.exercise(operations.div_ceil(lanes))).collect();
    matches!(timeout(BUDGET, try_join_all(runs)).await, Ok(Ok(_)))
}

struct TestFile {
    lane: Lane,
    file: Arc<dyn File>,
    resource: Resource,
    len: usize,
}

impl TestFile {
    async fn create(files: Arc<dyn Files>, path: PathBuf, resource: Resource, len: usize) -> io::Result<Self> {
        let lane = files.try_lane("disk-test")?;
        let create = move || -> io::Result<Arc<dyn File>> {
            let file = unnamed_file(&*files, &path)?;
            if resource == Resource::DiskReads {
                operate(&*file, Resource::DiskWrites, len)?;
            }
            Ok(file)
        };
        let file = lane.run(create).await?;
        Ok(Self { lane, file, resource, len })
    }

    async fn exercise(self, operations: u64) -> io::Result<()> {
        let Self { lane, file, resource, len } = self;
        for _ in 0..operations {
            let file = file.clone();
            lane.run(move || operate(&*file, resource, len)).await?;
        }
        Ok(())
    }
}

fn operate(file: &dyn File, resource: Resource, len: usize) -> io::Result<()> {
    let mut memory = vec![0xa5_u8; len + ALIGNED];
    let start = memory.as_ptr().align_offset(ALIGNED);
    let block = &mut memory[start..][..len];

    if resource == Resource::DiskReads {
        return file.read_direct_at(block, 0);
    }
    file.write_direct_at(block, 0)?;
    file.sync_data()
}
