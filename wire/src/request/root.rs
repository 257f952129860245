//! Requests to the root group, and the reasons why it rejects them.

use serde::{Deserialize, Serialize};

use crate::balance::FailureDomain;
use crate::bucket::Bucket;
use crate::bucket_query::{BucketDetail, BucketQuery};
use crate::configuration::{BucketChange, Document};
use crate::erasure::ErasureRefusal;
use crate::feed::FeedRefusal;
use crate::heartbeat::{IndexDisk, NodeInfo};
use crate::id::{BucketId, BucketName, GroupId, NodeId, RequestId};
use crate::identity::{IdentityChange, IdentityEdit, IdentityRefusal, IdentityStamp};
use crate::migration::MigrationChange;
use crate::placement::Placement;
use crate::remote::{Remote, RemoteRefusal};
use crate::replication::{PairScope, ProgressSelection, ReplicationChange, ReplicationRefusal, WitnessChange};
use crate::site::{SiteChange, SiteQuery, SiteRefusal};
use crate::split::SplitRefusal;
use crate::trailing::TrailingField;
use crate::usage::QuotaShare;

/// What placement needs to know about a node that sends no heartbeats yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinReport {
    pub zone: String,
    /// The size of the disk in bytes; 0 if it is unknown.
    pub disk_total: u64,
    /// In bytes.
    pub disk_free: u64,
    /// The disk of the log and the index, if the blobs have their own.
    pub index_disk: TrailingField<IndexDisk>,
    pub machine: TrailingField<String>,
}

