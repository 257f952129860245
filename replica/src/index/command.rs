//! The contents of the log: commands in their envelopes, and the outcomes that `apply` returns.
//!
//! ```text
//! envelope   format | postcard(Envelope)
//! ```
//!
//! The first byte is the oldest [format version](crate::format) that has this command. `0x00` and `0xff` are
//! never format versions, because the log uses them for blank and membership entries.

mod outcome;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::erasure::{CodeWidth, Seat};
use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::feed::{Actor, GapCause, Progress};
use holdfast_wire::heartbeat::{Layout, NodeInfo};
use holdfast_wire::id::{BlobId, BucketId, BucketName, ClusterId, Epoch, GroupId, NodeId, ObjectKey, RequestId};
use holdfast_wire::identity::{IdentityChange, IdentityEdit};
use holdfast_wire::migration::MigrationChange;
use holdfast_wire::object::NewBody;
use holdfast_wire::placement::{HashRange, Placement};
use holdfast_wire::remote::Remote;
use holdfast_wire::replication::{ReplicationChange, WitnessChange};
use holdfast_wire::request::{ObjectPin, Write};
use holdfast_wire::site::{SiteChange, SiteTerm};
use holdfast_wire::split::Split;
use holdfast_wire::usage::QuotaShare;
use serde::{Deserialize, Serialize};

pub use self::outcome::{CommandOutcome, Expired};
use super::feed::ReaderId;

/// The format versions that an envelope can have. A replica stops at any other entry, so it cannot diverge.
const FORMAT_VERSIONS: RangeInclusive<u8> = 1..=holdfast_wire::format::NEWEST;
/// The variant index of [`Command::Write`].
const WRITE: u32 = 0;
/// The variant index of [`Command::AttributedWrite`].
const ATTRIBUTED_WRITE: u32 = 14;
/// The variant index of [`Command::CodedWrite`].
const CODED_WRITE: u32 = 20;

/// A command with the metadata that the leader adds to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The request ID for deduplication: a repeated request returns the first outcome.
    pub request: Option<RequestId>,
    /// The leader's clock when it proposed the entry, in Unix milliseconds. This is the only clock that `apply` uses.
    pub now_ms: u64,
    pub command: Command,
}

/// The bytes are not an envelope: the software is older than the log, or the log is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log entry is corrupt or has an unknown format version")]
pub struct EnvelopeDecodeError;

impl Envelope {
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(256 + self.command.body_len());
        bytes.push(self.command.format());
        postcard::serialize_with_flavor(self, bytes).expect("an envelope is always encodable").into()
    }

    /// Returns the request ID in `bytes` and whether they are a client write, without decoding the rest. Returns `None`
    /// if they are not an envelope.
    pub fn peek(bytes: &[u8]) -> Option<(Option<RequestId>, bool)> {
        /// The variant index of [`Command::PinnedWrite`].
        const PINNED_WRITE: u32 = 23;
        let (request, command, _) = Self::head(bytes)?;
        Some((request, matches!(command, WRITE | ATTRIBUTED_WRITE | CODED_WRITE | PINNED_WRITE)))
    }

    /// Whether `bytes` are a coded write. The rest of the envelope is not decoded.
    pub fn is_coded_write(bytes: &[u8]) -> bool {
        Self::head(bytes).is_some_and(|(_, command, _)| command == CODED_WRITE)
    }

    /// Whether `bytes` are a command that splits a shard. The rest of the envelope is not decoded.
    pub fn splits(bytes: &[u8]) -> bool {
        /// The variant index of [`Command::Split`].
        const SPLIT: u32 = 12;
        Self::head(bytes).is_some_and(|(_, command, _)| command == SPLIT)
    }

    /// The shard that `bytes` split off, if they are such a command.
    pub fn split_child(bytes: &[u8]) -> Option<GroupId> {
        match Self::splits(bytes).then(|| Self::decode(bytes))?.ok()?.command {
            Command::Split { child, .. } => Some(child),
            _ => None,
        }
    }

    /// Whether `bytes` are a delete of several keys or a [cleanup](Command::is_cleanup). The keys are not decoded.
    pub fn is_batch(bytes: &[u8]) -> bool {
        /// The variant indexes of the cleanups.
        const CLEANUPS: [u32; 4] = [5, 9, 26, 28];
        /// The variant index of [`Write::Delete`].
        const DELETE: u32 = 1;
        match Self::head(bytes) {
            Some((_, WRITE | ATTRIBUTED_WRITE, write)) => postcard::take_from_bytes::<(u32, BucketId, usize)>(write)
                .is_ok_and(|((kind, _, keys), _)| kind == DELETE && keys > 1),
            head => head.is_some_and(|(_, command, _)| CLEANUPS.contains(&command)),
        }
    }

    /// The request ID, the variant index of the command, and the command's encoded fields.
    fn head(bytes: &[u8]) -> Option<(Option<RequestId>, u32, &[u8])> {
        let (_, rest) = bytes.split_first().filter(|(format, _)| FORMAT_VERSIONS.contains(format))?;
        let ((request, _now_ms, command), fields) = postcard::take_from_bytes::<(_, u64, u32)>(rest).ok()?;
        Some((request, command, fields))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, EnvelopeDecodeError> {
        match bytes.split_first() {
            Some((format, rest)) if FORMAT_VERSIONS.contains(format) => match postcard::take_from_bytes(rest) {
                Ok((Self { command: Command::Finalize { format: raised }, .. }, _)) if raised > *format => {
                    Err(EnvelopeDecodeError)
                }
                Ok((envelope, [])) => Ok(envelope),
                Ok(_) | Err(_) => Err(EnvelopeDecodeError),
            },
            _ => Err(EnvelopeDecodeError),
        }
    }
}

