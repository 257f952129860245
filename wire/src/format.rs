//! The format version that each feature's stored state needs. A cluster stays at the lowest version that its data allows,
//! so that it can be downgraded. The replica's `index::command_format` gives the version of every log command.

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
/// primary. A shard is raised to it when it first needs either.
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
/// One log entry changes the voters of several groups. It is used only once something else has needed this version.
pub const VOTER_BATCH_FORMAT: u8 = 4;
/// A feed's changes have a [`ChangeExtension`](crate::feed::ChangeExtension), and the root group remembers the eras of
/// deleted buckets.
pub const EXTENDED_FEED_FORMAT: u8 = 4;
/// Pairs of sites.
pub const SITE_FORMAT: u8 = 4;
/// Each identity has a row of its own. It is used only once the identities are too large for one record.
pub const IDENTITY_ROWS_FORMAT: u8 = 4;
