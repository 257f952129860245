//! Configuration errors.

use holdfast_gateway::guard::host::DomainError;
use holdfast_gateway_store::encryption::KeyRingError;
use holdfast_replica::index::engine::RedisUrlError;
use holdfast_wire::id::BucketNameError;

use super::peers::ParsePeersError;
use super::{CacheConfigError, DiskListError, SECRET_MIN};
use crate::text::TextFileError;

/// An invalid configuration. `name` is always the setting as the user wrote it.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A file named by a setting is unreadable or malformed.
    #[error("{name} = {error}")]
    File { name: String, error: TextFileError },
    /// The configuration file is unreadable or malformed.
    #[error("configuration file {0}")]
    Settings(TextFileError),
    #[error("unknown environment variable {variable}{} (`holdfast config keys` lists them)", like(.meant))]
    UnknownVariable {
        variable: String,
        /// A known variable with a similar name.
        meant: Option<String>,
    },
    /// A setting has no effect without another.
    #[error("{name} requires {needed}")]
    Needs { name: String, needed: String },
    /// A setting appears twice in one layer, or two settings exclude each other.
    #[error("both {one} and {other} are set; set only one of them")]
    Twice { one: String, other: String },
    #[error("{name}: expected a whole number from {min} to {max}, found {found:?}")]
    Number { name: String, min: u64, max: u64, found: String },
    #[error("{name}: expected HOST:PORT, found {found:?}")]
    Address { name: String, found: String },
    #[error("{name}: expected {expected}, found {found:?}")]
    Choice { name: String, expected: &'static str, found: String },
    #[error("{name}: {error}")]
    Peers { name: String, error: ParsePeersError },
    #[error("{name}: {error}")]
    Disks { name: String, error: DiskListError },
    #[error("{name} is for a single node; with disks, set disks-metadata to keep the logs and indexes on an SSD")]
    BlobsWithDisks { name: String },
    #[error("{name}: {found:?}: {error}")]
    Bucket { name: String, found: String, error: BucketNameError },
    #[error("{name}: expected ADDRESS or ADDRESS/BITS, found {found:?}")]
    Network { name: String, found: String },
    /// The cluster secret is wrapped in characters that may or may not be part of it.
    #[error(
        "{name}: the secret is wrapped in quotation marks or prefixed with NAME=; remove them from the file. To join \
         a cluster that was bootstrapped with them, set HOLDFAST_CLUSTER_SECRET to the same text instead"
    )]
    Surrounded { name: String },
    #[error("{name}: must have {min} to {max} printable ASCII characters without spaces{odd}")]
    SecretForm {
        name: String,
        min: usize,
        max: usize,
        /// Position of the first invalid character, as a suffix for the message.
        odd: String,
    },
    #[error("{name}: {error}")]
    EncryptionKeys { name: String, error: KeyRingError },
    /// An invalid `index` setting. The value is not quoted, because it may contain a password.
    #[error("{name}: {error}, or `embedded`")]
    Index { name: String, error: RedisUrlError },
    #[error("{name}: {error}")]
    Cache { name: String, error: CacheConfigError },
    /// The memory budget is malformed or too small.
    #[error(
        "{name}: expected a size like 2GiB, at least {least_mib}MiB with the caches and disks that are set; found {found:?}"
    )]
    Memory { name: String, least_mib: u64, found: String },
    #[error("{field} is required: {why} (set --{flag} or {variable})")]
    Required { field: String, flag: String, variable: String, why: &'static str },
    /// The peer port is reachable from other machines, but no cluster secret is set.
    #[error(
        "HOLDFAST_CLUSTER_SECRET is required: {address} is not loopback (set it, or HOLDFAST_CLUSTER_SECRET_FILE, to \
         the same text of at least {SECRET_MIN} characters on every node)"
    )]
    NoClusterSecret { address: String },
    /// The admin API is reachable from other machines, but no token is set.
    #[error(
        "HOLDFAST_ADMIN_TOKEN is required: {address} is not loopback (or keep the admin API on 127.0.0.1 with \
         --admin-listen)"
    )]
    NoAdminToken { address: String },
    #[error("{name}: expected {expected}, found {found:?}")]
    Url { name: String, expected: &'static str, found: String },
    /// The console is reachable from other machines, but its public URL is not set.
    #[error(
        "HOLDFAST_CONSOLE_URL is required: {address} is not loopback (set it to the console's public https URL, or \
         keep the console on 127.0.0.1 with --console-listen)"
    )]
    NoConsoleUrl { address: String },
    /// Objects would be served from the console's origin.
    #[error(
        "s3-url and console-url have the same host, so a stored web page could act as a console user; give the \
         console its own host name"
    )]
    SameOrigin,
    /// A website's scripts could share an origin with S3 or the console.
    #[error("{name}: {other} has the same port; websites need a port of their own")]
    WebsitePort { name: String, other: &'static str },
    #[error("{name}: {error}")]
    Domains { name: String, error: DomainError },
    /// The settings of identity providers contradict each other.
    #[error("{name}: {why}")]
    Providers { name: String, why: String },
    /// STS applies trust policies that were written for programs, which the console does not.
    #[error(
        "oidc-audience includes oidc-client, so console users could use their tokens with STS to assume roles meant \
         for applications; give the console its own OIDC client"
    )]
    ClientIsAudience,
    /// The Raft timeouts are inconsistent.
    #[error("election-min-ms must be at least twice heartbeat-ms, and election-max-ms greater than election-min-ms")]
    RaftTimes,
}

/// Formats a "did you mean" suggestion.
pub(super) fn like(meant: &Option<String>) -> String {
    meant.as_ref().map(|meant| format!("; did you mean {meant}?")).unwrap_or_default()
}
