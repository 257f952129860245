//! Splits a shard. Its rows are copied into two halves while it keeps serving, and one log entry then activates both
//! halves atomically.
//!
//! The halves are a function of the shard's state at that entry, so all members reach the same result. Each member
//! prepares independently: it copies a point-in-time view and then repeatedly copies what has changed, until little is
//! left. A member that has not prepared, for example because it was down, does all the work when it applies the entry.

mod claim;
mod half;
mod locator;
mod owner;
mod part;
mod split_point;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_wire::erasure::ShardCoding;
use holdfast_wire::id::{BlobId, BucketId, Epoch, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::split::{Prepared, Split};
use holdfast_wire::usage::QuotaShare;

use super::apply::{EntryChanges, split_obstacle};
use super::engine::{Durability, Engine, KeySpace, Mutation};
use super::key::{self, Suffix, Table};
use super::leftover::Leftovers;
use super::pending::LocalRecord;
use super::record::{self, ApplyProgress, Lineage, QuotaAllowance, RetainedUsage, ShardRecord, Usage};
use super::resident::Resident;
use super::rows::{GroupRows, read};
use super::tally::Tally;
use super::totals::BlobCount;
use super::{Index, IndexError, IndexReader, IndexState, IndexWriter};

pub use claim::{is_in_force, release_claim, stored_groups};
use half::Half;
pub use locator::{RowLocator, RowWeight};
use owner::Placements;
pub(super) use part::PartBuilder;
pub use split_point::middle;

/// The number of rows per step, which takes about half a millisecond of CPU time. Tests use fewer, so that their small
/// shards can change between steps.
const ROWS: usize = if cfg!(test) { 3 } else { 48 };
/// A step also ends when its values reach this many bytes.
const BYTES: usize = 256 << 10;
/// The number of changed rows that triggers a catch-up. Their keys are held in memory until then.
const FEW: usize = if cfg!(test) { 4 } else { 4096 };
/// The number of rows copied from one view. While a view is open, the engine keeps all writes in memory, including the
/// copies.
const PER_VIEW: u64 = if cfg!(test) { 16 } else { 1024 };

/// The state of a split that is being prepared.
pub(super) struct SplitBuilder {
    split: Split,
    halves: [Half; 2],
    placements: Placements,
    /// The view that the halves currently reflect.
    seen: IndexReader,
    /// The first row that has not been copied yet.
    next: Option<Suffix>,
    /// A newer view, and the rows that may differ in it.
    newer: Option<(IndexReader, BTreeSet<Suffix>)>,
    rows: u64,
    /// The number of rows that had been copied when the last view was taken.
    renewed_at: u64,
    /// Whether more rows had changed by then than were copied from the previous view.
    outrun: bool,
    /// The number of changed rows when the last view was taken.
    behind: usize,
    /// Blobs that the child references and that may not be stored under its own group yet.
    blobs: Vec<BlobId>,
    /// A step has failed partway, so the contents of the halves are unknown.
    torn: bool,
}

/// The old and the new value of a row.
struct RowChange {
    suffix: Suffix,
    old: Option<Bytes>,
    new: Option<Bytes>,
}

impl SplitBuilder {
    fn begin(index: &Index, split: Split) -> Result<Self, IndexError> {
        let inner = &*index.0;
        let (lower, upper) = index
            .range()
            .and_then(|range| range.cut(split.at))
            .ok_or(IndexError::Corrupt { table: Table::Split as u8 })?;
        let generation = inner.generations.fetch_add(1, Ordering::Relaxed) + 1;
        let known = index.is_claimed(split.child)? && !PlantedBug::BornTwice.is_planted();
        *inner.unclaimed_child.lock() = (!known).then_some(split.child);
        let mut highest = 0;
        if !known {
            // An earlier run of the process may have left a partial copy.
            let left;
            (left, highest) = Leftovers::find(&*inner.engine, split.child, 0)?;
            inner.leftovers.take_over(left);
        }
        let parent = Half::new(key::generation(inner.group, generation), lower, true, false);
        let child = Half::new(key::generation(split.child, highest + 1), upper, false, known);
        Ok(Self {
            split,
            halves: [parent, child],
            placements: Placements::default(),
            seen: index.reader(),
            next: Some(Suffix::new()),
            newer: None,
            rows: 0,
            renewed_at: 0,
            outrun: false,
            behind: usize::MAX,
            blobs: Vec::new(),
            torn: false,
        })
    }

    /// Switches to a newer view, in which the `touched` rows may differ.
    fn renew(&mut self, newer: IndexReader, mut touched: BTreeSet<Suffix>) {
        self.outrun = touched.len() as u64 > self.rows - self.renewed_at;
        (self.behind, self.renewed_at) = (touched.len(), self.rows);
        if let Some(next) = &self.next {
            // Rows not yet copied are read from the new view later. But a blob needs its row once it is referenced.
            let later = touched.split_off(next);
            touched.extend(later.into_iter().filter(|suffix| Table::of(suffix) == Some(Table::Blobs)));
        }
        match touched.is_empty() {
            true => self.seen = newer,
            false => self.newer = Some((newer, touched)),
        }
    }

    /// Whether there is nothing to do before the next view.
    fn is_done(&self) -> bool {
        self.next.is_none() && self.newer.is_none()
    }

    /// Whether a new view is due, given the number of rows that have changed since the last one.
    fn wants_view(&self, touched: usize) -> bool {
        self.newer.is_none() && (self.next.is_none() || touched >= FEW || self.rows - self.renewed_at >= PER_VIEW)
    }

    fn is_urgent(&self) -> bool {
        match self.next {
            // Copying must keep up with changes, or it would never reach the end of a growing table.
            Some(_) => self.outrun,
            None => self.newer.is_some(),
        }
    }

    /// Performs one step. After an error, the halves must be discarded.
    fn step(&mut self, engine: &dyn Engine) -> Result<(), IndexError> {
        self.torn = true;
        match self.newer.take() {
            Some((newer, touched)) => self.catch_up(engine, newer, touched)?,
            None => self.copy(engine)?,
        }
        if self.newer.is_none() {
            self.halves.iter_mut().for_each(|half| half.arrived.clear());
        }
        self.torn = false;
        Ok(())
    }

    /// Copies the next batch of rows.
    fn copy(&mut self, engine: &dyn Engine) -> Result<(), IndexError> {
        let seen = self.seen.clone();
        if let Some(from) = self.next.take() {
            let mut turns = Vec::with_capacity(ROWS);
            let mut bytes = 0;
            for row in seen.rows().range(KeySpace::Records, &from, &[]) {
                let (suffix, value) = row?;
                bytes += value.len();
                turns.push(RowChange { suffix: suffix.to_vec(), old: None, new: Some(value) });
                if turns.len() == ROWS || bytes >= BYTES {
                    self.next = Some([&suffix[..], &[0]].concat());
                    break;
                }
            }
            self.rows += turns.len() as u64;
            self.turn(engine, &seen, &seen, turns)?;
        }
        Ok(())
    }

    /// Processes one batch of changed rows.
    fn catch_up(
        &mut self,
        engine: &dyn Engine,
        newer: IndexReader,
        mut touched: BTreeSet<Suffix>,
    ) -> Result<(), IndexError> {
        let seen = self.seen.clone();
        let mut turns = Vec::with_capacity(ROWS);
        while turns.len() < ROWS
            && let Some(suffix) = touched.pop_first()
        {
            let (old, new) = (seen.rows().get(&suffix)?, newer.rows().get(&suffix)?);
            turns.push(RowChange { suffix, old, new });
        }
        self.turn(engine, &seen, &newer, turns)?;
        match touched.is_empty() {
            true => self.seen = newer,
            false => self.newer = Some((newer, touched)),
        }
        Ok(())
    }

    /// Updates the halves from the old values of some rows to their new values.
    fn turn(
        &mut self,
        engine: &dyn Engine,
        before: &IndexReader,
        after: &IndexReader,
        turns: Vec<RowChange>,
    ) -> Result<(), IndexError> {
        let mut halves = self.halves.each_mut().map(|half| (half, half::HalfChanges::default()));
        for RowChange { suffix, old, new } in turns {
            if old == new {
                continue;
            }
            if Table::of(&suffix) == Some(Table::Blobs) {
                let blob = BlobId(key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 })?);
                halves.iter_mut().for_each(|(_, changes)| changes.look_at(blob));
                continue;
            }
            if let Some(old) = old {
                let home = self.placements.home(before.rows(), &suffix, &old)?;
                let tally = Tally::of(before.rows(), &suffix, &old)?;
                for (half, changes) in halves.iter_mut().filter(|(half, _)| half.takes(home)) {
                    half.leave(changes, &suffix, &tally);
                }
            }
            if let Some(new) = new {
                let home = self.placements.home(after.rows(), &suffix, &new)?;
                let tally = Tally::of(after.rows(), &suffix, &new)?;
                for (half, changes) in halves.iter_mut().filter(|(half, _)| half.takes(home)) {
                    half.enter(changes, &suffix, new.clone(), &tally);
                }
            }
        }
        for (half, changes) in halves {
            let named = half.write(engine, after.rows(), changes)?;
            if !half.parent {
                self.blobs.extend(named);
            }
        }
        Ok(())
    }
}

