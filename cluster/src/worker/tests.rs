use holdfast_wire::id::GroupId;
use holdfast_wire::worker::WorkerError;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Takes 30 ms for a round, fails in the first one, and records when each round starts.
struct Recorder {
    interval: Duration,
    event: Arc<Notify>,
    starts: Arc<Mutex<Vec<Instant>>>,
}

impl Worker for Recorder {
    const NAME: &'static str = "recorder";

    fn interval(&self) -> Option<Duration> {
        Some(self.interval)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        self.starts.lock().push(Instant::now());
        activity.progress("halfway".to_owned());
        sleep(ms(30)).await;
        if self.starts.lock().len() == 1 {
            activity.failed_in(GroupId(7), "no quorum");
        }
        Next::Interval
    }

    async fn wait(&mut self) {
        self.event.notified().await;
    }
}

/// Spawns a recorder. Returns its event, and its start times in milliseconds since `origin`.
fn record(workers: &Workers, origin: Instant, interval: Duration) -> (Arc<Notify>, impl Fn() -> Vec<u128> + use<>) {
    let (event, starts) = (Arc::new(Notify::new()), Arc::new(Mutex::new(Vec::new())));
    workers.spawn(Recorder { interval, event: event.clone(), starts: starts.clone() });
    (event, move || starts.lock().iter().map(|start| (*start - origin).as_millis()).collect())
}

#[tokio::test(start_paused = true)]
async fn rounds_start_on_the_grid_or_at_an_event_until_the_node_stops() {
    let (origin, stop) = (Instant::now(), CancellationToken::new());
    let workers = Workers::new(TaskTracker::new(), stop.clone());
    let (event, frequent) = record(&workers, origin, ms(200));
    sleep(ms(70)).await;
    let (_, late) = record(&workers, origin, ms(400));
    sleep(ms(400)).await;
    event.notify_one();
    sleep(ms(400)).await;
    stop.cancel();
    sleep(ms(1000)).await;
    assert_eq!(frequent(), [200, 400, 470, 600, 800]);
    assert_eq!(late(), [400, 800]);
}

#[tokio::test(start_paused = true)]
async fn the_status_shows_progress_while_busy_and_keeps_the_last_error() {
    let workers = Workers::new(TaskTracker::new(), CancellationToken::new());
    let _recorder = record(&workers, Instant::now(), ms(200));
    sleep(ms(210)).await;
    let status = workers.statuses().remove(0);
    assert_eq!((status.busy, status.progress.as_deref(), status.last_run_age_ms), (true, Some("halfway"), None));
    sleep(ms(240)).await;
    let status = workers.statuses().remove(0);
    assert_eq!((status.busy, status.progress, status.last_run_age_ms, status.errors), (false, None, Some(20), 1));
    assert_eq!(status.last_error, Some(WorkerError { message: "group 7: no quorum".to_owned(), age_ms: 220 }));
}

#[tokio::test(start_paused = true)]
async fn a_throttle_pauses_according_to_the_step() {
    let throttles = [(Throttle::Fixed(ms(20)), 20), (Throttle::Proportional(3), 300), (Throttle::Bandwidth(2000), 400)];
    for (throttle, pause_ms) in throttles {
        let began = Instant::now();
        sleep(ms(100)).await;
        throttle.pause_after(began, 1000).await;
        assert_eq!(began.elapsed(), ms(100 + pause_ms), "{throttle}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_scope_is_listed_with_its_parent_and_stops_separately() {
    let (origin, stop, tasks) = (Instant::now(), CancellationToken::new(), TaskTracker::new());
    let workers = Workers::default();
    let (_, lasting) = record(&workers, origin, ms(200));
    let (_, scoped) = record(&workers.scope(tasks.clone(), stop.clone()), origin, ms(200));
    sleep(ms(300)).await;
    stop.cancel();
    tasks.close();
    tasks.wait().await;
    sleep(ms(200)).await;
    assert_eq!((lasting(), scoped()), (vec![200, 400], vec![200]));
    assert_eq!(workers.statuses().len(), 2);
}

#[tokio::test]
async fn a_worker_that_has_panicked_does_not_look_idle() {
    struct Panicking;

    impl Worker for Panicking {
        const NAME: &'static str = "panicking";
        const RUNS_AT_START: bool = true;

        fn interval(&self) -> Option<Duration> {
            None
        }

        async fn work(&mut self, _: &Activity) -> Next {
            panic!("on purpose")
        }
    }

    let workers = Workers::default();
    assert!(tokio::spawn(workers.run(Panicking)).await.unwrap_err().is_panic());
    assert!(workers.statuses().remove(0).last_error.unwrap().message.contains("panicked"));
}
