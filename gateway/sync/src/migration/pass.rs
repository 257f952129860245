//! A pass over all keys of the source, one page per step. Every pass ingests what is missing. Those after the first
//! also compare, and end with a [census](super::census).

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use holdfast_gateway_store::RemoteError;
use holdfast_gateway_store::migration::{MigrationError, STRONG};
use holdfast_gateway_store::remote::history::{HistoryPage, KeyHistory};
use holdfast_wire::id::{GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::migration::{KeySelection, KeyState, Migration, MigrationCursor, MigrationStage};
use holdfast_wire::object::Summary;
use holdfast_wire::request::{ListFrom, ListVersions};
use s3s::S3ErrorCode;
use tokio::time::sleep;

use super::Migrator;

/// During the census, the record's cursor is this prefix followed by the source's continuation token.
pub(super) const CENSUS_CURSOR: &str = "\0\0census:";

/// The note of a migration whose bucket or objects use SSE-KMS.
pub(super) const KMS_PERMISSIONS: &str =
    "users need kms:Decrypt to read SSE-KMS objects and kms:GenerateDataKey to write them; add both to their policies";

/// The number of versions per page.
const PAGE: u32 = 250;
/// The number of rows per request to the shards.
pub const ROWS: u32 = 1000;
/// The number of keys that are ingested at a time.
const CONCURRENCY: usize = 16;
/// The retry delay while the circuit breaker is open.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Newer than any possible version.
pub const NEWEST: VersionId = VersionId::Of(Seq { group: GroupId(u32::MAX), index: u64::MAX });

/// The description of each difference, by key.
type Differences = BTreeMap<String, String>;

impl Migrator {
    /// Processes the next page, and returns whether it was the last. An error concerns no particular key, and the page
    /// has to be repeated.
    pub(super) async fn pass(&self, record: &mut Migration) -> Result<bool, MigrationError> {
        if let Some(token) = record.after.strip_prefix(CENSUS_CURSOR).map(str::to_owned) {
            return self.census(record, &token).await;
        }
        let (lister, compares) = (self.lister(true).await?, self.origin.stage != MigrationStage::Copying);
        let mut found = Differences::new();
        if compares && record.after.is_empty() {
            // Check uploads first. One that is completed later shows up in its key's versions.
            found.extend(
                lister.uploads().await?.into_iter().map(|key| (key, "an upload is open in the source".to_owned())),
            );
        }
        let page = lister.page("", None, &record.after, PAGE).await?;
        let failed = self.ingest_page(&page).await?;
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
            tracing::warn!(bucket = %self.bucket.name, key, what, "a key of a migrating bucket is missing or differs");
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
        record.after = page.more_after.clone().unwrap_or_default();
        self.note_losses(record, &page);
        if compares && record.after.is_empty() && record.differences.count == 0 {
            CENSUS_CURSOR.clone_into(&mut record.after);
        }
        Ok(record.after.is_empty())
    }

    /// Adds notes about what the copy cannot preserve or verify. Each names only the first example.
    fn note_losses(&self, record: &mut Migration, page: &HistoryPage) {
        let mut entries = page.keys.iter().flat_map(|history| &history.versions);
        if let Some((key, class)) = entries.find_map(|entry| Some((&entry.key, entry.summary.storage_class.as_ref()?)))
        {
            let note = "storage classes and tiers have no effect in this cluster, which stores all data itself";
            note_once(record, note, &format!("{key:?} was in {class}"));
        }
        if let Some(key) = self.cache.with_kms.lock().remove(&self.origin.id) {
            note_once(record, KMS_PERMISSIONS, &format!("for {:?}", key.as_str()));
        }
        if let Some(key) = self.cache.unverified.lock().remove(&self.origin.id) {
            let note = "only the length of some objects was verified, because the source has no usable checksum or MD5";
            note_once(record, note, &format!("{:?}", key.as_str()));
        }
    }

    async fn ingest_page(&self, page: &HistoryPage) -> Result<Differences, MigrationError> {
        let keys = KeySelection::These(page.keys.iter().map(|history| history.key.clone()).collect());
        let states = self.states(keys).await?.ok_or(MigrationError::Stale)?;
        let tries = stream::iter(0..page.keys.len()).map(|at| {
            let history = &page.keys[at];
            let state = states.get(&history.key).copied().unwrap_or_default();
            async move {
                match self.ingest_all(history, state).await {
                    Err(error) if concerns_all(&error) => Err(error),
                    brought => Ok(brought.is_err().then_some(at)),
                }
            }
        });
        let tried: Vec<_> = tries.buffer_unordered(CONCURRENCY).try_collect().await?;
        // Retry each key after a successful listing, so that an outage of the source is not blamed on a key.
        let mut failed = Differences::new();
        for at in tried.into_iter().flatten().collect::<Vec<_>>() {
            let key = &page.keys[at].key;
            let history = loop {
                match self.history(key).await {
                    Err(MigrationError::Remote(RemoteError::BreakerOpen | RemoteError::Busy)) => {
                        sleep(POLL_INTERVAL).await
                    }
                    history => break history?,
                }
            };
            match self.ingest_all(&history, self.state(key).await?).await {
                Ok(()) => {}
                Err(error) if concerns_all(&error) => return Err(error),
                Err(error) => drop(failed.insert(key.to_string(), error.to_string())),
            }
        }
        Ok(failed)
    }

    /// Compares the page's range of keys with the local ones. Changes by clients are not differences.
    async fn compare(&self, after: &str, page: &HistoryPage) -> Result<Differences, MigrationError> {
        let mut theirs: BTreeMap<&str, &KeyHistory> =
            page.keys.iter().map(|history| (history.key.as_str(), history)).collect();
        // List before reading the states, which then reflect every change that the listing shows.
        let mut ours = self.list_local(after, &theirs).await?;
        let within = |key: &ObjectKey| page.more_after.as_deref().is_none_or(|last| key.as_str() <= last);
        let (mut found, mut after) = (Differences::new(), Some(after.to_owned()));
        while let Some(from) = after {
            let states = self
                .states(KeySelection::Page { prefix: String::new(), after: from, limit: ROWS })
                .await?
                .ok_or(MigrationError::Stale)?;
            after = states.keys().next_back().filter(|last| within(last)).map(ObjectKey::to_string);
            for (key, state) in states.into_iter().take_while(|(key, _)| within(key)) {
                let (listed, mut local) = (theirs.remove(key.as_str()), ours.remove(key.as_str()).unwrap_or_default());
                // The source may have a key that it does not list.
                let mut unlisted = None;
                if listed.is_none() && state.brought > 0 {
                    unlisted = Some(self.history(&key).await?).filter(|history| !history.versions.is_empty());
                    local = self.local_versions(&key, NEWEST).await?;
                }
                let hidden = unlisted.is_some() && self.origin.versioned;
                let hidden = hidden.then_some("the source does not list it, so its older versions cannot be found");
                let what = difference(state, listed.or(unlisted.as_ref()), &local).or(hidden);
                found.extend(what.map(|what| (key.into(), what.to_owned())));
            }
        }
        found.extend(theirs.into_keys().map(|key| (key.to_owned(), "it has not been copied".to_owned())));
        Ok(found)
    }

    /// Lists the local versions of these keys, which follow `after`.
    async fn list_local(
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
            let page = self.local.router.list_versions(&self.bucket, STRONG, list).await?;
            let last = page.versions.last().filter(|last| page.more && last.key.as_str() <= end);
            next = last.map(|last| (last.key.clone(), Some(VersionId::Of(last.summary.seq))));
            for listed in page.versions.into_iter().filter(|listed| keys.contains_key(listed.key.as_str())) {
                ours.entry(listed.key).or_default().push(listed.summary);
            }
        }
        Ok(ours)
    }
}

