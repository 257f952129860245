//! The health and the counters of the KMS client.

use std::time::Duration;

/// The state of one gateway's KMS client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KmsStatus {
    /// Why the last health probe failed: the KMS is down or sealed, the gateway cannot sign in, or the transit engine
    /// is not mounted. It is `None` until the first probe has ended. An unknown or disabled key does not set it.
    pub error: Option<String>,
    /// The remaining lifetime of the token; `None` if it is unknown or unlimited.
    pub token_expires_in: Option<Duration>,
    /// The number of bucket keys that are cached for reading.
    pub cached_keys: usize,
    pub counts: KmsCounts,
}

/// Counts since the start of the process. Health probes are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KmsCounts {
    /// Requests to generate or decrypt a bucket key that succeeded.
    pub succeeded: u64,
    /// Such requests that the KMS refused because the key is unknown or disabled.
    pub refused: u64,
    /// Such requests that failed, or were not sent, because the KMS was unavailable.
    pub failed: u64,
    /// Tokens from a login or from the token file that the KMS has confirmed as valid.
    pub logins: u64,
    /// Successful token renewals.
    pub renewals: u64,
}
