//! The blobs that this node's indexes reference and that are not known to be on its disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::erasure::Seat;
use holdfast_wire::heartbeat::UnreadableBlobs;
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::fetch::BlobQuery;
use super::report::{CustodyReport, UnreadableReport};
use crate::index::Effects;

/// A follower may still be receiving a blob when the entry that references it is applied, so it waits this long before
/// fetching.
const SETTLE: Duration = Duration::from_millis(300);
/// The delay between two searches for a blob that no node had.
const LOST_RETRY_DELAY: Duration = Duration::from_secs(3);
/// The maximum number of blobs per group in a batch.
const BATCH: usize = 500;
/// While another coded shard is being refilled, a shard's old blobs get one turn in this many.
const WAITING_STRIDE: usize = 16;
/// The maximum number of failing blobs in a report.
const REPORTED: usize = 10;

/// The queue of blobs to fetch.
#[derive(Default)]
pub struct Repair {
    state: Mutex<RepairState>,
    pub work: Notify,
    pub fetched: AtomicU64,
    /// Held during a throttled fetch.
    pub throttled: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct RepairState {
    wanted: BTreeMap<GroupId, BTreeMap<BlobId, WantedBlob>>,
    /// The last blob of each group that was tried. The next batch continues from there, so that unavailable blobs do
    /// not block the rest.
    cursors: BTreeMap<GroupId, BlobId>,
    /// The groups that have to be compared with the disk, and how often that was requested since the last comparison.
    rescan: BTreeMap<GroupId, u64>,
    /// This node's seat in each shard in which it has one.
    seats: BTreeMap<GroupId, Seat>,
}

/// A blob that is missing or corrupt.
#[derive(Clone)]
struct WantedBlob {
    /// The index of the entry from which on it is missing; 0 if that is unknown.
    at: u64,
    /// The index of the last entry that decoded it, or 0. An attempt that began before that settles nothing.
    decoded: u64,
    /// It is not fetched before this.
    until: Instant,
    /// The file exists but fails verification.
    corrupt: bool,
    /// The outcome of the last attempt.
    last: RepairOutcome,
    /// The result of the last [survey](super::survey).
    dispensable: BTreeSet<NodeId>,
    /// What its size adds to [`LOST_RETRY_DELAY`].
    read_time: Duration,
}

impl WantedBlob {
    fn old() -> Self {
        let (last, dispensable) = (RepairOutcome::Expected, BTreeSet::new());
        Self { at: 0, decoded: 0, until: Instant::now(), corrupt: false, last, dispensable, read_time: Duration::ZERO }
    }

    fn is_urgent(&self) -> bool {
        (self.at > 0 || self.corrupt) && self.last < RepairOutcome::Failed
    }
}

/// One item of a batch.
#[derive(Clone, Copy)]
pub struct RepairItem {
    pub group: GroupId,
    pub blob: BlobId,
    pub corrupt: bool,
    /// It is not fetched before this.
    pub until: Instant,
    decoded: u64,
}

/// The outcome of an attempt to get a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RepairOutcome {
    /// This node has its intact share, or nothing references the blob any more.
    Settled,
    /// It was not fetched, because its upload may still arrive, its file is being written, or a seat is still to come.
    Expected,
    /// It could not be fetched.
    Failed,
    /// The responding nodes have neither an intact copy nor enough fragments, but a node that is down may have.
    Unreachable,
    /// Every node of the cluster has responded, and there is neither an intact copy nor enough fragments.
    Lost,
}

impl Repair {
    /// The number of blobs that a group lacks. A pending comparison with the disk counts as one.
    pub fn missing(&self, group: GroupId) -> u64 {
        let state = self.state.lock();
        let wanted = state.wanted.get(&group).map_or(0, BTreeMap::len) as u64;
        wanted + u64::from(state.rescan.contains_key(&group))
    }

