//! Gates in front of a model of a disk, in stepped time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::{DiskBacklog, file_cost};
use holdfast_wire::service::Body;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::disks::Disks;
use super::window::DiskWindow;
use super::*;

mod backlog;
mod multipart;

const MIB: u64 = 1 << 20;
const SMALL: u64 = 128 << 10;
const SECOND: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_millis(200);

struct DiskState {
    rate: u64,
    busy_until: Instant,
    report: DiskReport,
    /// Whether the queue is one that heartbeats do not show, like that for the CPU.
    is_hidden: bool,
    dice: u64,
}

/// One queue with a rate. It always reports the rate of a fast disk, as if its throttle had only just begun.
struct ModelDisk(Mutex<DiskState>);

impl ModelDisk {
    async fn write(&self, cost: u64) {
        let done = {
            let mut disk = self.0.lock();
            disk.busy_until = disk.busy_until.max(Instant::now()) + SECOND.mul_f64(cost as f64 / disk.rate as f64);
            disk.busy_until
        };
        sleep_until(done).await;
    }

    fn delay(&self) -> Duration {
        self.0.lock().busy_until - Instant::now()
    }
}

impl DiskReports for ModelDisk {
    fn report(&self, _: NodeId, _: Instant) -> DiskReport {
        self.0.lock().report
    }

    fn random(&self) -> u64 {
        let mut disk = self.0.lock();
        disk.dice = disk.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        disk.dice >> 33
    }
}

fn measured(delay: Duration) -> DiskReport {
    let backlog = DiskBacklog { delay_ms: delay.as_millis() as u32, cost_per_second: 500 * MIB, stalled_ms: 0 };
    DiskReport::Measured { backlog, heard: Instant::now() }
}

fn demand(len: u64, voters: u64, needs_all: bool) -> Demand {
    let voters = (1..=voters).map(NodeId).collect();
    Demand { disks: DiskSet { voters, needs_all }, work: DiskWork::upload(Some(len)) }
}

#[derive(Clone, Copy)]
struct Client {
    tenant: &'static str,
    len: u64,
    timeout: Duration,
    /// The time that an admitted upload spends without the disk's queue.
    latency: Duration,
    failed_attempts: u32,
    /// The numbers of its multipart upload and of its part.
    part: Option<(u64, u32)>,
}

const PATIENT: Client = Client {
    tenant: "ann",
    len: SMALL,
    timeout: Duration::from_secs(3600),
    latency: Duration::ZERO,
    failed_attempts: 0,
    part: None,
};

impl Writer for Client {
    fn tenant(&self) -> Arc<str> {
        self.tenant.into()
    }

    fn is_retry(&self) -> bool {
        self.failed_attempts > 0
    }

    fn part(&self) -> Option<UploadPart> {
        self.part.map(|(upload, number)| UploadPart { upload: upload.to_string(), number })
    }

    fn queue_limit(&self) -> usize {
        128
    }

    fn begin_wait(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { true })
    }

    fn refused(&self) {}
}

#[derive(Debug, Default)]
struct Tally {
    begun: u64,
    stored: u64,
    most_failed_attempts: u32,
}

impl Client {
    async fn upload(self, gate: &DiskGate, disk: &ModelDisk, tally: &Mutex<Tally>) -> bool {
        let demand = demand(self.len, 1, false);
        let mut permit = gate.permit();
        if !permit.try_take(&demand, disk) && !permit.take(&demand, disk, Some(&self)).await {
            permit.finish(false);
            return false;
        }

        tally.lock().begun += 1;
        let is_hidden = disk.0.lock().is_hidden;
        let writing = async {
            for _ in 0..self.len.div_ceil(MIB) {
                disk.write(file_cost(self.len.min(MIB))).await;
            }
            sleep(self.latency).await;
        };
        tokio::select! {
            biased;
            () = writing => {}
            never = permit.watch_lateness(|_: Duration| false), if is_hidden => match never {},
        }
        permit.finish(true);
        tally.lock().stored += 1;
        true
    }

