//! The rows of one group and generation in a view of the engine, with keys stripped of their prefix and typed errors.

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::IndexError;
use super::engine::{EngineView, KeySpace};
use super::key::{self, PREFIX};
use super::record::{self, RecordDecodeError};

#[derive(Clone, Copy)]
pub struct GroupRows<'a> {
    view: &'a dyn EngineView,
    prefix: [u8; PREFIX],
}

/// A row: key without group and generation, and value.
pub type GroupRow = Result<(Bytes, Bytes), IndexError>;

impl<'a> GroupRows<'a> {
    /// Selects the rows under `prefix`, which comes from [`key::generation`].
    pub fn new(view: &'a dyn EngineView, prefix: [u8; PREFIX]) -> Self {
        Self { view, prefix }
    }

    /// Reads the raw value of a record.
    pub fn get(&self, suffix: &[u8]) -> Result<Option<Bytes>, IndexError> {
        Ok(self.view.get(KeySpace::Records, &self.whole(suffix))?)
    }

    /// Reads and decodes a record.
    pub fn record<T: DeserializeOwned>(&self, suffix: &[u8]) -> Result<Option<T>, IndexError> {
        self.get(suffix)?.map(|value| read(suffix, record::decode(&value))).transpose()
    }

    /// Reads an inline body.
    pub fn body(&self, number: u64) -> Result<Option<Bytes>, IndexError> {
        Ok(self.view.get(KeySpace::Bodies, &self.whole(&key::body(number)))?)
    }

    /// Rows with `from <= key < to`, in order.
    pub fn range(self, space: KeySpace, from: &[u8], to: &[u8]) -> impl Iterator<Item = GroupRow> + Send + use<'a> {
        let to = if to.is_empty() { super::engine::behind(&self.prefix) } else { self.whole(to) };
        let rows = self.view.range(space, &self.whole(from), &to);
        rows.map(|row| {
            let (key, value) = row?;
            Ok((key.slice(PREFIX..), value))
        })
    }

    /// Records whose keys start with `prefix`, in order.
    pub fn under(self, prefix: &[u8]) -> impl Iterator<Item = GroupRow> + Send + use<'a> {
        self.range(KeySpace::Records, prefix, &super::engine::behind(prefix))
    }

    fn whole(&self, suffix: &[u8]) -> Vec<u8> {
        let mut key = Vec::with_capacity(PREFIX + suffix.len());
        key.extend_from_slice(&self.prefix);
        key.extend_from_slice(suffix);
        key
    }
}

/// Converts a decoding failure into an error that names the row's table.
pub fn read<T>(suffix: &[u8], decoded: Result<T, RecordDecodeError>) -> Result<T, IndexError> {
    decoded.map_err(|RecordDecodeError| IndexError::Corrupt { table: suffix.first().copied().unwrap_or(0) })
}
