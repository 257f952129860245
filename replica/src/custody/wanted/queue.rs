//! One group's queue: the blobs in memory, the account of the parked ones, and the comparison.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use holdfast_wire::id::{BlobId, GroupId};
use tokio::time::Instant;

use super::parked::Parked;
use super::shortfall::{Lack, Shortfall};
use super::{RepairItem, RepairOutcome};
use crate::index::{ComparisonCursor, Effects};
use crate::protocol::CustodyReport;

/// A follower may still be receiving a blob when the entry that references it is applied, so it waits this long before
/// fetching.
const SETTLE: Duration = Duration::from_millis(300);
/// The delay between two searches for a blob that no node had.
const LOST_RETRY_DELAY: Duration = Duration::from_secs(3);
/// The maximum number of failing blobs in a report.
const REPORTED: usize = 10;

#[derive(Default)]
pub struct GroupQueue {
    pub(super) window: usize,
    pub(super) wanted: BTreeMap<BlobId, WantedBlob>,
    pub(super) parked: Parked,
    /// The rows of the backlog that are not parked, and whether each says that its blob is corrupt.
    pub(super) stored: BTreeMap<BlobId, bool>,
    /// The applied index at the last save.
    pub(super) saved_at: u64,
    /// The cursor of the comparison that is under way, and the serial number that it began with.
    pub(super) comparison: Option<(ComparisonCursor, u64)>,
    /// The number of referenced blobs, as far as it is known.
    pub(in crate::custody) total: u64,
    /// The stored queue has not been read yet.
    pub(super) is_loading: bool,
    /// The blobs whose names the spot check has missed, and the end of the log at that time.
    pub(in crate::custody) vanished: Option<(Vec<BlobId>, u64)>,
    /// The blobs whose files a read or the sample has missed, and that have yet to be looked up again.
    pub(in crate::custody) suspects: BTreeSet<BlobId>,
    /// Set until the comparison ends that vanished files have called for.
    pub(super) doubt: Option<Doubt>,
    pub(super) is_seated: bool,
    /// The next batch continues after this blob, so that unavailable blobs do not block the rest.
    pub(super) last_tried: Option<(Instant, BlobId)>,
    serial: u64,
}

/// Which comparison ends the doubt about a group's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    Current,
    /// The current one was under way already. It is not restarted, or a disk that keeps losing files would never let it
    /// reach the last blobs.
    Next,
}

/// A blob that is missing or corrupt.
pub(super) struct WantedBlob {
    pub lack: Lack,
    /// Renewed whenever another file may be called for. An attempt that began before that settles nothing.
    pub serial: u64,
    /// It is not fetched before this.
    pub until: Instant,
    /// What its size adds to [`LOST_RETRY_DELAY`].
    pub read_time: Duration,
    /// It came straight from a log entry, and so takes no room in the window.
    pub is_new: bool,
    /// An attempt has not settled it since it came into memory.
    pub is_stuck: bool,
}

impl WantedBlob {
    fn new(lack: Lack, serial: u64) -> Self {
        Self { is_new: lack.at > 0, lack, serial, until: Instant::now(), read_time: Duration::ZERO, is_stuck: false }
    }
}

impl GroupQueue {
    pub(super) fn new(window: usize) -> Self {
        Self { window, ..Self::default() }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { serial: self.serial, ..Self::new(self.window) };
    }

    pub(super) fn open(&mut self) {
        self.clear();
        self.is_loading = true;
    }

    pub fn is_loading(&self) -> bool {
        self.is_loading
    }

    pub fn has_parked(&self) -> bool {
        self.parked.count() > 0
    }

    /// Whether a row in the backlog would mean that a blob is parked. Settled blobs and unreduced copies have rows too.
    pub fn may_be_parked(&self, blob: BlobId) -> bool {
        self.has_parked() && !self.stored.contains_key(&blob)
    }

    /// Whether a blob is in memory, or a comparison has yet to reach it.
    pub fn covers(&self, blob: BlobId) -> bool {
        self.wanted.contains_key(&blob)
            || self.doubt == Some(Doubt::Next)
            || self.comparison.is_some_and(|(cursor, _)| !cursor.has_passed(blob))
    }

