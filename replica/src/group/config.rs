//! Raft timings, and the openraft settings that the consistency guarantees depend on.

use std::sync::Arc;
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use openraft_rt_tokio::TokioRuntime;

/// How long openraft waits for a heartbeat, a vote or a transfer. A disk counts as hung well before that.
const REQUEST_TIMEOUT_MS: u64 = 60_000;

/// Raft's timings in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timings {
    /// Interval between heartbeats.
    pub heartbeat_ms: u64,
    /// Shortest election timeout.
    pub election_min_ms: u64,
    /// Longest election timeout. It is also the leader lease, and the delay before a restarted member participates.
    pub election_max_ms: u64,
}

impl Default for Timings {
    fn default() -> Self {
        Self { heartbeat_ms: 100, election_min_ms: 300, election_max_ms: 500 }
    }
}

impl Timings {
    /// How long a restarted member waits before it participates: it may have granted a lease before the restart.
    pub fn silence(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    /// The timeout of a request whose response needs no disk.
    pub fn response_timeout(&self) -> Duration {
        2 * self.silence()
    }

    pub(super) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    /// The most that a slow disk adds to the election timeout. It puts a member behind all those with fast disks.
    pub(super) fn handicap_max(&self) -> Duration {
        Duration::from_millis(self.election_max_ms - self.election_min_ms)
    }

    pub(super) fn draw_election_timeout(&self) -> Duration {
        let range = Config {
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            ..Config::default()
        };
        Duration::from_millis(range.new_rand_election_timeout::<TokioRuntime>())
    }
}

/// Builds the openraft configuration. Our own task triggers snapshots and purges, based on log size in bytes and entries.
pub fn raft_config(timings: &Timings) -> Arc<Config> {
    let config = Config {
        cluster_name: "holdfast".to_owned(),
        // `timers.rs` keeps the time, so these three only limit requests and a lease that outlasts ours.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: REQUEST_TIMEOUT_MS,
        election_timeout_min: REQUEST_TIMEOUT_MS + timings.election_min_ms,
        election_timeout_max: REQUEST_TIMEOUT_MS + timings.election_max_ms,
        // A full queue of applies would block the core, and with it the heartbeats. An item is only a range of the log.
        state_machine_channel_size: Some(1 << 16),
        // A restarted leader would campaign without a Pre-Vote, and could depose its successor.
        enable_leader_restore: Some(false),
        max_payload_entries: 1024,
        snapshot_policy: SnapshotPolicy::Never,
        // With any smaller number, openraft purges the log automatically after a snapshot. Only our task may do that.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: 10_000_000,
        api_batch_linger_ms: Some(0),
        backoff: Some("50ms 100ms 200ms ...1s".to_owned()),
        ..Config::default()
    };
    Arc::new(config.validate().expect("constant settings and ordered timings are valid"))
}