impl JoinReport {
    pub fn domain(&self) -> FailureDomain {
        FailureDomain { zone: self.zone.clone(), machine: self.machine.0.clone().unwrap_or_default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootRequest {
    /// Creates a bucket, or reports that it exists. Returns once every shard knows the bucket.
    CreateBucket {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        name: BucketName,
        /// The access key ID of the owner.
        owner: String,
        /// Which part of a key is hashed for placement.
        placement: Placement,
        tags: Vec<(String, String)>,
        /// Whether it has Object Lock, and with it versioning.
        lock: bool,
        /// The initial configuration documents.
        documents: Vec<(Document, String)>,
    },
    /// Deletes an empty bucket.
    DeleteBucket {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        name: BucketName,
    },
    /// Changes a bucket. Returns once every shard has the change.
    ChangeBucket {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        name: BucketName,
        change: BucketChange,
    },
    /// One bucket (linearizable).
    Bucket { name: BucketName },
    /// All buckets, by name (linearizable). Only release 0.3.0 sends it, until it has heard every node.
    Buckets,
    /// Reads all identities if they are newer than the caller's version, and the link to another site (linearizable).
    Identities {
        /// The version that the caller has; 0: none.
        known: u64,
        /// The caller's copy, which asks for a [`Response::IdentityUpdate`](super::Response::IdentityUpdate) whatever
        /// `known` is. Older releases neither send nor read it.
        copy: TrailingField<IdentityStamp>,
    },
    /// Applies a batch of identity changes atomically.
    ChangeIdentities {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        /// The version that the changes are based on.
        expect: u64,
        changes: Vec<IdentityChange>,
    },
    /// Requests an ID for a new node. If the name is already taken, the new node replaces the old one.
    Join {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        node: NodeInfo,
        /// Older releases neither send nor read it.
        report: TrailingField<JoinReport>,
    },
    /// Takes a node out of every group and out of the cluster.
    RemoveNode {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        node: NodeId,
    },
    /// Starts or cancels draining a node.
    DrainNode {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        node: NodeId,
        /// `true` starts the drain, and `false` cancels it.
        drain: bool,
    },
    /// Requests more quota for a shard that has used up its share. The response is `Done` once it is granted, or
    /// [`RootRefusal::QuotaExceeded`] if the bucket is full.
    ShareQuota {
        bucket: BucketId,
        group: GroupId,
        /// The amount needed beyond the shard's current usage.
        need: QuotaShare,
    },
    /// Reads one bucket from the replica's local state, which may be stale.
    KnownBucket { name: BucketName },
    /// Sets or removes a bucket document by compare-and-swap, failing with [`RootRefusal::Changed`] on a mismatch.
    /// Returns once every shard has the change.
    ReplaceDocument {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        name: BucketName,
        kind: Document,
        /// The expected current value.
        from: Option<String>,
        /// The new value; `None` removes the document.
        to: Option<String>,
    },
    /// Reads all remotes if they are newer than the caller's version (linearizable).
    Remotes {
        /// The version that the caller has; 0: none.
        known: u64,
    },
    /// Sets or removes a remote.
    ChangeRemote {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        /// The version that the change is based on.
        expect: u64,
        name: String,
        /// The new value; `None` removes the remote.
        remote: Option<Remote>,
    },
    /// Reads a bucket's most recent migration, or all unfinished migrations (linearizable).
    Migrations(Option<BucketId>),
    /// Changes a migration record. Fails with [`RootRefusal::Changed`] if the record is not in the expected state.
    ChangeMigration(MigrationChange),
    /// Reads the progress of replicated buckets (linearizable).
    Replications(ProgressSelection),
    /// Changes a bucket's replication. Returns once every shard has the change.
    ChangeReplication {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        bucket: BucketId,
        change: ReplicationChange,
    },
    /// Reads the switch of erasure coding (linearizable).
    Erasure,
    /// Turns erasure coding on or off.
    SetErasure {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        enabled: bool,
    },
    /// Raises the replication factor. The planner then gives the groups their further voters.
    SetReplicas {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        replicas: u8,
    },
    /// A placeholder, like [`RaiseFormat`](Self::RaiseFormat).
    RaiseKmsFormat,
    /// Returns a bucket once every shard has its current settings. An interrupted change is visible in the root group
    /// before the shards follow it, so a caller that finds nothing to change must send this before it reports success.
    ConfirmBucket { name: BucketName },
    /// A placeholder. Only release 0.2.0 sent it.
    RaiseFormat { format: u8 },
    /// Reads everything that concerns a pair of sites (linearizable).
    SiteSettings {
        /// The caller's copy of the identities.
        copy: IdentityStamp,
    },
    /// Changes the link to another site. Returns once every shard has the buckets that change with it.
    ChangeSite {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        change: SiteChange,
    },
    /// Like [`ChangeIdentities`](Self::ChangeIdentities). After a [concurrent change](IdentityRefusal::Moved), the
    /// leader briefly holds back other changes for the caller's next attempt. Older releases refuse it.
    EditIdentities {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        /// The same for all attempts at one change.
        caller: RequestId,
        /// The version that the edits are based on.
        expect: u64,
        edits: Vec<IdentityEdit>,
    },
    /// Raises the cluster's [format](crate::format), which excludes older releases for good.
    Finalize {
        format: u8,
        /// The nodes that have confirmed that they read it. The request is refused if the cluster has any other.
        checked: Vec<NodeId>,
    },
    /// One page of buckets without their settings (linearizable). Release 0.2.0 cannot read it.
    BucketSummaries(BucketQuery),
    /// One page of buckets (linearizable). Release 0.2.0 cannot read it.
    BucketPage(BucketQuery, BucketDetail),
    /// Like [`SiteSettings`](Self::SiteSettings), with only some buckets. Requires format 5.
    ReadSite {
        /// The caller's copy of the identities.
        copy: IdentityStamp,
        query: SiteQuery,
    },
    /// Reads the [switch](crate::expiry) that pauses expiry (linearizable). Release 0.3.0 cannot read it.
    Expiry,
    /// Pauses or resumes expiry. Returns once every shard has this change or a later one. Requires format 6.
    SwitchExpiry {
        /// The idempotency key, which retries reuse.
        request: RequestId,
        paused: bool,
    },
    /// The other site's positions (linearizable). Requires format 6.
    Witnessed(PairScope),
    /// Changes them. It is idempotent, and requires format 6.
    Witness(WitnessChange),
}

/// The reason why the root group rejects a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RootRefusal {
    #[error("no such bucket")]
    NoSuchBucket,
    #[error("the bucket already exists")]
    BucketExists(Box<Bucket>),
    /// Another request is creating or deleting the bucket.
    #[error("another operation on the bucket is in progress")]
    BucketBusy,
    /// The bucket holds objects or open uploads.
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// The bucket's state does not allow this configuration change.
    #[error("{0}")]
    BucketState(StateConflict),
    /// The change to the identities is invalid.
    #[error(transparent)]
    Identity(IdentityRefusal),
    #[error("no such node")]
    NoSuchNode,
    /// Without the node, a group could not keep its number of voters.
    #[error("too few nodes would remain for the replication factor")]
    TooFewNodes,
    /// The quota that is left across all shards is not enough.
    #[error("the bucket's quota is exceeded")]
    QuotaExceeded,
    /// The record has changed since the caller read it.
    #[error("the record was changed concurrently; try again")]
    Changed,
    /// A remote cannot be changed or used as requested.
    #[error(transparent)]
    Remote(RemoteRefusal),
    #[error(transparent)]
    Split(SplitRefusal),
    #[error(transparent)]
    Feed(FeedRefusal),
    #[error(transparent)]
    Replication(ReplicationRefusal),
    #[error(transparent)]
    Erasure(ErasureRefusal),
    /// A process of the cluster may be too old for keys in a KMS, for this reason. Never stored.
    #[error("{0}")]
    KmsTooEarly(String),
    #[error(transparent)]
    Site(SiteRefusal),
    /// [`RootRequest::Finalize`] did not name this node. Never stored.
    #[error("node {0} joined the cluster during the check; try again")]
    UncheckedNode(String),
    #[error("the tenant {tenant} has reached its limit of {limit} buckets")]
    TooManyBuckets { tenant: String, limit: u64 },
}

/// The reason why a bucket's state does not allow a configuration change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StateConflict {
    /// Once enabled, versioning can only be suspended.
    #[error("versioning cannot be turned off, only suspended")]
    VersioningOff,
    /// Object Lock requires versioning.
    #[error("versioning cannot be suspended on a bucket with Object Lock")]
    Locked,
    /// Object Lock requires versioning.
    #[error("Object Lock requires a bucket with versioning enabled")]
    NotVersioned,
    /// The bucket is remote.
    #[error("this is a remote bucket, so the remote store controls this setting")]
    Remote,
    /// The bucket is being migrated.
    #[error("the bucket is being migrated; finish the migration first")]
    Migrating,
    /// The bucket is paired, and is not the primary.
    #[error("this setting can only be changed at the bucket's primary site")]
    NotPrimary,
    /// No release sends such a request.
    #[error("the location or the link of the new bucket is unreadable")]
    Unreadable,
    /// The bucket is empty, but could be rewound to a state in which it was not.
    #[error(
        "the bucket's history still holds deleted objects; the bucket can be deleted after they have expired, or \
         shortly after an operator has turned its history off"
    )]
    HasHistory,
    #[error("the bucket's history is longer; shortening it needs `holdfast bucket history --shorten`")]
    LongerHistory,
}
