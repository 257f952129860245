//! Judges this node's link. A transfer does not show which end holds it up, or whether a disk does, so this uses tests.
//!
//! Each test goes to the next peer. If it takes long, it is repeated between two peers, and from this node to itself.
//! The first shows whether other links are faster, and the second whether this process is merely busy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::shortage::{SLOWDOWN, WAIT_LIMIT_MS, is_short_of, limit_ms};
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::heartbeat::Heartbeat;
use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::Resource;
use tokio::time::Instant;

use super::compare::Finding;
use super::link_test::{self, ECHO_TIMEOUT, LEN_MAX};
use super::verdict::Verdict;
use super::window::millis;
use super::{publish, recent_peers, share_machine};
use crate::protocol::{LINK_TEST, LinkTest, LinkTiming};
use crate::report::Reporter;

const INTERVAL: Duration = Duration::from_secs(3);
/// The interval while all links are busy, because tests add to their load.
const BUSY_INTERVAL: Duration = Duration::from_secs(10);
/// The least time between the starts of the tests that follow a slower one.
const SUSPICIOUS_INTERVAL: Duration = Duration::from_millis(800);
/// An echo has as many bytes as the node reads and writes in this many milliseconds.
const ECHO_TRAFFIC_MS: u64 = 333;
/// Echoes have at most this part of the greatest length while they take less than this part of the limit.
const PROMPT_DIVISOR: u32 = 8;
/// A shorter echo would show no more than an empty message.
const LEN_MIN: usize = 16 << 10;
/// The round trips of a request.
const REQUEST_ROUND_TRIPS: u32 = 3;
/// The round trips that an echo may need for a handshake and TCP's slow start.
const ECHO_ROUND_TRIPS: u32 = 16;

pub(crate) struct LinkMonitor {
    reporter: Arc<Reporter>,
    verdict: Verdict,
    /// The number of tests so far, which selects the peer.
    tests: usize,
    /// The shortest round trip to each peer, in milliseconds.
    distances: BTreeMap<NodeId, u32>,
    previous_wait_ms: u32,
    /// When the traffic was last sampled, and its total in bytes.
    traffic_sample: (Instant, u64),
    bytes_per_second: u64,
}

/// A long test, and the two that it is compared with.
#[derive(Clone, Copy, Debug)]
struct LinkComparison {
    own: LinkTiming,
    between_peers: LinkTiming,
    to_itself: LinkTiming,
    len: usize,
    /// This node's traffic.
    bytes_per_second: u64,
}

impl LinkComparison {
    /// The peers must also reach a multiple of this node's traffic, because it may have filled a link like theirs.
    fn is_slower(&self) -> bool {
        let exceeds =
            |ms: fn(LinkTiming) -> u32| ms(self.own) / SLOWDOWN > ms(self.between_peers).max(ms(self.to_itself));
        let peer_rate = 2000 * self.len as u64 / u64::from(self.between_peers.echo_ms.max(1));
        let peers_have_room = self.len == 0 || peer_rate / u64::from(SLOWDOWN) >= self.bytes_per_second;

        let has_latency = self.own.ping_ms > WAIT_LIMIT_MS / REQUEST_ROUND_TRIPS && exceeds(|timing| timing.ping_ms);
        peers_have_room && (has_latency || exceeds(|timing| timing.echo_ms))
    }
}

/// How much longer a test took than the distance explains. Only another zone justifies a long round trip.
fn excess_ms(timing: LinkTiming, distance_ms: u32, is_other_zone: bool) -> u32 {
    let latency_ms = timing.ping_ms.saturating_sub(if is_other_zone { distance_ms } else { 0 });
    let transfer_ms = timing.echo_ms.saturating_sub(distance_ms.saturating_mul(ECHO_ROUND_TRIPS));
    latency_ms.saturating_mul(REQUEST_ROUND_TRIPS).max(transfer_ms)
}

impl Worker for LinkMonitor {
    const NAME: &'static str = "slow-link";

    fn interval(&self) -> Option<Duration> {
        Some(INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let now = Instant::now();
        self.sample_traffic(now);

        let mut next = Next::Interval;
        if self.verdict.slow_wait_ms().is_none() {
            next = self.look_for_slowness(now).await;
        } else if self.verdict.needs_recovery_test(now) {
            let finding = self.test(LEN_MAX, 0).await;
            self.verdict.record_recovery_test(finding == Finding::Normal, Instant::now());
        }
        publish(&self.reporter.health, Resource::Network, &self.verdict, activity);
        next
    }
}

impl LinkMonitor {
    pub fn new(reporter: Arc<Reporter>) -> Self {
        Self {
            reporter,
            verdict: Verdict::default(),
            tests: 0,
            distances: BTreeMap::new(),
            previous_wait_ms: 0,
            traffic_sample: (Instant::now(), 0),
            bytes_per_second: 0,
        }
    }

    /// What the node reads and writes has mostly crossed its link. The rate falls gradually, to bridge short pauses.
    fn sample_traffic(&mut self, now: Instant) {
        let (sampled_at, earlier_total) = self.traffic_sample;
        if now - sampled_at < INTERVAL / 2 {
            return;
        }
        let blobs = self.reporter.blobs.stats();
        let total = blobs.bytes_written + blobs.bytes_read + self.reporter.log.stats().bytes_written;
        let rate = total.saturating_sub(earlier_total) * 1000 / u64::from(millis(now - sampled_at));

        self.bytes_per_second = rate.max(self.bytes_per_second.min(LEN_MAX as u64) * 3 / 4);
        self.traffic_sample = (now, total);
    }