    /// Reports which blobs this node has of a group that has applied its log up to `applied`.
    pub fn report(&self, group: GroupId, applied: u64) -> CustodyReport {
        let state = self.state.lock();
        let uncompared = state.rescan.contains_key(&group);
        let most = if uncompared { 0 } else { applied };
        let (whole_to, missing) = (most, uncompared.into());
        let mut report = CustodyReport { whole_to, obtainable_to: most, missing, ..CustodyReport::default() };
        let mut blobs = UnreadableBlobs { group, lost: 0, unreachable: 0, obtainable_to: most, reachable_to: most };
        let mut dispensable: Option<BTreeSet<NodeId>> = None;
        for (blob, named) in state.wanted.get(&group).into_iter().flatten() {
            let before = named.at.saturating_sub(1);
            report.missing += 1;
            report.whole_to = report.whole_to.min(before);
            if named.last == RepairOutcome::Lost {
                blobs.lost += 1;
            } else {
                blobs.unreachable += u64::from(named.last == RepairOutcome::Unreachable);
                blobs.obtainable_to = blobs.obtainable_to.min(before);
            }
            if named.last >= RepairOutcome::Unreachable {
                let nodes = dispensable.get_or_insert_with(|| named.dispensable.clone());
                nodes.retain(|node| named.dispensable.contains(node));
            } else {
                blobs.reachable_to = blobs.reachable_to.min(before);
            }
            if named.last >= RepairOutcome::Failed && report.failing.len() < REPORTED {
                report.failing.push(*blob);
            }
        }
        report.obtainable_to = blobs.obtainable_to;
        report.unreadable.0 = dispensable.map(|dispensable| UnreadableReport { blobs, dispensable });
        report
    }

    /// Whether repair is going to look at a blob: it is queued, or its group has yet to be compared with the disk.
    pub fn is_pending(&self, group: GroupId, blob: BlobId) -> bool {
        let state = self.state.lock();
        state.rescan.contains_key(&group) || state.wanted.get(&group).is_some_and(|wanted| wanted.contains_key(&blob))
    }

    /// Up to `limit` of a group's blobs whose last attempt had this outcome.
    pub fn with_outcome(&self, group: GroupId, outcome: RepairOutcome, limit: usize) -> BTreeSet<BlobId> {
        let state = self.state.lock();
        let found = state.wanted.get(&group).into_iter().flatten().filter(|(_, named)| named.last == outcome);
        found.map(|(blob, _)| *blob).take(limit).collect()
    }

    /// The nodes that the last survey of a blob has found dispensable.
    pub fn dispensable(&self, BlobQuery { group, blob }: BlobQuery) -> BTreeSet<NodeId> {
        let state = self.state.lock();
        let named = state.wanted.get(&group).and_then(|wanted| wanted.get(&blob));
        named.map(|named| named.dispensable.clone()).unwrap_or_default()
    }

    pub fn surveyed(&self, BlobQuery { group, blob }: BlobQuery, dispensable: BTreeSet<NodeId>, read_time: Duration) {
        if let Some(named) = self.state.lock().wanted.get_mut(&group).and_then(|wanted| wanted.get_mut(&blob)) {
            (named.dispensable, named.read_time) = (dispensable, read_time);
        }
    }

    /// The number of queued blobs in all groups.
    pub fn queued(&self) -> usize {
        self.state.lock().wanted.values().map(BTreeMap::len).sum()
    }

    /// The number of blobs fetched since the node started.
    pub fn fetched(&self) -> u64 {
        self.fetched.load(Ordering::Relaxed)
    }

    /// Updates the queue while the entry at `index` is being applied.
    pub fn applied(&self, group: GroupId, index: u64, effects: Effects) {
        if effects.everything {
            return self.rescan(group);
        }
        let mut state = self.state.lock();
        if let Some(wanted) = state.wanted.get_mut(&group) {
            for blob in &effects.released {
                wanted.remove(blob);
            }
        }
        if !effects.uncoded.is_empty() {
            // A comparison that is under way may yet find that the fragment was missing before.
            let at = if state.rescan.contains_key(&group) { 0 } else { index };
            let wanted = state.wanted.entry(group).or_default();
            for blob in effects.uncoded {
                wanted.entry(blob).or_insert(WantedBlob { at, ..WantedBlob::old() }).decoded = index;
            }
            self.work.notify_one();
        }
        if !effects.referenced.is_empty() {
            let named = WantedBlob { at: index, until: Instant::now() + SETTLE, ..WantedBlob::old() };
            let named = effects.referenced.into_iter().map(|blob| (blob, named.clone()));
            state.wanted.entry(group).or_default().extend(named);
            drop(state);
            self.work.notify_one();
        }
    }

    /// Schedules a comparison of the whole group with the disk, which is needed after a start or a snapshot.
    pub fn rescan(&self, group: GroupId) {
        *self.state.lock().rescan.entry(group).or_default() += 1;
        self.work.notify_one();
    }

    /// Records this node's seat in a group. Returns whether it has changed.
    pub fn seated(&self, group: GroupId, seat: Option<Seat>) -> bool {
        let seats = &mut self.state.lock().seats;
        let before = match seat {
            Some(seat) => seats.insert(group, seat),
            None => seats.remove(&group),
        };
        before != seat
    }

