//! An independent check that no key was overlooked. The copy and the comparison both rely on the source's sort order,
//! its markers and its version listing. The census uses none of them: it pages through `ListObjectsV2` with the source's
//! own continuation tokens, and looks every key up in the shards.

use holdfast_gateway_store::migration::MigrationError;
use holdfast_wire::id::ObjectKey;
use holdfast_wire::migration::{KeySelection, Migration};

use super::Migrator;
use super::pass::{CENSUS_CURSOR, concerns_all, note_once};

impl Migrator {
    /// Checks the page of `token`, and ingests the keys that were overlooked. Returns whether it was the last page.
    pub(super) async fn census(&self, record: &mut Migration, token: &str) -> Result<bool, MigrationError> {
        let (listed, next) = self.lister(false).await?.unsorted_page(token).await?;
        let mut keys: Vec<ObjectKey> = listed.iter().filter_map(|key| key.parse().ok()).collect();
        keys.sort_unstable();
        keys.dedup();
        let states = self.states(KeySelection::These(keys.clone())).await?.ok_or(MigrationError::Stale)?;
        for key in keys {
            let state = states.get(&key).copied().unwrap_or_default();
            if state.complete && state.brought > 0 || record.accepts(key.as_str()) {
                continue;
            }
            let history = self.history(&key).await?;
            if history.versions.is_empty() || state.complete {
                record.differences.add(key.as_str(), "the source's listings disagree about whether it exists");
                continue;
            }
            match self.ingest_all(&history, state).await {
                Ok(()) => {
                    record.seen.keys += 1;
                    record.seen.versions += history.versions.len() as u64;
                    record.seen.bytes += history.versions.iter().map(|entry| entry.summary.size).sum::<u64>();
                    let note = "the source's listings disagree, so keys without a current version may have been missed";
                    note_once(record, note, &format!("only one of them has {:?}, which was copied", key.as_str()));
                }
                Err(error) if concerns_all(&error) => return Err(error),
                Err(error) => record.differences.add(key.as_str(), &error.to_string()),
            }
        }
        record.after = next.map(|token| format!("{CENSUS_CURSOR}{token}")).unwrap_or_default();
        Ok(record.after.is_empty())
    }
}