    async fn look_for_slowness(&mut self, began: Instant) -> Next {
        let was_prompt = self.previous_wait_ms < WAIT_LIMIT_MS / PROMPT_DIVISOR;
        let len_max = if was_prompt { LEN_MAX / PROMPT_DIVISOR as usize } else { LEN_MAX };
        let len = (self.bytes_per_second * ECHO_TRAFFIC_MS / 1000).min(len_max as u64) as usize;
        let len = if len < LEN_MIN { 0 } else { len };
        let finding = self.test(len, self.bytes_per_second).await;

        let now = Instant::now();
        self.verdict.observe(finding, now);
        // A slow link delays every test, unlike one bad route or a busy process.
        if finding == Finding::Normal {
            self.verdict.halve_suspicion();
        }
        if self.verdict.needs_confirmation(now) {
            self.verdict.confirm(true, now);
        }

        match finding {
            Finding::Slower(_) => Next::After(SUSPICIOUS_INTERVAL.saturating_sub(now - began)),
            Finding::Normal if self.are_all_links_busy() => Next::After(BUSY_INTERVAL),
            Finding::Normal | Finding::Unknown => Next::Interval,
        }
    }

    fn are_all_links_busy(&self) -> bool {
        let peers = self.peers().into_iter().filter_map(|peer| Some(peer.load.pressure?.waits));
        peers.chain([self.reporter.health.waits()]).all(|waits| is_short_of(&waits, Resource::Network))
    }

    async fn test(&mut self, len: usize, bytes_per_second: u64) -> Finding {
        let reporter = self.reporter.clone();
        let member = &*reporter.member;
        let peers = self.peers();
        // Without a processor, a test takes long on any link.
        if peers.is_empty() || is_short_of(&reporter.health.waits(), Resource::Cpu) {
            self.record_wait(0);
            return Finding::Normal;
        }
        self.tests += 1;
        let peer = &peers[self.tests % peers.len()];
        let Some(own) = link_test::run(member, LinkTest { to: peer.node.id, len }).await else {
            self.record_wait(0);
            return Finding::Unknown;
        };

        let distance_ms = self.distances.entry(peer.node.id).or_insert(own.ping_ms);
        *distance_ms = own.ping_ms.min(*distance_ms);
        let is_other_zone = peer.domain.as_ref().is_some_and(|domain| domain.zone != reporter.settings.domain.zone);
        let wait_ms = excess_ms(own, *distance_ms, is_other_zone);
        if wait_ms < limit_ms(Resource::Network, reporter.health.waits().cpu_ms) {
            self.record_wait(wait_ms);
            return Finding::Normal;
        }

        let to_itself = link_test::run(member, LinkTest { to: member.id(), len }).await.unwrap_or_default();
        self.record_wait(wait_ms.saturating_sub(to_itself.echo_ms.saturating_mul(2)));
        if peers.len() < 2 {
            return Finding::Unknown;
        }

        let request = LinkTest { to: peers[(self.tests + 1) % peers.len()].node.id, len };
        let response = member.call(peer.node.id, LINK_TEST, &request, 4 * ECHO_TIMEOUT).await;
        let Ok(Some(between_peers)) = response else { return Finding::Unknown };

        let comparison = LinkComparison { own, between_peers, to_itself, len, bytes_per_second };
        tracing::debug!(peer = %peer.node.id, ?comparison, "a test of the link took long");
        if comparison.is_slower() { Finding::Slower(wait_ms) } else { Finding::Normal }
    }

    /// Reports the shorter of two successive waits, because the other one may be due to its peer.
    fn record_wait(&mut self, wait_ms: u32) {
        let shorter_ms = wait_ms.min(self.previous_wait_ms);
        self.reporter.health.edit_waits(|waits| waits.network_ms = shorter_ms);
        self.previous_wait_ms = wait_ms;
    }

    /// One node of each other machine that knows the tests and would not delay them.
    fn peers(&self) -> Vec<Arc<Heartbeat>> {
        let member = &self.reporter.member;
        let mut peers = recent_peers(member);
        peers.retain(|peer| {
            let is_prompt = |slow| !matches!(slow, Some(Resource::Network | Resource::Cpu));
            peer.load.pressure.is_some_and(|pressure| is_prompt(pressure.slow))
                && !share_machine(&member.info().address, &peer.node.address)
        });
        peers.sort_by(|one, other| one.node.address.cmp(&other.node.address));
        peers.dedup_by(|one, other| share_machine(&one.node.address, &other.node.address));
        peers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timing(ping_ms: u32, echo_ms: u32) -> LinkTiming {
        LinkTiming { ping_ms, echo_ms }
    }

    #[test]
    fn a_link_is_slower_only_if_neither_load_nor_the_process_explains_it() {
        let narrow = LinkComparison {
            own: timing(2, 600),
            between_peers: timing(1, 20),
            to_itself: timing(0, 5),
            len: 160 << 10,
            bytes_per_second: 500_000,
        };
        assert!(narrow.is_slower());
        assert!(LinkComparison { own: timing(60, 60), len: 0, ..narrow }.is_slower());

        assert!(!LinkComparison { between_peers: timing(1, 400), ..narrow }.is_slower());
        assert!(!LinkComparison { to_itself: timing(1, 400), ..narrow }.is_slower());
        assert!(!LinkComparison { len: LEN_MAX, bytes_per_second: 60_000_000, ..narrow }.is_slower());
    }

    #[test]
    fn the_distance_to_another_zone_is_no_wait() {
        assert_eq!(excess_ms(timing(50, 700), 50, true), 0);
        assert_eq!(excess_ms(timing(50, 700), 50, false), 150);
        assert_eq!(excess_ms(timing(150, 800), 50, true), 300);
    }
}