impl Index {
    /// Performs one step of preparing the planned split, if there is one, and returns the progress.
    pub fn prepare(&self) -> Result<Option<Prepared>, IndexError> {
        let inner = &*self.0;
        {
            let mut writer = inner.writer.lock();
            let mut halving = inner.halving.lock();
            let planned = inner.state.read().resident.split;
            if halving.as_ref().map(|halving| (halving.split, halving.torn)) != planned.map(|split| (split, false)) {
                self.give_up(&mut writer, halving.take());
                if let Some(split) = planned {
                    *halving = Some(SplitBuilder::begin(self, split)?);
                    writer.touched = Some(BTreeSet::new());
                }
            } else if let Some(halving) = halving.as_mut()
                && halving.wants_view(writer.touched.as_ref().map_or(0, BTreeSet::len))
            {
                let touched = writer.touched.replace(BTreeSet::new()).unwrap_or_default();
                halving.renew(self.reader(), touched);
            }
        }
        let mut halving = inner.halving.lock();
        let Some(halving) = halving.as_mut() else { return Ok(None) };
        halving.step(&*inner.engine)?;
        let ready = halving.next.is_none() && halving.behind < FEW;
        Ok(Some(Prepared { rows: halving.rows, ready, held: false }))
    }

    /// Whether the next step of [`prepare`](Self::prepare) must run without a pause. Otherwise writes would outpace it,
    /// and clients would wait for the remaining work at the split.
    pub fn is_catching_up(&self) -> bool {
        self.0.halving.lock().as_ref().is_some_and(SplitBuilder::is_urgent)
    }

