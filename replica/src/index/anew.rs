//! What a group's index needs to go on in another cluster, on the disk that it is on: other members, another root, and no
//! objects whose bytes are lost. For an index that no group runs on; it is to be opened anew afterwards.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_wire::id::{BlobId, BucketId, ObjectKey, UploadId};
use holdfast_wire::lock::ObjectLock;
use holdfast_wire::moving::KeyState;
use holdfast_wire::object::{Part, Piece, Source, Summary};

use super::engine::{Durability, Mutation, Space};
use super::key::{self, Table};
use super::record::{self, Progress, Root, UploadPlace};
use super::rows::{Rows, read};
use super::{Index, IndexError, Reader, chunk};
use crate::position::Position;

/// What names a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    /// A version of an object.
    Object {
        /// Its bucket.
        bucket: BucketId,
        /// Its key.
        key: ObjectKey,
        /// Which version, and its size.
        summary: Box<Summary>,
        /// What protects it.
        lock: ObjectLock,
    },
    /// An open upload, by one of its parts.
    Upload {
        /// Its bucket.
        bucket: BucketId,
        /// Its key.
        key: ObjectKey,
        /// The upload.
        upload: UploadId,
    },
}

impl Reader {
    /// Everything that is to be read and names one of `blobs`. Looks at every row.
    pub fn names_of(&self, blobs: &BTreeSet<BlobId>) -> Result<Vec<Name>, IndexError> {
        let names = |pieces: &[Piece]| {
            pieces.iter().any(|piece| matches!(piece.source, Source::Blob(blob) if blobs.contains(&blob)))
        };
        let rows = self.rows();
        let mut found = Vec::new();
        for table in [Table::Objects, Table::Versions] {
            for row in rows.under(&key::table(table)) {
                let (suffix, value) = row?;
                let object = read(&suffix, record::decode_object(&value))?;
                if names(&object.detail.pieces) {
                    let (bucket, key) = place(table, &suffix).ok_or(IndexError::Corrupt { table: table as u8 })?;
                    let (summary, lock) = (Box::new(object.summary), object.detail.lock);
                    found.push(Name::Object { bucket, key, summary, lock });
                }
            }
        }
        found.extend(uploads(rows, &names)?);
        Ok(found)
    }
}

fn place(table: Table, suffix: &[u8]) -> Option<(BucketId, ObjectKey)> {
    let bucket = BucketId(u64::from_be_bytes(suffix.get(1..9)?.try_into().ok()?));
    let key = if table == Table::Objects { suffix.get(9..)?.to_vec() } else { key::read_version_key(suffix)? };
    Some((bucket, String::from_utf8(key).ok()?.parse().ok()?))
}

fn uploads(rows: Rows<'_>, names: &impl Fn(&[Piece]) -> bool) -> Result<Vec<Name>, IndexError> {
    let mut found = Vec::new();
    for row in rows.under(&key::table(Table::UploadIds)) {
        let (suffix, value) = row?;
        let id = key::read_id(&suffix).ok_or(IndexError::Corrupt { table: Table::UploadIds as u8 })?;
        let UploadPlace { bucket, key, .. } = read(&suffix, record::decode(&value))?;
        for row in rows.under(&key::by_upload(Table::Parts, UploadId(id))) {
            let (suffix, value) = row?;
            let part: Part = read(&suffix, record::decode(&value))?;
            if names(&part.pieces) {
                found.push(Name::Upload { bucket, key, upload: UploadId(id) });
                break;
            }
        }
    }
    Ok(found)
}

impl Index {
    /// Moves the group to a later `position` with other `members`, and gives root another state without a split under way.
    /// Shares of quotas are handed out again. On disk when this returns, all or nothing. Repeating it does no harm.
    pub fn take_over(&self, position: Position, members: &[u8], change: impl FnOnce(&mut Root)) -> Result<(), IndexError> {
        let prefix = key::generation(self.0.group, self.0.state.read().generation);
        let whole = |suffix: &[u8]| [&prefix[..], suffix].concat();
        let put = |table, value| Mutation::Put(Space::Records, whole(&key::table(table)), value);
        let mut batch = vec![
            put(Table::Membership, record::encode_opaque(members)),
            put(Table::Applied, record::encode(&Progress { position: Some(position), hash: self.applied().hash })),
        ];
        if let Some(root) = self.root() {
            let mut root = (*root).clone();
            change(&mut root);
            batch.push(put(Table::Root, record::encode(&root)));
            batch.push(Mutation::Remove(Space::Records, whole(&key::table(Table::Splits))));
        }
        for row in Rows::new(&*self.0.engine, prefix).under(&key::table(Table::Allowances)) {
            batch.push(Mutation::Remove(Space::Records, whole(&row?.0)));
        }
        for mut moving in self.reader().moves(None)? {
            moving.start_over();
            batch.push(Mutation::Put(
                Space::Records,
                whole(&key::bucket(Table::Moves, moving.bucket)),
                record::encode(&moving),
            ));
        }
        Ok(self.0.engine.write(batch, Durability::Synced)?)
    }

    /// Has the report of a move name this key, if its bucket is moving in.
    pub fn note_lost(&self, bucket: BucketId, key: &ObjectKey) -> Result<(), IndexError> {
        let prefix = key::generation(self.0.group, self.0.state.read().generation);
        let row = key::state(bucket, key.as_str());
        let Some(state) = Rows::new(&*self.0.engine, prefix).record::<KeyState>(&row)? else { return Ok(()) };
        let lost = Mutation::Put(
            Space::Records,
            [&prefix[..], &row].concat(),
            record::encode(&KeyState { lost: true, ..state }),
        );
        Ok(self.0.engine.write(vec![lost], Durability::Buffered)?)
    }

    /// Begins a group of which nothing is left: without rows, as if everything up to `position` had been applied.
    pub fn begin_empty(&self, position: Position, members: &[u8]) -> Result<(), IndexError> {
        let mut rows = chunk::begin(256);
        let applied = record::encode(&Progress { position: Some(position), hash: 0 });
        let mut put = |table, value: Bytes| chunk::put_row(&mut rows, Space::Records, &key::table(table), &value);
        put(Table::Membership, record::encode_opaque(members));
        put(Table::Applied, applied);
        let mut installer = self.install();
        installer.push(rows.freeze())?;
        installer.finish().map(drop)
    }
}
