//! Chooses the holders to ask for a stripe. Pure.

use holdfast_wire::erasure::{CodeWidth, Seat};

/// What a stripe lacks.
pub(super) struct StripeNeed {
    pub k: CodeWidth,
    /// The data seats whose blocks are wanted and have not arrived.
    pub missing: Vec<Seat>,
    /// The seats whose blocks have arrived.
    pub present: Vec<Seat>,
}

/// What a holder is expected to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HolderOffer {
    Copy,
    Seat(Seat),
    Unknown,
}

/// A holder that has neither finished with the stripe nor gone silent.
#[derive(Clone, Copy, Debug)]
pub(super) struct HolderCandidate {
    /// Its place in the order of preference.
    pub index: usize,
    pub offer: HolderOffer,
    pub local: bool,
    /// Whether it is believed to be down, or failed when it was last asked.
    pub doubtful: bool,
    /// Whether a stream from it is open already.
    pub streaming: bool,
    /// Whether it would need a new request, and has recently kept some read waiting.
    pub late: bool,
}

/// The indexes of the candidates to read the stripe from.
///
/// There are three ways: the holders of the missing blocks, a copy, or enough seats to rebuild the stripe. The best has
/// the fewest doubtful holders, then the fewest new requests, then the fewest late holders, and then comes first in
/// that list. If there is no way, all candidates are asked, since they may have something other than expected.
pub(super) fn choose(need: &StripeNeed, mut candidates: Vec<HolderCandidate>) -> Vec<usize> {
    candidates.sort_by_key(|candidate| {
        let work = match candidate.offer {
            HolderOffer::Seat(seat) => u8::from(seat.0 >= need.k.0),
            HolderOffer::Copy | HolderOffer::Unknown => 2,
        };
        (candidate.doubtful, !candidate.local, !candidate.streaming, candidate.late, work, candidate.index)
    });
    let best = |offer| candidates.iter().find(|candidate| candidate.offer == offer).copied();
    let direct: Option<Vec<_>> = need.missing.iter().map(|seat| best(HolderOffer::Seat(*seat))).collect();
    let ways = [direct, best(HolderOffer::Copy).map(|copy| vec![copy]), rebuilders(need, &candidates)];
    let chosen = ways.into_iter().flatten().min_by_key(|way| cost(way)).unwrap_or(candidates);
    chosen.into_iter().map(|candidate| candidate.index).collect()
}

/// The first candidates that bring the stripe to `k` different seats.
fn rebuilders(need: &StripeNeed, candidates: &[HolderCandidate]) -> Option<Vec<HolderCandidate>> {
    // If `k` blocks have not been enough, some parity is wrong, and a further block can take its place.
    let lacking = usize::from(need.k.0).saturating_sub(need.present.len()).max(1);
    let mut chosen: Vec<HolderCandidate> = Vec::new();
    for candidate in candidates {
        let adds_a_seat = match candidate.offer {
            HolderOffer::Seat(seat) => {
                !need.present.contains(&seat) && chosen.iter().all(|other| other.offer != candidate.offer)
            }
            HolderOffer::Unknown => true,
            HolderOffer::Copy => false,
        };
        chosen.extend(adds_a_seat.then_some(*candidate));
        if chosen.len() == lacking {
            return Some(chosen);
        }
    }
    None
}

fn cost(way: &[HolderCandidate]) -> (usize, usize, usize) {
    let doubtful = way.iter().filter(|candidate| candidate.doubtful).count();
    let requests = way.iter().filter(|candidate| !candidate.local && !candidate.streaming).count();
    let late = way.iter().filter(|candidate| !candidate.local && candidate.late).count();
    (doubtful, requests, late)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is a seat, `c` for a copy or `?`, followed by flags: `l`ocal, `d`oubtful, `s`treaming, `t`ardy.
    fn candidates(words: &str) -> Vec<HolderCandidate> {
        let candidate = |(index, word): (usize, &str)| HolderCandidate {
            index,
            offer: match word.as_bytes()[0] {
                b'c' => HolderOffer::Copy,
                b'?' => HolderOffer::Unknown,
                digit => HolderOffer::Seat(Seat(digit - b'0')),
            },
            local: word.contains('l'),
            doubtful: word.contains('d'),
            streaming: word.contains('s'),
            late: word.contains('t'),
        };
        words.split(' ').enumerate().map(candidate).collect()
    }

    #[test]
    fn the_cheapest_way_to_a_stripe_is_chosen() {
        let seats = |digits: &str| digits.bytes().map(|digit| Seat(digit - b'0')).collect();
        // The case, k, missing seats, present seats, candidates, and those that are chosen.
        let table = [
            ("data seats need no arithmetic", 2, "01", "", "0l 2 1", "0l 1"),
            ("local parity saves a stream", 2, "01", "", "2l 0 1", "2l 0"),
            ("data seats come first", 4, "0123", "", "5l 4 3 2 1 0", "5l 3 2 1"),
            ("one block comes from its holder", 4, "2", "", "5l 0 1 2 3 4", "2"),
            ("even if parity costs the same", 2, "1", "", "2l 0 1", "1"),
            ("a local block needs nobody", 2, "0", "", "0l 1 2 c", "0l"),
            ("a dead holder is avoided", 2, "1", "", "0l 1d 2", "0l 2"),
            ("but is the last resort", 2, "1", "0", "1d", "1d"),
            ("a late holder is avoided at no cost", 2, "01", "", "0 1t 2", "0 2"),
            ("but not at that of a request", 2, "1", "", "0 1t 2", "1t"),
            ("and not if all are late", 2, "01", "", "0t 1t 2t", "0t 1t"),
            ("a late local holder is still used", 2, "01", "", "2lt 0 1", "2lt 0"),
            ("an open stream is kept", 2, "01", "", "0l 1 2s", "0l 2s"),
            ("and is read to its end", 2, "0", "1", "2ls 0s", "0s"),
            ("a seat counts once", 3, "012", "", "3l 3 0 0 4", "3l 0 4"),
            ("a seat that has arrived does not count", 2, "1", "0", "0 2", "2"),
            ("a copy replaces several streams", 3, "012", "", "0l 1 2 c", "c"),
            ("a damaged copy is avoided", 2, "01", "", "cld 0 1", "0 1"),
            ("known seats come before unknown ones", 3, "012", "", "? ? 4 0l", "? 4 0l"),
            ("wrong parity calls for one more", 2, "1", "02", "3 4", "3"),
            ("without a way everybody is asked", 3, "12", "0", "0 1d", "0 1d"),
        ];
        for (case, k, missing, present, words, expected) in table {
            let need = StripeNeed { k: CodeWidth(k), missing: seats(missing), present: seats(present) };
            let mut chosen = choose(&need, candidates(words));
            chosen.sort_unstable();
            let words: Vec<&str> = words.split(' ').collect();
            assert_eq!(chosen.iter().map(|index| words[*index]).collect::<Vec<_>>().join(" "), expected, "{case}");
        }
    }
}
