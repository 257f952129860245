//! Bounds the rows that a bucket with a quota can add without adding bytes: delete markers, tiny objects and parts, open
//! uploads, and the changes that a history of format 5 records.
//!
//! The leader checks this before it proposes a write, so it holds in every format. It is a backstop and not exact: each
//! shard applies the whole limit, and concurrent writes can pass it together.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::request::{DeleteKey, Write};
use holdfast_wire::usage::Quota;

use super::{Index, IndexError, versions};

/// A size quota allows one row for this many bytes.
const ROW_BYTES: u64 = 256;
/// The smallest quota allows this many rows.
const ROWS_MIN: u64 = if cfg!(test) { 10 } else { 1000 };

/// An explicit limit on objects always leaves room for those objects, each with a delete marker.
fn limit_of(quota: Quota) -> Option<u64> {
    let by_size = quota.bytes.map(|bytes| bytes / ROW_BYTES);
    let by_count = quota.objects.map(|objects| objects.saturating_mul(2));
    by_size.max(by_count).map(|rows| rows.max(ROWS_MIN))
}

impl Index {
    /// Returns whether the write must be refused, because it would add such a row although the bucket has as many as its
    /// quota allows. In a delete, such keys become [placeholders](DeleteKey::placeholder), and it is refused only if no
    /// other key is left.
    pub fn enforce_row_limit(&self, bucket: &Bucket, write: &mut Write) -> Result<bool, IndexError> {
        let quota = bucket.configuration.quota.unwrap_or_default();
        let Some(limit) = limit_of(quota) else { return Ok(false) };
        let usage = self.usage(bucket.id);
        let is_full = usage.weight().objects + usage.uploads >= limit;
        let is_versioned = bucket.versioning() != Versioning::Off;
        let is_beyond = |part: u16| quota.bytes.is_some() && u64::from(part) * usage.uploads > limit;
        let is_absent = |key: &ObjectKey| self.object(bucket.id, key).map(|object| object.is_none());

        Ok(match write {
            Write::Put(put) if is_full && put.body.len() < ROW_BYTES => is_versioned || is_absent(&put.key)?,
            Write::Copy(copy) if is_full => is_versioned || is_absent(&copy.key)?,
            Write::Rename(_) => is_full && is_versioned,
            Write::CreateUpload { .. } => is_full,
            // Parts are not counted, but their numbers bound them.
            Write::PutPart(part) => is_beyond(part.number) && part.body.len() < ROW_BYTES,
            Write::CopyPart(part) if is_beyond(part.number) => {
                let name = part.from_key.as_str().as_bytes();
                let source = versions::by_seq(self.reader().rows(), part.from_bucket, name, part.from_seq)?;
                source.is_some_and(|source| source.summary.size < ROW_BYTES)
            }
            Write::Delete { keys, .. } if is_versioned => {
                let is_history_full = quota.bytes.is_some() && self.uncharged_changes(bucket) >= limit;
                let mut excess = Vec::new();
                for (at, delete) in keys.iter().enumerate().filter(|(_, delete)| !delete.is_placeholder()) {
                    let adds_row = match delete.version {
                        None => is_full && is_absent(&delete.key)?,
                        Some(_) => is_history_full && self.removes_newest_marker(bucket, delete, keys)?,
                    };
                    excess.extend(adds_row.then_some(at));
                }

                // A gateway of 0.3.0 would report a withheld key as a version that does not exist.
                holdfast_wire::needed_for_protocol!(5);
                if self.format() < HISTORY_DETAIL_FORMAT {
                    return Ok(!excess.is_empty());
                }
                for &at in &excess {
                    keys[at] = DeleteKey::placeholder(keys[at].key.clone());
                }
                !excess.is_empty() && keys.iter().all(DeleteKey::is_placeholder)
            }
            _ => false,
        })
    }

    fn removes_newest_marker(
        &self,
        bucket: &Bucket,
        delete: &DeleteKey,
        batch: &[DeleteKey],
    ) -> Result<bool, IndexError> {
        // The batch may add the marker that it then removes.
        if batch.iter().any(|other| other.version.is_none() && other.key == delete.key) {
            return Ok(true);
        }
        let newest = versions::newest(self.reader().rows(), bucket.id, delete.key.as_str().as_bytes())?;
        Ok(newest.is_some_and(|newest| newest.summary.marker && Some(newest.summary.version()) == delete.version))
    }

    fn uncharged_changes(&self, bucket: &Bucket) -> u64 {
        if self.format() >= HISTORY_DETAIL_FORMAT {
            return 0;
        }
        self.0.state.read().resident.histories.get(&bucket.id).map_or(0, |history| history.usage.changes)
    }
}
