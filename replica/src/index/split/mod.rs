//! A shard becomes two: its rows are brought to where they will belong while it serves, and an entry of its log puts both
//! halves in force at once.
//!
//! What the halves are is a function of the shard at that entry, so that all members come to the same. How a member gets there
//! is its own business: it copies a frozen view, then again and again what has changed since, until only little is missing. One
//! that has not begun, because it was away, does all of it when the entry is applied.

mod half;
mod home;
mod middle;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_wire::id::{BlobId, Epoch, GroupId};
use holdfast_wire::planted::Fault;
use holdfast_wire::split::{Prepared, Split};
use holdfast_wire::usage::Share;

use super::apply::Changes;
use super::engine::{Durability, Engine, Mutation, Space};
use super::key::{self, Suffix, Table};
use super::leftover::Leftovers;
use super::record::{self, Allowance, Kept, Lineage, Progress, Shard, Usage};
use super::resident::Resident;
use super::rows::{Rows, read};
use super::tally::Tally;
use super::{Index, IndexError, Reader, State, Writer};

use half::Half;
use home::Placements;
pub use middle::middle;

/// Rows looked at in one step, which takes a core for half a millisecond. Tests have few, and are to see what changes in the middle of it.
const ROWS: usize = if cfg!(test) { 3 } else { 48 };
/// Bytes of their values, at which a step ends.
const BYTES: usize = 256 << 10;
/// So many rows may have changed before they are caught up with: they are remembered until then.
const FEW: usize = if cfg!(test) { 4 } else { 4096 };
/// Rows copied from one view: as long as it is held, the engine keeps all in memory that is written, the copies too.
const PER_VIEW: u64 = if cfg!(test) { 16 } else { 1024 };

/// A shard on its way to becoming two.
pub(super) struct Halving {
    split: Split,
    halves: [Half; 2],
    placements: Placements,
    /// What the halves show.
    seen: Reader,
    /// Its rows from here on are still to come.
    next: Option<Suffix>,
    /// A newer view, and what may be different there.
    newer: Option<(Reader, BTreeSet<Suffix>)>,
    rows: u64,
    /// Those that had come when the last view was taken.
    renewed_at: u64,
    /// More had changed by then than was copied from the view before.
    outrun: bool,
    /// How much had changed when that was last looked at.
    behind: usize,
    /// What the child names and may have no bytes of under its own name yet.
    blobs: Vec<BlobId>,
    /// A step has failed half way: nobody knows what the halves show.
    torn: bool,
}

/// One row as it was and as it is.
struct Turn {
    suffix: Suffix,
    old: Option<Bytes>,
    new: Option<Bytes>,
}

