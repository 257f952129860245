//! Record listings with the times at which their versions became noncurrent, from which lifecycle rules count. The
//! digest of a record leaves that time out, because it has to agree with the digest of an older release.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{ListedRecord, RecordPage};
use crate::trailing::TrailingField;

/// A [`RecordPage`], as which older releases read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatedRecords {
    pub records: Vec<ListedRecord>,
    /// Whether more records follow this page.
    pub more: bool,
    /// When each record's version became noncurrent, in Unix milliseconds. An older release does not report it.
    pub noncurrent_ms: TrailingField<Vec<Option<u64>>>,
}

impl DatedRecords {
    /// Turns the listings of two sites into pages whose digests also cover the times, if both sites have reported them.
    pub fn comparable(mut both: [Self; 2]) -> [RecordPage; 2] {
        let is_dated = |page: &Self| page.noncurrent_ms.0.as_ref().is_some_and(|all| all.len() == page.records.len());
        if both.iter().all(is_dated) {
            for Self { records, noncurrent_ms, .. } in &mut both {
                for (record, since_ms) in records.iter_mut().zip(noncurrent_ms.0.iter().flatten()) {
                    if let Some(since_ms) = since_ms {
                        record.digest = xxh3_64_with_seed(&since_ms.to_be_bytes(), record.digest);
                    }
                }
            }
        }
        both.map(RecordPage::from)
    }
}

impl From<DatedRecords> for RecordPage {
    fn from(DatedRecords { records, more, .. }: DatedRecords) -> Self {
        Self { records, more }
    }
}