pub(super) fn note_once(record: &mut Migration, note: &str, example: &str) {
    if !record.notes.iter().any(|known| known.starts_with(note)) {
        record.notes.push(format!("{note} (for example, {example})"));
    }
}

/// Whether the error would affect any key.
pub(super) fn concerns_all(error: &MigrationError) -> bool {
    match error {
        MigrationError::Stale
        | MigrationError::Remote(
            RemoteError::Unreachable(_) | RemoteError::Credentials(_) | RemoteError::Unconfirmed,
        ) => true,
        // The second is an outage of the KMS.
        MigrationError::Local(error) => matches!(error.code(), S3ErrorCode::SlowDown | S3ErrorCode::ServiceUnavailable),
        MigrationError::Remote(_)
        | MigrationError::Refused(_)
        | MigrationError::Corrupt
        | MigrationError::Changed
        | MigrationError::MissingKey(_)
        | MigrationError::DotSegments => false,
    }
}

fn difference(state: KeyState, source: Option<&KeyHistory>, local: &[Summary]) -> Option<&'static str> {
    let Some(source) = source else {
        return (state.brought > 0).then_some("it was deleted in the source after the migration began");
    };
    let facts = |summary: &Summary| (summary.seq, summary.marker, summary.size, summary.etag.clone());
    if state.lost {
        Some("a local version was lost in a salvage")
    } else if !state.complete {
        Some("not all its versions have been copied")
    } else if state.history != Some(source.fingerprint()) {
        Some("it was changed in the source after the migration began")
    } else if !state.changed && !local.iter().map(facts).eq(source.versions.iter().map(|entry| facts(&entry.summary))) {
        Some("its local versions differ from those in the source")
    } else {
        None
    }
}
