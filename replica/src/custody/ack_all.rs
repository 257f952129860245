//! `ack=all`: waits until every voter has the blobs of a committed write.
//!
//! A voter proves this in one of two ways: it holds each of the write's blobs, or it reports that it lacks no blob up
//! to the write's entry. The first is not delayed by other missing blobs. The second also works if the object has since
//! been replaced, and needs only one request for an object with thousands of parts.
//!
//! A write that reuses a coded blob waits for every voter's share of it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, NodeId, ObjectKey, Seq, UploadId};
use holdfast_wire::object::{NewBody, Piece, PieceSource};
use holdfast_wire::replication::Era;
use holdfast_wire::request::{Write, WriteOutcome};
use tokio::time::{Instant, sleep, timeout_at};

use super::Custody;
use super::holders::held_by;
use super::report;
use super::share;
use crate::group::RaftGroup;
use crate::index::{IndexError, IndexReader};
use crate::protocol::{BlobQuery, HOLDS_SHARE};

/// How many blobs are checked concurrently on one voter.
const CONCURRENCY: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(40);

/// Where a write stores bytes.
pub struct Destination {
    key: ObjectKey,
    content: WrittenContent,
}

enum WrittenContent {
    /// The write adds this new blob.
    New(BlobId),
    /// The write creates a part of an upload from existing data.
    Part(UploadId, u16),
    /// The write creates the key's current object from existing data.
    Object,
    /// The write gives these keys their earlier objects.
    Restored(Vec<ObjectKey>),
    /// The write repeats an earlier attempt, which had its own blobs.
    Earlier,
}

impl Destination {
    /// Returns `None` if the write cannot reference a blob.
    pub fn of(write: &Write) -> Option<Self> {
        if let Write::Rewind(rewind) | Write::RestrictedRewind(rewind, _) = write {
            let restoring = rewind.steps.iter().filter(|step| step.target.is_some());
            let keys: Vec<ObjectKey> = restoring.map(|step| step.key.clone()).collect();
            return Some(Self { key: keys.first()?.clone(), content: WrittenContent::Restored(keys) });
        }

        let content = match (write.new_body(), write) {
            (Some(NewBody::Inline(_)), _) => return None,
            (Some(NewBody::Blob { id, .. }), _) => WrittenContent::New(*id),
            (None, Write::CopyPart(copy)) => WrittenContent::Part(copy.upload, copy.number),
            (None, _) => WrittenContent::Object,
        };
        Some(Self { key: write.stored_key()?.clone(), content })
    }

    /// The destination of an earlier attempt of the same write.
    pub fn of_earlier_attempt(self) -> Self {
        Self { content: WrittenContent::Earlier, ..self }
    }

    /// The blobs of what was stored as `seq`; `None` if that has been replaced since, or they are unknown.
    fn blobs(&self, reader: &IndexReader, bucket: &Bucket, seq: Seq) -> Result<Option<Vec<BlobId>>, IndexError> {
        let pieces_of = |key: &ObjectKey, seq: Seq| -> Result<Option<Vec<Piece>>, IndexError> {
            let object = reader.object(bucket.id, key)?.filter(|object| object.summary.seq == seq);
            Ok(object.map(|object| object.detail.pieces))
        };
        let pieces = match &self.content {
            WrittenContent::New(blob) => return Ok(Some(vec![*blob])),
            WrittenContent::Earlier => None,
            WrittenContent::Part(upload, number) => {
                let parts = reader.list_parts(bucket.id, &self.key, *upload, number.saturating_sub(1), 1)?;
                parts.and_then(|(_, mut parts, _)| parts.pop()).filter(|part| part.seq == seq).map(|part| part.pieces)
            }
            WrittenContent::Object => pieces_of(&self.key, seq)?,
            WrittenContent::Restored(keys) => {
                let each = keys.iter().map(|key| pieces_of(key, seq.in_era(Era::of(bucket))));
                each.collect::<Result<Option<Vec<_>>, _>>()?.map(|pieces| pieces.concat())
            }
        };

        let blob = |piece: Piece| if let PieceSource::Blob(blob) = piece.source { Some(blob) } else { None };
        Ok(pieces.map(|pieces| pieces.into_iter().filter_map(blob).collect()))
    }
}

