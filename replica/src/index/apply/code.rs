//! Shards: the seats of the members, and the code of each blob.

use std::collections::BTreeMap;

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat, VOTERS_MAX};
use holdfast_wire::id::{BlobId, NodeId};

use super::draft::Draft;
use crate::index::IndexError;
use crate::index::command::CommandOutcome;

pub fn seat(draft: &mut Draft<'_>, seats: BTreeMap<NodeId, Seat>) -> CommandOutcome {
    let is_needed = seats.is_empty() && !draft.coding().coded.is_empty();
    if is_needed || seats.values().any(|seat| usize::from(seat.0) >= VOTERS_MAX) {
        return CommandOutcome::None;
    }
    draft.put_seats(seats);
    CommandOutcome::Done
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
