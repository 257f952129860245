//! A process that has run out of descriptors, threads, memory or ports. That says nothing about a file, a disk or a peer.
//!
//! Work for a request fails. Work that must not fail, such as that of the log and the index, is [retried](retry) until
//! the resource is back. The limits are those of the process, so this state is global. It stays empty until [`start`],
//! which a simulation never calls.

use std::error::Error;
use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use holdfast_wire::heartbeat::OUT_OF;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::blocking;
use super::reserve::DescriptorReserve;

/// The delay before a call is repeated.
pub const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A resource counts as exhausted for this long after a failure.
const REPORTED_FOR: Duration = Duration::from_secs(5);

static PROCESS: OnceLock<ProcessResources> = OnceLock::new();

/// What the operating system can refuse a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemResource {
    Descriptors,
    Threads,
    Memory,
    Ports,
}

struct ProcessResources {
    reserve: DescriptorReserve,
    /// In the order of [`SystemResource::ALL`].
    failures: Mutex<[Failures; 4]>,
}

#[derive(Clone, Copy, Default)]
struct Failures {
    count: u64,
    last: Option<Instant>,
}

impl Failures {
    fn is_recent(&self) -> bool {
        self.last.is_some_and(|last| last.elapsed() < REPORTED_FOR)
    }
}

impl SystemResource {
    pub const ALL: [Self; 4] = [Self::Descriptors, Self::Threads, Self::Memory, Self::Ports];

    /// The resource whose lack has caused `error` or one of its sources. The codes for threads and ports have other
    /// meanings too, so only the caller that has asked for one can recognize them.
    pub fn lacking_in(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut causes = std::iter::successors(Some(error), |&cause| cause.source());
        match causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.raw_os_error())? {
            libc::EMFILE | libc::ENFILE => Some(Self::Descriptors),
            libc::ENOMEM | libc::ENOBUFS => Some(Self::Memory),
            _ => None,
        }
    }

    /// Its name in messages and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Descriptors => "descriptors",
            Self::Threads => "threads",
            Self::Memory => "memory",
            Self::Ports => "ports",
        }
    }
}

/// Takes the reserve of descriptors, and begins to record failures.
pub fn start() {
    PROCESS.get_or_init(|| ProcessResources { reserve: DescriptorReserve::take(), failures: Mutex::default() });
}

/// Records a call that has failed for lack of `resource`. A lack of descriptors releases their reserve.
pub fn record(resource: SystemResource) {
    let Some(process) = PROCESS.get() else { return };
    if resource == SystemResource::Descriptors {
        process.reserve.release();
    }

    let earlier = {
        let mut all = process.failures.lock();
        let failures = &mut all[resource as usize];
        let count = failures.count + 1;
        std::mem::replace(failures, Failures { count, last: Some(Instant::now()) })
    };
    if !earlier.is_recent() {
        tracing::warn!("this process is {OUT_OF}{}; requests may get 503 until that passes", resource.as_str());
    }
}

/// Records `error` if a lack of a resource has caused it. Returns whether that is so.
pub fn notice(error: &(dyn Error + 'static)) -> bool {
    SystemResource::lacking_in(error).map(record).is_some()
}

/// Names the resources that the process lacks, if there are any. The text starts with [`OUT_OF`].
pub fn reason() -> Option<String> {
    let failures = *PROCESS.get()?.failures.lock();
    let lacking = SystemResource::ALL.into_iter().filter(|resource| failures[*resource as usize].is_recent());
    let names: Vec<&str> = lacking.map(SystemResource::as_str).collect();
    (!names.is_empty()).then(|| format!("{OUT_OF}{}", names.join(" and ")))
}

/// How often the process has found that it lacks `resource`.
pub fn count(resource: SystemResource) -> u64 {
    PROCESS.get().map_or(0, |process| process.failures.lock()[resource as usize].count)
}

/// Whether the process lives on its reserve of descriptors, which requests must not use.
pub fn is_on_reserve() -> bool {
    PROCESS.get().is_some_and(|process| process.reserve.is_released())
}

/// Whether one more connection would leave the log and the index their part of the reserve.
pub fn has_room_for_connection() -> bool {
    PROCESS.get().is_none_or(|process| process.reserve.has_room_for_connection())
}

/// Takes the reserve again if it was released. The lack of descriptors lasts until that succeeds.
pub fn refill_reserve() {
    if PROCESS.get().is_some_and(|process| !process.reserve.refill()) {
        record(SystemResource::Descriptors);
    }
}

/// The error of a call that is refused in order to protect the reserve.
pub fn refusal() -> io::Error {
    io::Error::from_raw_os_error(libc::EMFILE)
}

/// Repeats `call` until it no longer fails for lack of a resource. Blocks. A sync must never be repeated.
pub fn retry<T, E: Error + 'static>(mut call: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    // The first failure may have released the reserve.
    let mut delay = Duration::ZERO;
    loop {
        match call() {
            Err(error) if notice(&error) => blocking(|| std::thread::sleep(delay)),
            result => return result,
        }
        delay = RETRY_DELAY;
    }
}

/// As [`retry`], without blocking.
pub async fn retry_async<T, E: Error + 'static, F: Future<Output = Result<T, E>>>(
    mut call: impl FnMut() -> F,
) -> Result<T, E> {
    loop {
        match call().await {
            Err(error) if SystemResource::lacking_in(&error).is_some() => {}
            result => return result,
        }
        sleep(RETRY_DELAY).await;
    }
}