    /// Whether halves are being built. [`prepare`](Self::prepare) discards them once their split is no longer planned.
    pub fn has_halves(&self) -> bool {
        self.0.halving.lock().is_some()
    }

    /// Plans a split outside the log, also for a child that is older than the last one. No group may be running on the
    /// index.
    pub fn force_plan(&self, split: Split, now_ms: u64) -> Result<(), IndexError> {
        self.edit(now_ms, |draft| {
            draft.plan(Some(split));
            Ok(())
        })
    }

    /// The last split of this shard that this node has applied.
    pub fn last_split(&self) -> Option<Split> {
        let resident = &self.0.state.read().resident;
        resident.lineage.last_split(self.0.group, resident.shard.map(|shard| shard.range))
    }

    /// Root: the ID that the next new shard gets.
    pub fn next_shard(&self) -> GroupId {
        let splits = self.0.state.read().resident.splits.clone();
        splits.next_child(&self.layout().map)
    }

    /// Root: whether the split that was to create `child` has been cancelled. That is final, because no ID is used twice.
    pub fn has_cancelled(&self, child: GroupId) -> bool {
        let resident = &self.0.state.read().resident;
        let is_under_way = resident.splits.under_way().iter().any(|active| active.split.child == child);
        let is_unlisted = resident.root.as_ref().is_some_and(|root| root.layout.map.group(child).is_none());
        child < resident.splits.next && !is_under_way && is_unlisted
    }

