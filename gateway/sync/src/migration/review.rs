//! Finds the local changes by clients that aborting a migration would lose.

use holdfast_cluster::router::RouteError;
use holdfast_gateway_store::migration::MigrationError;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{GroupId, ObjectKey};
use holdfast_wire::migration::{KeySelection, KeyState, Migration, MigrationFindings};
use holdfast_wire::request::{ListUploads, NotRead};

use super::Migrator;
use super::pass::{NEWEST, ROWS};

impl Migrator {
    /// Adds the changes to the record. Returns the reason if the abort must be refused.
    pub(super) async fn review(&self, record: &mut Migration, now_ms: u64) -> Result<Option<String>, MigrationError> {
        record.changes = MigrationFindings::default();
        let (mut after, mut locked) = (Some(String::new()), None);
        while let Some(from) = after {
            let states = self
                .states(KeySelection::Page { prefix: String::new(), after: from, limit: ROWS })
                .await?
                .ok_or(MigrationError::Stale)?;
            after = states.keys().next_back().map(ObjectKey::to_string);
            for (key, state) in states {
                if !state.changed {
                    continue;
                }
                let what =
                    if state.writes > 0 { "written or deleted locally" } else { "a version was changed locally" };
                tracing::info!(bucket = %self.bucket.name, %key, what, "aborting the migration would lose a change");
                record.changes.add(key.as_str(), what);
                if locked.is_none() && self.is_locked(&key, state, now_ms).await? {
                    locked = Some(key);
                }
            }
        }
        let mut list =
            ListUploads { bucket: self.bucket.id, prefix: String::new(), delimiter: None, after: None, limit: ROWS };
        loop {
            let (uploads, _, more) = self.local.router.list_uploads(&self.bucket, list.clone()).await?;
            for upload in &uploads {
                record.changes.add(upload.key.as_str(), "an upload is open locally");
            }
            let Some(last) = uploads.last().filter(|_| more) else { break };
            list.after = Some((last.key.to_string(), Some(last.id)));
        }
        let bucket = self.local.router.bucket_now(&self.bucket.name).await?;
        let (now, was) = (&bucket.configuration, &record.settings);
        let unchanged = (now.versioning, &now.lock, bucket.document(Document::Encryption))
            == (was.versioning, &was.lock, was.encryption.as_deref())
            && now.lifecycle.is_none();
        Ok(match (locked, record.changes.count) {
            (Some(key), _) => {
                Some(format!("a version of {:?} is protected by Object Lock only in this cluster", key.as_str()))
            }
            (None, count @ 1..) if !record.discard => {
                Some(format!("clients have changed {count} keys locally; --accept discards the changes"))
            }
            (None, _) if !unchanged && !record.discard => Some(
                "versioning, Object Lock, encryption or lifecycle rules were set locally; --accept discards them"
                    .to_owned(),
            ),
            (None, _) => None,
        })
    }

    async fn is_locked(&self, key: &ObjectKey, state: KeyState, now_ms: u64) -> Result<bool, MigrationError> {
        if self.bucket.configuration.lock.is_none() {
            return Ok(false);
        }
        for summary in self.local_versions(key, NEWEST).await? {
            if !summary.marker && (state.relocked || summary.seq.group != GroupId::ROOT) {
                match self.local_record(key, Some(summary.version())).await {
                    Ok(object) if object.detail.lock.holds(now_ms, false) => return Ok(true),
                    Ok(_) | Err(RouteError::NotRead(NotRead::NoSuchVersion)) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(false)
    }
}
