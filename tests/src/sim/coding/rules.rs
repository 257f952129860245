//! The invariants of erasure coding that need no disk, named as in `docs/internals/invariants.md`. Pure.

use std::collections::BTreeSet;

use holdfast_replica::blob::BlobForm;
use holdfast_wire::id::NodeId;

use crate::sim::custody::Shard;

/// Whether these files include a copy, or `k` different fragments of one code.
pub fn rebuilds(files: impl IntoIterator<Item = BlobForm>) -> bool {
    let mut kinds = BTreeSet::new();
    for file in files {
        let BlobForm::Fragment(kind) = file else { return true };
        kinds.insert(kind);
    }
    kinds.iter().any(|kind| kinds.iter().filter(|other| other.k == kind.k).count() >= usize::from(kind.k.0))
}

/// *Majority rebuilds*: whether every majority of the voters, who have these files, can rebuild the blob.
pub fn every_majority_rebuilds(files: &[Option<BlobForm>]) -> bool {
    let mut majorities = (0..1u32 << files.len()).filter(|set| set.count_ones() as usize == files.len() / 2 + 1);
    majorities.all(|set| rebuilds((0..files.len()).filter(|at| (set >> at) & 1 == 1).filter_map(|at| files[at])))
}

/// *Seats differ* and *codes stay*, for two successive states of a shard.
pub fn check_change(before: &Shard, after: &Shard) -> Result<(), String> {
    let mut codes = after.blobs.iter().filter_map(|(blob, row)| Some((blob, before.blobs.get(blob)?.k, row.k)));
    if before.coding.changed == after.coding.changed
        && let Some((blob, old, new)) = codes.find(|(_, old, new)| old != new)
    {
        return Err(format!("codes stay: blob {blob} went from k = {} to {} without an entry for it", old.0, new.0));
    }
    let (seats, k) = (&after.coding.seats, after.blobs.values().map(|row| row.k).max().unwrap_or_default());
    if seats.is_empty() && !k.is_coded() {
        return Ok(());
    }
    for voters in &after.voters {
        let taken: BTreeSet<_> = voters.iter().filter_map(|voter| seats.get(voter)).collect();
        if taken.len() < voters.len() || usize::from(k.0) > voters.len() / 2 + 1 {
            return Err(format!("seats differ: the voters {voters:?} have the seats {seats:?}, and k is {}", k.0));
        }
    }
    let moved = |voter: &&NodeId| {
        after.is_voter(**voter) && before.coding.seats.get(*voter).is_some_and(|seat| Some(seat) != seats.get(*voter))
    };
    if let Some(voter) = before.voters.iter().flatten().find(moved) {
        return Err(format!("seats differ: voter {voter} has changed its seat, which gives {seats:?}"));
    }
    let count = |shard: &Shard| shard.voters.last().map_or(0, BTreeSet::len);
    if !before.coding.seats.is_empty() && count(after) < count(before) {
        return Err(format!("seats differ: the voters became fewer, from {:?} to {:?}", before.voters, after.voters));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_replica::index::BlobRow;
    use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat, ShardCoding};
    use holdfast_wire::id::BlobId;

    use super::*;

    const COPY: Option<BlobForm> = Some(BlobForm::Copy);

    fn fragment(k: u8, seat: u8) -> Option<BlobForm> {
        Some(BlobForm::Fragment(FragmentKind { k: CodeWidth(k), seat: Seat(seat) }))
    }

    /// A shard with one blob. `seats` has those of the nodes from 1 on.
    fn shard(voters: &[&[u64]], seats: &[u8], k: u8, changed: u64) -> Shard {
        let seats = (1..).map(NodeId).zip(seats.iter().copied().map(Seat)).collect();
        Shard {
            voters: voters.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect(),
            blobs: [(BlobId(1), BlobRow { k: CodeWidth(k), ..BlobRow::default() })].into(),
            coding: ShardCoding { seats, changed, ..ShardCoding::default() }.into(),
            ..Shard::default()
        }
    }

    #[test]
    fn every_majority_needs_a_copy_or_k_seats_of_one_code() {
        assert!(every_majority_rebuilds(&[fragment(2, 0), COPY, fragment(2, 2)]));
        assert!(every_majority_rebuilds(&[COPY, COPY, None]));
        assert!(every_majority_rebuilds(&[0, 1, 2, 3, 4, 5].map(|seat| fragment(4, seat))));
        assert!(!every_majority_rebuilds(&[fragment(2, 0), COPY, None]), "a voter has nothing");
        assert!(!every_majority_rebuilds(&[fragment(2, 0), fragment(2, 1), fragment(2, 0)]), "a seat is doubled");
        assert!(!every_majority_rebuilds(&[fragment(2, 0), fragment(3, 1), COPY]), "two codes");
    }

    #[test]
    fn voters_keep_their_number_and_their_different_seats() {
        let before = shard(&[&[1, 2, 3]], &[0, 1, 2], 2, 5);
        let broken = |after: Shard, what: &str| check_change(&before, &after).is_err_and(|why| why.contains(what));
        assert_eq!(check_change(&before, &shard(&[&[1, 2, 3], &[1, 2, 4]], &[0, 1, 2, 2], 2, 6)), Ok(()));
        assert_eq!(check_change(&before, &shard(&[&[1, 2, 3]], &[], 1, 6)), Ok(()));
        assert!(broken(shard(&[&[1, 2, 3], &[1, 2, 4]], &[0, 1, 2, 0], 2, 6), "have the seats"));
        assert!(broken(shard(&[&[1, 2, 3]], &[0, 1, 2], 3, 6), "k is 3"));
        assert!(broken(shard(&[&[1, 2, 3]], &[0, 1, 3], 2, 6), "changed its seat"));
        assert!(broken(shard(&[&[1, 2, 3], &[1, 2]], &[0, 1, 2], 2, 5), "fewer"));
        assert!(broken(shard(&[&[1, 2, 3]], &[0, 1, 2], 1, 5), "codes stay"));
    }
}