    /// Root: the first bucket of which all renames have left a mark.
    pub fn first_tracked_bucket(&self) -> BucketId {
        self.0.state.read().resident.splits.first_tracked()
    }

    /// Root: the shard whose split has to end before that of `group` can begin.
    pub fn split_obstacle(&self, group: GroupId) -> Option<GroupId> {
        split_obstacle(&self.splits_under_way(), group, self.format())
    }

    /// Returns the blobs that the new shard has gained since the last call. It needs them stored under its own group.
    pub fn to_be_shared(&self) -> Vec<BlobId> {
        self.0.halving.lock().as_mut().map(|halving| std::mem::take(&mut halving.blobs)).unwrap_or_default()
    }

    /// Performs one step of the preparation that an entry needs before it is applied. Returns whether more is needed.
    pub fn prepare_for(&self, entry: &super::CommittedEntry<'_>) -> Result<bool, IndexError> {
        let super::CommittedEntry::Command(bytes) = entry else { return Ok(false) };
        if !super::command::Envelope::splits(bytes) {
            return Ok(false);
        }
        Ok(self.prepare()?.is_some_and(|prepared| !prepared.ready))
    }

    /// Takes the index of the child shard, if this shard has just been split.
    pub fn newborn(&self) -> Option<Index> {
        self.0.newborn.lock().take()
    }

    /// Discards the halves of a split that was abandoned.
    pub(super) fn give_up(&self, writer: &mut IndexWriter, halving: Option<SplitBuilder>) {
        writer.touched = None;
        let Some(halving) = halving else { return };
        for half in halving.halves.iter().filter(|half| !half.known) {
            self.0.leftovers.add(half.prefix);
        }
    }

    /// Durably activates both halves. `changes` are those of the entry, and `round` is the last quota round that
    /// assigned shares to the unsplit shard.
    pub(super) fn split_shard_state(
        &self,
        writer: &mut IndexWriter,
        (split, round): (Split, u64),
        changes: EntryChanges,
        progress: ApplyProgress,
    ) -> Result<(), IndexError> {
        let inner = &*self.0;
        let mut halving = match inner.halving.lock().take() {
            Some(halving) if halving.split == split && !halving.torn => halving,
            other => {
                self.give_up(writer, other);
                SplitBuilder::begin(self, split)?
            }
        };
        loop {
            while !halving.is_done() {
                halving.step(&*inner.engine)?;
            }
            let touched = writer.touched.take().unwrap_or_default();
            if touched.is_empty() || PlantedBug::MirrorLags.is_planted() {
                break;
            }
            halving.renew(self.reader(), touched);
        }
        let SplitBuilder { halves: [parent, child], .. } = halving;
        let state = inner.state.read().clone();
        let rows = GroupRows::new(&*inner.engine, key::generation(inner.group, state.generation));
        let mut batch = Vec::new();
        for row in rows.under(&key::table(Table::Allowances)) {
            let (suffix, value) = row?;
            let whole: QuotaAllowance = read(&suffix, record::decode(&value))?;
            let bucket = key::read_bucket(&suffix).ok_or(IndexError::Corrupt { table: Table::Allowances as u8 })?;
            let held = |half: &Half| half.usage.get(&bucket).copied().unwrap_or_default().weight();
            let shares = divide(whole.share, held(&parent), held(&child));
            for (half, share) in [&parent, &child].into_iter().zip(shares).filter(|(half, _)| !half.known) {
                let allowance = QuotaAllowance { round: whole.round.max(round), share };
                batch.push(half.mutation(KeySpace::Records, &suffix, Some(record::encode(&allowance))));
            }
        }
        let mut newborn = None;
        if !child.known {
            let shard = ShardRecord { range: child.range, epoch: Epoch::default() };
            let lineage = Lineage { parent: progress.position.map(|at| (inner.group, at)), child: None };
            let term = if PlantedBug::TermLostInSplit.is_planted() { Default::default() } else { state.resident.term };
            let resident = Resident { shard: Some(shard), lineage, split: None, term, ..state.resident.clone() };
            // It lacks the blobs that its parent lacked on this node, and may lack links to the others.
            let local = LocalRecord::default().replaced(progress, BlobCount::default());
            let state = settle(&child, IndexState { resident, progress, local, ..state.clone() }, &mut batch);
            batch.push(state.put_local(split.child));
            batch.push(child.mutation(KeySpace::Records, &key::table(Table::Shard), Some(record::encode(&shard))));
            batch.push(child.mutation(KeySpace::Records, &key::table(Table::Lineage), Some(record::encode(&lineage))));
            batch.push(pointer(split.child, state.generation));
            let requests =
                if PlantedBug::IdsForgotten.is_planted() { Default::default() } else { inner.requests.read().clone() };
            let index = Self::with(inner.engine.clone(), split.child, state, requests, Leftovers::default());
            newborn = Some(index);
        }
        for (suffix, value) in changes.records {
            batch.push(parent.mutation(KeySpace::Records, &suffix, value));
        }
        let mut resident = state.resident.clone();
        resident.adopt(changes.resident);
        let next = settle(&parent, IndexState { resident, progress, ..state.clone() }, &mut batch);
        batch.extend([pointer(inner.group, next.generation), next.put_local(inner.group)]);
        inner.engine.write(batch, Durability::Synced)?;
        *inner.state.write() = next;
        inner.leftovers.add(key::generation(inner.group, state.generation));
        *inner.newborn.lock() = newborn;
        Ok(())
    }
}

