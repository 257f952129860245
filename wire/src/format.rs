//! The format of a cluster's stored data. The root group's format is the cluster's, and every shard follows it.
//!
//! Release N speaks protocol N and reads the formats up to N. It raises older data to [`BASELINE`] at once, and only
//! finalizing raises it to [`NEWEST`]. The replica's `index::command_format` gives the format of every log command.
//!
//! These numbers move with each release. Code that applies the log must compare with the format of a feature instead, or
//! replicas of two releases would diverge. `tests/tests/rules/formats.rs` checks that.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::handshake::VERSION;

/// The newest format that this release reads.
pub const NEWEST: u8 = VERSION;
/// The newest format of the previous release. Only adjacent releases connect, so every possible peer reads it.
pub const BASELINE: u8 = NEWEST - 1;
/// The baseline of the previous release. A cluster that it has not finalized keeps this format until a node of this
/// release leads the root group, so a caller cannot assume more.
pub const PREVIOUS_BASELINE: u8 = BASELINE - 1;
/// The release to which a cluster can be rolled back until it is finalized.
pub const PREVIOUS_RELEASE: &str = "0.3.0";

/// Marks code that only peers of this protocol version or an earlier one need. It stops compiling once the handshake
/// refuses them, so the next release deletes the code. It can stand wherever an item or a statement can.
///
/// Code that reads stored data never expires, and has no marker.
#[macro_export]
macro_rules! needed_for_protocol {
    ($last:literal) => {
        const _: () = assert!(
            $crate::format::BASELINE <= $last,
            concat!("no peer speaks protocol ", $last, " any more: delete this fallback")
        );
    };
}

/// What a node contributes to the decision whether the cluster can be finalized.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormatReport {
    /// The newest format that the node reads.
    pub newest: u8,
    /// The addresses from which processes of an older release are connected to it.
    pub older_callers: Vec<IpAddr>,
    /// The gateways whose last report came from an older release. They may have stopped since.
    pub older_gateways: Vec<String>,
}

// The formats in which features were introduced. Only the replay of old logs and old directories need them.

/// Remotes, remote buckets and migrations.
pub const REMOTES_FORMAT: u8 = 2;
/// Nested placement, shard splits, and the placement of deleted buckets that a split needs.
pub const SPLIT_FORMAT: u8 = 2;

/// Change feeds and their targets.
pub const FEED_FORMAT: u8 = 3;
/// Replication and standbys.
pub const REPLICATION_FORMAT: u8 = 3;
/// Erasure coding, and changes of the replication factor.
pub const ERASURE_FORMAT: u8 = 3;
/// SSE-KMS, master keys in a KMS, and rewrapping.
pub const KMS_FORMAT: u8 = 3;

/// Lifecycle expiration waits for delivery, and a standby takes the time at which a version became noncurrent from the
/// primary.
pub const LIFECYCLE_FORMAT: u8 = 4;
/// A shard records its [`Resumptions`](crate::replication::Resumptions).
pub const HISTORY_FORMAT: u8 = 4;
/// A demotion moves locked versions that were never sent to another bucket.
pub const LOCKED_MOVE_FORMAT: u8 = 4;
/// A log entry carries an [`ObjectPin`](crate::request::ObjectPin).
pub const PIN_FORMAT: u8 = 4;
/// A bucket gets another owner, or a change depends on its owner.
pub const OWNER_FORMAT: u8 = 4;
/// The blobs of a data directory are on another disk. An older release would take them for lost.
pub const SEPARATE_BLOBS_FORMAT: u8 = 4;
/// One log entry changes the voters of several groups.
pub const VOTER_BATCH_FORMAT: u8 = 4;
/// A feed's changes have a [`ChangeExtension`](crate::feed::ChangeExtension), and the root group remembers the eras of
/// deleted buckets.
pub const EXTENDED_FEED_FORMAT: u8 = 4;
/// Pairs of sites.
pub const SITE_FORMAT: u8 = 4;
/// Each identity has a row of its own. It is used only once the identities are too large for one record.
pub const IDENTITY_ROWS_FORMAT: u8 = 4;

/// A bucket keeps the defaults that a client has spelled out in its versioning and lifecycle configurations.
pub const STATED_DEFAULTS_FORMAT: u8 = 5;
/// A site pauses its writes for a planned switch although buckets are being created or deleted.
pub const BUSY_DEMOTION_FORMAT: u8 = 5;
/// A bucket has a [history](crate::history), and can be rewound.
pub const REWIND_FORMAT: u8 = 5;
/// One log entry indexes the lifecycle rules of several buckets, or expires objects ahead of another bucket's backlog.
pub const LIFECYCLE_TURNS_FORMAT: u8 = 5;
/// Several splits are prepared at once, shards are split early, and a bucket records that its clients rename objects.
pub const EARLY_SPLIT_FORMAT: u8 = 5;
/// Users and roles are assigned to tenants, and tenants have limits.
pub const TENANT_FORMAT: u8 = 5;
/// Two sites exchange only what has changed, report once for all buckets, and switch roles in one row.
pub const SITE_CHANGES_FORMAT: u8 = 5;

/// Expiry can be [paused](crate::expiry). Every restored or salvaged cluster has at least this format.
pub const EXPIRY_PAUSE_FORMAT: u8 = 6;
/// A history records earlier ACLs and tags and the setbacks of the clock, and its changes count toward the usage.
pub const HISTORY_DETAIL_FORMAT: u8 = 6;
/// A shard keeps a [timeline](crate::replication::TimelinePosition), and the root group the other site's positions.
pub const TIMELINE_FORMAT: u8 = 6;
/// The [holds](crate::site::SiteLink::held) of a site outlast a forced promotion.
pub const LASTING_HOLDS_FORMAT: u8 = 6;
/// The deadline of a demotion may be earlier than that of the previous one.
pub const OWN_DEADLINE_FORMAT: u8 = 6;
/// Every node knows [`Read::Excerpt`](crate::request::Read::Excerpt).
pub const EXCERPT_FORMAT: u8 = 6;
/// The outcome of CreateMultipartUpload names the upload.
pub const UPLOAD_OUTCOME_FORMAT: u8 = 6;
/// Blobs have [IDs that are ordered by time](crate::id::BlobId::timed), and a scrub keeps a position for each shard.
pub const TIMED_BLOBS_FORMAT: u8 = 6;
/// A voter that has missed a split keeps the moved half until it has the new shard.
pub const KEPT_HALF_FORMAT: u8 = 6;
