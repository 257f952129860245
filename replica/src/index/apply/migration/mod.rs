//! A shard's part in a migration. Three rules ensure that client writes win and that nothing deleted reappears:
//!
//! 1. The versions of a key are migrated in order, newest first, and each only once.
//! 2. Each is stored behind all local versions. It becomes the current object only if the key has no local version.
//! 3. The `null` version is not migrated after a client has replaced or deleted it.
//!
//! Before a write that depends on a version, the gateway migrates that version. Before a version is deleted, it migrates
//! all versions of the key. The record of the migration is in the [`root`] group.

pub mod root;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::feed::ChangeKind;
use holdfast_wire::id::{BucketId, ObjectKey};
use holdfast_wire::migration::{IngestContent, IngestVersion, KeyState, STAGING, ShardBucketState, VersionRank};
use holdfast_wire::object::{Object, Upload};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::Era;
use holdfast_wire::request::{Amendment, Refusal, Write, WriteOutcome};

use super::draft::Draft;
use super::object::{modified_ms, stored, take_body};
use super::{ApplyError, feed, held, multipart, undelete, version};
use crate::index::command::CommandOutcome;
use crate::index::migration::key_state;
use crate::index::record::{self, UploadPosition};
use crate::index::rows::read;
use crate::index::{IndexError, key};

/// The maximum number of keys, and of versions, that one command cleans up.
const BATCH_SIZE: usize = 500;

/// What a client's write does to a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Touch {
    /// Creates a multipart upload.
    Upload,
    /// Changes or removes one version.
    Version,
    /// Changes the retention or legal hold of one version.
    Lock,
    /// Replaces or deletes the current object.
    Current,
}

pub fn store_version(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    migrated: IngestVersion,
) -> Result<WriteOutcome, ApplyError> {
    let IngestVersion { key, id, history, rank, version, .. } = migrated;
    held(draft, bucket, &key)?;
    if ShardBucketState::of(bucket) != ShardBucketState::Migrating(id) {
        return Err(Refusal::NotAwaited.into());
    }
    let row = key::state(bucket.id, key.as_str());
    let mut state: KeyState = draft.record(&row)?.unwrap_or_default();
    let current = draft.object(bucket.id, &key)?;
    let object = match rank {
        VersionRank::Behind { place, of } => {
            if state.complete || state.brought != place || state.history.is_some_and(|known| known != history) {
                return Err(Refusal::NotAwaited.into());
            }
            let version = version.filter(|(object, _)| state.awaits(place, object.summary.versioned));
            state.brought = of.min(place + 1);
            state.complete = state.brought == of;
            match version.map(|version| with_bytes(draft, bucket, &key, version)).transpose()? {
                Some(object) if PlantedBug::BroughtNewest.is_planted() => {
                    version::put(draft, bucket, &key, object, current)?
                }
                Some(object) => version::put_in_order(draft, bucket.id, &key, object)?,
                None => Object::default(),
            }
        }
        VersionRank::Newest { condition, writes } => {
            let version = version.filter(|_| state.complete && state.writes == writes).ok_or(Refusal::NotAwaited)?;
            condition.judge(current.as_ref().map(|object| &object.summary)).map_err(Refusal::Condition)?;
            let mut object = with_bytes(draft, bucket, &key, version)?;
            (object.summary.seq, object.summary.modified_ms) =
                (draft.place.seq(), modified_ms(draft, current.as_ref()));
            object.detail.noncurrent_ms = None;
            (state.changed, state.writes) = (true, writes + 1);
            let object = version::put(draft, bucket, &key, object, current)?;
            // Unlike the versions that are stored behind, this one is a client's upload, completed in the source.
            feed::record(draft, bucket, ChangeKind::Completed, &key, &object);
            object
        }
    };
    draft.put(row, &KeyState { history: Some(history), ..state });
    Ok(stored(bucket, object))
}

fn with_bytes(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    key: &ObjectKey,
    (mut object, content): (Object, IngestContent),
) -> Result<Object, ApplyError> {
    match content {
        IngestContent::Body(body) => object.detail.pieces = take_body(draft, body)?,
        IngestContent::Parts(upload) => multipart::hand_over(draft, bucket, key, upload, &mut object)?,
    }
    Ok(object)
}

/// Whether a key without a local object may still have one in the source of a running migration.
pub fn may_be_in_source(draft: &Draft<'_>, bucket: &Bucket, key: &ObjectKey) -> Result<bool, IndexError> {
    if ShardBucketState::of(bucket) == ShardBucketState::Here {
        return Ok(false);
    }
    Ok(!draft.record::<KeyState>(&key::state(bucket.id, key.as_str()))?.unwrap_or_default().knows_current())
}

