//! An entry's changes to the states of the buckets' histories.

use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::HistoryState;
use holdfast_wire::id::BucketId;

use super::Draft;
use crate::index::key::{self, Table};
use crate::index::record;

impl Draft<'_> {
    /// The bucket's history, even if it is off and being erased.
    pub fn history(&self, bucket: BucketId) -> Option<HistoryState> {
        match self.changes.resident.histories.get(&bucket) {
            Some(changed) => *changed,
            None => self.resident.histories.get(&bucket).copied(),
        }
    }

    pub fn put_history(&mut self, bucket: BucketId, history: Option<HistoryState>) {
        self.changes.resident.histories.insert(bucket, history);
    }

    /// Updates the bucket's history, if it has one.
    pub fn change_history(&mut self, bucket: BucketId, change: impl FnOnce(&mut HistoryState)) {
        if let Some(mut history) = self.history(bucket) {
            change(&mut history);
            self.put_history(bucket, Some(history));
        }
    }

    /// Whether this entry has removed the row.
    pub fn has_removed(&self, suffix: &[u8]) -> bool {
        matches!(self.changes.records.get(suffix), Some(None))
    }

    /// Stores the time if existing histories begin to record ACLs and tags with `format`.
    pub(super) fn date_access_records(&mut self, format: u8) {
        if self.format() < HISTORY_DETAIL_FORMAT
            && format >= HISTORY_DETAIL_FORMAT
            && !self.resident.histories.is_empty()
        {
            let now_ms = self.place.now_ms;
            self.put(key::table(Table::AccessSince), &now_ms);
        }
    }

    pub(super) fn finish_histories(&mut self) {
        for (bucket, history) in &self.changes.resident.histories {
            self.changes.records.insert(key::bucket(Table::Histories, *bucket), history.as_ref().map(record::encode));
        }
    }
}