impl Halving {
    fn begin(index: &Index, split: Split) -> Result<Self, IndexError> {
        let inner = &*index.0;
        let (lower, upper) = index
            .range()
            .and_then(|range| range.cut(split.at))
            .ok_or(IndexError::Corrupt { table: Table::Split as u8 })?;
        let generation = inner.generations.fetch_add(1, Ordering::Relaxed) + 1;
        let known =
            inner.engine.get(Space::Records, &key::pointer(split.child))?.is_some() && !Fault::BornTwice.is_planted();
        let mut highest = 0;
        if !known {
            // An earlier life may have left half of it.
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

    /// What the halves show from now on, but for these rows.
    fn renew(&mut self, newer: Reader, mut touched: BTreeSet<Suffix>) {
        self.outrun = touched.len() as u64 > self.rows - self.renewed_at;
        (self.behind, self.renewed_at) = (touched.len(), self.rows);
        if let Some(next) = &self.next {
            // Those are still to come, and come as they are then. A blob has its row as soon as something names it.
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

    /// Whether it is time for the next view, with so many rows changed since the last.
    fn wants_view(&self, touched: usize) -> bool {
        self.newer.is_none() && (self.next.is_none() || touched >= FEW || self.rows - self.renewed_at >= PER_VIEW)
    }

    fn is_urgent(&self) -> bool {
        match self.next {
            // Copying goes at least as fast as rows change, or it would never reach the end of a table that grows.
            Some(_) => self.outrun,
            None => self.newer.is_some(),
        }
    }

    /// Does a little. After an error the halves are worth nothing.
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

    /// Brings over the next rows.
    fn copy(&mut self, engine: &dyn Engine) -> Result<(), IndexError> {
        let seen = self.seen.clone();
        if let Some(from) = self.next.take() {
            let mut turns = Vec::with_capacity(ROWS);
            let mut bytes = 0;
            for row in seen.rows().range(Space::Records, &from, &[]) {
                let (suffix, value) = row?;
                bytes += value.len();
                turns.push(Turn { suffix: suffix.to_vec(), old: None, new: Some(value) });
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

    /// Looks at some of what has changed.
    fn catch_up(
        &mut self,
        engine: &dyn Engine,
        newer: Reader,
        mut touched: BTreeSet<Suffix>,
    ) -> Result<(), IndexError> {
        let seen = self.seen.clone();
        let mut turns = Vec::with_capacity(ROWS);
        while turns.len() < ROWS
            && let Some(suffix) = touched.pop_first()
        {
            let (old, new) = (seen.rows().get(&suffix)?, newer.rows().get(&suffix)?);
            turns.push(Turn { suffix, old, new });
        }
        self.turn(engine, &seen, &newer, turns)?;
        match touched.is_empty() {
            true => self.seen = newer,
            false => self.newer = Some((newer, touched)),
        }
        Ok(())
    }

    /// Brings the halves from what some rows were to what they are.
    fn turn(
        &mut self,
        engine: &dyn Engine,
        before: &Reader,
        after: &Reader,
        turns: Vec<Turn>,
    ) -> Result<(), IndexError> {
        let mut halves = self.halves.each_mut().map(|half| (half, half::Changes::default()));
        for Turn { suffix, old, new } in turns {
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

/// Whether the node has a state of that group.
pub fn is_in_force(engine: &dyn Engine, group: GroupId) -> Result<bool, IndexError> {
    let Some(pointer) = engine.get(Space::Records, &key::pointer(group))? else { return Ok(false) };
    let generation: u32 = record::decode(&pointer).map_err(|_| IndexError::Corrupt { table: 0 })?;
    let rows = Rows::new(engine, key::generation(group, generation));
    Ok(rows.get(&key::table(Table::Applied))?.is_some())
}

impl Index {
    /// Does a little of what makes the split that is planned quick, if one is; how far that has come.
    pub fn prepare(&self) -> Result<Option<Prepared>, IndexError> {
        let inner = &*self.0;
        {
            let mut writer = inner.writer.lock();
            let mut halving = inner.halving.lock();
            let planned = inner.state.read().resident.split;
            if halving.as_ref().map(|halving| (halving.split, halving.torn)) != planned.map(|split| (split, false)) {
                self.give_up(&mut writer, halving.take());
                if let Some(split) = planned {
                    *halving = Some(Halving::begin(self, split)?);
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

    /// Whether the next step of [`prepare`](Self::prepare) must not wait: writes would outrun it, and what is missing at the split
    /// clients wait for.
    pub fn is_catching_up(&self) -> bool {
        self.0.halving.lock().as_ref().is_some_and(Halving::is_urgent)
    }

    /// For a group that begins empty here, to be filled by its leader: a parent that comes to its split later, replaying its
    /// log, leaves it alone.
    pub fn claim(&self) -> Result<(), IndexError> {
        if self.applied().position.is_none() { self.clear() } else { Ok(()) }
    }

    /// The last split of this shard that is in force here.
    pub fn last_split(&self) -> Option<Split> {
        let resident = &self.0.state.read().resident;
        resident.lineage.last_split(self.0.group, resident.shard.map(|shard| shard.range))
    }

    /// Of root: the id that the next new shard gets.
    pub fn next_shard(&self) -> GroupId {
        let splits = self.0.state.read().resident.splits;
        splits.next_child(&self.layout().map)
    }

    /// Blobs that the new shard will name since this was last asked: it needs their bytes under its own name.
    pub fn to_be_shared(&self) -> Vec<BlobId> {
        self.0.halving.lock().as_mut().map(|halving| std::mem::take(&mut halving.blobs)).unwrap_or_default()
    }

    /// Does a little of what an entry needs before it is applied; whether there is more.
    pub fn get_ready_for(&self, entry: &super::Entry<'_>) -> Result<bool, IndexError> {
        let super::Entry::Command(bytes) = entry else { return Ok(false) };
        if !super::command::Envelope::splits(bytes) {
            return Ok(false);
        }
        Ok(self.prepare()?.is_some_and(|prepared| !prepared.ready))
    }

    /// The shard that this one has become besides, if that has just happened.
    pub fn newborn(&self) -> Option<Index> {
        self.0.newborn.lock().take()
    }

    /// Lets go of halves that nobody wants any more.
    pub(super) fn give_up(&self, writer: &mut Writer, halving: Option<Halving>) {
        writer.touched = None;
        let Some(halving) = halving else { return };
        for half in halving.halves.iter().filter(|half| !half.known) {
            self.0.leftovers.add(half.prefix);
        }
    }

    /// Puts both halves in force, on disk when this returns. `changes` are those of the entry, `round` is the last of those in
    /// which shares of quotas were handed out to the whole.
    pub(super) fn fall_in_two(
        &self,
        writer: &mut Writer,
        (split, round): (Split, u64),
        changes: Changes,
        progress: Progress,
    ) -> Result<(), IndexError> {
        let inner = &*self.0;
        let mut halving = match inner.halving.lock().take() {
            Some(halving) if halving.split == split && !halving.torn => halving,
            other => {
                self.give_up(writer, other);
                Halving::begin(self, split)?
            }
        };
        loop {
            while !halving.is_done() {
                halving.step(&*inner.engine)?;
            }
            let touched = writer.touched.take().unwrap_or_default();
            if touched.is_empty() || Fault::MirrorLags.is_planted() {
                break;
            }
            halving.renew(self.reader(), touched);
        }
        let Halving { halves: [parent, child], .. } = halving;
        let state = inner.state.read().clone();
        let rows = Rows::new(&*inner.engine, key::generation(inner.group, state.generation));
        let mut batch = Vec::new();
        for row in rows.under(&key::table(Table::Allowances)) {
            let (suffix, value) = row?;
            let whole: Allowance = read(&suffix, record::decode(&value))?;
            let bucket = key::read_bucket(&suffix).ok_or(IndexError::Corrupt { table: Table::Allowances as u8 })?;
            let held = |half: &Half| half.usage.get(&bucket).copied().unwrap_or_default().weight();
            let shares = divide(whole.share, held(&parent), held(&child));
            for (half, share) in [&parent, &child].into_iter().zip(shares).filter(|(half, _)| !half.known) {
                let allowance = Allowance { round: whole.round.max(round), share };
                batch.push(half.mutation(Space::Records, &suffix, Some(record::encode(&allowance))));
            }
        }
        let mut newborn = None;
        if !child.known {
            let shard = Shard { range: child.range, epoch: Epoch::default() };
            let lineage = Lineage { parent: progress.position.map(|at| (inner.group, at)), child: None };
            let resident = Resident { shard: Some(shard), lineage, split: None, ..state.resident.clone() };
            let state = settle(&child, State { resident, progress, ..state.clone() }, &mut batch);
            batch.push(child.mutation(Space::Records, &key::table(Table::Shard), Some(record::encode(&shard))));
            batch.push(child.mutation(Space::Records, &key::table(Table::Lineage), Some(record::encode(&lineage))));
            batch.push(pointer(split.child, state.generation));
            let requests = if Fault::IdsForgotten.is_planted() { Default::default() } else { writer.requests.clone() };
            let index = Self::with(inner.engine.clone(), split.child, state, requests, Leftovers::default());
            newborn = Some(index);
        }
        for (suffix, value) in changes.records {
            batch.push(parent.mutation(Space::Records, &suffix, value));
        }
        let mut resident = state.resident.clone();
        resident.adopt(changes.resident);
        let next = settle(&parent, State { resident, progress, ..state.clone() }, &mut batch);
        batch.push(pointer(inner.group, next.generation));
        inner.engine.write(batch, Durability::Synced)?;
        *inner.state.write() = next;
        inner.leftovers.add(key::generation(inner.group, state.generation));
        *inner.newborn.lock() = newborn;
        Ok(())
    }
}

/// The state of a half, whose rows are all there but those that are about the whole of it.
fn settle(half: &Half, state: State, batch: &mut Vec<Mutation>) -> State {
    let generation = key::generation_of(&half.prefix).unwrap_or_default();
    let mut put = |suffix: &[u8], value| batch.push(half.mutation(Space::Records, suffix, Some(value)));
    put(&key::table(Table::Applied), record::encode(&state.progress));
    put(&key::table(Table::Membership), record::encode_opaque(&state.membership));
    let usage = half.usage.iter().filter(|(_, usage)| **usage != Usage::default());
    let usage: BTreeMap<_, _> = usage.map(|(bucket, usage)| (*bucket, *usage)).collect();
    for (bucket, usage) in &usage {
        put(&key::bucket(Table::Usage, *bucket), record::encode(usage));
    }
    if half.kept != Kept::default() {
        put(&key::table(Table::Kept), record::encode(&half.kept));
    }
    let mut resident = state.resident;
    (resident.usage, resident.kept) = (usage, half.kept);
    State { generation, resident, ..state }
}

fn pointer(group: GroupId, generation: u32) -> Mutation {
    Mutation::Put(Space::Records, key::pointer(group), record::encode(&generation))
}

/// Divides a share of a quota between halves that hold so much: together they get no more than there was.
fn divide(share: Share, lower: Share, upper: Share) -> [Share; 2] {
    if Fault::ShareDoubled.is_planted() {
        return [share; 2];
    }
    let spare = share.less(lower).less(upper);
    let upper = upper.plus(spare.part(2)).min(share);
    [share.less(upper), upper]
}