/// The keys that a write affects, if the bucket is being migrated. The keys of a delete are in request order.
pub fn touched(bucket: &Bucket, write: &Write) -> Vec<(ObjectKey, Touch)> {
    let current = |key: &ObjectKey| (key.clone(), Touch::Current);
    match write {
        // A paired bucket is not being migrated, and its staging uploads are those of replication.
        _ if Era::is_used_by(bucket) => Vec::new(),
        // Also recorded after the migration has ended, so that a late staging upload is cleaned up.
        Write::CreateUpload { upload, .. } if upload.owner == STAGING => vec![(upload.key.clone(), Touch::Upload)],
        _ if ShardBucketState::of(bucket) == ShardBucketState::Here => Vec::new(),
        Write::CreateUpload { upload, .. } => vec![(upload.key.clone(), Touch::Upload)],
        Write::Put(put) => vec![current(&put.key)],
        Write::Copy(copy) => vec![current(&copy.key)],
        Write::CompleteUpload(complete) => vec![current(&complete.key)],
        Write::Undelete(undelete) => vec![current(&undelete.key)],
        Write::Rename(rename) => vec![current(&rename.key), current(&rename.from_key)],
        Write::Delete { .. } if PlantedBug::DropForgotten.is_planted() => Vec::new(),
        Write::Delete { keys, .. } => {
            keys.iter().map(|one| (one.key.clone(), one.version.map_or(Touch::Current, |_| Touch::Version))).collect()
        }
        Write::Amend(amend) => match amend.change {
            Amendment::Tags(_) | Amendment::Acl(_) => vec![(amend.key.clone(), Touch::Version)],
            Amendment::Retention { .. } | Amendment::LegalHold(_) => vec![(amend.key.clone(), Touch::Lock)],
        },
        Write::PutPart(_) | Write::CopyPart(_) | Write::AbortUpload { .. } | Write::Ingest(_) => Vec::new(),
        Write::Replicate(_) | Write::Differs(_) | Write::Rewrap(_) => Vec::new(),
        // A bucket that is being migrated has no history.
        Write::Rewind(_) | Write::RestrictedRewind(..) => Vec::new(),
    }
}

/// Records what a write has done to the keys that it [`touched`].
pub fn note(
    draft: &mut Draft<'_>,
    bucket: &Bucket,
    touched: Vec<(ObjectKey, Touch)>,
    outcome: &WriteOutcome,
) -> Result<(), IndexError> {
    for (at, (key, touch)) in touched.into_iter().enumerate() {
        let done = match outcome {
            WriteOutcome::Deleted { keys, .. } => keys[at].is_ok(),
            // A retried CompleteMultipartUpload gets its original response and replaces nothing.
            WriteOutcome::Stored { seq, .. } => touch != Touch::Current || *seq == draft.place.seq(),
            WriteOutcome::Refused(_) => false,
        };
        if !done {
            continue;
        }
        let row = key::state(bucket.id, key.as_str());
        let mut state: KeyState = draft.record(&row)?.unwrap_or_default();
        state.changed |= touch != Touch::Upload;
        state.relocked |= touch == Touch::Lock;
        state.writes += u64::from(touch == Touch::Current);
        state.null_dropped |= touch == Touch::Current && bucket.versioning() != Versioning::Enabled;
        draft.put(row, &state);
    }
    Ok(())
}

/// Removes the key states and staged parts of a migration that has ended. After an abort, it also removes all other
/// local data of those keys. Object Lock does not protect these copies, because the originals remain in the source.
pub fn clear(draft: &mut Draft<'_>, bucket: BucketId) -> Result<CommandOutcome, IndexError> {
    let aborted = match draft.bucket(bucket).as_deref().map(ShardBucketState::of) {
        Some(ShardBucketState::Migrating(_)) => return Ok(CommandOutcome::Done),
        Some(ShardBucketState::Away) => true,
        Some(ShardBucketState::Here) | None => false,
    };
    let mut versions = 0;
    for row in draft.before().under(&key::state(bucket, "")).take(BATCH_SIZE) {
        let (key, _) = key_state(row)?;
        while aborted && (remove_newest(draft, bucket, &key)? || undelete::forget_newest(draft, bucket, &key)?) {
            versions += 1;
            if versions == BATCH_SIZE {
                return Ok(CommandOutcome::Done);
            }
        }
        for row in draft.before().under(&key::uploads_of(bucket, key.as_str().as_bytes())) {
            let (suffix, value) = row?;
            let Upload { id, key, initiated_ms, owner, .. } = read(&suffix, record::decode(&value))?;
            if aborted || owner == STAGING {
                multipart::abandon(draft, id, &UploadPosition { bucket, key, initiated_ms })?;
            }
        }
        draft.remove(key::state(bucket, key.as_str()));
    }
    Ok(CommandOutcome::Done)
}

/// Removes the newest version of a key. Returns whether there was one.
fn remove_newest(draft: &mut Draft<'_>, bucket: BucketId, key: &ObjectKey) -> Result<bool, IndexError> {
    let Some(found) = version::newest(draft, bucket, key)? else { return Ok(false) };
    version::remove(draft, bucket, key, &found).map(|()| true)
}
