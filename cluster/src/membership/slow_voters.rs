//! Compares the disks of a shard's voters by their heartbeats, so that uploads leave one slow voter behind, but wait if
//! all of them are busy.

use holdfast_wire::heartbeat::WriteLoad;
use holdfast_wire::id::NodeId;
use tokio::time::Instant;

use super::MembershipView;

/// A disk that is busy for fewer milliseconds of each second keeps up, however slow it is.
const BUSY_MS_MIN: u16 = 500;
/// A disk is much slower than another if it takes more than this many times as long for a byte.
const SLOWDOWN_MAX: u128 = 4;

impl MembershipView {
    /// Whether the disk of `node` is busy, and much slower than those of a majority of `voters`.
    pub fn is_slow_voter(&self, node: NodeId, voters: &[NodeId], now: Instant) -> bool {
        let load_of = |node: NodeId| self.alive(node, now)?.load.blob_writes;
        load_of(node).is_some_and(|load| is_slow(load, voters.iter().map(|voter| load_of(*voter))))
    }

    /// Whether an upload should not wait long for `node`, because it is down or a [slow voter](Self::is_slow_voter).
    pub fn is_suspect(&self, node: NodeId, voters: &[NodeId], now: Instant) -> bool {
        self.alive(node, now).is_none() || self.is_slow_voter(node, voters, now)
    }
}

/// A voter that has written nothing is no evidence of a faster disk.
fn is_slow(load: WriteLoad, voters: impl ExactSizeIterator<Item = Option<WriteLoad>>) -> bool {
    let is_much_faster = |other: &WriteLoad| {
        let own_cost = u128::from(load.busy_ms) * u128::from(other.bytes_per_second);
        let other_cost = u128::from(other.busy_ms) * u128::from(load.bytes_per_second);
        own_cost > other_cost * SLOWDOWN_MAX
    };
    let majority = voters.len() / 2 + 1;
    load.busy_ms >= BUSY_MS_MIN && voters.flatten().filter(is_much_faster).count() >= majority
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the busy time and the bytes of each voter.
    fn is_first_slow(voters: &[(u16, u64)]) -> bool {
        let load = |&(busy_ms, bytes_per_second): &(u16, u64)| WriteLoad { busy_ms, bytes_per_second };
        is_slow(load(&voters[0]), voters.iter().map(|voter| Some(load(voter))))
    }

    #[test]
    fn only_a_busy_disk_that_a_majority_outpaces_by_far_is_slow() {
        assert!(is_first_slow(&[(1000, 50), (200, 50), (100, 50)]));
        assert!(is_first_slow(&[(1000, 50), (1000, 500), (1000, 500)]), "the others take copies at their own pace");
        assert!(is_first_slow(&[(1000, 0), (0, 1), (0, 1)]), "it hangs");

        assert!(!is_first_slow(&[(1000, 50), (900, 50), (250, 50)]), "all are busy");
        assert!(!is_first_slow(&[(1000, 0), (1000, 0), (1000, 0)]), "all stall");
        assert!(!is_first_slow(&[(1000, 50), (1000, 50), (1, 50)]), "only a minority is faster");
        assert!(!is_first_slow(&[(1000, 500), (100, 50), (0, 0)]), "it also writes for other shards");
        assert!(!is_first_slow(&[(499, 50), (1, 50), (1, 50)]), "it keeps up");
    }
}
