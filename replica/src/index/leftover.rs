//! Rows of generations that are not in force: of snapshots that were replaced, or given up. They go a few at a time, so that
//! nobody waits for them.

use std::collections::VecDeque;

use holdfast_wire::id::GroupId;
use parking_lot::Mutex;

use super::engine::{Durability, Engine, Mutation, Space, behind};
use super::key::{self, PREFIX};
use super::{Index, IndexError};

/// Rows removed at once. Bodies are long, and some engines hand over what they remove.
const AT_ONCE: [(Space, usize); 2] = [(Space::Records, 128), (Space::Bodies, 64)];

/// What is to be removed of a group.
#[derive(Default)]
pub(super) struct Leftovers(Mutex<VecDeque<Leftover>>);

/// A generation, and how far its removal has come: what was removed is not looked at again.
struct Leftover {
    prefix: [u8; PREFIX],
    from: [Vec<u8>; AT_ONCE.len()],
    /// Bytes of the keys and values removed so far.
    removed: u64,
}

impl Leftovers {
    /// What the engine holds beside the generation in force, and the highest generation of all.
    pub fn find(engine: &dyn Engine, group: GroupId, in_force: u32) -> Result<(Self, u32), IndexError> {
        let (found, mut highest) = (Self::default(), in_force);
        for space in Space::ALL {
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

    /// And all those.
    pub fn take_over(&self, others: Self) {
        others.0.into_inner().into_iter().for_each(|leftover| self.add(leftover.prefix));
    }

    /// Nobody needs the rows with this prefix any more.
    pub fn add(&self, prefix: [u8; PREFIX]) {
        let mut all = self.0.lock();
        if all.iter().all(|leftover| leftover.prefix != prefix) {
            all.push_back(Leftover { prefix, from: AT_ONCE.map(|_| prefix.to_vec()), removed: 0 });
        }
    }
}

impl Index {
    /// Removes some of the rows that are not in force any more. Whether there may be others.
    pub fn sweep(&self) -> Result<bool, IndexError> {
        let inner = &*self.0;
        let mut all = inner.leftovers.0.lock();
        let Some(Leftover { prefix, from, removed }) = all.front_mut() else { return Ok(false) };
        for ((space, at_once), from) in AT_ONCE.into_iter().zip(from) {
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
