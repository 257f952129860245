use std::sync::mpsc;

use bytes::Bytes;
use parking_lot::RwLock;

use super::space::SpaceMeter;
use super::*;
use crate::file::{DiskSpace, IoFault, Lane, SimulatedFiles, SlowFiles, blocking, has_handed_over};
use crate::index::engine::{EngineError, EngineRow, EngineView, KeySpace};

const TIMEOUT: Duration = Duration::from_secs(20);

fn watchdog() -> Arc<DiskWatchdog> {
    let disk = |dir: &str| WatchedDisk::new(dir.to_owned(), Path::new(dir));
    DiskWatchdog::new(disk("/ssd"), Some(disk("/ssd/hdd")), HUNG_AFTER)
}

fn tick_until_hung(watchdog: &DiskWatchdog) -> String {
    let tick = |_| {
        std::thread::sleep(Duration::from_millis(1));
        watchdog.tick();
        watchdog.hang()
    };
    (0..TIMEOUT.as_millis()).find_map(tick).expect("the hang is noticed")
}

#[test]
fn a_disk_that_is_never_idle_and_answers_late_is_not_hung() {
    let calls = PendingCalls::default();
    let mut pending = std::collections::VecDeque::new();
    for _ in 0..10 * HUNG_TICKS {
        pending.push_front(calls.enter());
        pending.truncate(HUNG_TICKS as usize - 1);
        calls.tick();
        assert!(!calls.is_hung());
    }
}

#[test]
fn a_disk_that_answers_once_a_minute_stays_hung_until_it_is_faster() {
    let calls = PendingCalls::default();
    let mut verdicts = Vec::new();
    for ticks in [60, 60, 60, 5, 5, 5] {
        let _call = calls.enter();
        for _ in 0..ticks {
            calls.tick();
            verdicts.push(calls.is_hung());
        }
    }
    verdicts.dedup();
    assert_eq!(verdicts, [false, true, false]);
}

#[test]
fn one_call_that_does_not_return_names_its_own_disk() {
    let watchdog = watchdog();
    let delay = crate::file::Delay::default();
    delay.set_ms(TIMEOUT.as_millis() as u32);
    let files = watchdog.watch_files(Arc::new(SlowFiles::new(Arc::new(SimulatedFiles::new(1)), delay)));
    std::thread::Builder::new().spawn(move || files.sync_dir(Path::new("/ssd/hdd/1"))).unwrap();
    assert_eq!(tick_until_hung(&watchdog), "hung disk: /ssd/hdd has not responded for 30 s");
}

#[test]
fn a_test_write_fails_on_an_io_error_but_not_on_a_full_disk() {
    let disk = SimulatedFiles::new(1);
    let data = WatchedDisk::probed("/".to_owned(), Path::new("/"), Arc::new(disk.clone()), "n1");
    let watchdog = DiskWatchdog::new(data, None, HUNG_AFTER);
    disk.set_capacity(0);
    assert_eq!(watchdog.probe_now(), Ok(()));
    assert_eq!(disk.read_dir(Path::new("/")).unwrap(), []);

    disk.fail_after(IoFault::Write, 0);
    assert!(watchdog.probe_now().is_err());
}

/// Reports each read, which then waits for the lock.
struct LockedIndex(mpsc::Sender<()>, RwLock<()>);

impl EngineView for LockedIndex {
    fn get(&self, _: KeySpace, _: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.0.send(()).unwrap();
        drop(self.1.read());
        Ok(None)
    }

    fn range<'a>(&'a self, _: KeySpace, _: &[u8], _: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        Box::new(std::iter::empty())
    }
}

#[test]
fn tasks_still_run_while_more_index_reads_hang_than_there_are_workers() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(3).build().unwrap();
    let watchdog = watchdog();
    let (began, reads) = mpsc::channel();
    let index = Arc::new(LockedIndex(began, RwLock::default()));
    let _frozen = index.1.write();
    for _ in 0..8 {
        let engine = WatchedEngine { inner: index.clone(), watchdog: watchdog.clone() };
        runtime.spawn(async move { engine.get(KeySpace::Records, b"key") });
        reads.recv_timeout(TIMEOUT).expect("a worker is free");
    }
    assert_eq!(tick_until_hung(&watchdog), "hung disk: /ssd has not responded for 30 s");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thread_that_has_handed_over_its_tasks_occupies_no_worker() {
    let reserve = WorkerReserve::default();
    assert!(!reserve.run(has_handed_over));
    assert!(reserve.run(|| reserve.run(has_handed_over)));

    let is_other_handed_over = || {
        let runtime = tokio::runtime::Handle::current();
        let other = || {
            let _runtime = runtime.enter();
            reserve.run(has_handed_over)
        };
        std::thread::scope(|scope| scope.spawn(other).join().unwrap())
    };
    assert!(!blocking(|| reserve.run(is_other_handed_over)));
    assert!(!has_handed_over());
}

#[tokio::test(start_paused = true)]
async fn a_measurement_of_space_that_hangs_is_neither_awaited_nor_repeated() {
    let (jobs, queue) = mpsc::channel();
    let meter = SpaceMeter::new(Lane::queued(jobs));
    let free = |free| meter.space(Path::new("/"), move |_| Ok(DiskSpace { total: 9, free })).unwrap().free;
    assert_eq!(free(1), 1);

    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!([free(2), free(3)], [1, 1]);
    queue.try_iter().for_each(|job| job());
    assert_eq!(free(4), 2);
}
