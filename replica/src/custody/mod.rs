//! Blob custody: every blob that a committed entry references is always on the disks of a majority of its shard's
//! voters, and on all of them after `ack=all`.
//!
//! Raft guarantees this for the log. Blobs are replicated outside the log, so four rules guarantee it for them:
//!
//! 1. Voters change only behind a barrier (`group/barrier.rs`). [`holders`] counts the copies of a new blob for it
//!    (`service/admission.rs`), and [`report`] asks members how far they have all blobs.
//! 2. A node deletes a file only with a [`proof`]. [`descendants`] finds the younger shards that may own a file.
//! 3. Commands wait for bytes: [`ack_all`] for every voter's copy. [`handover`] tests whether a group can do without a
//!    node, and [`missing`] names the objects that it waits for.
//! 4. An empty repair queue says nothing about files that have vanished or rotted. Before a node gives up a referenced
//!    file, the others therefore read theirs: a whole shard in a [`verification`], or single blobs in [`intact`].
//!
//! [`wanted`] tracks the blobs that this node lacks, and [`pending`] keeps that knowledge across restarts. [`fetch`] gets
//! them from other nodes. If that fails, a
//! [`survey`] finds out whether the blob is lost, and which nodes still have something of it.
//!
//! With erasure coding the promise is that any majority of the voters can rebuild the blob, so every voter needs its
//! [`share`]. A copy is as good as any fragment, and stays [`unreduced`] until `erasure` replaces it.
//!
//! A missing response is never evidence, and a report counts only for the log index and hash range that it covers.

pub(crate) mod ack_all;
mod applied;
pub(crate) mod descendants;
pub(crate) mod fetch;
pub(crate) mod handover;
pub(crate) mod holders;
pub(crate) mod intact;
pub(crate) mod missed_split;
pub(crate) mod missing;
pub(crate) mod pending;
pub(crate) mod probe;
mod probe_reads;
pub(crate) mod proof;
pub(crate) mod report;
pub(crate) mod share;
pub(crate) mod survey;
pub(crate) mod unreduced;
pub(crate) mod verification;
pub(crate) mod wanted;

use std::sync::Arc;

use holdfast_wire::error::CallError;
use holdfast_wire::handover::Requester;
use holdfast_wire::id::GroupId;
use tokio::time::Instant;

use crate::blob::{BlobError, BlobStore};
use crate::file::Lane;
use crate::index::IndexError;
use crate::member::Member;

/// The state that a node keeps for these rules. Only the queues have to survive a restart.
pub(crate) struct Custody {
    pub member: Arc<Member>,
    pub blobs: BlobStore,
    pub repair: Arc<wanted::Repair>,
    pub unreduced: Arc<unreduced::UnreducedCopies>,
    pub verifications: Arc<verification::Verifications>,
    /// Identifies this process in handover tests.
    requester: Requester,
    started: Instant,
    /// Runs long scans of the index.
    lane: Lane,
    /// Held while the queues are saved.
    saving: tokio::sync::Mutex<()>,
    handovers: handover::HandoverMarks,
    heirs: descendants::DescendantCache,
    probe_reads: probe_reads::ProbeReads,
    missing: missing::MissingScanCache,
}

impl Custody {
    pub fn new(member: Arc<Member>, blobs: BlobStore, lane: Lane, limits: wanted::RepairLimits) -> Self {
        Self {
            requester: Requester::Node { started_ms: member.now_ms() },
            started: Instant::now(),
            member,
            blobs,
            repair: Arc::new(wanted::Repair::new(limits)),
            unreduced: Arc::default(),
            verifications: Default::default(),
            lane,
            saving: Default::default(),
            handovers: Default::default(),
            heirs: Default::default(),
            probe_reads: Default::default(),
            missing: Default::default(),
        }
    }
}

/// Why there is no proof yet.
#[derive(Debug, thiserror::Error)]
pub enum ProofError {
    /// The shard has not passed the handover test for this node.
    #[error("shard {0} may still need this node's copies")]
    Needed(GroupId),
    /// Nothing is wrong so far.
    #[error("the voters of shard {0} are verifying their data")]
    Verifying(GroupId),
    /// The shard's leader did not run the test.
    #[error("shard {0} cannot confirm a handover: {1}")]
    Unconfirmed(GroupId, CallError),
    #[error("shard {0} cannot confirm that no write is about to reference the files: {1}")]
    Unfenced(GroupId, CallError),
    /// A shard was split or has left this node while the proof was being made, or the shard map is out of date.
    #[error("the shards changed during the check")]
    Changed,
    #[error(transparent)]
    Index(#[from] IndexError),
    /// A link could not be made.
    #[error(transparent)]
    Blob(#[from] BlobError),
}