    /// Queues a blob that was found missing.
    pub fn want(&self, group: GroupId, blob: BlobId) {
        self.state.lock().wanted.entry(group).or_default().entry(blob).or_insert_with(WantedBlob::old);
        self.work.notify_one();
    }

    /// Queues a blob that failed verification.
    pub fn corrupted(&self, group: GroupId, blob: BlobId) {
        self.state.lock().wanted.entry(group).or_default().entry(blob).or_insert_with(WantedBlob::old).corrupt = true;
    }

    /// Records an attempt.
    pub fn tried(&self, RepairItem { group, blob, decoded, .. }: RepairItem, outcome: RepairOutcome) {
        let mut state = self.state.lock();
        state.cursors.insert(group, blob);
        let Some(wanted) = state.wanted.get_mut(&group) else { return };
        match (outcome, wanted.get_mut(&blob).filter(|named| named.decoded == decoded)) {
            (RepairOutcome::Settled, Some(_)) => drop(wanted.remove(&blob)),
            (RepairOutcome::Failed, Some(named)) => named.last = outcome,
            (RepairOutcome::Unreachable | RepairOutcome::Lost, Some(named)) => {
                if named.last != outcome && outcome == RepairOutcome::Lost {
                    tracing::error!(%group, %blob, "no node of the cluster has an intact copy of a blob");
                } else if named.last != outcome {
                    tracing::warn!(%group, %blob, "a blob cannot be rebuilt without the nodes that are down");
                }
                (named.last, named.until) = (outcome, Instant::now() + LOST_RETRY_DELAY + named.read_time);
            }
            (RepairOutcome::Expected, _) | (_, None) => {}
        }
    }

    /// The next blobs to try. Groups take turns, so that the backlog of one does not hold up another.
    ///
    /// A coded shard has no spare fragment until it is whole. So its new and damaged blobs come first, and the first
    /// shard that can be refilled gets most of the turns for the others.
    pub fn batch(&self) -> VecDeque<RepairItem> {
        let state = self.state.lock();
        let (mut batch, mut stride) = (Vec::new(), 1);
        for (&group, wanted) in &state.wanted {
            let cursor = state.cursors.get(&group).copied().unwrap_or_default();
            let rotated = || wanted.range((Bound::Excluded(cursor), Bound::Unbounded)).chain(wanted.range(..=cursor));
            let want = |(&blob, named): (&BlobId, &WantedBlob)| RepairItem {
                group,
                blob,
                corrupt: named.corrupt,
                until: named.until,
                decoded: named.decoded,
            };
            if !state.seats.contains_key(&group) {
                batch.extend(rotated().take(BATCH).map(want).enumerate());
                continue;
            }
            let urgent: Vec<_> = rotated().filter(|(_, named)| named.is_urgent()).take(BATCH / 2).collect();
            let rest: Vec<_> = rotated().filter(|(_, named)| !named.is_urgent()).take(BATCH / stride).collect();
            let (first, advances) = (urgent.len(), rest.iter().any(|(_, named)| named.last < RepairOutcome::Failed));
            batch.extend(urgent.into_iter().map(want).enumerate());
            batch.extend(rest.into_iter().enumerate().map(|(turn, found)| (first + turn * stride, want(found))));
            if advances {
                stride = WAITING_STRIDE;
            }
        }
        batch.sort_by_key(|(turn, _)| *turn);
        batch.into_iter().map(|(_, want)| want).collect()
    }

    pub fn next_rescan(&self) -> Option<(GroupId, u64)> {
        self.state.lock().rescan.first_key_value().map(|(group, asked)| (*group, *asked))
    }

