//! How much unfinished work this gateway may have on one node's disk. Pure.
//!
//! A disk's delay is proportional to the work that all gateways have on it. If each scales its own part by the target
//! over the delay, the delay reaches the target, whatever the rate of the disk and the number of gateways. A write
//! that ends makes room for the next, so a late heartbeat neither idles nor floods the disk.

use std::time::Duration;

use holdfast_wire::pressure::{DELAY_LIMIT, DiskBacklog, PROGRESS_TIMEOUT};
use tokio::time::Instant;

/// The delay under overload. It keeps the disk busy, and lets a write end before an impatient client gives up.
const TARGET: Duration = Duration::from_millis(700);
/// No exception lets a write begin above this delay.
const DELAY_MAX: Duration = Duration::from_secs(PROGRESS_TIMEOUT.as_secs() / 2);
/// A disk with a shorter delay has capacity to spare, and so has one that completes a write in this time.
const SHORT_DELAY: Duration = Duration::from_millis(150);
/// A heartbeat that follows an adjustment more closely than this does not show its effect.
const ADJUST_INTERVAL: Duration = Duration::from_millis(150);
/// A disk counts as congested for this long after its delay has exceeded half of the target.
const CONGESTED_FOR: Duration = Duration::from_secs(10);
/// The bounds of an unused window. The reported rate cannot justify more, because a throttle may have begun since.
const INITIAL_MIN: u64 = 1 << 20;
const INITIAL_MAX: u64 = 4 << 20;
/// An unused window is forgotten after this time.
const UNUSED_AFTER: Duration = Duration::from_secs(2);
/// The part of the way to its ideal size that a window moves with each heartbeat.
const GAIN: f64 = 0.25;
/// With this ratio between the ideal size and the used one, a window doubles in a second.
const RATIO_MAX: f64 = 1.6;
/// Each adjustment adds the work of this many seconds, which evens out the windows of busy gateways.
const INCREMENT_SECONDS: f64 = 0.005;
/// On a busy disk, a window does not grow beyond this many seconds of its rate. The delay misses the data that uploads
/// still have in network buffers.
const GROWTH_SECONDS_MAX: u64 = 3;
/// A disk counts as busy for this long after a write has waited for it.
const BUSY_FOR: Duration = Duration::from_millis(500);
/// A ceiling rises by one part in this many with each round of writes, and with two heartbeats without congestion.
const CEILING_RECOVERY: u64 = 16;

/// Amounts are in the unit of [`file_cost`](holdfast_wire::pressure::file_cost).
#[derive(Debug)]
pub struct DiskWindow {
    size: u64,
    /// Limits the size after writes have taken too long.
    ceiling: u64,
    /// When the ceiling was last lowered.
    lowered: Option<Instant>,
    used: u64,
    /// The most that was used since the last adjustment.
    peak: u64,
    delay: Duration,
    /// Nothing begins above this delay. It is random, so that the gateways do not all resume with the same heartbeat.
    cutoff: Duration,
    adjusted: Option<Instant>,
    released: Option<Instant>,
    busy_until: Option<Instant>,
    congested_until: Option<Instant>,
}

impl Default for DiskWindow {
    fn default() -> Self {
        Self {
            size: INITIAL_MIN,
            ceiling: u64::MAX,
            lowered: None,
            used: 0,
            peak: 0,
            delay: Duration::ZERO,
            cutoff: DELAY_LIMIT,
            adjusted: None,
            released: None,
            busy_until: None,
            congested_until: None,
        }
    }
}

impl DiskWindow {
    pub fn used(&self) -> u64 {
        self.used
    }

    pub fn is_congested(&self, now: Instant) -> bool {
        self.congested_until.is_some_and(|until| now < until)
    }

    pub fn is_delayed(&self) -> bool {
        self.delay > TARGET / 2
    }

    /// Whether a write may begin. One of any size does, so that small ones cannot starve it.
    pub fn has_room(&self, now: Instant) -> bool {
        if self.used > 0 {
            return self.used < self.size.min(self.ceiling) && self.delay <= self.cutoff;
        }

        // The long uploads of other gateways can keep the delay high for hours.
        let unused_for = self.released.map_or(PROGRESS_TIMEOUT, |released| now - released);
        self.delay <= (self.cutoff + unused_for / 2).min(DELAY_MAX)
    }

