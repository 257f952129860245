//! The rules for the members of a shard that has seats. They keep the invariant that any majority of the voters can
//! rebuild every coded blob.
//!
//! 1. A node gets its seat before it learns: the lowest one that nobody who stays has. Who has left loses its seat.
//! 2. A newcomer votes only when it has its share of every readable blob, by a report that covers the last change of
//!    seats and codes.
//! 3. Voters have different seats, and keep them.
//! 4. Voters never become fewer, nor more than there are seats.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::erasure::{CodingWait, Seat, ShardCoding, VOTERS_MAX};
use holdfast_wire::id::NodeId;
use holdfast_wire::planted::PlantedBug;

use crate::protocol::CustodyReport;

/// Why the voters cannot become `wanted`, if they cannot. The shard then keeps its voters until it has no seats.
pub fn refusal(coding: &ShardCoding, voters: &BTreeSet<NodeId>, wanted: &BTreeSet<NodeId>) -> Option<CodingWait> {
    match wanted.len() {
        _ if coding.seats.is_empty() => None,
        count if count < voters.len() && !PlantedBug::FewerVoters.is_planted() => Some(CodingWait::FewerVoters),
        count if count > VOTERS_MAX => Some(CodingWait::VoterCount),
        _ => None,
    }
}

/// The seats of the voters and of the newcomers among `wanted`. A newcomer keeps its seat if that is one of those to be
/// filled, so that it keeps the fragments that it has fetched.
pub fn assign(
    seats: &BTreeMap<NodeId, Seat>,
    voters: &BTreeSet<NodeId>,
    wanted: &BTreeSet<NodeId>,
) -> BTreeMap<NodeId, Seat> {
    let mut assigned: BTreeMap<NodeId, Seat> =
        seats.iter().filter(|(node, _)| voters.contains(node)).map(|(node, seat)| (*node, *seat)).collect();
    let doubled = PlantedBug::SeatDoubled.is_planted();
    let taken: Vec<Seat> = wanted.iter().filter_map(|node| assigned.get(node).copied()).filter(|_| !doubled).collect();
    let mut unseated: Vec<NodeId> = wanted.iter().copied().filter(|node| !assigned.contains_key(node)).collect();
    let mut free: BTreeSet<Seat> =
        (0..VOTERS_MAX as u8).map(Seat).filter(|seat| !taken.contains(seat)).take(unseated.len()).collect();
    unseated.retain(|node| {
        let kept = seats.get(node).and_then(|seat| free.take(seat));
        assigned.extend(kept.map(|seat| (*node, seat)));
        kept.is_none()
    });
    assigned.extend(unseated.into_iter().zip(free));
    assigned
}

/// Whether a new voter's report allows a change of voters behind the barrier at `barrier`.
///
/// An unreadable blob must not keep all others from regaining their redundancy. Excusing it gives up nothing, because a
/// voter that leaves keeps its files until it has passed the handover test.
pub fn allows_change(coding: &ShardCoding, barrier: u64, report: &CustodyReport) -> bool {
    barrier.max(report_index(coding)) <= report.reachable_to()
}

/// The log index that a report has to reach to say anything about the current seats and codes.
pub fn report_index(coding: &ShardCoding) -> u64 {
    if PlantedBug::OldWord.is_planted() { 0 } else { coding.changed }
}

#[cfg(test)]
mod tests {
    use super::*;

    type SeatRow = &'static [(u64, u8)];

    const NONE: SeatRow = &[];
    const THREE: SeatRow = &[(1, 0), (2, 1), (3, 2)];

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    fn seats(row: SeatRow) -> BTreeMap<NodeId, Seat> {
        row.iter().map(|(node, seat)| (NodeId(*node), Seat(*seat))).collect()
    }

    fn coding(row: SeatRow) -> ShardCoding {
        ShardCoding { seats: seats(row), changed: 20, ..ShardCoding::default() }
    }

    #[test]
    fn voters_keep_their_seats_and_newcomers_fill_the_others() {
        let moving: SeatRow = &[(1, 0), (2, 1), (3, 2), (4, 1)];
        let table: [(&str, SeatRow, &[u64], SeatRow); 11] = [
            ("the first time", &[], &[1, 2, 3], THREE),
            ("no change", THREE, &[1, 2, 3], THREE),
            ("a move, or a wiped node under a new ID", THREE, &[1, 3, 4], moving),
            ("a move that is under way", moving, &[1, 3, 4], moving),
            ("a move that is taken back", moving, &[1, 2, 3], THREE),
            ("the learner replaces another voter", moving, &[1, 2, 4], &[(1, 0), (2, 1), (3, 2), (4, 2)]),
            ("the learner joins all three", moving, &[1, 2, 3, 4], &[(1, 0), (2, 1), (3, 2), (4, 3)]),
            ("another learner instead", moving, &[1, 3, 5], &[(1, 0), (2, 1), (3, 2), (5, 1)]),
            ("a second move", moving, &[3, 4, 5], &[(1, 0), (2, 1), (3, 2), (4, 1), (5, 0)]),
            ("growth", THREE, &[1, 2, 3, 4, 5, 6], &[(1, 0), (2, 1), (3, 2), (4, 3), (5, 4), (6, 5)]),
            (
                "two learners with one seat",
                &[(1, 0), (2, 1), (3, 2), (4, 1), (5, 1)],
                &[1, 4, 5],
                &[(1, 0), (2, 1), (3, 2), (4, 1), (5, 2)],
            ),
        ];
        for (case, before, wanted, after) in table {
            let assigned = assign(&seats(before), &set(&[1, 2, 3]), &set(wanted));
            assert_eq!(assigned, seats(after), "{case}");
            assert_eq!(assign(&assigned, &set(&[1, 2, 3]), &set(wanted)), assigned, "{case}: once is enough");
        }
        let moved = set(&[1, 3, 4]);
        assert_eq!(assign(&seats(moving), &moved, &moved), seats(&[(1, 0), (3, 2), (4, 1)]), "a voter has left");
    }

    #[test]
    fn voters_with_seats_become_neither_fewer_nor_more_than_seven() {
        let refusal = |seats, wanted: &[u64]| refusal(&coding(seats), &set(&[1, 2, 3]), &set(wanted));
        assert_eq!(refusal(THREE, &[1, 4]), Some(CodingWait::FewerVoters));
        assert_eq!(refusal(THREE, &[1, 2, 3, 4, 5, 6, 7, 8]), Some(CodingWait::VoterCount));
        assert_eq!(refusal(THREE, &[1, 2, 3, 4, 5, 6, 7]), None);
        assert_eq!(refusal(THREE, &[4, 5, 6]), None);
        assert_eq!(refusal(NONE, &[1]), None);
    }

    #[test]
    fn a_report_must_cover_the_barrier_and_the_last_change() {
        for (case, barrier, (whole_to, obtainable_to), expected) in [
            ("whole", 10, (20, 20), true),
            ("before the last change", 10, (19, 19), false),
            ("before the barrier", 30, (29, 29), false),
            ("a lost blob", 10, (0, 20), true),
        ] {
            let report = CustodyReport { whole_to, obtainable_to, ..CustodyReport::default() };
            assert_eq!(allows_change(&coding(THREE), barrier, &report), expected, "{case}");
        }
    }
}
