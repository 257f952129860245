//! Shards: the seats of the members, and the code of each blob.

use std::collections::BTreeMap;

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat, VOTERS_MAX};
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::planted::PlantedBug;

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::{CodedWrite, Command, CommandOutcome};

pub fn seat(draft: &mut Draft<'_>, seats: BTreeMap<NodeId, Seat>) -> CommandOutcome {
    let is_needed = seats.is_empty() && !draft.coding().coded.is_empty();
    if is_needed || seats.values().any(|seat| usize::from(seat.0) >= VOTERS_MAX) {
        return CommandOutcome::None;
    }
    draft.put_seats(seats);
    CommandOutcome::Done
}

/// Applies a write whose blob was uploaded as fragments. It leaves `changed` alone, because no file has to follow.
pub fn write(draft: &mut Draft<'_>, coded: CodedWrite) -> Result<CommandOutcome, IndexError> {
    let CodedWrite { write, actor, k, seats } = coded;
    // A learner may have got a seat since. It fetches its share before it votes.
    let is_current =
        seats.iter().all(|(node, seat)| draft.coding().seats.get(node) == Some(seat)) && draft.planned().is_none();
    if CodeWidth::for_voters(seats.len()) != Some(k) || !(is_current || PlantedBug::SeatsUnchecked.is_planted()) {
        // The blob stays out of the trash, because the leader proposes the write again.
        draft.start_over();
        return Ok(CommandOutcome::None);
    }
    let blob = super::new_blob(&write);
    draft.actor = actor;
    let outcome = super::apply(draft, Command::Write(write))?;
    if let Some((blob, _)) = blob {
        draft.code_new_blob(blob, k);
    }
    Ok(outcome)
}

pub fn code(draft: &mut Draft<'_>, blobs: &[BlobId], k: CodeWidth) -> Result<CommandOutcome, IndexError> {
    let can_code = !draft.coding().seats.is_empty() && FragmentKind { k, seat: Seat(0) }.is_valid();
    if draft.planned().is_some() || !(k == CodeWidth::COPIES || can_code) {
        return Ok(CommandOutcome::None);
    }
    for &blob in blobs {
        // Fragments of different codes do not combine, so another code is reached only through copies.
        if k.is_coded() && draft.code_of(blob)?.is_some_and(|before| before.is_coded() && before != k) {
            draft.start_over();
            return Ok(CommandOutcome::None);
        }
        draft.recode(blob, k)?;
    }
    Ok(CommandOutcome::Done)
}