    pub fn may_be_exceeded(&self) -> bool {
        self.delay <= DELAY_MAX
    }

    pub fn take(&mut self, cost: u64) {
        self.used += cost;
        self.peak = self.peak.max(self.used);
    }

    pub fn release(&mut self, cost: u64, now: Instant) {
        self.used -= cost;
        self.released = Some(now);
    }

    /// A fast disk doubles its window with each round of writes.
    pub fn note_written(&mut self, cost: u64, began: Instant, now: Instant) {
        let is_quick = now < began + SHORT_DELAY;
        if is_quick && !self.is_congested(now) && self.size < 2 * self.peak {
            self.size += cost;
        }
        self.ceiling = self.ceiling.saturating_add(if is_quick { cost } else { cost / CEILING_RECOVERY });
    }

    /// A write passes several queues in turn, so it can outlast its client although the delay is on target.
    pub fn note_abandoned(&mut self, began: Instant, now: Instant) {
        if self.is_congested(now) && now > began + DELAY_LIMIT {
            self.halve(0, began, now);
        }
    }

    /// Records a write that has waited for something that the delay does not show, such as the CPU or a link.
    pub fn note_late(&mut self, began: Instant, now: Instant) {
        if self.used > INITIAL_MAX {
            self.congested_until = Some(now + CONGESTED_FOR);
            self.halve(INITIAL_MAX, began, now);
        }
    }

    /// As after a lost packet in TCP, this happens once for each round of writes.
    fn halve(&mut self, least: u64, began: Instant, now: Instant) {
        if self.lowered.is_none_or(|lowered| began > lowered) {
            self.ceiling = (self.ceiling.min(self.used) / 2).max(least);
            self.lowered = Some(now);
        }
    }

    /// Whether a heartbeat that arrived at `heard` calls for an [adjustment](Self::adjust).
    pub fn is_due(&self, heard: Instant) -> bool {
        self.adjusted.is_none_or(|adjusted| heard >= adjusted + ADJUST_INTERVAL)
    }

    pub fn adjust(&mut self, backlog: DiskBacklog, random: u64, now: Instant) {
        self.delay = Duration::from_millis(backlog.delay_ms.into());
        self.cutoff = TARGET + (DELAY_LIMIT - TARGET) * (random % 100) as u32 / 100;
        if self.delay.max(Duration::from_millis(backlog.stalled_ms.into())) > SHORT_DELAY / 3 {
            self.busy_until = Some(now + BUSY_FOR);
        }
        if self.is_delayed() {
            self.congested_until = Some(now + CONGESTED_FOR);
        }

        if self.adjusted.is_none_or(|adjusted| now > adjusted + UNUSED_AFTER) {
            self.peak = self.used;
            self.size = self.used;
            if self.used == 0 && !self.is_congested(now) {
                self.ceiling = u64::MAX;
            }
        }
        if self.delay > TARGET {
            self.size = self.size.min(self.peak);
        }

        let peak = self.peak as f64;
        let ratio = TARGET.div_duration_f64(self.delay).min(RATIO_MAX);
        let increment = (backlog.cost_per_second as f64 * INCREMENT_SECONDS).min(peak / 16.0);
        let steered = ((1.0 - GAIN) * self.size as f64 + GAIN * ratio * peak + increment) as u64;

        if self.busy_until.is_some_and(|until| now < until) {
            self.size = steered.min(self.size.max(backlog.cost_per_second.saturating_mul(GROWTH_SECONDS_MAX)));
        } else {
            // The writes that fill the window are not waiting for this disk, but for their clients, for example.
            self.size = if self.is_congested(now) { steered } else { steered.max(2 * self.peak) };
        }
        if !self.is_congested(now) {
            self.size = self.size.max((backlog.cost_per_second / 2).clamp(INITIAL_MIN, INITIAL_MAX));
            self.ceiling = self.ceiling.saturating_add(self.peak / CEILING_RECOVERY / 2);
        }

        self.peak = self.used;
        self.adjusted = Some(now);
    }
}