    async fn run(mut self, gate: Arc<DiskGate>, disk: Arc<ModelDisk>, tally: Arc<Mutex<Tally>>) {
        loop {
            let upload = with_writer(Some(Arc::new(self)), self.upload(&gate, &disk, &tally));
            if timeout(self.timeout, upload).await == Ok(true) {
                self.failed_attempts = 0;
                continue;
            }

            self.failed_attempts += 1;
            let most = tally.lock().most_failed_attempts.max(self.failed_attempts);
            tally.lock().most_failed_attempts = most;
            sleep(Duration::from_millis(disk.random() % 2000)).await;
        }
    }
}

struct Model {
    disk: Arc<ModelDisk>,
    gates: Vec<Arc<DiskGate>>,
    tasks: JoinSet<()>,
}

impl Model {
    /// Each heartbeat is one interval old when it arrives.
    fn new(gateways: usize, rate: u64, heartbeat: Duration) -> Self {
        let state =
            DiskState { rate, busy_until: Instant::now(), report: measured(Duration::ZERO), is_hidden: false, dice: 1 };
        let disk = Arc::new(ModelDisk(Mutex::new(state)));
        let mut model = Self { disk: disk.clone(), gates: Vec::new(), tasks: JoinSet::new() };
        model.gates.resize_with(gateways, Arc::default);
        model.tasks.spawn(async move {
            sleep(Duration::from_millis(1)).await;
            loop {
                let is_hidden = disk.0.lock().is_hidden;
                let delay = if is_hidden { Duration::ZERO } else { disk.delay() };
                sleep(heartbeat).await;
                disk.0.lock().report = measured(delay);
            }
        });
        model
    }

    fn start(&mut self, count: usize, client: Client) -> Arc<Mutex<Tally>> {
        let tally = Arc::<Mutex<Tally>>::default();
        for gate in self.gates.iter().cycle().take(count) {
            self.tasks.spawn(client.run(gate.clone(), self.disk.clone(), tally.clone()));
        }
        tally
    }

    /// Begins uploads at a fixed rate for `seconds`, and repeats none.
    async fn offer(&mut self, client: Client, per_second: u32, seconds: u32) -> Arc<Mutex<Tally>> {
        let tally = Arc::<Mutex<Tally>>::default();
        for gate in self.gates.iter().cycle().take((per_second * seconds) as usize) {
            let gate = gate.clone();
            let disk = self.disk.clone();
            let tally = tally.clone();
            self.tasks.spawn(async move {
                with_writer(Some(Arc::new(client)), client.upload(&gate, &disk, &tally)).await;
            });
            sleep(SECOND / per_second).await;
        }
        tally
    }

    /// The uploads of the next minute, and the longest delay in it.
    async fn measure(&self, tally: &Mutex<Tally>) -> (u64, Duration) {
        let before = tally.lock().stored;
        let mut longest = Duration::ZERO;
        for _ in 0..60 {
            sleep(SECOND).await;
            longest = longest.max(self.disk.delay());
        }
        (tally.lock().stored - before, longest)
    }
}