/// A change to one group's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A client's write (shards).
    Write(Write),
    /// Sets this shard's copy of a bucket, unless its copy is at least as new (shards). Returns
    /// [`CommandOutcome::BucketInstalled`].
    InstallBucket(Bucket),
    /// Permanently removes an empty bucket and its open uploads; its ID is rejected from then on (shards). A bucket
    /// that holds objects is kept. Returns [`CommandOutcome::BucketInstalled`].
    RemoveBucket { bucket: BucketId },
    /// Sets the shard's hash range, if `epoch` is newer than the current one (shards).
    SetRange {
        range: HashRange,
        /// The epoch of the shard's entry in the shard map.
        epoch: Epoch,
    },
    /// A change to the nodes, the shard map or the buckets (root).
    Root(RootCommand),
    /// Applies lifecycle rules to at most `limit` expiry rows that are due. Returns [`CommandOutcome::Expired`].
    Expire { limit: u32 },
    /// Creates expiry rows for at most `limit` entries that predate a bucket's lifecycle rules. Repeat it until done.
    Reindex { bucket: BucketId, limit: u32 },
    /// Garbage collection: removes trash rows and records of completed uploads that are older than `before_ms`. Each
    /// command does a limited amount of work, so repeat it until done.
    Collect {
        /// In Unix milliseconds.
        before_ms: u64,
    },
    /// One step of distributing a bucket's quota (shards). Returns [`CommandOutcome::Shared`], or
    /// [`CommandOutcome::None`] if the round is obsolete.
    Quota {
        bucket: BucketId,
        /// The round's index in the root log. A later round supersedes earlier ones.
        round: u64,
        step: QuotaStep,
    },
    /// Purges retained objects that were deleted before `before_ms`, oldest first. Each command does a limited amount
    /// of work, so repeat it until done.
    Forget {
        /// In Unix milliseconds.
        before_ms: u64,
    },
    /// Plans a split, so that members prepare for it (shards). Returns [`CommandOutcome::None`] if the shard cannot be
    /// split at that point.
    PlanSplit(Split),
    /// Cancels the planned split.
    DropSplit { child: GroupId },
    /// Performs the planned split. Returns [`CommandOutcome::None`] if it was not planned.
    Split {
        /// The new shard.
        child: GroupId,
        /// Quota rounds that began before this one are ignored from now on.
        round: u64,
    },
    /// Removes the state that an ended migration has left in the shard. Each command does a limited amount of work, so
    /// repeat it until done.
    ClearMigration { bucket: BucketId },
    /// A client's write to a bucket that has a feed (shards).
    AttributedWrite(Write, Arc<Actor>),
    /// A change to a bucket's feed (shards). Returns [`CommandOutcome::None`] if the feed or the reader does not exist.
    Feed(BucketId, FeedCommand),
    /// Aborts a limited number of the open uploads of a bucket that is about to be removed (shards). Returns
    /// [`CommandOutcome::None`] unless the bucket is frozen and empty.
    AbortUploads { bucket: BucketId },
    /// Removes a limited number of a standby's marks and staged uploads that have expired (shards).
    ClearMarks,
    /// Replaces the seats of all members (shards). Returns [`CommandOutcome::None`] for a seat that does not exist, and
    /// for an empty map while a referenced blob is coded. An empty map resets the whole coding state.
    Seat(BTreeMap<NodeId, Seat>),
    /// Sets the code of those of `blobs` that are referenced (shards). Returns [`CommandOutcome::None`] and changes
    /// nothing while a split is planned, and for `k` > 1 if there are no seats or a blob has another `k` > 1.
    Code { blobs: Vec<BlobId>, k: CodeWidth },
    /// A client's write whose blob was uploaded as fragments (shards). Returns [`CommandOutcome::None`] while a split
    /// is planned, and if one of its seats is no longer current. It then changes nothing, and its request is not
    /// remembered.
    CodedWrite(Box<CodedWrite>),
    /// Raises the group to format 4, whose rules later entries follow. Release 0.2.0 reads any other number as 4.
    RaiseFormat { format: u8 },
    /// Precedes a leader's first command, and records where and when the changes of primary buckets continue (shards).
    Resume,
    /// A client's write that is refused if the object whose tags authorized it has changed (shards).
    PinnedWrite(Box<PinnedWrite>),
    /// [`InstallBucket`](Self::InstallBucket) for each of these buckets (shards). Returns [`CommandOutcome::Done`].
    InstallBuckets(Vec<Bucket>),
    /// Like [`RaiseFormat`](Self::RaiseFormat), for a format from 5 on.
    Finalize { format: u8 },
    /// Erases what has left the window of a bucket's history (shards). Each command does a limited amount of work, so
    /// repeat it until done.
    TrimHistory { bucket: BucketId },
    /// Like [`Reindex`](Self::Reindex), for at most `limit` entries of each bucket. A small bucket is done at once.
    ReindexSeveral { buckets: Vec<BucketId>, limit: u32 },
    /// Like [`Expire`](Self::Expire), for the first rows of these runs instead of the oldest ones.
    ExpireRuns(Vec<ExpiryRun>),
    /// Sets the term of the site, unless the shard has a later one (shards). It must follow every copy of a bucket that
    /// the root group had before it.
    InstallTerm(SiteTerm),
    /// Sets the switch of expiry, unless the group has a later one. While it is paused, `Expire`, `ExpireRuns`, `Forget`
    /// and `TrimHistory` change nothing and return [`CommandOutcome::None`].
    InstallExpiry(ExpirySwitch),
    /// Lets these buckets' histories record that the clock was set back, or has caught up again. `before_ms` is what the
    /// leader's clock showed before it was set back, or 0.
    NoteTime { buckets: Vec<BucketId>, before_ms: u64 },
}

