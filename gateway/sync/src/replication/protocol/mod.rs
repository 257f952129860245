//! What two paired buckets send each other in `POST /BUCKET?replica`: the messages, their [framing](frame), and the
//! [rules](validate) that a received one must obey.
//!
//! A caller that may not use the bucket gets an S3 error. Everything else is a [`PartnerResponse`] with status 200.

pub mod frame;
mod position;
mod staged;
mod trial;
pub mod validate;

use std::fmt;

use holdfast_wire::feed::Change;
use holdfast_wire::id::{ObjectKey, Seq, VersionId};
use holdfast_wire::object::Object;
use holdfast_wire::replication::{
    DatedRecords, Era, ReadPoint, RecordPage, ReplicaRefusal, ReplicationRefusal, SiteAnnouncement, SiteId, SiteReport,
    TimelinePosition, TimelineVerdict, WitnessedPositions,
};
use holdfast_wire::request::OmittedField;
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

pub use self::position::{READS_POSITIONS, StepOrigin};
pub use self::staged::{ATTACHED_MAX, STORED_MAX, StagedVersion};
pub use self::trial::{KeyTrials, SAMPLE_BYTES, SampleFingerprint, SampleRange, UnusableKey};

/// The S3 error code for a bucket that is not paired.
pub const NOT_PAIRED: &str = "BucketNotPaired";
/// The S3 error code for a paired bucket that does not accept the caller's key. Other stores never use it.
pub const DENIED: &str = "PartnerAccessDenied";
/// The S3 error code for a body that is damaged, or of another version of the protocol.
pub const UNREADABLE: &str = "InvalidPartnerRequest";

/// The head of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartnerRequest {
    pub from: SiteId,
    /// The bucket that the caller is paired with. A bucket that has replaced it must not confirm anything in its place.
    pub to: Option<SiteId>,
    /// The caller's era.
    pub era: Era,
    pub call: PartnerCall,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartnerCall {
    /// Returns the report.
    Probe,
    /// Returns the report, whether or not the announcement is accepted.
    Announce(Box<SiteAnnouncement>),
    /// Asks for this era.
    Grant(Era),
    Records {
        after: Option<(String, Seq)>,
        limit: u32,
        /// Whether only the caller's standby may respond.
        as_standby: bool,
    },
    Checksum(ChecksumRange),
    /// Applies one step. [Attached](SentContent::Attached) data follows the head.
    Apply(Box<StepRequest>),
    /// Creates the upload unless it exists, and returns the numbers of the parts that it has.
    BeginStaging(StagedVersion),
    /// Stores the part with this number, whose data follows the head.
    StagePart(StagedVersion, u16),
    AbortStaging(StagedVersion),
    /// Like `Records` from a standby, with the times at which the versions became noncurrent.
    DatedRecords {
        after: Option<(String, Seq)>,
        limit: u32,
    },
    /// Returns the profile.
    Profile,
    /// Has the standby try what it needs as a primary, which includes a [`CheckAccess`](Self::CheckAccess) of its own.
    Rehearse,
    /// Succeeds if the caller could send every version to this bucket, were it the caller's standby.
    CheckAccess,
    /// Like `Apply`, unless the step destroys something that this change does not prove to be older.
    ApplyIfProven(Box<StepRequest>, Box<Change>),
    /// Returns the report, and the time that a standby was last told.
    Recall,
    /// Fences a standby that is in this era, because it is ahead of the caller.
    Halt(Era),
    /// Reads a part of a version as a client's request would, and returns only its fingerprint.
    ReadSample(SampleRange),
    /// Tries the master keys that one page of records needs, in the shard that holds `point`.
    TryKeys {
        point: u64,
        after: Vec<u8>,
    },
    /// Asks whether the standby still has these positions of its own. Requires format 6.
    FindLost(Vec<TimelinePosition>),
    /// Has the standby forget the caller's positions, because a new start has compared the buckets. Requires format 6.
    ForgetPositions,
}

impl PartnerCall {
    /// The key that the call is about.
    pub fn key(&self) -> Option<&ObjectKey> {
        match self {
            Self::Probe | Self::Announce(_) | Self::Grant(_) | Self::Records { .. } | Self::DatedRecords { .. } => None,
            Self::Profile | Self::Rehearse | Self::CheckAccess | Self::Recall | Self::Halt(_) => None,
            Self::TryKeys { .. } | Self::FindLost(_) | Self::ForgetPositions => None,
            Self::Checksum(range) => Some(&range.key),
            Self::ReadSample(range) => Some(&range.key),
            Self::Apply(step) | Self::ApplyIfProven(step, _) => Some(&step.key),
            Self::BeginStaging(staged) | Self::StagePart(staged, _) | Self::AbortStaging(staged) => Some(&staged.key),
        }
    }
}

