//! The transitions of a bucket's replication, all of which the root group decides.

use serde::{Deserialize, Serialize};

use super::{Era, PassCause, ReplicationProgress, SiteAnnouncement, SiteId, SiteReport, SiteRole};
use crate::remote::RemoteBucket;

/// A change to a bucket's link or progress. The response is the bucket, once every shard has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationChange {
    /// Starts replication or replaces its rules, which begins a pass unless nothing has changed.
    Start {
        to: RemoteBucket,
        /// The S3 configuration.
        document: String,
        /// The destination's report, if it is a standby.
        standby: Option<SiteReport>,
        /// Whether an operator allows a suspended bucket to send again.
        resume: bool,
    },
    /// Removes the link and gives up the backlog.
    Stop {
        /// Whether an operator allows a bucket that takes no writes to take them from now on, in a new era.
        force: bool,
    },
    /// Sets the access key with which the partner may call.
    Allow { key: String },
    /// Asks for a pass. A gap restarts one that is running; other causes are rejected then.
    RequestPass {
        cause: PassCause,
        /// See [`ReplicationPass::bytes_ppm`](super::ReplicationPass::bytes_ppm).
        bytes_ppm: u32,
    },
    /// Replaces the previous revision of the progress. The end of a round's pass makes the link complete.
    Save(Box<ReplicationProgress>),
    /// The partner has announced itself as primary. A standby follows it; a primary of an earlier era is fenced.
    Hear(Box<SiteAnnouncement>),
    /// The other bucket has responded to this primary. A later era fences this bucket, and a new standby is a gap.
    Meet(SiteReport),
    /// Pauses writes for a planned switch.
    BeginDemote,
    /// Takes writes again, if this demotion is still under way.
    CancelDemote { until_ms: u64 },
    /// Makes the bucket a standby, if this demotion is still under way. The caller has seen its backlog empty.
    EndDemote { until_ms: u64 },
    /// Grants `era` to the partner. Only a standby does so, and it can then no longer promote itself from its old era.
    Grant { to: SiteId, era: Era },
    /// Makes a standby or a fenced bucket the primary, if its era is still `from`.
    Promote {
        from: Era,
        to: Era,
        /// Whether the partner has granted the era, in which case both sides are equal.
        granted: bool,
    },
    /// Stops a standby from taking versions, so that it can be compared with a new primary.
    Fence,
    /// Makes a fenced bucket the standby of this primary, whose pass then removes what only this bucket has.
    Rejoin(SiteReport),
    /// Changes nothing, and is refused unless the bucket is fenced. Only release 0.2.0 sends it, to raise the format.
    PrepareMoves,
}

/// The reason why the root group rejects a change that concerns replication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReplicationRefusal {
    /// A connected process is too old to read the record.
    #[error("{0}")]
    TooEarly(String),
    /// Bucket owners are not told which remotes exist.
    #[error("this bucket may not replicate to {0:?}; an operator allows that with `holdfast remote add --for`")]
    NoDestination(String),
    #[error("several remotes offer the destination {0:?}; an operator must narrow their `--for` lists")]
    AmbiguousDestination(String),
    #[error("a remote bucket cannot be replicated")]
    Remote,
    #[error("the bucket is being migrated; finish the migration first")]
    Migrating,
    #[error("the bucket is not replicated")]
    NotReplicated,
    #[error("this is not possible while the bucket's replication role is {0}")]
    Role(SiteRole),
    #[error(
        "replication is suspended after a restore or salvage; an operator resumes it with `holdfast replicate start`"
    )]
    Suspended,
    #[error("the bucket is paired with a bucket at another site; run `holdfast replicate stop` first")]
    Paired,
    #[error("the destination's replication role is {0}, not standby")]
    NotStandby(SiteRole),
    #[error("the other bucket's replication role is {0}, not primary")]
    NotPrimary(SiteRole),
    #[error("the standby is paired with another bucket or cluster")]
    OtherPartner,
    #[error("era {0} is over: the bucket was promoted or demoted in the meantime")]
    EraOver(Era),
    #[error("the bucket has used all of its eras")]
    NoEraLeft,
    #[error("the demotion has timed out or was cancelled, and the bucket takes writes again")]
    DemotionOver,
    #[error("a pass is already running")]
    PassRunning,
    #[error(
        "the bucket is replicated with its whole site; use the `holdfast site` commands, or exclude it with `holdfast \
         site exclude` first"
    )]
    SiteMember,
}