/// The expiry rows of one bucket that are due at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryRun {
    /// In Unix milliseconds.
    pub due_ms: u64,
    pub bucket: BucketId,
    /// The number of rows to process.
    pub limit: u32,
}

/// A write that carries no body, and the object on which its permission depends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedWrite {
    pub write: Write,
    /// As in [`Command::AttributedWrite`].
    pub actor: Option<Arc<Actor>>,
    pub pin: ObjectPin,
}

/// A write, and the fragments of its blob that all voters have confirmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CodedWrite {
    pub write: Write,
    /// As in [`Command::AttributedWrite`].
    pub actor: Option<Arc<Actor>>,
    /// The code that the blob gets, if this write is the first to reference it.
    pub k: CodeWidth,
    /// The seat of every voter.
    pub seats: BTreeMap<NodeId, Seat>,
}

/// A change to a feed, other than recording a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedCommand {
    /// Records a sender's progress.
    Advance { reader: String, progress: Progress },
    /// Asks the sender to retry the parked changes.
    Retry { reader: String },
    /// Removes a limited number of the oldest changes. Changes below the floor need not be older than `before_ms`.
    Trim {
        /// In Unix milliseconds.
        before_ms: u64,
        /// Stop once this many bytes are free.
        bytes: u64,
        /// Whether to remove changes that readers still need, which is a gap. Strict readers never lose any.
        overflow: bool,
    },
    /// Removes a limited number of parked changes, which is a gap. Returns [`CommandOutcome::Dropped`].
    DropParked {
        reader: ReaderId,
        /// Only those of this key.
        key: Option<ObjectKey>,
        /// Stop once this many bytes are free.
        bytes: u64,
        cause: GapCause,
    },
    /// Suspends or resumes writes and lifecycle expiration.
    Pause(bool),
}

/// One step of distributing a quota among shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuotaStep {
    /// Shrinks the share to the bucket's usage in this shard plus `spare`.
    Return {
        /// The headroom that the shard keeps.
        spare: QuotaShare,
    },
    /// Sets the share, if this round is the latest that the shard has seen.
    Take {
        /// The bucket's limit in this shard.
        share: QuotaShare,
    },
}

impl Command {
    /// The client's write, if the command is one.
    pub fn write(&self) -> Option<&Write> {
        match self {
            Self::Write(write) | Self::AttributedWrite(write, _) => Some(write),
            Self::CodedWrite(coded) => Some(&coded.write),
            Self::PinnedWrite(pinned) => Some(&pinned.write),
            _ => None,
        }
    }

