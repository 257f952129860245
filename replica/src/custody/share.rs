//! A member's share of a blob: the file that the blob's code and the member's seat call for. A copy serves in place of
//! any fragment, and a fragment serves only for its own code and seat.

use std::collections::BTreeSet;

use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;

use super::Custody;
use crate::blob::BlobForm;
use crate::file::exhaustion::retry_async;
use crate::group::RaftGroup;
use crate::index::{BlobRow, IndexError};
use crate::protocol::BlobQuery;

/// What a member's disk has of a referenced blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareState {
    /// A copy, or the fragment that is called for.
    Held,
    /// There is no file, or it is being written.
    Absent,
    /// A fragment of another code or seat.
    OtherFragment,
    /// The file cannot be opened or has another length.
    Damaged,
}

/// The file that a member with `seat` keeps of a blob with the code `k`; `None` if that needs a seat which it lacks.
pub fn called_for(k: CodeWidth, seat: Option<Seat>) -> Option<BlobForm> {
    if k.is_coded() { seat.map(|seat| BlobForm::Fragment(FragmentKind { k, seat })) } else { Some(BlobForm::Copy) }
}

/// Whether a file of this form will do where `wanted` is called for.
pub fn serves(form: BlobForm, wanted: Option<BlobForm>) -> bool {
    form == BlobForm::Copy
        || Some(form) == wanted
        || wanted == Some(BlobForm::Copy) && PlantedBug::FragmentCounts.is_planted()
}

/// Whether the applied state references a blob and has it coded.
pub fn is_coded(group: &RaftGroup, blob: BlobId) -> bool {
    matches!(group.index().reader().blob_row(blob), Ok(Some(row)) if row.references > 0 && row.k.is_coded())
}

/// Whether intact files of these forms are enough to rebuild their blob.
pub fn rebuilds(forms: &[BlobForm]) -> bool {
    let mut kinds = BTreeSet::new();
    for form in forms {
        match form {
            BlobForm::Copy => return true,
            BlobForm::Fragment(kind) => kinds.insert(*kind),
        };
    }
    kinds.iter().any(|kind| kinds.iter().filter(|other| other.k == kind.k).count() >= usize::from(kind.k.0))
}

/// Compares a blob's file with its row, and queues a copy of a coded blob for encoding.
///
/// `row` and `seat` must be read first. A file that is not claimed after that can only be replaced according to the
/// same state or a later one, and each entry that calls for another file queues the blob for repair.
pub async fn inspect(custody: &Custody, group: GroupId, blob: BlobId, row: BlobRow, seat: Option<Seat>) -> ShareState {
    let look = move || async move {
        // A deletion that began before the blob was referenced again may still take the file.
        if custody.blobs.is_condemned(group, blob) {
            return Ok(None);
        }
        custody.blobs.durable(group, blob).await
    };
    match retry_async(look).await {
        Ok(None) => ShareState::Absent,
        Ok(Some(held)) if !serves(held.form, called_for(row.k, seat)) => ShareState::OtherFragment,
        Ok(Some(held)) if held.len == row.len => {
            if row.k.is_coded() && held.form == BlobForm::Copy {
                custody.unreduced.add(group, blob, row.len);
            }
            ShareState::Held
        }
        Ok(Some(_)) | Err(_) => ShareState::Damaged,
    }
}

/// As [`inspect`], by the applied state. Returns the blob's row too, or `None` if nothing references the blob.
pub async fn look_up(
    custody: &Custody,
    group: &RaftGroup,
    blob: BlobId,
) -> Result<Option<(BlobRow, ShareState)>, IndexError> {
    let Some(row) = group.index().reader().blob_row(blob)?.filter(|row| row.references > 0) else { return Ok(None) };
    Ok(Some((row, inspect(custody, group.id(), blob, row, custody.seat_in(group)).await)))
}

/// Handles [`HOLDS_SHARE`](crate::protocol::HOLDS_SHARE).
pub async fn holds(custody: &Custody, BlobQuery { group, blob }: BlobQuery) -> Result<bool, CallError> {
    let found = look_up(custody, &*custody.member.group(group)?, blob).await.map_err(CallError::unavailable)?;
    Ok(matches!(found, Some((_, ShareState::Held))) && !custody.blobs.is_damaged(group, blob))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fragment(k: u8, seat: u8) -> BlobForm {
        BlobForm::Fragment(FragmentKind { k: CodeWidth(k), seat: Seat(seat) })
    }

    #[test]
    fn a_copy_always_serves_and_a_fragment_only_for_its_code_and_seat() {
        for (form, k, seat, expected) in [
            (BlobForm::Copy, 1, None, true),
            (BlobForm::Copy, 2, Some(1), true),
            (BlobForm::Copy, 2, None, true),
            (fragment(2, 1), 2, Some(1), true),
            (fragment(2, 1), 2, Some(0), false),
            (fragment(2, 1), 2, None, false),
            (fragment(2, 1), 4, Some(1), false),
            (fragment(2, 1), 1, Some(1), false),
        ] {
            let wanted = called_for(CodeWidth(k), seat.map(Seat));
            assert_eq!(serves(form, wanted), expected, "{form} where k = {k} and the seat is {seat:?}");
        }
    }

    #[test]
    fn a_blob_is_rebuilt_from_a_copy_or_from_k_seats_of_one_code() {
        assert!(rebuilds(&[fragment(4, 0), BlobForm::Copy]));
        assert!(rebuilds(&[fragment(2, 0), fragment(4, 1), fragment(2, 5)]));
        assert!(!rebuilds(&[fragment(2, 0), fragment(2, 0)]), "the same seat twice");
        assert!(!rebuilds(&[fragment(2, 0), fragment(3, 1), fragment(3, 2)]), "two codes");
        assert!(!rebuilds(&[]));
    }
}
