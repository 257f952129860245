//! Removes the rows of inactive generations, which replaced or aborted snapshots leave behind. They are removed in
//! small batches, so that no request is delayed.

use std::collections::VecDeque;

use holdfast_wire::id::GroupId;
use parking_lot::Mutex;

use super::engine::{Durability, Engine, KeySpace, Mutation, behind};
use super::key::{self, PREFIX};
use super::{Index, IndexError};

/// The number of rows removed per batch. Bodies are large, and some engines read the values that they remove.
const BATCH_SIZES: [(KeySpace, usize); 2] = [(KeySpace::Records, 128), (KeySpace::Bodies, 64)];

/// The obsolete generations of a group that are still to be removed.
#[derive(Default)]
pub(super) struct Leftovers(Mutex<VecDeque<Leftover>>);

/// An obsolete generation and the progress of its removal, so that removed ranges are not scanned again.
struct Leftover {
    prefix: [u8; PREFIX],
    from: [Vec<u8>; BATCH_SIZES.len()],
    /// Bytes of the keys and values removed so far.
    removed: u64,
}

impl Leftovers {
    /// Finds the generations other than the active one, and returns them with the highest generation number in use.
    pub fn find(engine: &dyn Engine, group: GroupId, in_force: u32) -> Result<(Self, u32), IndexError> {
        let (found, mut highest) = (Self::default(), in_force);
        for space in KeySpace::ALL {
            let mut from = key::generation(group, 1).to_vec();
            let to = behind(&key::group(group));
            loop {
                let row = engine.range(space, &from, &to).next().transpose()?;
                let Some(generation) = row.and_then(|(key, _)| key::generation_of(&key)) else { break };
                highest = highest.max(generation);
                if generation != in_force {
                    found.add(key::generation(group, generation));
                }
                let Some(next) = generation.checked_add(1) else { break };
                from = key::generation(group, next).to_vec();
            }
        }
        Ok((found, highest))
    }

    /// Adds all generations of `others`.
    pub fn take_over(&self, others: Self) {
        others.0.into_inner().into_iter().for_each(|leftover| self.add(leftover.prefix));
    }

    /// Schedules the rows with this prefix for removal.
    pub fn add(&self, prefix: [u8; PREFIX]) {
        let mut all = self.0.lock();
        if all.iter().all(|leftover| leftover.prefix != prefix) {
            all.push_back(Leftover { prefix, from: BATCH_SIZES.map(|_| prefix.to_vec()), removed: 0 });
        }
    }
}

impl Index {
    /// Whether [`sweep`](Self::sweep) has anything to do. Does not read the engine.
    pub fn has_leftovers(&self) -> bool {
        !self.0.leftovers.0.lock().is_empty()
    }

    /// Removes one batch of obsolete rows. Returns whether there may be more.
    pub fn sweep(&self) -> Result<bool, IndexError> {
        let inner = &*self.0;
        let mut all = inner.leftovers.0.lock();
        let Some(Leftover { prefix, from, removed }) = all.front_mut() else { return Ok(false) };
        for ((space, at_once), from) in BATCH_SIZES.into_iter().zip(from) {
            let rows = inner.engine.range(space, from, &behind(prefix)).take(at_once);
            let mut keys: Vec<Vec<u8>> = Vec::new();
            for row in rows {
                let (key, value) = row?;
                *removed += (key.len() + value.len()) as u64;
                keys.push(key.into());
            }
            if let Some(last) = keys.last().cloned() {
                let batch = keys.into_iter().map(|key| Mutation::Remove(space, key)).collect();
                inner.engine.write(batch, Durability::Buffered)?;
                *from = last;
                return Ok(true);
            }
        }
        inner.engine.reclaim(*removed);
        all.pop_front();
        Ok(!all.is_empty())
    }
}
