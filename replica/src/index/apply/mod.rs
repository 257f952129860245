//! The pure state machine: it maps a command and the current state to an outcome, changes and effects.
//!
//! It uses no clock, no randomness, no I/O except reads of the state, and no ordering that differs between members.
//! Every command has an outcome.

mod bucket;
mod code;
mod copy;
mod draft;
mod erasure;
mod expiry;
mod feed;
mod gc;
mod history;
mod layout;
mod lifecycle;
mod lock;
mod migration;
mod multipart;
mod newer;
mod nodes;
mod object;
pub(super) mod offline;
mod overlay;
mod pin;
mod quota;
mod remote;
mod replication;
mod rewind;
mod rewrap;
mod root;
mod split;
mod undelete;
mod version;

use std::sync::Arc;

pub use draft::{Draft, Effects, EntryChanges, EntryContext};
pub use erasure::{check_codable, check_replicas};
pub use history::usage_of as history_usage;
use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::id::{BlobId, BucketId, ObjectKey};
use holdfast_wire::migration::{MigrationStage, STAGING, ShardBucketState};
use holdfast_wire::object::NewBody;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::Era;
use holdfast_wire::request::{Refusal, Write, WriteOutcome};
pub use lifecycle::{due as due_of, in_force as rules_in_force};
pub use multipart::PART_MIN;
pub use nodes::add_node;
pub use split::split_obstacle;
pub use undelete::{BATCH_SIZE, len as kept_len};

use super::IndexError;
use super::command::{Command, CommandOutcome};

/// Applies a command to the draft. If the command is rejected, the only changes move its unused blobs to the trash.
pub fn apply(draft: &mut Draft<'_>, command: Command) -> Result<CommandOutcome, IndexError> {
    name_blobs(draft, &command)?;
    match command {
        Command::Write(write) => {
            let (blob, is_replica) = (new_blob(&write), matches!(write, Write::Replicate(_)));
            match self::write(draft, write) {
                Ok(outcome) => Ok(CommandOutcome::Written(outcome)),
                Err(ApplyError::Refused(refusal)) => {
                    if is_replica || matches!(refusal, Refusal::ShareUsedUp { .. }) {
                        // These are detected only after changes have been drafted.
                        draft.start_over();
                        blob.map_or(Ok(()), |(blob, len)| draft.name_blob(blob, len))?;
                    }
                    Ok(CommandOutcome::Written(WriteOutcome::Refused(refusal)))
                }
                Err(ApplyError::Failed(error)) => Err(error),
            }
        }
        Command::AttributedWrite(write, actor) => {
            draft.actor = Some(actor);
            apply(draft, Command::Write(write))
        }
        Command::Feed(bucket, command) => feed::apply(draft, bucket, command),
        Command::InstallBucket(bucket) => bucket::install(draft, bucket),
        Command::InstallBuckets(buckets) => {
            buckets.into_iter().try_for_each(|it| bucket::install(draft, it).map(drop)).map(|()| CommandOutcome::Done)
        }
        Command::InstallTerm(term) => replication::term::install(draft, term),
        Command::RemoveBucket { bucket } => bucket::remove(draft, bucket),
        Command::AbortUploads { bucket } => bucket::abort_uploads(draft, bucket),
        Command::SetRange { range, epoch } => Ok(bucket::set_range(draft, range, epoch)),
        Command::Root(command) => root::apply(draft, command),
        Command::ClearMigration { bucket } => migration::clear(draft, bucket),
        Command::ClearMarks => replication::marks::clear(draft),
        Command::InstallExpiry(switch) => Ok(expiry::install(draft, switch)),
        // The proposer may not have known of the pause yet.
        Command::Expire { .. } | Command::ExpireRuns(_) | Command::Forget { .. } | Command::TrimHistory { .. }
            if draft.expiry().pause.is_some() =>
        {
            Ok(CommandOutcome::None)
        }
        Command::Expire { limit } => lifecycle::expire(draft, limit),
        Command::Reindex { bucket, limit } => lifecycle::reindex(draft, bucket, limit),
        Command::ReindexSeveral { buckets, limit } => lifecycle::reindex_several(draft, &buckets, limit),
        Command::ExpireRuns(runs) => lifecycle::expire_runs(draft, &runs),
        Command::Collect { before_ms } => gc::collect(draft, before_ms),
        Command::Forget { before_ms } => undelete::forget(draft, before_ms),
        Command::NoteTime { buckets, before_ms } => {
            buckets.into_iter().try_for_each(|bucket| history::note_time(draft, bucket, before_ms))?;
            Ok(CommandOutcome::Done)
        }
        Command::TrimHistory { bucket } => history::trim(draft, bucket),
        Command::Quota { bucket, round, step } => quota::step(draft, bucket, round, step),
        Command::PlanSplit(plan) => Ok(split::plan(draft, plan)),
        Command::DropSplit { child } => Ok(split::forget(draft, child)),
        Command::Split { child, round } => Ok(split::split(draft, child, round)),
        Command::Seat(seats) => Ok(code::seat(draft, seats)),
        Command::Code { blobs, k } => code::code(draft, &blobs, k),
        Command::CodedWrite(coded) => code::write(draft, *coded),
        Command::PinnedWrite(pinned) => pin::write(draft, *pinned),
        Command::Resume => replication::history::resume(draft),
        Command::RaiseFormat { .. } => Ok(CommandOutcome::Done),
        Command::Finalize { .. } => Ok(split::finalize(draft)),
    }
}

