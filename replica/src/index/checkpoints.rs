//! State hashes at fixed log indexes. Under steady writes, no two replicas report the same applied index, but all of
//! them pass these checkpoints.

use holdfast_wire::heartbeat::AppliedHash;

use super::Index;

/// Two replicas share a checkpoint whenever they are less than one of these intervals apart and have both passed a
/// multiple of it.
const INTERVALS: [u64; 2] = [32, 2048];

/// Log index and hash at the last two multiples of each interval that were applied since the start.
#[derive(Default)]
pub(super) struct Checkpoints([[Option<(u64, u64)>; 2]; INTERVALS.len()]);

impl Checkpoints {
    pub fn applied(&mut self, index: u64, hash: u64) {
        for (interval, last) in INTERVALS.into_iter().zip(&mut self.0) {
            if index.is_multiple_of(interval) {
                *last = [last[1], Some((index, hash))];
            }
        }
    }
}

impl Index {
    /// The current state hash and those of recent checkpoints, for comparison with other replicas.
    pub fn hashes(&self) -> Vec<AppliedHash> {
        let applied = self.applied();
        let now = applied.position.map(|position| (position.index, applied.hash));
        let checkpoints = self.0.checkpoints.lock().0;
        let all = checkpoints.into_iter().flatten().chain([now]).flatten();
        all.map(|(index, hash)| AppliedHash { group: self.group(), index, hash }).collect()
    }
}
