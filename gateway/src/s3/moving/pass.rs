//! A pass through all keys of the other store, a page at a time. Every pass brings what is missing; those after the first also compare.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use holdfast_wire::id::{ObjectKey, VersionId};
use holdfast_wire::moving::{KeySelection, KeyState, Migration, MigrationCursor, MigrationStage};
use holdfast_wire::object::Summary;
use holdfast_wire::request::{ListFrom, ListVersions};
use s3s::S3ErrorCode;
use tokio::time::sleep;

use super::{MigratingBucket, MigrationError, STRONG};
use crate::remote::RemoteError;
use crate::remote::history::{HistoryPage, KeyHistory};

/// Versions of a page.
const PAGE: u32 = 250;
/// Rows that shards are asked for at once.
pub const ROWS: u32 = 1000;
/// Keys that are brought at a time.
const CONCURRENCY: usize = 16;
/// Between looks whether the other store is asked again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What is wrong, by key.
type Differences = BTreeMap<String, String>;

impl MigratingBucket {
    /// Deals with the next page; says whether it was the last. An error concerns no key: the page is to be repeated.
    pub(super) async fn pass(&self, record: &mut Migration) -> Result<bool, MigrationError> {
        let (lister, compares) = (self.lister(true).await?, self.origin.stage != MigrationStage::Copying);
        let mut found = Differences::new();
        if compares && record.after.is_empty() {
            // First: one that is completed from now on shows in its key's versions.
            found.extend(
                lister.uploads().await?.into_iter().map(|key| (key, "an upload is open in the other store".to_owned())),
            );
        }
        let page = lister.page("", None, &record.after, PAGE).await?;
        let failed = self.bring_page(&page).await?;
        let reached = match failed.keys().next() {
            Some(first) => page
                .keys
                .iter()
                .map(|history| history.key.to_string())
                .rfind(|key| key < first)
                .map_or(MigrationCursor::Start, MigrationCursor::After),
            None => page.more_after.clone().map_or(MigrationCursor::End, MigrationCursor::After),
        };
        if record.after.is_empty() || record.copied.passed(&record.after) {
            record.copied = reached.max(record.copied.clone());
        }
        if compares {
            found.extend(self.compare(&record.after, &page).await?);
        }
        found.extend(failed);
        for (key, what) in found {
            tracing::warn!(bucket = %self.bucket.name, key, what, "a key of a moving bucket is missing or differs");
            match record.accepts(&key) {
                true => record.seen.accepted += 1,
                false => record.differences.add(&key, &what),
            }
        }
        for KeyHistory { versions, .. } in &page.keys {
            record.seen.keys += 1;
            record.seen.versions += versions.len() as u64;
            record.seen.bytes =
                versions.iter().fold(record.seen.bytes, |sum, entry| sum.saturating_add(entry.summary.size));
        }
        record.after = page.more_after.unwrap_or_default();
        Ok(record.after.is_empty())
    }

    async fn bring_page(&self, page: &HistoryPage) -> Result<Differences, MigrationError> {
        let keys = KeySelection::These(page.keys.iter().map(|history| history.key.clone()).collect());
        let states = self.states(keys).await?.ok_or(MigrationError::Stale)?;
        let tries = stream::iter(0..page.keys.len()).map(|at| {
            let history = &page.keys[at];
            let state = states.get(&history.key).copied().unwrap_or_default();
            async move {
                match self.bring_all(history, state).await {
                    Err(setback) if concerns_all(&setback) => Err(setback),
                    brought => Ok(brought.is_err().then_some(at)),
                }
            }
        });
        let tried: Vec<_> = tries.buffer_unordered(CONCURRENCY).try_collect().await?;
        // One by one, each after a listing that has worked: while the store is gone, no key has failed.
        let mut failed = Differences::new();
        for at in tried.into_iter().flatten().collect::<Vec<_>>() {
            let key = &page.keys[at].key;
            let history = loop {
                match self.history(key).await {
                    Err(MigrationError::Remote(RemoteError::Resting | RemoteError::Busy)) => sleep(POLL_INTERVAL).await,
                    history => break history?,
                }
            };
            match self.bring_all(&history, self.state(key).await?).await {
                Ok(()) => {}
                Err(setback) if concerns_all(&setback) => return Err(setback),
                Err(setback) => drop(failed.insert(key.to_string(), setback.to_string())),
            }
        }
        Ok(failed)
    }

