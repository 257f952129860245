//! Finds the delete markers for whose removal a size quota would refuse a whole batch of deletes.
//!
//! `apply::quota` judges a batch as one write. The leader forecasts that verdict, so that it can leave those markers out
//! and the other keys are deleted. A wrong forecast cannot exceed the quota, because `apply` still decides.

use std::collections::BTreeMap;

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Versioning;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::{HistoryWindow, RETAINED_BYTES_MIN};
use holdfast_wire::id::{ObjectKey, Seq, VersionId};
use holdfast_wire::object::{Object, Summary};
use holdfast_wire::recovery::ObjectAccess;
use holdfast_wire::request::{DeleteKey, Write};
use holdfast_wire::trailing::OmittedField;
use holdfast_wire::usage::QuotaShare;

use super::record::KeyChange;
use super::rows::GroupRows;
use super::{Index, IndexError, versions};

/// The deletes without which a batch needs no room in the quota.
pub struct UnpaidRemovals {
    /// The room that the whole batch needs.
    pub need: QuotaShare,
    /// Their places in the batch.
    places: Vec<usize>,
}

impl UnpaidRemovals {
    /// Replaces them with [placeholders](DeleteKey::placeholder).
    pub fn withhold(self, write: &mut Write) {
        let Write::Delete { keys, .. } = write else { return };
        for at in self.places {
            keys[at] = DeleteKey::placeholder(keys[at].key.clone());
        }
    }
}

impl Index {
    /// Returns `None` unless the write is a delete that needs room, and has keys that need none.
    pub fn unpaid_removals(
        &self,
        bucket: &Bucket,
        write: &Write,
        now_ms: u64,
    ) -> Result<Option<UnpaidRemovals>, IndexError> {
        let Write::Delete { keys, bypass_governance, .. } = write else { return Ok(None) };
        let is_charged = self.format() >= HISTORY_DETAIL_FORMAT
            && HistoryWindow::of(bucket).is_some()
            && bucket.configuration.quota.is_some_and(|quota| quota.bytes.is_some());
        if !is_charged || keys.len() < 2 || keys.iter().all(|delete| delete.version.is_none()) {
            return Ok(None);
        }

        let mut by_key: BTreeMap<&ObjectKey, Vec<(usize, &DeleteKey)>> = BTreeMap::new();
        for (at, delete) in keys.iter().enumerate().filter(|(_, delete)| !delete.is_placeholder()) {
            by_key.entry(&delete.key).or_default().push((at, delete));
        }

        let reader = self.reader();
        let batch = BatchForecast { rows: reader.rows(), bucket, now_ms, bypass_governance: *bypass_governance };
        let mut unpaid = UnpaidRemovals { need: QuotaShare::default(), places: Vec::new() };
        let mut debt = 0;
        for (key, deletes) in &by_key {
            let forecast = batch.of_key(key, deletes)?;
            debt += forecast.debt;
            unpaid.need.bytes += forecast.bytes;
            if forecast.debt > 0 {
                unpaid.places.extend(forecast.uncovering);
            }
        }

        let has_others = unpaid.places.len() < by_key.values().map(Vec::len).sum::<usize>();
        Ok((debt > 0 && has_others).then_some(unpaid))
    }
}

/// The effect of a batch on one key.
#[derive(Default)]
struct KeyForecast {
    /// The changes that progress towards an empty bucket does not pay for. If it is negative, it pays for other keys.
    debt: i64,
    /// An upper bound of the bytes that the history gains.
    bytes: u64,
    /// The places of the deletes that may uncover an older version.
    uncovering: Vec<usize>,
}

struct BatchForecast<'a> {
    rows: GroupRows<'a>,
    bucket: &'a Bucket,
    now_ms: u64,
    bypass_governance: bool,
}

impl BatchForecast<'_> {
    fn of_key(&self, key: &ObjectKey, deletes: &[(usize, &DeleteKey)]) -> Result<KeyForecast, IndexError> {
        let name = key.as_str().as_bytes();
        let Some(newest) = versions::newest(self.rows, self.bucket.id, name)? else {
            return Ok(KeyForecast::default());
        };
        let removed = self.removed(&newest, deletes)?;
        let sizes: Vec<u64> = removed.values().filter(|summary| !summary.marker).map(|summary| summary.size).collect();

        let mut survivor = Some(newest.summary.clone());
        while let Some(seq) = survivor.as_ref().map(|summary| summary.seq).filter(|seq| removed.contains_key(seq)) {
            survivor = versions::before(self.rows, self.bucket.id, name, seq)?.map(|older| older.summary);
        }

        // A batch that adds a marker may also remove it, so any of its version deletes counts as uncovering.
        let adds_marker = deletes.iter().any(|(_, delete)| delete.version.is_none());
        let may_uncover = |id: VersionId| adds_marker || id == newest.summary.version();
        let uncovering: Vec<usize> =
            deletes.iter().filter(|(_, delete)| delete.version.is_some_and(may_uncover)).map(|(at, _)| *at).collect();

        let had_object = !newest.summary.marker;
        let has_object = if adds_marker { !uncovering.is_empty() } else { survivor.is_some_and(|it| !it.marker) };
        let loses_newest = adds_marker || removed.contains_key(&newest.summary.seq);
        let changes = loses_newest && (had_object || has_object || !sizes.is_empty());
        let debt = i64::from(changes) + i64::from(has_object) - i64::from(had_object) - 2 * sizes.len() as i64;

        let mut bytes: u64 = sizes.iter().map(|size| RETAINED_BYTES_MIN.saturating_sub(*size)).sum();
        if changes {
            let access = OmittedField(Some(ObjectAccess::of(&newest)));
            bytes += KeyChange { before: None, since_ms: 0, access }.usage(key).bytes;
        }
        // The marker then replaces the `null` version, which the history retains.
        if adds_marker && self.bucket.versioning() != Versioning::Enabled {
            bytes += RETAINED_BYTES_MIN;
        }
        Ok(KeyForecast { debt, bytes, uncovering })
    }

    /// The versions that the deletes name, and that neither a lock nor a condition keeps.
    fn removed(&self, newest: &Object, deletes: &[(usize, &DeleteKey)]) -> Result<BTreeMap<Seq, Summary>, IndexError> {
        let mut removed = BTreeMap::new();
        for (_, delete) in deletes {
            let found = match delete.version {
                None => None,
                Some(id) if id == newest.summary.version() => Some(newest.clone()),
                Some(id) => versions::noncurrent(self.rows, self.bucket.id, delete.key.as_str().as_bytes(), id)?,
            };
            let Some(Object { summary, detail }) = found else { continue };

            let is_met = delete.condition.judge((!summary.marker).then_some(&summary)).is_ok();
            if is_met && !detail.lock.holds(self.now_ms, self.bypass_governance) {
                removed.insert(summary.seq, summary);
            }
        }
        Ok(removed)
    }
}
