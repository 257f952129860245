//! An entry's changes to blobs: their reference counts, the trash, their codes and the seats.

use std::collections::BTreeMap;

use holdfast_wire::erasure::{CodeWidth, Seat, ShardCoding};
use holdfast_wire::id::{BlobId, NodeId};
use holdfast_wire::object::{Piece, PieceSource};

use super::Draft;
use crate::index::key::{self, Table};
use crate::index::record::{self, BlobRow};
use crate::index::{IndexError, coding};

impl Draft<'_> {
    /// Registers a blob that a write has uploaded. Unless the blob gains a reference, it goes to the trash.
    pub fn name_blob(&mut self, blob: BlobId, len: u64) -> Result<(), IndexError> {
        self.named.insert(blob);
        self.blob(blob, len).map(drop)
    }

    /// Adds a reference to a blob.
    pub fn retain_blob(&mut self, blob: BlobId, len: u64) -> Result<Piece, IndexError> {
        self.blob(blob, len)?.references += 1;
        Ok(Piece { source: PieceSource::Blob(blob), len })
    }

    /// Releases the data of an object or part: removes its inline bodies and drops its blob references.
    pub fn release(&mut self, pieces: &[Piece]) -> Result<(), IndexError> {
        for piece in pieces {
            match piece.source {
                PieceSource::Inline(number) => {
                    self.changes.bodies.insert(number, None);
                }
                PieceSource::Blob(blob) => {
                    let row = self.blob(blob, piece.len)?;
                    row.references =
                        row.references.checked_sub(1).ok_or(IndexError::Corrupt { table: Table::Blobs as u8 })?;
                }
            }
        }
        Ok(())
    }

    fn blob(&mut self, blob: BlobId, len: u64) -> Result<&mut BlobRow, IndexError> {
        if !self.blobs.contains_key(&blob) {
            let before = self.record::<BlobRow>(&key::blob(blob))?;
            self.blobs.insert(blob, (before, before.unwrap_or(BlobRow { len, ..BlobRow::default() })));
        }
        Ok(self.blobs.get_mut(&blob).map(|(_, row)| row).expect("inserted above"))
    }

    /// The shard's coding state. Its counters are those from before the entry.
    pub fn coding(&self) -> &ShardCoding {
        self.changes.resident.coding.as_ref().unwrap_or(&self.resident.coding)
    }

    fn coding_mut(&mut self) -> &mut ShardCoding {
        self.changes.resident.coding.get_or_insert_with(|| (*self.resident.coding).clone())
    }

    /// Replaces the seats. Without seats, the shard is stored as if it had never been coded.
    pub fn put_seats(&mut self, seats: BTreeMap<NodeId, Seat>) {
        if self.coding().seats != seats {
            let changed = if seats.is_empty() { 0 } else { self.place.position.index };
            let ShardCoding { seats: before, coded, .. } = self.coding();
            self.changes.effects.reseated = coding::reseated(before, &seats, !coded.is_empty());
            let coding = self.coding_mut();
            (coding.seats, coding.changed) = (seats, changed);
            self.changes.effects.seats = true;
        }
    }

    /// The code of a blob, if it is referenced.
    pub fn code_of(&mut self, blob: BlobId) -> Result<Option<CodeWidth>, IndexError> {
        if !self.blobs.contains_key(&blob)
            && let Some(row) = self.record::<BlobRow>(&key::blob(blob))?
        {
            self.blobs.insert(blob, (Some(row), row));
        }
        Ok(self.blobs.get(&blob).filter(|(_, row)| row.references > 0).map(|(_, row)| row.k))
    }

    /// Sets the code of a blob, if it is referenced.
    pub fn recode(&mut self, blob: BlobId, k: CodeWidth) -> Result<(), IndexError> {
        if self.code_of(blob)?.is_some_and(|before| before != k) {
            self.blobs.entry(blob).and_modify(|(_, row)| row.k = k);
            self.coding_mut().changed = self.place.position.index;
            let effects = &mut self.changes.effects;
            let recoded = if k.is_coded() { &mut effects.coded } else { &mut effects.uncoded };
            recoded.push(blob);
        }
        Ok(())
    }

    /// Sets the code of a blob if this entry has given it its first reference.
    pub fn code_new_blob(&mut self, blob: BlobId, k: CodeWidth) {
        if let Some((before, row)) = self.blobs.get_mut(&blob)
            && row.references > 0
            && before.is_none_or(|before| before.references == 0)
        {
            row.k = k;
            self.changes.effects.arrived_coded = Some(blob);
        }
    }

    /// Writes the rows of blobs, of the trash and of the coding state.
    pub(super) fn finish_blobs(&mut self) {
        for (blob, (before, mut row)) in std::mem::take(&mut self.blobs) {
            let referenced = before.is_some_and(|before| before.references > 0);
            if row.references > 0 {
                if let Some(trashed_ms) = row.trashed_ms.take() {
                    self.remove(key::timed(Table::Trash, trashed_ms, blob.0));
                }
                if !referenced {
                    self.changes.effects.referenced.push(blob);
                    // The seats may have been dropped while the blob was in the trash. Repair then makes copies.
                    if row.k.is_coded() && self.coding().seats.is_empty() {
                        row.k = CodeWidth::COPIES;
                    }
                }
            } else {
                if row.trashed_ms.is_none() {
                    row.trashed_ms = Some(self.place.now_ms);
                    self.mark(key::timed(Table::Trash, self.place.now_ms, blob.0));
                }
                if referenced || self.named.contains(&blob) {
                    self.changes.effects.released.push(blob);
                }
            }
            if coding::counted_as(before) != coding::counted_as(Some(row)) {
                coding::recount(&mut self.coding_mut().coded, before, Some(row));
            }
            if before != Some(row) {
                self.changes.blobs.push((blob, before, row));
                self.put(key::blob(blob), &row);
            }
        }
        if let Some(coding) = &self.changes.resident.coding {
            let row = (*coding != ShardCoding::default()).then(|| record::encode(coding));
            self.changes.records.insert(key::table(Table::Coding), row);
        }
    }
}
