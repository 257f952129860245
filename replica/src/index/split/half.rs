//! One half of a shard in the making: its rows stand under a generation that is not in force.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_wire::deleted::Kept;
use holdfast_wire::id::{BlobId, BucketId};
use holdfast_wire::object::Source;
use holdfast_wire::placement::HashRange;
use holdfast_wire::usage::Usage;

use super::home::Home;
use crate::index::IndexError;
use crate::index::engine::{Durability, Engine, Mutation, Space};
use crate::index::key::{self, PREFIX, Suffix, Table};
use crate::index::record::{self, BlobRow};
use crate::index::rows::Rows;
use crate::index::tally::Tally;

/// A half.
pub struct Half {
    /// Of its rows' keys.
    pub prefix: [u8; PREFIX],
    /// What it will hold.
    pub range: HashRange,
    /// Whether it keeps the shard's name, and with it what belongs to neither.
    pub parent: bool,
    /// Whether this node has it already: then it is only counted.
    pub known: bool,
    /// What its rows count for, by bucket.
    pub usage: BTreeMap<BucketId, Usage>,
    /// What it keeps of objects that are gone.
    pub kept: Kept,
    /// Inline bodies of the rows that have come since it last showed one view throughout. A body passes from row to row, as from
    /// a part to its object, and the row that gave it away may be looked at some steps later.
    pub arrived: BTreeSet<u64>,
}

/// What some rows change in a half.
#[derive(Default)]
pub struct Changes {
    records: BTreeMap<Suffix, Option<Bytes>>,
    /// Inline bodies that come, or go.
    bodies: BTreeMap<u64, bool>,
    /// How many names each blob gets, or loses.
    blobs: BTreeMap<BlobId, i64>,
}

impl Changes {
    /// A blob's own row has changed.
    pub fn look_at(&mut self, blob: BlobId) {
        self.blobs.entry(blob).or_default();
    }
}

impl Half {
    /// Nothing yet.
    pub fn new(prefix: [u8; PREFIX], range: HashRange, parent: bool, known: bool) -> Self {
        Self { prefix, range, parent, known, usage: BTreeMap::new(), kept: Kept::default(), arrived: BTreeSet::new() }
    }

    /// Whether it has rows that belong there.
    pub fn takes(&self, home: Home) -> bool {
        match home {
            Home::Point(point) => self.range.contains(point),
            Home::Both => true,
            Home::Parent => self.parent,
            Home::Each => false,
        }
    }

    /// A row comes.
    pub fn enter(&mut self, changes: &mut Changes, suffix: &[u8], value: Bytes, tally: &Tally) {
        changes.records.insert(suffix.to_vec(), Some(value));
        if let Some((bucket, usage)) = tally.usage {
            let counted = self.usage.entry(bucket).or_default();
            *counted = counted.plus(usage);
        }
        self.kept.objects += tally.kept.objects;
        self.kept.bytes += tally.kept.bytes;
        for piece in &tally.pieces {
            match piece.source {
                Source::Inline(number) => {
                    changes.bodies.insert(number, true);
                    self.arrived.insert(number);
                }
                Source::Blob(blob) => *changes.blobs.entry(blob).or_default() += 1,
            }
        }
    }

    /// A row goes. What names its bytes now may have come already.
    pub fn leave(&mut self, changes: &mut Changes, suffix: &[u8], tally: &Tally) {
        changes.records.insert(suffix.to_vec(), None);
        if let Some((bucket, usage)) = tally.usage {
            let counted = self.usage.entry(bucket).or_default();
            *counted = counted.less(usage);
        }
        self.kept.objects -= tally.kept.objects;
        self.kept.bytes -= tally.kept.bytes;
        for piece in &tally.pieces {
            match piece.source {
                Source::Inline(number) if self.arrived.contains(&number) => {}
                Source::Inline(number) => drop(changes.bodies.insert(number, false)),
                Source::Blob(blob) => *changes.blobs.entry(blob).or_default() -= 1,
            }
        }
    }

    /// Writes what has changed; `whole` is the shard as it is then. Gives the blobs that nothing named here before.
    pub fn write(&self, engine: &dyn Engine, whole: Rows<'_>, changes: Changes) -> Result<Vec<BlobId>, IndexError> {
        let Changes { mut records, bodies, blobs } = changes;
        let mut named = Vec::new();
        if self.known {
            return Ok(named);
        }
        for (blob, change) in blobs {
            let suffix = key::blob(blob);
            let here: Option<BlobRow> = Rows::new(engine, self.prefix).record(&suffix)?;
            let before = here.map_or(0, |row| row.references);
            let corrupt = IndexError::Corrupt { table: Table::Blobs as u8 };
            let references = before.checked_add_signed(change).ok_or(corrupt)?;
            let row = match whole.record::<BlobRow>(&suffix)? {
                Some(BlobRow { len, .. }) if references > 0 => Some(BlobRow { references, len, trashed_ms: None }),
                // It went together with a name that is still to be looked at.
                None if references > 0 => here.map(|here| BlobRow { references, ..here }),
                trashed => trashed.filter(|row| self.parent && row.references == 0),
            };
            if row != here {
                records.insert(suffix, row.map(|row| record::encode(&row)));
            }
            if before == 0 && references > 0 {
                named.push(blob);
            }
        }
        let mut batch = Vec::with_capacity(records.len() + bodies.len());
        for (suffix, value) in records {
            batch.push(self.mutation(Space::Records, &suffix, value));
        }
        for (number, comes) in bodies {
            let body = match comes {
                true => Some(whole.body(number)?.ok_or(IndexError::Corrupt { table: Table::Bodies as u8 })?),
                false => None,
            };
            batch.push(self.mutation(Space::Bodies, &key::body(number), body));
        }
        engine.write(batch, Durability::Buffered)?;
        Ok(named)
    }

    /// Sets or removes one of its rows.
    pub fn mutation(&self, space: Space, suffix: &[u8], value: Option<Bytes>) -> Mutation {
        let key = [&self.prefix[..], suffix].concat();
        match value {
            Some(value) => Mutation::Put(space, key, value),
            None => Mutation::Remove(space, key),
        }
    }
}
