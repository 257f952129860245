use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use holdfast_wire::balance::FailureDomain;
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::request::Request;
use holdfast_wire::seam::{Seams, TokioClock};
use holdfast_wire::service::{Body, Service, ServiceResponse};
use holdfast_wire::transport::PeerTarget;
use tokio::time::sleep;

use super::ClusterTime::{Agreed, Disputed, Unconfirmed};
use super::*;
use crate::fake::FakeCluster;
use crate::membership::Dial;

const NOON: u64 = 1_800_000_000_000;
const HOUR: u64 = 3_600_000;

/// Each word is a machine. Each character is a node whose clock is right (`=`), ahead, behind or unknown, or that was
/// ahead when it went down (`x`).
fn vote(machines: &str, shares_port: bool) -> Option<ClusterTime> {
    let mut nodes = Vec::new();
    for (machine, disks) in machines.split(' ').enumerate() {
        for (disk, state) in disks.chars().enumerate() {
            let address = if shares_port { format!("m{machine}:1/{disk}") } else { format!("m{machine}:{disk}") };
            let domain = FailureDomain { zone: String::new(), machine: format!("m{machine}") };
            let shown = match state {
                '=' => Some(ShownTime { unix_ms: NOON, age_ms: 0 }),
                '+' => Some(ShownTime { unix_ms: NOON + HOUR, age_ms: 0 }),
                '-' => Some(ShownTime { unix_ms: NOON - HOUR, age_ms: 0 }),
                'x' => Some(ShownTime { unix_ms: NOON + HOUR, age_ms: 60_000 }),
                _ => None,
            };
            nodes.push((address, (!shares_port || disk == 1).then_some(domain), shown));
        }
    }

    let clocks =
        nodes.iter().map(|(address, domain, shown)| NodeClock { address, domain: domain.as_ref(), shown: *shown });
    ClusterTime::of(&clocks.collect::<Vec<_>>(), TOLERANCE_MS)
}

#[test]
fn a_minority_of_machines_decides_nothing() {
    let disputed = |earliest_ms, latest_ms| Disputed(TimeBounds { earliest_ms, latest_ms });
    for (machines, expected) in [
        ("=", Agreed(NOON)),
        ("= = ?", Agreed(NOON)),
        ("= = -", Agreed(NOON)),
        ("= = +++", Agreed(NOON)),
        ("= = ????", Agreed(NOON)),
        ("= = = - -", Agreed(NOON)),
        ("= =xx ?", Agreed(NOON)),
        ("= = x", Agreed(NOON)),
        ("+ x x", Agreed(NOON + HOUR)),
        ("= + x", disputed(NOON, NOON + HOUR)),
        ("++ ?", Unconfirmed(NOON + HOUR)),
        ("= ?", Unconfirmed(NOON)),
        ("+++ ? ?", Unconfirmed(NOON + HOUR)),
        ("- - ? ? ?", Unconfirmed(NOON - HOUR)),
        ("++ =", disputed(NOON, NOON + HOUR)),
        ("= - ?", disputed(NOON - HOUR, NOON)),
        ("= + + ? ?", disputed(NOON, NOON + HOUR)),
        ("= + -", disputed(NOON - HOUR, NOON + HOUR)),
    ] {
        for shares_port in [false, true] {
            assert_eq!(vote(machines, shares_port), Some(expected), "{machines}");
        }
    }
    assert_eq!(vote("? ?", false), None);
}

/// A node whose clock can be wrong, and whose heartbeats can be late.
#[derive(Clone)]
struct TimedNode {
    heartbeat: Heartbeat,
    clock: Arc<TokioClock>,
    skew_ms: Arc<AtomicI64>,
    /// The time that each heartbeat takes. One is built every 200 ms, so a longer time builds up a backlog.
    transfer_ms: Arc<AtomicU64>,
}

impl Service for TimedNode {
    fn call(&self, _: Request, _: Body) -> BoxFuture<'static, ServiceResponse> {
        unreachable!("only heartbeats are requested")
    }

    fn heartbeats(&self) -> BoxStream<'static, Heartbeat> {
        stream::unfold((self.clone(), self.clock.unix_millis()), |(node, built_ms)| async move {
            sleep(Duration::from_millis(built_ms.saturating_sub(node.clock.unix_millis()))).await;
            sleep(Duration::from_millis(node.transfer_ms.load(Ordering::Relaxed))).await;
            let clock_ms = built_ms.saturating_add_signed(node.skew_ms.load(Ordering::Relaxed));
            Some((Heartbeat { clock_ms, ..node.heartbeat.clone() }, (node, built_ms + 200)))
        })
        .boxed()
    }
}

struct TimedNodes(Vec<TimedNode>);

impl Dial for TimedNodes {
    fn dial(&self, target: PeerTarget) -> Arc<dyn Service> {
        Arc::new(self.0.iter().find(|node| node.heartbeat.node.address == target.address).unwrap().clone())
    }
}

/// The clock of a gateway, and the two nodes of its cluster.
async fn gateway() -> (ClusterClock, Vec<TimedNode>) {
    let fleet = FakeCluster::new(2, 1);
    let clock = Arc::new(TokioClock::start());
    let node = |id| TimedNode {
        heartbeat: fleet.node(id).heartbeat(),
        clock: clock.clone(),
        skew_ms: Arc::default(),
        transfer_ms: Arc::default(),
    };
    let nodes = vec![node(1), node(2)];

    let seams = Seams { clock, ..Seams::real() };
    let membership = Membership::start_with(Arc::new(TimedNodes(nodes.clone())), None, vec!["n1".to_owned()], seams);
    sleep(Duration::from_secs(10)).await;
    (ClusterClock::new(membership), nodes)
}

#[tokio::test(start_paused = true)]
async fn late_heartbeats_cause_no_doubt() {
    for transfer_ms in [900, 3000, 100_000] {
        let (clock, nodes) = gateway().await;
        nodes[0].transfer_ms.store(transfer_ms, Ordering::Relaxed);

        for _ in 0..300 {
            sleep(Duration::from_secs(1)).await;
            let is_right = |time_ms: u64| time_ms.abs_diff(clock.own_ms()) < PRECISION_MS;
            assert!(matches!(clock.time(), Agreed(time_ms) if is_right(time_ms)), "{transfer_ms}: {:?}", clock.time());
            let report = clock.membership.view().report(Instant::now()).unwrap();
            assert!(report.heartbeats.iter().all(|(heartbeat, age_ms)| is_right(heartbeat.clock_ms + age_ms)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_gateway_follows_the_majority_and_blames_itself_only_with_evidence() {
    let (clock, nodes) = gateway().await;

    nodes[0].skew_ms.store(-HOUR.cast_signed(), Ordering::Relaxed);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(clock.doubt(), Some(TimeBounds { earliest_ms: clock.own_ms() - HOUR, latest_ms: clock.own_ms() }));
    assert_eq!(clock.own_error(), None);

    nodes[1].skew_ms.store(-60_000, Ordering::Relaxed);
    sleep(Duration::from_secs(3)).await;
    assert!(clock.own_error().is_some(), "it is ahead of every clock in the dispute");

    nodes[1].skew_ms.store(-HOUR.cast_signed(), Ordering::Relaxed);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(clock.doubt(), None);
    assert_eq!(clock.unix_millis(), clock.own_ms() - HOUR);
    assert_eq!(clock.own_error().unwrap(), "the clock of this machine is 3600 s ahead of the cluster time");
}
