//! The rows of one group and generation in a view of the engine, with keys stripped of their prefix and typed errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::object::Object;
use serde::de::DeserializeOwned;

use super::IndexError;
use super::engine::{EngineRow, EngineView, KeyBuffer, KeySpace, SeekResult, joined};
use super::key::{self, PREFIX, Table};
use super::record::{self, RecordDecodeError};

#[derive(Clone, Copy)]
pub struct GroupRows<'a> {
    view: &'a dyn EngineView,
    prefix: [u8; PREFIX],
    buckets: Option<&'a StoredBuckets>,
}

/// The decoded rows of [`Table::Buckets`].
pub type StoredBuckets = BTreeMap<BucketId, Arc<Bucket>>;

/// A row: key without group and generation, and value.
pub type GroupRow = Result<(Bytes, Bytes), IndexError>;

/// An open iterator over a group's rows.
pub type OpenRows<'a> = Box<dyn Iterator<Item = GroupRow> + Send + 'a>;

impl<'a> GroupRows<'a> {
    /// Selects the rows under `prefix`, which comes from [`key::generation`].
    pub fn new(view: &'a dyn EngineView, prefix: [u8; PREFIX]) -> Self {
        Self { view, prefix, buckets: None }
    }

    /// Takes the records of buckets from memory, because one with 1,000 rules can have megabytes. They must be exactly
    /// those of the view.
    pub fn with_buckets(self, buckets: Option<&'a StoredBuckets>) -> Self {
        Self { buckets, ..self }
    }

    /// A bucket's record, without the site's term applied.
    pub fn stored_bucket(&self, id: BucketId) -> Result<Option<Arc<Bucket>>, IndexError> {
        match self.buckets {
            Some(buckets) => Ok(buckets.get(&id).cloned()),
            None => Ok(self.record::<Bucket>(&key::bucket(Table::Buckets, id))?.map(Arc::new)),
        }
    }

    /// Reads the raw value of a record.
    pub fn get(&self, suffix: &[u8]) -> Result<Option<Bytes>, IndexError> {
        Ok(self.view.get(KeySpace::Records, &self.whole(suffix))?)
    }

    /// Reads and decodes a record.
    pub fn record<T: DeserializeOwned>(&self, suffix: &[u8]) -> Result<Option<T>, IndexError> {
        self.get(suffix)?.map(|value| read(suffix, record::decode(&value))).transpose()
    }

    /// Reads a current object or a noncurrent version.
    pub fn object_at(&self, suffix: &[u8]) -> Result<Option<Object>, IndexError> {
        self.get(suffix)?.map(|value| read(suffix, record::decode_object(&value))).transpose()
    }

    /// Reads a deleted object that is retained.
    pub fn retained_at(&self, suffix: &[u8]) -> Result<Option<Object>, IndexError> {
        self.get(suffix)?.map(|value| Ok(read(suffix, record::decode_deleted(&value))?.1)).transpose()
    }

    /// Reads an inline body.
    pub fn body(&self, number: u64) -> Result<Option<Bytes>, IndexError> {
        Ok(self.view.get(KeySpace::Bodies, &self.whole(&key::body(number)))?)
    }

    /// Rows with `from <= key < to`, in order.
    pub fn range(self, space: KeySpace, from: &[u8], to: &[u8]) -> impl Iterator<Item = GroupRow> + Send + use<'a> {
        self.view.range(space, &self.whole(from), &self.end(to)).map(stripped)
    }

    /// The first record with `from <= key < to`, and the others if the engine had to open an iterator to find it.
    pub fn seek(self, from: &[u8], to: &[u8]) -> (Option<GroupRow>, Option<OpenRows<'a>>) {
        match self.view.seek(&self.whole(from), &self.end(to)) {
            SeekResult::First(key, value) => (Some(stripped(Ok((key, value)))), None),
            SeekResult::Rows(rows) => {
                let mut rows: OpenRows<'a> = Box::new(rows.map(stripped));
                (rows.next(), Some(rows))
            }
        }
    }

    /// Records whose keys start with `prefix`, in order.
    pub fn under(self, prefix: &[u8]) -> impl Iterator<Item = GroupRow> + Send + use<'a> {
        self.range(KeySpace::Records, prefix, &super::engine::behind(prefix))
    }

    /// The records of a table in the order of time, such as [`Table::Expiry`], that are before `before_ms`.
    pub fn older_than(self, table: Table, before_ms: u64) -> impl Iterator<Item = GroupRow> + Send + use<'a> {
        self.range(KeySpace::Records, &key::table(table), &key::timed_from(table, before_ms))
    }

    fn end(&self, to: &[u8]) -> KeyBuffer {
        if to.is_empty() { super::engine::behind(&self.prefix).into() } else { self.whole(to) }
    }

    fn whole(&self, suffix: &[u8]) -> KeyBuffer {
        joined(&self.prefix, suffix)
    }
}

fn stripped(row: EngineRow) -> GroupRow {
    let (key, value) = row?;
    Ok((key.slice(PREFIX..), value))
}

/// Decodes the value of a row whose key is not needed.
pub fn decode<T: DeserializeOwned>(row: GroupRow) -> Result<T, IndexError> {
    let (suffix, value) = row?;
    read(&suffix, record::decode(&value))
}

/// Converts a decoding failure into an error that names the row's table.
pub fn read<T>(suffix: &[u8], decoded: Result<T, RecordDecodeError>) -> Result<T, IndexError> {
    decoded.map_err(|RecordDecodeError| IndexError::Corrupt { table: suffix.first().copied().unwrap_or(0) })
}