/// A write that was committed and applied.
pub struct CommittedWrite<'a> {
    pub bucket: &'a Bucket,
    pub destination: Destination,
    /// The sequence number of the stored version.
    pub seq: Seq,
    /// The log index of the write's entry. For a retried request it is later than `seq`.
    pub index: u64,
    /// Nodes that are known to have its blobs.
    pub holders: Vec<NodeId>,
}

/// Waits until every voter has the blobs of a write.
///
/// # Errors
/// Always [`CallError::Unknown`], because the write is committed regardless.
pub async fn wait(
    custody: &Custody,
    group: &RaftGroup,
    stored: CommittedWrite<'_>,
    deadline: Instant,
) -> Result<(), CallError> {
    let CommittedWrite { bucket, destination, seq, index, mut holders } = stored;
    let unknown = |reason: &str| CallError::Unknown { reason: format!("committed, but {reason}") };
    let blobs =
        destination.blobs(&group.index().reader(), bucket, seq).map_err(|_| unknown("the index cannot be read"))?;
    let mut reported = false;
    // Repeat, because the voters may change in the meantime.
    loop {
        let mut lacking: Vec<NodeId> = group.voter_sets().into_iter().flatten().map(NodeId).collect();
        lacking.retain(|voter| !holders.contains(voter));
        if lacking.is_empty() {
            break;
        }
        let proofs =
            join_all(lacking.iter().map(|voter| until_proven(custody, group, *voter, blobs.as_deref(), index)));
        let proofs =
            timeout_at(deadline, proofs).await.map_err(|_| unknown("not every voter stored the data in time"))?;
        reported |= proofs.contains(&Evidence::Report);
        holders.extend(lacking);
    }
    // A report covers only the range that the shard holds afterwards.
    if reported {
        group.confirm(deadline).await.map_err(|_| unknown("the leader may have changed"))?;
        // The keys of a rewind may have been refused, so they are left to `check_new_shard`.
        let is_rewind = matches!(destination.content, WrittenContent::Restored(_));
        if !is_rewind && !group.index().reader().holds(bucket, &destination.key) {
            return Err(unknown("the shard was split before every voter had the data"));
        }
    }
    Ok(())
}

/// Waits until every voter has the entries that `reader` shows, and `blobs`. Their writes may have been committed
/// without an acknowledgement.
pub async fn wait_for_applied(
    custody: &Custody,
    group: &RaftGroup,
    reader: &IndexReader,
    blobs: &[BlobId],
    deadline: Instant,
) -> Result<(), CallError> {
    if !group.leads() {
        return Err(CallError::NotLeader { leader: None });
    }
    let index = reader.applied().map_err(CallError::unavailable)?;
    let lacking = || CallError::unavailable("not every voter has the earlier changes yet");
    group.wait_for_everybody(index, deadline).await.map_err(|_| lacking())?;

    let voters = group.voter_sets().into_iter().flatten();
    let proofs = join_all(voters.map(|voter| until_proven(custody, group, NodeId(voter), Some(blobs), index)));
    timeout_at(deadline, proofs).await.map_err(|_| lacking())?;

    // A report covers only the range that the shard holds afterwards.
    group.confirm(deadline).await.map(drop)
}

/// The sequence number of a write of which at least a part was applied.
pub fn applied_as(outcome: &WriteOutcome) -> Option<Seq> {
    match outcome {
        WriteOutcome::Stored { seq, .. } => Some(*seq),
        WriteOutcome::Deleted { seq, keys } => keys.iter().any(Result::is_ok).then_some(*seq),
        WriteOutcome::Refused(_) => None,
    }
}