/// Registers the blobs that a command carries. Those that end up without a reference go to the trash.
pub fn name_blobs(draft: &mut Draft<'_>, command: &Command) -> Result<(), IndexError> {
    command.write().and_then(new_blob).map_or(Ok(()), |(blob, len)| draft.name_blob(blob, len))
}

/// The blob that a write carries, and its length in bytes.
fn new_blob(write: &Write) -> Option<(BlobId, u64)> {
    match write.new_body()? {
        NewBody::Blob { id, len } => Some((*id, *len)),
        NewBody::Inline(_) => None,
    }
}

/// Why a write ends early.
enum ApplyError {
    Refused(Refusal),
    Failed(IndexError),
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<IndexError> for ApplyError {
    fn from(error: IndexError) -> Self {
        Self::Failed(error)
    }
}

fn write(draft: &mut Draft<'_>, write: Write) -> Result<WriteOutcome, ApplyError> {
    replication::term::settle(draft, write.bucket())?;
    if let Write::Rewrap(rewrap) = &write {
        return rewrap::apply(draft, rewrap);
    }
    let bucket = writable(draft, write.bucket())?;
    replication::admit(draft, &bucket, &write)?;
    if feed::is_paused(draft, bucket.id) && feed::may_record(&write) {
        return Err(Refusal::BacklogFull.into());
    }
    let growth = quota::GrowthCheck::before(draft, &bucket, &write);
    let touched = migration::touched(&bucket, &write);
    let outcome = match write {
        Write::Put(put) => object::put(draft, &bucket, put),
        Write::Delete { keys, bypass_governance, .. } => object::delete(draft, &bucket, keys, bypass_governance),
        Write::Copy(copy) => copy::object(draft, &bucket, copy),
        Write::CopyPart(part) => copy::part(draft, &bucket, part),
        Write::Rename(rename) => copy::rename(draft, &bucket, rename),
        Write::Amend(amend) => object::amend(draft, &bucket, amend),
        Write::CreateUpload { upload, .. } => {
            let staging = (upload.owner == STAGING && Era::is_used_by(&bucket)).then_some(upload.id);
            let created = multipart::create(draft, &bucket, upload)?;
            staging.into_iter().for_each(|id| replication::marks::limit_staging(draft, bucket.id, id));
            Ok(created)
        }
        Write::PutPart(part) => multipart::put_part(draft, &bucket, part),
        Write::CompleteUpload(complete) => multipart::complete(draft, &bucket, complete),
        Write::AbortUpload { key, upload, .. } => multipart::abort(draft, &bucket, &key, upload),
        Write::Undelete(wish) => undelete::undelete(draft, &bucket, wish),
        Write::Ingest(version) => migration::store_version(draft, &bucket, *version),
        Write::Replicate(replica) => replication::standby::apply(draft, &bucket, *replica),
        Write::Differs(differences) => replication::differs(draft, &bucket, differences),
        Write::Rewind(steps) => rewind::apply(draft, &bucket, steps, Vec::new()),
        Write::RestrictedRewind(steps, reviews) => rewind::apply(draft, &bucket, steps, reviews),
        Write::Rewrap(_) => unreachable!("a rewrap is applied before the checks for client writes"),
    }?;
    if let Some(growth) = growth {
        growth.check(draft, bucket.id)??;
    }
    migration::note(draft, &bucket, touched, &outcome)?;
    Ok(outcome)
}

/// Returns the bucket if it accepts writes.
fn writable(draft: &Draft<'_>, bucket: BucketId) -> Result<Arc<Bucket>, Refusal> {
    let bucket = draft.bucket(bucket).ok_or(Refusal::NoSuchBucket)?;
    if ShardBucketState::of(&bucket) == ShardBucketState::Away
        || MigrationStage::of(&bucket) == Some(MigrationStage::Frozen)
    {
        return Err(Refusal::Remote);
    }
    match bucket.state {
        BucketState::Deleting => Err(Refusal::BucketFrozen),
        // A gateway sees a bucket once every shard has it and root has activated it. This shard's copy may be older.
        BucketState::Creating | BucketState::Active => Ok(bucket),
    }
}

/// Checks that the key belongs to this shard.
fn held(draft: &Draft<'_>, bucket: &Bucket, key: &ObjectKey) -> Result<(), Refusal> {
    match draft.shard() {
        _ if PlantedBug::RangeUnchecked.is_planted() => Ok(()),
        Some(shard) if !shard.holds(bucket, key) => Err(Refusal::WrongShard),
        Some(_) | None => Ok(()),
    }
}
