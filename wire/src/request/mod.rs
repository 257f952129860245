//! The requests that a gateway sends to a replica, and their responses.

mod excerpt;
mod pin;
mod plan;
mod read;
mod repeat;
mod root;
mod write;

pub use excerpt::PartsExcerpt;
pub use pin::ObjectPin;
pub use plan::{FooterExcerpt, PlannedRun, ReadPlan};
pub use read::*;
pub use root::*;
use serde::{Deserialize, Serialize};
pub use write::*;

use crate::backup::BackupRequest;
use crate::bucket::{AckMode, Bucket};
use crate::bucket_query::{BucketPage, BucketSummary};
use crate::deleted::DeletedPage;
use crate::due::DuePage;
use crate::encryption::rewrap::SealPage;
use crate::erasure::ErasureSetting;
use crate::expiry::{ExpirySwitch, ShardOverdue};
use crate::feed::{FeedRequest, FeedResponse};
use crate::handover::{Handover, HandoverRequest};
use crate::heartbeat::ClusterView;
use crate::history::HistoryResponse;
use crate::id::{BlobId, ClusterId, GroupId, NodeId, Seq};
use crate::identity::{Identities, IdentityUpdate};
use crate::migration::{KeyStates, Migration};
use crate::object::{Object, Part, Upload};
use crate::remote::Remotes;
use crate::replication::{
    DatedRecords, KeyView, ReplicationProgress, TimelinePosition, VersionDelivery, WitnessedPositions,
};
use crate::site::{SiteLink, SiteReading, SiteSettings};
pub use crate::trailing::{OmittedField, TrailingField};
use crate::usage::BucketUsage;

#[expect(clippy::large_enum_variant, reason = "made once, moved once; most requests are of the large kinds")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// A write to a shard. Leader only.
    Write(WriteRequest),
    /// Streams a large body to a voter of `group`. The response is [`Response::Uploaded`] once a majority of voters,
    /// including this one, has it on disk. A follower that is not well placed to take it redirects to the leader.
    UploadBlob {
        /// The shard whose object will reference the blob.
        group: GroupId,
        /// A fresh id, chosen by the gateway.
        blob: BlobId,
        /// The length of the body; any other fails the upload. Without it, the voters get copies and never fragments.
        len: TrailingField<u64>,
    },
    /// A blob that was uploaded will not be committed: reclaim it at once.
    DropBlob { group: GroupId, blob: BlobId },
    /// A read of a shard. Any replica.
    Read(ReadRequest),
    /// A request to the root group. Writes go to the leader, and reads to any member.
    Root(RootRequest),
    /// The cluster as this node sees it.
    View,
    /// Transfers the leadership of a group to another voter. Leader only; the response is `Done` once the transfer is
    /// complete.
    TransferLeader {
        group: GroupId,
        /// The new leader.
        to: NodeId,
    },
    /// A read for a backup. Any member.
    Backup(BackupRequest),
    /// Whether a group can do without a node's copies. Leader only; releases before the custody rules refuse it.
    Handover(HandoverRequest),
    /// A request about change feeds. Releases before format 3 refuse it.
    Feed(FeedRequest),
    /// A placeholder. Only release 0.2.0 sent it.
    AnonymousRoot(RootRequest),
    /// A listing of several shards. The response is their merged page, and any shard's error fails the request.
    ListShards(ListShards),
    /// A download that follows a [`ReadPlan`] still lasts, so the node renews the leases of these blobs on itself and
    /// on the members of `group`. Any node; the response is `Done`.
    KeepBlobs { group: GroupId, blobs: Vec<BlobId> },
}