/// The keys of the objects that a write changes, in the order of its results.
pub fn keys_of(write: &Write) -> Vec<ObjectKey> {
    match write {
        Write::Delete { keys, .. } => keys.iter().map(|it| it.key.clone()).collect(),
        Write::Amend(amend) => vec![amend.key.clone()],
        Write::Rename(rename) => vec![rename.key.clone(), rename.from_key.clone()],
        Write::CreateUpload { upload, .. } => vec![upload.key.clone()],
        Write::AbortUpload { key, .. } => vec![key.clone()],
        Write::Replicate(replica) => vec![replica.key.clone()],
        Write::Rewrap(rewrap) => rewrap.swaps.iter().map(|swap| swap.from.key.clone()).collect(),
        Write::Rewind(rewind) | Write::RestrictedRewind(rewind, _) => {
            rewind.steps.iter().map(|step| step.key.clone()).collect()
        }
        _ => write.stored_key().into_iter().cloned().collect(),
    }
}

/// Call this once all voters of `group` have a write. If a split has moved its keys since, a voter of the new
/// shard may lack it: that voter has left `group` without the write, or has passed its entry with a snapshot.
///
/// # Errors
/// Always [`CallError::Unknown`], because the write is committed regardless.
pub async fn check_new_shard(
    custody: &Custody,
    group: &RaftGroup,
    bucket: &Bucket,
    keys: &[ObjectKey],
    outcome: &WriteOutcome,
    deadline: Instant,
) -> Result<(), CallError> {
    let holds = |shard: &RaftGroup, key: &ObjectKey| shard.index().reader().holds(bucket, key);
    let is_applied = |position: usize| match outcome {
        WriteOutcome::Stored { .. } => true,
        WriteOutcome::Deleted { keys: results, .. } => results.get(position).is_none_or(Result::is_ok),
        WriteOutcome::Refused(_) => false,
    };
    let applied = keys.iter().enumerate().filter(|(position, _)| is_applied(*position)).map(|(_, key)| key);
    let moved: Vec<&ObjectKey> = applied.filter(|key| !holds(group, key)).collect();
    if moved.is_empty() {
        return Ok(());
    }

    let confirmed: BTreeSet<u64> = group.voter_sets().into_iter().flatten().collect();
    let is_everywhere = async {
        let child = custody.member.group(group.index().last_split()?.child).ok()?;
        let voters: BTreeSet<u64> = child.voter_sets().into_iter().flatten().collect();
        let index = child.applied();
        if index == 0 || voters.is_empty() || !voters.is_subset(&confirmed) {
            return None;
        }

        join_all(voters.into_iter().map(|voter| until_proven(custody, &child, NodeId(voter), None, index))).await;
        // A report covers only the range that the shard holds afterwards.
        child.confirm(deadline).await.ok()?;
        moved.iter().all(|key| holds(&child, key)).then_some(())
    };
    timeout_at(deadline, Box::pin(is_everywhere)).await.ok().flatten().ok_or_else(|| CallError::Unknown {
        reason: "committed, but the shard was split before every voter had the write".to_owned(),
    })
}

#[derive(PartialEq, Eq)]
enum Evidence {
    Blobs,
    Report,
}

async fn has_share(custody: &Custody, group: &RaftGroup, voter: NodeId, blob: BlobId) -> bool {
    let (ask, coding) = (BlobQuery { group: group.id(), blob }, group.index().coding());
    if coding.coded.is_empty() || !share::is_coded(group, blob) {
        return held_by(custody, voter, ask, TIMEOUT).await.is_some();
    }
    custody.member.call(voter, HOLDS_SHARE, &ask, TIMEOUT).await.unwrap_or(false)
}

async fn until_proven(
    custody: &Custody,
    group: &RaftGroup,
    voter: NodeId,
    mut blobs: Option<&[BlobId]>,
    index: u64,
) -> Evidence {
    loop {
        let mut advanced = false;
        if let Some(left) = blobs {
            let (next, rest) = left.split_at(left.len().min(CONCURRENCY));
            let asked = next.iter().map(|&blob| has_share(custody, group, voter, blob));
            advanced = !join_all(asked).await.contains(&false);
            if advanced && rest.is_empty() {
                return Evidence::Blobs;
            }
            blobs = Some(if advanced { rest } else { left });
        }
        if report::of(custody, group.id(), voter).await.is_some_and(|report| report.whole_to >= index) {
            return Evidence::Report;
        }
        if !advanced {
            sleep(POLL_INTERVAL).await;
        }
    }
}
