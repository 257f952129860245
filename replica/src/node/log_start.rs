//! The log index at which a group continues after a restore or a salvage.
//!
//! Version ids are log indexes. The old cluster kept running after the backup or without this node, and the same backup
//! may have been restored before, so the stored state does not show which indexes were used. The clock does: a group
//! continues at an index that grows with time faster than any log.

use holdfast_wire::id::POSITIONS_PER_MS;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::Seams;

/// The years 2026 to 2069, in Unix milliseconds. Later ones would leave too little room below 2⁴⁸, from where on the
/// numbers of inline bodies would collide.
const PLAUSIBLE_MS: std::ops::Range<u64> = 1_767_225_600_000..3_155_760_000_000;
/// Without a usable clock, the index jumps by at least this and by a random part of [`SPREAD`].
const GAP: u64 = 1 << 36;
const SPREAD: u64 = 1 << 40;

/// The index at which a group continues if its stored state is at index `applied`.
pub(super) fn after(applied: u64, seams: &Seams) -> u64 {
    if PlantedBug::VersionIdsRepeated.is_planted() {
        return applied + 1;
    }
    choose(applied, seams.clock.unix_millis(), seams.random.next_u128() as u64)
}

fn choose(applied: u64, now_ms: u64, random: u64) -> u64 {
    match PLAUSIBLE_MS.contains(&now_ms) && now_ms * POSITIONS_PER_MS > applied {
        true => now_ms * POSITIONS_PER_MS,
        false => applied + GAP + random % SPREAD,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;

    #[test]
    fn a_later_restore_starts_beyond_all_that_an_earlier_one_can_have_written() {
        let first = choose(500, NOW, 0);
        let a_minute_of_writes = 60 * 50_000;
        assert!(first > 1 << 41, "beyond a group that an earlier release salvaged");
        assert!(choose(500, NOW + 60_000, 0) > first + a_minute_of_writes, "the same backup");
        assert!(choose(first + 7, NOW + 60_000, 0) > first + a_minute_of_writes, "a backup of the restored cluster");
    }

    #[test]
    fn a_wrong_clock_leads_to_a_random_jump_forward() {
        let applied = choose(500, NOW, 0) + 7;
        for now_ms in [0, NOW - 1, PLAUSIBLE_MS.end, u64::MAX] {
            let starts = [1 << 30, u64::MAX].map(|random| choose(applied, now_ms, random));
            assert!(starts[0] > applied + GAP && starts[1] > starts[0] + GAP && starts[1] < 1 << 48, "{starts:?}");
        }
    }
}