    /// Holds the page's stretch of keys against what is here. What clients have changed here is no difference.
    async fn compare(&self, after: &str, page: &HistoryPage) -> Result<Differences, MigrationError> {
        let mut theirs: BTreeMap<&str, &KeyHistory> =
            page.keys.iter().map(|history| (history.key.as_str(), history)).collect();
        // Before the states, which then know of every change that shows here.
        let mut ours = self.listed_here(after, &theirs).await?;
        let within = |key: &ObjectKey| page.more_after.as_deref().is_none_or(|last| key.as_str() <= last);
        let (mut found, mut after) = (Differences::new(), Some(after.to_owned()));
        while let Some(from) = after {
            let states = self
                .states(KeySelection::Page { prefix: String::new(), after: from, limit: ROWS })
                .await?
                .ok_or(MigrationError::Stale)?;
            after = states.keys().next_back().filter(|last| within(last)).map(ObjectKey::to_string);
            for (key, state) in states.into_iter().take_while(|(key, _)| within(key)) {
                let here = ours.remove(key.as_str()).unwrap_or_default();
                found.extend(
                    difference(state, theirs.remove(key.as_str()), &here).map(|what| (key.into(), what.to_owned())),
                );
            }
        }
        found.extend(theirs.into_keys().map(|key| (key.to_owned(), "it is not here".to_owned())));
        Ok(found)
    }

    /// The versions here of these keys, which follow `after`.
    async fn listed_here(
        &self,
        after: &str,
        keys: &BTreeMap<&str, &KeyHistory>,
    ) -> Result<BTreeMap<String, Vec<Summary>>, MigrationError> {
        let mut ours: BTreeMap<String, Vec<Summary>> = BTreeMap::new();
        let (mut next, end) = (Some((after.to_owned(), None)), keys.keys().next_back().copied().unwrap_or_default());
        while let Some((key, after_version)) = next {
            let list = ListVersions {
                bucket: self.bucket.id,
                prefix: String::new(),
                delimiter: None,
                after: ListFrom::After(key),
                after_version,
                limit: PAGE,
            };
            let page = self.s3.router.list_versions(&self.bucket, STRONG, list).await?;
            let last = page.versions.last().filter(|last| page.more && last.key.as_str() <= end);
            next = last.map(|last| (last.key.clone(), Some(VersionId::Of(last.summary.seq))));
            for listed in page.versions.into_iter().filter(|listed| keys.contains_key(listed.key.as_str())) {
                ours.entry(listed.key).or_default().push(listed.summary);
            }
        }
        Ok(ours)
    }
}

/// Whether no key could be brought now.
fn concerns_all(setback: &MigrationError) -> bool {
    match setback {
        MigrationError::Stale
        | MigrationError::Remote(RemoteError::Unreachable(_) | RemoteError::Key(_) | RemoteError::Unconfirmed) => true,
        MigrationError::Here(error) => *error.code() == S3ErrorCode::SlowDown,
        MigrationError::Remote(_) | MigrationError::Refused(_) | MigrationError::Changed | MigrationError::LeadsOut => {
            false
        }
    }
}

fn difference(state: KeyState, there: Option<&KeyHistory>, here: &[Summary]) -> Option<&'static str> {
    let Some(there) = there else {
        return (state.brought > 0).then_some("it was deleted in the other store after the move began");
    };
    let facts = |summary: &Summary| (summary.seq, summary.marker, summary.size, summary.etag.clone());
    if state.lost {
        Some("a salvage lost a version of it here")
    } else if !state.complete {
        Some("not all its versions are here")
    } else if state.history != Some(there.fingerprint()) {
        Some("it was changed in the other store after the move began")
    } else if !state.changed && !here.iter().map(facts).eq(there.versions.iter().map(|entry| facts(&entry.summary))) {
        Some("its versions here are not those of the other store")
    } else {
        None
    }
}