    /// Completes a comparison, unless another one was requested since `asked` was read: a snapshot that arrived in
    /// between references blobs that were not checked.
    pub fn rescanned(&self, group: GroupId, asked: u64) {
        let mut state = self.state.lock();
        if state.rescan.get(&group) == Some(&asked) {
            state.rescan.remove(&group);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(1);

    fn named(blob: u128) -> Effects {
        Effects { referenced: vec![BlobId(blob)], ..Effects::default() }
    }

    fn try_first(repair: &Repair, outcome: RepairOutcome) {
        repair.tried(repair.batch()[0], outcome);
    }

    #[tokio::test]
    async fn a_group_is_whole_up_to_the_first_entry_whose_blob_is_missing() {
        let repair = Repair::default();
        assert_eq!(repair.report(GROUP, 9).whole_to, 9);
        repair.applied(GROUP, 10, named(1));
        repair.applied(GROUP, 12, named(2));
        assert_eq!(repair.report(GROUP, 12).whole_to, 9);
        try_first(&repair, RepairOutcome::Settled);
        assert_eq!((repair.missing(GROUP), repair.report(GROUP, 12).whole_to), (1, 11));
        repair.want(GROUP, BlobId(3));
        assert_eq!(repair.report(GROUP, 12).whole_to, 0, "an old one is missing");
    }

    #[tokio::test]
    async fn a_lost_blob_is_excused_for_a_barrier_and_never_counts_as_present() {
        let repair = Repair::default();
        repair.applied(GROUP, 10, named(1));
        repair.surveyed(BlobQuery { group: GROUP, blob: BlobId(1) }, [NodeId(4)].into(), Duration::ZERO);
        for (outcome, obtainable_to, reachable_to) in
            [(RepairOutcome::Lost, 12, 12), (RepairOutcome::Unreachable, 9, 12), (RepairOutcome::Failed, 9, 9)]
        {
            try_first(&repair, outcome);
            let report = repair.report(GROUP, 12);
            assert_eq!((report.whole_to, report.missing, &report.failing[..]), (9, 1, &[BlobId(1)][..]));
            assert_eq!((report.obtainable_to, report.reachable_to()), (obtainable_to, reachable_to), "{outcome:?}");
            assert_eq!([3, 4].map(|node| report.whole_without(NodeId(node))), [9, reachable_to], "{outcome:?}");
        }
    }

    #[tokio::test]
    async fn a_large_lost_blob_is_searched_for_less_often() {
        let (repair, read_time, began) = (Repair::default(), Duration::from_secs(200), Instant::now());
        repair.want(GROUP, BlobId(1));
        repair.surveyed(BlobQuery { group: GROUP, blob: BlobId(1) }, BTreeSet::new(), read_time);
        try_first(&repair, RepairOutcome::Lost);
        assert!(repair.batch()[0].until > began + read_time);
    }

    #[tokio::test]
    async fn neither_a_failing_blob_nor_a_backlog_holds_up_the_rest() {
        let repair = Repair::default();
        (1..=2 * BATCH as u128).for_each(|blob| repair.want(GROUP, BlobId(blob)));
        repair.want(GroupId(2), BlobId(7));
        try_first(&repair, RepairOutcome::Failed);
        let first: Vec<_> = repair.batch().iter().take(2).map(|want| (want.group.0, want.blob.0)).collect();
        assert_eq!(first, [(1, 2), (2, 7)]);
    }

    #[tokio::test]
    async fn a_decoded_blob_is_missing_from_its_entry_whatever_an_earlier_attempt_has_found() {
        let (repair, decoded) = (Repair::default(), || Effects { uncoded: vec![BlobId(1)], ..Effects::default() });
        repair.applied(GROUP, 10, decoded());
        let earlier = repair.batch()[0];
        repair.applied(GROUP, 12, decoded());
        repair.tried(earlier, RepairOutcome::Settled);
        assert_eq!(repair.report(GROUP, 12).whole_to, 9);
        try_first(&repair, RepairOutcome::Settled);
        assert_eq!(repair.report(GROUP, 12).whole_to, 12);
    }

    #[tokio::test]
    async fn coded_shards_are_refilled_one_by_one_with_urgent_blobs_first_and_none_starves() {
        let (repair, second) = (Repair::default(), GroupId(2));
        for group in [GROUP, second] {
            repair.seated(group, Some(Seat(0)));
            (1..=100).for_each(|blob| repair.want(group, BlobId(blob)));
        }
        repair.corrupted(second, BlobId(77));
        let of_second = || -> Vec<u128> {
            repair.batch().iter().take(30).filter(|want| want.group == second).map(|want| want.blob.0).collect()
        };
        assert_eq!(of_second(), [77, 1, 2]);
        let of_first = repair.batch().into_iter().filter(|want| want.group == GROUP);
        of_first.for_each(|want| repair.tried(want, RepairOutcome::Failed));
        assert_eq!(of_second().len(), 15, "a shard that is stuck loses its precedence");
    }

    #[test]
    fn a_snapshot_during_a_comparison_is_compared_too() {
        let repair = Repair::default();
        repair.rescan(GROUP);
        let (_, asked) = repair.next_rescan().unwrap();
        repair.applied(GROUP, 5, Effects::everything());
        repair.rescanned(GROUP, asked);
        assert_eq!((repair.missing(GROUP), repair.report(GROUP, 5).whole_to), (1, 0));
        let (_, asked) = repair.next_rescan().unwrap();
        repair.rescanned(GROUP, asked);
        assert_eq!(repair.report(GROUP, 5).whole_to, 5);
    }
}
