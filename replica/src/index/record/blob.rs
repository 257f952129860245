//! The record of a blob. A blob that is kept in copies has the same bytes in every format version.
//!
//! ```text
//! copies   01 | postcard(references, len, trashed_ms)
//! coded    01 | postcard(references, len, trashed_ms) | k u8      from format 3 on, and k is at least 2
//! ```

use std::fmt;

use holdfast_wire::erasure::CodeWidth;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::blob::format::BLOCK;

/// The reference count and the code of a blob.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlobRow {
    /// The number of objects and parts that reference the blob.
    pub references: u64,
    /// The blob's length in bytes.
    pub len: u64,
    /// When the blob became unreferenced, in Unix milliseconds.
    pub trashed_ms: Option<u64>,
    /// The number of fragments that rebuild the blob. It stays while the blob is in the trash, as its files do.
    pub k: CodeWidth,
}

impl BlobRow {
    /// Whether the blob is kept in copies and worth coding. A blob of one block would not get smaller.
    pub fn is_codable(&self) -> bool {
        self.references > 0 && !self.k.is_coded() && self.len > BLOCK as u64
    }
}

impl Serialize for BlobRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let head = (self.references, self.len, self.trashed_ms);
        if self.k.is_coded() { (head, self.k).serialize(serializer) } else { head.serialize(serializer) }
    }
}

/// The record must be the last thing in its input.
impl<'de> Deserialize<'de> for BlobRow {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(2, BlobRowVisitor)
    }
}

struct BlobRowVisitor;

impl<'de> Visitor<'de> for BlobRowVisitor {
    type Value = BlobRow;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the record of a blob")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<BlobRow, A::Error> {
        let (references, len, trashed_ms) = fields.next_element()?.ok_or_else(|| Error::invalid_length(0, &self))?;
        // Reading a single byte fails only at the end of the record.
        let k = match fields.next_element::<CodeWidth>() {
            Ok(Some(k)) if k.is_coded() => k,
            Ok(Some(_)) => return Err(Error::custom("copies are stored without a code")),
            Ok(None) | Err(_) => CodeWidth::COPIES,
        };
        Ok(BlobRow { references, len, trashed_ms, k })
    }
}