/// Adds a half's summary rows to `batch` and returns its state. All of its other rows are already written.
fn settle(half: &Half, state: IndexState, batch: &mut Vec<Mutation>) -> IndexState {
    let generation = key::generation_of(&half.prefix).unwrap_or_default();
    let mut put = |suffix: &[u8], value| batch.push(half.mutation(KeySpace::Records, suffix, Some(value)));
    put(&key::table(Table::Applied), record::encode(&state.progress));
    put(&key::table(Table::Membership), record::encode_opaque(&state.membership));
    let usage = half.usage.iter().filter(|(_, usage)| **usage != Usage::default());
    let usage: BTreeMap<_, _> = usage.map(|(bucket, usage)| (*bucket, *usage)).collect();
    for (bucket, usage) in &usage {
        put(&key::bucket(Table::Usage, *bucket), record::encode(usage));
    }
    if half.kept != RetainedUsage::default() {
        put(&key::table(Table::Kept), record::encode(&half.kept));
    }
    let mut resident = state.resident;
    resident.total_usage = usage.values().fold(Usage::default(), |sum, usage| sum.plus(*usage));
    for (bucket, feed) in &mut resident.feeds {
        *feed = half.share_of(*bucket, feed.clone());
        feed.rows(*bucket).into_iter().for_each(|(suffix, value)| put(&suffix, value));
    }
    let feeds: Vec<_> = resident.feeds.keys().copied().collect();
    feeds.into_iter().for_each(|id| resident.index_feed(id));
    for (bucket, history) in &mut resident.histories {
        *history = half.history_of(*bucket, *history);
        put(&key::bucket(Table::Histories, *bucket), record::encode(&*history));
    }
    let coding = ShardCoding { coded: half.coded.clone(), ..(*resident.coding).clone() };
    if coding != ShardCoding::default() {
        put(&key::table(Table::Coding), record::encode(&coding));
    }
    (resident.usage, resident.kept, resident.coding) = (usage, half.kept, Arc::new(coding));
    let mut local = state.local;
    local.count = BlobCount::complete(half.totals);
    IndexState { generation, resident, local, ..state }
}

fn pointer(group: GroupId, generation: u32) -> Mutation {
    Mutation::Put(KeySpace::Records, key::pointer(group), record::encode(&generation))
}

/// Divides a quota share between halves with the given usage. The two parts never add up to more than `share`.
fn divide(share: QuotaShare, lower: QuotaShare, upper: QuotaShare) -> [QuotaShare; 2] {
    if PlantedBug::ShareDoubled.is_planted() {
        return [share; 2];
    }
    let spare = share.less(lower).less(upper);
    let upper = upper.plus(spare.part(2)).min(share);
    [share.less(upper), upper]
}