#[tokio::test(start_paused = true)]
async fn the_disk_stays_busy_and_its_delay_short_with_any_number_of_gateways() {
    for (gateways, heartbeat) in [(1, HEARTBEAT), (3, SECOND), (30, HEARTBEAT), (30, SECOND)] {
        let mut model = Model::new(gateways, 20 * file_cost(SMALL), heartbeat);
        let tally = model.start(300, PATIENT);
        sleep(20 * SECOND).await;

        let (stored, delay) = model.measure(&tally).await;
        assert!(stored > 1080 && delay < 4 * SECOND, "{gateways} gateways, {heartbeat:?}: {stored}, {delay:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn impatient_clients_get_most_of_the_rate_after_a_throttle_has_begun() {
    for (gateways, patience) in [(1, 3), (3, 3), (3, 10)] {
        let mut model = Model::new(gateways, 500 * file_cost(SMALL), HEARTBEAT);
        let tally = model.start(100, Client { timeout: patience * SECOND, ..PATIENT });
        sleep(2 * SECOND).await;
        model.disk.0.lock().rate = 5 * file_cost(SMALL);
        sleep(30 * SECOND).await;

        let (stored, _) = model.measure(&tally).await;
        assert!(stored > 255, "{gateways} gateways, {patience} s: {stored} of 300");
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_that_outlast_their_clients_at_the_target_delay_shrink_the_window() {
    let mut model = Model::new(1, 16 * file_cost(MIB), HEARTBEAT);
    let tally = model.start(60, Client { len: 8 * MIB, timeout: 4 * SECOND, ..PATIENT });
    sleep(30 * SECOND).await;

    let (stored, _) = model.measure(&tally).await;
    assert!(stored >= 96, "{stored} of 120");
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_the_heartbeats_do_not_show_stays_short_too() {
    let mut model = Model::new(1, 20 * file_cost(SMALL), HEARTBEAT);
    model.disk.0.lock().is_hidden = true;
    let tally = model.start(300, PATIENT);
    sleep(60 * SECOND).await;

    let (stored, delay) = model.measure(&tally).await;
    assert!(stored > 1080 && delay < 5 * SECOND, "{stored}, {delay:?}");
}

#[tokio::test(start_paused = true)]
async fn late_uploads_shrink_the_window_before_any_of_them_ends() {
    let mut model = Model::new(1, 10_000 * MIB, HEARTBEAT);
    model.disk.0.lock().is_hidden = true;
    let late = model.start(100, Client { latency: 60 * SECOND, ..PATIENT });
    sleep(3 * SECOND).await;
    assert_eq!(late.lock().begun, 100);

    let next = model.start(10, Client { latency: SECOND, ..PATIENT });
    sleep(5 * SECOND).await;
    assert_eq!(next.lock().begun, 0);
}

#[tokio::test(start_paused = true)]
async fn slow_clients_and_long_parallel_syncs_do_not_limit_an_idle_disk() {
    let mut model = Model::new(1, 10_000 * MIB, HEARTBEAT);
    let tally = model.start(200, Client { latency: 60 * SECOND, ..PATIENT });
    sleep(SECOND).await;
    assert_eq!(tally.lock().begun, 200);
    assert_eq!(tally.lock().most_failed_attempts, 0);
}

#[tokio::test(start_paused = true)]
async fn few_of_many_long_uploads_begin_and_they_block_nobody_else() {
    let mut model = Model::new(1, 2 * MIB, HEARTBEAT);
    let huge = model.start(200, Client { len: 1000 * MIB, ..PATIENT });
    sleep(30 * SECOND).await;
    assert!(huge.lock().begun <= 4, "{huge:?}");

    let small = model.start(1, PATIENT);
    let other = model.start(1, Client { tenant: "bob", len: 4 * MIB, ..PATIENT });
    sleep(60 * SECOND).await;
    assert!(small.lock().stored > 5 && other.lock().stored > 2, "{small:?}, {other:?}");
}

#[tokio::test(start_paused = true)]
async fn ten_large_parts_at_a_time_need_at_most_three_attempts() {
    let mut model = Model::new(1, 2 * MIB, HEARTBEAT);
    let tally = model.start(10, Client { len: 8 * MIB, ..PATIENT });
    sleep(450 * SECOND).await;

    let tally = tally.lock();
    assert!(tally.stored > 90 && tally.most_failed_attempts < 3, "{tally:?}");
}

#[tokio::test(start_paused = true)]
async fn tenants_share_a_disk_by_cost_and_a_full_queue_refuses_the_one_that_fills_it() {
    let mut model = Model::new(1, 4 * MIB, HEARTBEAT);
    let noisy = model.start(200, Client { len: MIB, ..PATIENT });
    let quiet = model.start(20, Client { tenant: "bob", ..PATIENT });
    sleep(5 * SECOND).await;
    assert!(noisy.lock().most_failed_attempts > 0);

    let (stored, _) = model.measure(&quiet).await;
    assert!((430..530).contains(&stored), "{stored}, where half of the disk is 480");
    assert_eq!(quiet.lock().most_failed_attempts, 0);
}

#[test]
fn copies_need_a_majority_and_fragments_all_but_nothing_waits_for_a_bypassed_node() {
    use DiskReport::{Bypassed, Unmeasured};
    let idle = measured(Duration::ZERO);
    let full = measured(15 * SECOND);
    let cases = [
        ([idle, idle, full], [true, false]),
        ([idle, full, full], [false, false]),
        ([idle, idle, Bypassed], [true, true]),
        ([idle, full, Bypassed], [false, false]),
        ([idle, full, Unmeasured], [true, false]),
        ([Bypassed; 3], [true, true]),
    ];

    for (reports, expected) in cases {
        let mut disks = Disks::default();
        for (node, report) in (1..).zip(reports) {
            disks.observe(NodeId(node), report, || 0, Instant::now());
        }
        let has_room = |needs_all| disks.have_room("ann", &demand(SMALL, 3, needs_all), Instant::now());
        assert_eq!([false, true].map(has_room), expected, "{reports:?}");
    }
}

#[test]
fn a_window_does_not_run_away_on_a_busy_disk_that_reports_no_queue() {
    let backlog = DiskBacklog { delay_ms: 0, cost_per_second: MIB, stalled_ms: 300 };
    let mut window = DiskWindow::default();
    for beat in 0..30 {
        let now = Instant::now() + beat * HEARTBEAT;
        window.adjust(backlog, 0, now);
        while window.has_room(now) {
            window.take(MIB);
        }
    }
    assert_eq!(window.used(), 3 * MIB);
}

#[test]
fn the_long_uploads_of_several_tenants_leave_bounded_room_for_short_writes() {
    let now = Instant::now();
    let long = demand(1000 * MIB, 1, false);
    let short = demand(MIB, 1, false);
    let mut disks = Disks::default();
    disks.observe(NodeId(1), measured(3 * SECOND), || 0, now);
    for tenant in ["ann", "bob"] {
        disks.take(&Arc::from(tenant), &long);
    }
    assert!(!disks.have_room("eve", &long, now));

    for _ in 0..2 {
        assert!(disks.have_room("eve", &short, now));
        disks.take(&Arc::from("eve"), &short);
    }
    assert!(!disks.have_room("eve", &short, now));
}

#[tokio::test(start_paused = true)]
async fn an_upload_takes_no_room_while_it_waits_for_its_client() {
    let report = measured(SECOND / 2);
    let disk =
        ModelDisk(Mutex::new(DiskState { rate: MIB, busy_until: Instant::now(), report, is_hidden: false, dice: 0 }));
    let gate = DiskGate::default();
    let long = demand(1000 * MIB, 1, false);
    let has_room = || gate.permit().try_take(&long, &disk);
    let mut permit = gate.permit();
    assert!(permit.try_take(&long, &disk));
    assert!(!has_room());

    let client = ClientWait::default();
    let (sender, pieces) = mpsc::unbounded();
    let mut body = client.watch(Body::streamed(pieces));
    assert!(body.stream.next().now_or_never().is_none());
    timeout(SECOND, client.follow(&mut permit)).await.unwrap_err();
    assert!(has_room());

    sender.unbounded_send(Ok(Bytes::from_static(b"more"))).unwrap();
    body.stream.next().await.unwrap().unwrap();
    timeout(SECOND, client.follow(&mut permit)).await.unwrap_err();
    assert!(!has_room());
}

#[tokio::test(start_paused = true)]
async fn a_slow_client_of_an_unread_upload_neither_keeps_its_room_nor_makes_it_late() {
    let model = Model::new(1, MIB, 60 * SECOND);
    let gate = &model.gates[0];
    let long = demand(1000 * MIB, 1, false);
    let mut permits: Vec<_> = (0..2).map(|_| gate.permit()).collect();
    assert!(permits.iter_mut().all(|permit| permit.try_take(&long, &*model.disk)));
    assert!(gate.is_full_without_delay(&long.disks));

    let client = async {
        sleep(SECOND / 2).await;
        assert!(gate.is_full_without_delay(&long.disks));
        sleep(5 * SECOND).await;
        assert!(!gate.is_full_without_delay(&long.disks));
    };
    permits[0].receiving(client).await;
    assert!(gate.is_full_without_delay(&long.disks));

    timeout(SECOND, permits[0].watch_lateness(|_: Duration| false)).await.unwrap_err();
    assert!(!gate.is_any_congested(&long.disks));
}
