//! Holds of running backups on this node. While any lasts, no blob is collected and no shard is split.

use std::collections::BTreeMap;

use holdfast_wire::planted::PlantedBug;
use parking_lot::Mutex;
use tokio::time::Instant;

/// When the hold of each backup expires. Backups that give no id share the key `None`.
#[derive(Debug, Default)]
pub struct BackupHolds(Mutex<BTreeMap<Option<u64>, Instant>>);

impl BackupHolds {
    /// Extends the hold of backups without an id. It cannot be shortened, because several of them may share it.
    pub fn extend(&self, until: Instant) {
        let mut holds = self.0.lock();
        let shared = holds.entry(None).or_insert(until);
        *shared = until.max(*shared);
    }

    /// Sets when the hold of one backup expires; the present moment releases it.
    pub fn set(&self, backup: u64, until: Instant) {
        let (mut holds, now) = (self.0.lock(), Instant::now());
        if until <= now && PlantedBug::HoldUnreleased.is_planted() {
            return;
        }
        holds.insert(Some(backup), until);
        holds.retain(|_, until| now < *until);
    }

    /// Whether a backup may still need unreferenced blobs.
    pub fn is_active(&self) -> bool {
        let now = Instant::now();
        self.0.lock().values().any(|until| now < *until)
    }
}
