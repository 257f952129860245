//! Replication of a bucket to another S3 store, or to a standby bucket in a second Holdfast cluster.
//!
//! Replication is a reader of the bucket's [feed](crate::feed). A change only says where to look: the sender reads a
//! [`KeyView`] and makes the other side equal to it, so repeats are harmless.
//!
//! | record | holds | stored in |
//! |---|---|---|
//! | [`ReplicationLink`] | the other bucket and this bucket's role | the bucket record |
//! | [`Era`] | which of two sites may write | the bucket record and every version ID |
//! | [`ReplicationProgress`] | the pass, and up to when the other side is complete | the root group |
//!
//! [`ReplicationChange`] lists all transitions, [`ReplicaWrite`] is what a standby applies, and [`ReplicationBacklog`]
//! yields the lag.

mod backlog;
mod change;
mod dated;
mod destination;
mod era;
mod history;
mod link;
mod progress;
mod read;
mod site;
mod stamp;
mod timeline;
mod write;

pub use self::backlog::{ReplicationBacklog, ShardPosition};
pub use self::change::{ReplicationChange, ReplicationRefusal};
pub use self::dated::DatedRecords;
pub use self::era::Era;
pub use self::history::{Resumptions, ShardHistory};
pub use self::link::{DEMOTE_TIMEOUT_MS, ReplicationLink, SiteId, SiteRole};
pub use self::progress::{PASS_INTERVAL_MS, PassCause, ProgressSelection, ReplicationPass, ReplicationProgress};
pub use self::read::{DeliveryState, KeyView, ListRecords, ListedRecord, RecordPage, VersionDelivery};
pub use self::site::{SharedSettings, SiteAnnouncement, SiteReport};
pub use self::stamp::AnnouncementStamp;
pub use self::timeline::{
    LeaderRun, PairScope, Pairing, RunId, TimelinePosition, TimelineVerdict, WitnessChange, WitnessedPositions,
};
pub use self::write::{
    Difference, KeyDifferences, READ_AGE_MAX_MS, ReadPoint, ReplicaContent, ReplicaRefusal, ReplicaStep,
    ReplicaVersion, ReplicaWrite,
};

/// The name of the feed reader. No remote can have this name.
pub const READER: &str = "@replication";

/// The error text of a change that is parked only because its transfer takes long.
pub const IN_PROGRESS: &str = "the transfer is in progress";
