//! The status of the background workers of nodes and gateways.

use serde::{Deserialize, Serialize};

/// The status of one worker. Times are ages, so they do not depend on the process's wall clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerStatus {
    /// Unique on its node or gateway.
    pub name: String,
    /// Whether a round is running.
    pub busy: bool,
    /// What the running round is doing, if it reports that.
    pub progress: Option<String>,
    /// Milliseconds since the last round ended; `None` until the first one has.
    pub last_run_age_ms: Option<u64>,
    /// The number of errors since the process started.
    pub errors: u64,
    /// The most recent error, even if later rounds have succeeded.
    pub last_error: Option<WorkerError>,
    /// The time between rounds in milliseconds; `None` if only events start a round.
    pub interval_ms: Option<u64>,
    /// Describes how the worker limits its load; `None` if it does not.
    pub throttle: Option<String>,
}

/// An error that a worker has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerError {
    /// Includes the group, if the error concerns one.
    pub message: String,
    /// Milliseconds since the error occurred.
    pub age_ms: u64,
}