    /// The number of blobs that have yet to be checked. It is not exact, but at least 1 while there may be any.
    pub(super) fn unchecked(&self) -> u64 {
        match self.comparison {
            Some((cursor, _)) => self.total.saturating_sub(cursor.compared).max(1),
            None => u64::from(self.is_loading || self.vanished.is_some() || !self.suspects.is_empty()),
        }
    }

    pub(super) fn missing(&self) -> u64 {
        self.wanted.len() as u64 + self.parked.count() + self.unchecked()
    }

    pub(super) fn report(&self, group: GroupId, applied: u64) -> CustodyReport {
        let mut shortfall = self.parked.shortfall();
        shortfall.merge(&Shortfall::unknown(self.unchecked()));
        self.wanted.values().for_each(|wanted| shortfall.add(&wanted.lack));
        let failing = self.wanted.iter().filter(|(_, wanted)| wanted.lack.last >= RepairOutcome::Failed);
        let failing = failing.map(|(blob, _)| *blob).take(REPORTED).collect();
        CustodyReport { failing, ..shortfall.report(group, applied) }
    }

    pub(super) fn applied(&mut self, index: u64, effects: &Effects) {
        for blob in &effects.released {
            self.wanted.remove(blob);
        }
        // A comparison that is under way may yet find that the fragment was missing before.
        let at = if self.unchecked() > 0 { 0 } else { index };
        for blob in &effects.uncoded {
            self.renew(*blob, Lack::since(at));
        }
        for blob in &effects.referenced {
            let wanted = WantedBlob::new(Lack::since(index), self.next_serial());
            self.wanted.insert(*blob, WantedBlob { until: Instant::now() + SETTLE, ..wanted });
        }
    }

    pub(super) fn want(&mut self, blob: BlobId) -> &mut WantedBlob {
        let serial = self.next_serial();
        self.wanted.entry(blob).or_insert_with(|| WantedBlob::new(Lack::UNKNOWN, serial))
    }

    /// Queues a blob with `lack` unless it is queued, and voids the attempt that may be under way.
    pub(super) fn renew(&mut self, blob: BlobId, lack: Lack) -> &mut WantedBlob {
        let serial = self.next_serial();
        let wanted = self.wanted.entry(blob).or_insert_with(|| WantedBlob::new(lack, serial));
        wanted.serial = serial;
        wanted
    }

    pub(super) fn tried(&mut self, RepairItem { group, blob, serial, until, .. }: RepairItem, outcome: RepairOutcome) {
        let now = Instant::now();
        self.last_tried = Some((now, blob));
        let Some(wanted) = self.wanted.get_mut(&blob).filter(|wanted| wanted.serial == serial) else { return };
        wanted.is_stuck |= until <= now;
        match outcome {
            RepairOutcome::Settled => drop(self.wanted.remove(&blob)),
            RepairOutcome::Expected => {}
            RepairOutcome::Failed => wanted.lack.last = outcome,
            RepairOutcome::Unreachable | RepairOutcome::Lost => {
                if wanted.lack.last != outcome && outcome == RepairOutcome::Lost {
                    tracing::error!(%group, %blob, "no node of the cluster has an intact copy of a blob");
                } else if wanted.lack.last != outcome {
                    tracing::warn!(%group, %blob, "a blob cannot be rebuilt without the nodes that are down");
                }
                (wanted.lack.last, wanted.until) = (outcome, now + LOST_RETRY_DELAY + wanted.read_time);
            }
        }
    }

    /// Has every blob compared with the disk after this moment.
    pub fn doubt(&mut self) {
        if self.comparison.is_some_and(|(cursor, _)| cursor.compared > 0) {
            self.doubt = Some(Doubt::Next);
        } else {
            self.restart_comparison();
            self.doubt = Some(Doubt::Current);
        }
    }

    pub fn is_doubted(&self) -> bool {
        self.doubt.is_some()
    }

    /// Notes that the file of a blob that is not queued was missed.
    pub fn suspect(&mut self, blob: BlobId) {
        if self.suspects.len() < self.window {
            self.suspects.insert(blob);
        } else {
            self.doubt();
        }
    }

    pub fn restart_comparison(&mut self) {
        self.comparison = Some((ComparisonCursor::default(), self.next_serial()));
    }

    pub(super) fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
}