impl Request {
    /// The request type, for logs and traces.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Write(_) => "write",
            Self::UploadBlob { .. } => "upload-blob",
            Self::DropBlob { .. } => "drop-blob",
            Self::KeepBlobs { .. } => "keep-blobs",
            Self::Read(_) | Self::ListShards(_) => "read",
            Self::Root(_) | Self::AnonymousRoot(_) => "root",
            Self::View => "view",
            Self::TransferLeader { .. } => "transfer-leader",
            Self::Backup(_) => "backup",
            Self::Handover(_) => "handover",
            Self::Feed(_) => "feed",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// To [`Request::Write`].
    Written {
        outcome: WriteOutcome,
        /// The acknowledgement mode that was used.
        ack: AckMode,
    },
    /// To [`Request::UploadBlob`].
    Uploaded {
        /// The nodes that have the blob on disk.
        holders: Vec<NodeId>,
    },
    /// To [`Read::Get`]; the body carries the bytes of `range`.
    Object {
        object: Box<Object>,
        /// First byte and count of the bytes that follow.
        range: (u64, u64),
        /// The log index up to which the replica had applied.
        applied: u64,
        /// Set if the bucket is replicated.
        delivery: TrailingField<VersionDelivery>,
        /// Only if the read allows gathering. The body is then empty.
        plan: TrailingField<Box<ReadPlan>>,
        /// Only in a response to [`Read::Excerpt`]. The object then has neither parts nor pieces.
        excerpt: TrailingField<Box<PartsExcerpt>>,
    },
    /// To [`Read::Get`] of an object that does not exist, with the log index that the replica had applied.
    Absent(Seq),
    /// To a read that fails for another reason.
    NotRead(NotRead),
    /// To [`Read::List`].
    Listed(ListPage),
    /// To [`Read::ListVersions`].
    ListedVersions(VersionPage),
    /// To [`Read::ListUploads`].
    Uploads {
        /// Uploads in order.
        uploads: Vec<Upload>,
        /// Common prefixes in order.
        prefixes: Vec<String>,
        /// Whether more entries follow this page.
        more: bool,
    },
    /// To [`Read::ListParts`].
    Parts {
        upload: Box<Upload>,
        parts: Vec<Part>,
        /// Whether more entries follow this page.
        more: bool,
    },
    /// To requests about one bucket.
    Bucket(Box<Bucket>),
    /// To [`RootRequest::Buckets`].
    Buckets(Vec<Bucket>),
    /// To [`RootRequest::Identities`]; `None` if the caller's version is current. The link is set if the cluster has one.
    Identities(Option<Box<Identities>>, TrailingField<Box<SiteLink>>),
    /// The root group rejected the request.
    RootRefused(RootRefusal),
    /// To [`RootRequest::Join`].
    Joined {
        cluster: ClusterId,
        /// The new node's id.
        node: NodeId,
    },
    /// To [`Request::View`].
    View(Box<ClusterView>),
    /// To requests that return no data.
    Done,
    /// To [`BackupRequest::Cut`]; the rows follow.
    Cut {
        /// The log index of the snapshot.
        index: u64,
    },
    /// To [`Read::Usage`], [`Read::UsagePage`] and [`Read::UsageOf`].
    Usage(Vec<BucketUsage>),
    /// To [`Read::Due`].
    Due(Box<DuePage>),
    /// To [`Read::Deleted`].
    Deleted(Box<DeletedPage>),
    /// To [`RootRequest::Remotes`]; `None` if the caller's version is current.
    Remotes(Option<Box<Remotes>>),
    /// To [`RootRequest::Migrations`].
    Migrations(Vec<Migration>),
    /// To [`Read::KeyStates`].
    KeyStates(KeyStates),
    /// To [`Request::Handover`].
    Handover(Box<Handover>),
    /// To [`Request::Feed`].
    Feed(Box<FeedResponse>),
    /// To [`Read::KeyView`].
    KeyView(Box<KeyView>),
    /// To [`Read::Records`].
    Records(DatedRecords),
    /// To [`RootRequest::Replications`].
    Replications(Vec<ReplicationProgress>),
    /// To [`RootRequest::Erasure`].
    Erasure(ErasureSetting),
    /// To [`Read::Seals`].
    Seals(SealPage),
    /// To [`Request::Write`] with a [client's request ID](crate::id::RequestId::is_of_client). Releases before protocol
    /// version 4 send [`Written`](Self::Written), and return a temporary refusal for every retry.
    WrittenOnce {
        outcome: WriteOutcome,
        ack: AckMode,
        /// The outcome is that of an earlier attempt, and no entry names the blob of this one.
        unused_blob: bool,
        /// The outcome is that of an earlier attempt. Releases before protocol version 6 do not say.
        is_repeat: TrailingField<bool>,
    },
    /// To [`RootRequest::SiteSettings`]. The settings have no identities; those follow from the update.
    SiteSettings(Box<SiteSettings>, Box<IdentityUpdate>),
    /// To [`RootRequest::ChangeSite`]; `None` if the cluster has no link.
    Site(Option<Box<SiteLink>>),
    /// To [`RootRequest::Identities`] with a copy. The link is set if the cluster has one.
    IdentityUpdate(Box<IdentityUpdate>, Option<Box<SiteLink>>),
    /// To [`Read::History`].
    History(Box<HistoryResponse>),
    /// To [`RootRequest::BucketSummaries`].
    BucketSummaries(BucketPage<BucketSummary>),
    /// To [`RootRequest::BucketPage`].
    BucketPage(BucketPage<Bucket>),
    /// To [`RootRequest::ReadSite`]. The settings have no identities; those follow from the update.
    SiteReading(Box<SiteReading>, Box<IdentityUpdate>),
    /// To [`RootRequest::Expiry`] and [`RootRequest::SwitchExpiry`].
    Expiry(ExpirySwitch),
    /// To [`Read::Overdue`].
    Overdue(ShardOverdue),
    /// To [`Write::Replicate`] in a shard that has a timeline. The position includes the write.
    Replicated { outcome: WriteOutcome, ack: AckMode, position: Box<TimelinePosition> },
    /// To [`RootRequest::Witnessed`]; `None` if the scope has no partner.
    Witnessed(Option<Box<WitnessedPositions>>),
}