/// One range of a version's stored bytes. A large version is hashed in several requests, so that none takes long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChecksumRange {
    pub key: ObjectKey,
    pub seq: Seq,
    /// The number of the range, from 0.
    pub number: u32,
    /// The checksum of the previous ranges.
    pub seed: u64,
}

/// The checksum of a range and of all before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeChecksum {
    pub value: u64,
    /// Whether another range follows.
    pub more: bool,
}

/// A [`ReplicaWrite`](holdfast_wire::replication::ReplicaWrite) on its way to the standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRequest {
    pub key: ObjectKey,
    pub as_of: ReadPoint,
    /// When the read of the view began, in Unix milliseconds.
    pub read_ms: u64,
    pub step: SentStep,
}

/// See [`ReplicaStep`](holdfast_wire::replication::ReplicaStep).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SentStep {
    Newest(Option<SentVersion>),
    Older(SentVersion),
    Absent(VersionId),
}

impl SentStep {
    pub fn version(&self) -> Option<&SentVersion> {
        match self {
            Self::Newest(version) => version.as_ref(),
            Self::Older(version) => Some(version),
            Self::Absent(_) => None,
        }
    }

    pub fn version_mut(&mut self) -> Option<&mut SentVersion> {
        match self {
            Self::Newest(version) => version.as_mut(),
            Self::Older(version) => Some(version),
            Self::Absent(_) => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentVersion {
    pub object: Object,
    pub content: SentContent,
    /// Whether the standby is to replace data that it has.
    pub damaged: bool,
    /// The data key of an SSE-S3 or SSE-KMS object, unless `content` is `Known`.
    pub data_key: Option<PlainDataKey>,
}

/// Where the standby finds a version's stored bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SentContent {
    /// It has them already, or the version is a delete marker.
    Known,
    /// They follow the head.
    Attached,
    /// They are the parts of the version's [staging upload](StagedVersion).
    Staged,
}

/// A data key that is not wrapped. It is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlainDataKey(pub [u8; 32]);

impl fmt::Debug for PlainDataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PlainDataKey(…)")
    }
}

impl Drop for PlainDataKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartnerResponse {
    Refused(PartnerRefusal),
    Done,
    Report(SiteReport),
    Records(RecordPage),
    /// `None` if there is no such version.
    Checksum(Option<RangeChecksum>),
    Parts(Vec<u16>),
    DatedRecords(DatedRecords),
    Profile(SiteProfile),
    Recalled {
        report: SiteReport,
        /// The `complete_ms` of the last announcement in the report's era.
        heard_ms: Option<u64>,
        /// The highest `revision` that was announced in that era, or 0. `None` if the bucket has just changed.
        heard_revision: Option<u64>,
        /// Only for a caller that has sent [`READS_POSITIONS`].
        witnessed: OmittedField<WitnessedPositions>,
    },
    /// `None` if there is no such version.
    Sample(Option<SampleFingerprint>),
    Keys(KeyTrials),
    /// Like `Done`, for a step with a [`StepOrigin`]. The position of the standby includes the step.
    Applied(TimelinePosition),
    Verdict(TimelineVerdict),
}

/// What applications depend on at a site, although it is not replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteProfile {
    /// The user or role that owns the bucket; `None` for the root user, and for one that does not exist.
    pub owner: Option<String>,
    /// The names of the settings that the bucket has.
    pub settings: Vec<String>,
    /// Whether the site can send the data keys of encrypted objects to its partner.
    pub is_confidential: bool,
}

/// The reason why the other site has rejected a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum PartnerRefusal {
    #[error("its bucket is not paired with any other")]
    NotPaired,
    #[error(
        "its bucket does not accept the remote's access key; the key must be the one that `--key` or `holdfast \
         replicate allow` has named there, and needs s3:ReplicateObject"
    )]
    Denied,
    #[error(transparent)]
    Site(#[from] ReplicationRefusal),
    #[error(transparent)]
    Replica(#[from] ReplicaRefusal),
    #[error(
        "a compliance retention protects the version there; `holdfast replicate demote --keep-in` at that site moves \
         it to another bucket"
    )]
    Locked,
    /// Another sender has completed or aborted the staging upload, or it has expired.
    #[error("the upload for the version's data no longer exists")]
    NotStaged,
    #[error("{0}")]
    Other(String),
    /// The primary must look for another proof.
    #[error("the change does not prove that what it would destroy there is older")]
    Unproven,
}
