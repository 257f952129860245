//! Writes whose permission depends on the tags of an object.

use holdfast_wire::id::BucketId;
use holdfast_wire::request::{ObjectPin, Refusal, WriteOutcome};

use super::{Draft, held, version};
use crate::index::IndexError;
use crate::index::command::{Command, CommandOutcome, PinnedWrite};

pub fn write(draft: &mut Draft<'_>, pinned: PinnedWrite) -> Result<CommandOutcome, IndexError> {
    let PinnedWrite { write, actor, pin } = pinned;
    if has_changed(draft, write.bucket(), &pin)? {
        return Ok(CommandOutcome::Written(WriteOutcome::Refused(Refusal::SourceChanged)));
    }
    draft.actor = actor;
    super::apply(draft, Command::Write(write))
}

/// Whether the write would find an object other than the pinned one. If it would find none, it gives its own refusal.
fn has_changed(draft: &Draft<'_>, bucket: BucketId, pin: &ObjectPin) -> Result<bool, IndexError> {
    if draft.bucket(bucket).is_none_or(|bucket| held(draft, &bucket, &pin.key).is_err()) {
        return Ok(false);
    }
    let found = match pin.version {
        Some(id) => version::find(draft, bucket, &pin.key, id)?.map(|found| found.object),
        None => draft.object(bucket, &pin.key)?,
    };
    Ok(found.is_some_and(|object| !object.summary.marker && !pin.matches(&object)))
}