    /// The size in bytes of the inline body that the command carries.
    fn body_len(&self) -> usize {
        match self.write().and_then(Write::new_body) {
            Some(NewBody::Inline(bytes)) => bytes.len(),
            Some(NewBody::Blob { .. }) | None => 0,
        }
    }
}

/// A change to the state of the root group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RootCommand {
    /// Bootstraps the cluster. Only the first such command has an effect.
    Genesis {
        cluster: ClusterId,
        /// The initial nodes and shard map. `apply` sets the version.
        layout: Layout,
        /// The replication factor: the number of voters that each group should have.
        replicas: u8,
    },
    /// Reserves a name and an ID for a bucket in the state `Creating`. A retry by the same owner returns that bucket.
    CreateBucket {
        name: BucketName,
        /// The owner's access key ID.
        owner: String,
        /// Which part of each key is hashed to select a shard.
        placement: Placement,
        tags: Vec<(String, String)>,
        /// Whether Object Lock, and therefore versioning, is enabled.
        lock: bool,
        /// The initial configuration documents.
        documents: Vec<(Document, String)>,
    },
    /// `Creating` → `Active`.
    ActivateBucket { bucket: BucketId },
    /// Changes an active bucket.
    ChangeBucket { name: BucketName, change: BucketChange },
    /// `Active` → `Deleting`. A bucket that is already being deleted is returned again, so that a deletion whose
    /// coordinator crashed can be finished.
    BeginDeleteBucket { name: BucketName },
    /// `Deleting` → `Active`.
    AbandonDeleteBucket { bucket: BucketId },
    /// Removes a bucket that is `Deleting` or `Creating`. An active bucket is rejected as busy.
    RemoveBucket { bucket: BucketId },
    /// Assigns a node an ID and adds it to groups. A node that joins under the name of another replaces that node.
    Join { node: NodeInfo },
    /// Removes a node from the cluster and from its groups.
    RemoveNode { node: NodeId },
    /// Sets the voters of a group.
    SetVoters { group: GroupId, voters: Vec<NodeId> },
    /// Updates a node's address or version. Its name does not change.
    UpdateNode { node: NodeInfo },
    /// Starts or cancels a drain, which moves a node's replicas to other nodes and assigns it no new ones.
    DrainNode {
        node: NodeId,
        /// `true` starts the drain and `false` cancels it.
        drain: bool,
    },
    /// Changes the identities, if they still have the expected version.
    ChangeIdentities {
        /// The version on which the changes are based.
        expect: u64,
        /// Applied atomically.
        changes: Vec<IdentityChange>,
    },
    /// Starts a quota round. Its number is the entry's log index.
    BeginRound,
    /// Sets or removes a remote, if the remotes still have the expected version.
    ChangeRemote {
        /// The version on which the change is based.
        expect: u64,
        name: String,
        /// `None` removes the remote.
        remote: Option<Remote>,
    },
    /// Starts a split and assigns the next ID to the new shard.
    PlanSplit {
        /// The shard to split.
        group: GroupId,
        /// The first hash that belongs to the new shard.
        at: u64,
    },
    /// Commits to the split, which can no longer be cancelled.
    CutSplit { child: GroupId },
    /// Cancels the split.
    DropSplit { child: GroupId },
    /// Completes the split by entering both shards in the shard map.
    EndSplit { child: GroupId },
    /// Changes the migration record of a bucket.
    ChangeMigration(MigrationChange),
    /// Changes the link or the progress of a bucket's replication.
    ChangeReplication { bucket: BucketId, change: ReplicationChange },
    /// Turns erasure coding on or off. While it is on, no shard in the map can get fewer voters.
    SetErasure { enabled: bool },
    /// Raises the replication factor. The shard map does not change.
    SetReplicas { replicas: u8 },
    /// Raises the root group to format 3. Only older releases propose it.
    RaiseKmsFormat,
    /// [`SetVoters`](Self::SetVoters) for all of these groups or for none. It rewrites the shard map only once.
    SetVotersOfGroups { voters: Vec<(GroupId, Vec<NodeId>)> },
    /// Changes the link to another site, together with the buckets that the sites share.
    ChangeSite(SiteChange),
    /// Like [`ChangeIdentities`](Self::ChangeIdentities). It also moves identities that have outgrown one record to rows.
    EditIdentities { expect: u64, edits: Vec<IdentityEdit> },
    /// Pauses or resumes expiry. The change is pending until the root group applies [`Command::InstallExpiry`] for it.
    SwitchExpiry { paused: bool },
    /// Changes the positions that the shards of other sites are known to have had.
    Witness(WitnessChange),
}
