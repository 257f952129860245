//! `holdfast import` copies the current objects of another S3 store, and can be repeated. It skips what is up to date,
//! copies what has changed in the source, keeps what clients have written locally, and deletes nothing.

mod bucket;
pub mod command;
mod mark;
mod object;
mod options;
mod progress;
mod report;

use futures::{StreamExt, stream};
use holdfast_gateway_store::StoreError;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

use self::object::{BucketImport, ImportOutcome, find};
pub use self::options::ImportOptions;
use self::progress::ImportProgress;
pub use self::report::Imported;
use self::report::{ImportCounts, ImportFailure, NAMED_MAX};
use crate::sdk::{S3Endpoint, SdkBucket, bucket_names};

pub struct Import {
    pub from: S3Endpoint,
    pub to: S3Endpoint,
    pub options: ImportOptions,
    /// Stops the import, which first aborts its open uploads.
    pub stop: CancellationToken,
}

#[derive(Debug, thiserror::Error)]
#[error("failed to list the source's buckets: {0}")]
pub struct ImportError(StoreError);

impl Import {
    /// Runs the import. An object or bucket that fails is reported and does not stop the others.
    pub async fn run(&self) -> Result<Imported, ImportError> {
        let mut imported = Imported { dry_run: self.options.dry_run, ..Imported::default() };
        let progress = ImportProgress::new("listing the buckets");
        let work = async {
            let names = match self.options.buckets.is_empty() {
                true => self
                    .stop
                    .run_until_cancelled(bucket_names(&self.from))
                    .await
                    .transpose()
                    .map_err(ImportError)?
                    .unwrap_or_default(),
                false => self.options.buckets.clone(),
            };
            for (at, name) in (1..).zip(&names).take_while(|_| !self.stop.is_cancelled()) {
                progress.turn_to(&format!("bucket {name} ({at} of {})", names.len()));
                let mut counts = ImportCounts::default();
                counts.error = self.bucket(name, &progress, &mut counts, &mut imported.failures).await.err();
                imported.buckets.insert(name.clone(), counts);
            }
            Ok(())
        };
        progress.during(work).await?;
        imported.interrupted = self.stop.is_cancelled();
        Ok(imported)
    }

    async fn bucket(
        &self,
        name: &str,
        progress: &ImportProgress,
        counts: &mut ImportCounts,
        failures: &mut Vec<ImportFailure>,
    ) -> Result<(), String> {
        let (source, target) = (SdkBucket::new(&self.from, name).follow_region().await, SdkBucket::new(&self.to, name));
        counts.made = bucket::prepare(&source, &target, &self.options, &mut counts.notes).await?;
        let import = &BucketImport { source, target, is_new: counts.made, options: &self.options, stop: &self.stop };
        // The hashes of the source's keys, which may be listed in any order.
        let (mut listed, mut token) = (Vec::new(), None);
        loop {
            let Some(page) = self.stop.run_until_cancelled(import.source.list(&self.options.prefix, token)).await
            else {
                return Ok(());
            };
            let (objects, next) = page.map_err(|error| format!("failed to list the source bucket: {error}"))?;
            listed.extend(objects.iter().map(|(key, _)| xxh3_64(key.as_bytes())));
            let tasks =
                stream::iter(objects).map(|(key, summary)| async move { (import.object(&key, &summary).await, key) });
            let mut tasks = tasks.buffer_unordered(self.options.jobs);
            while let Some((outcome, key)) = tasks.next().await {
                progress.checked();
                match outcome {
                    Ok(ImportOutcome::Copied(bytes)) => {
                        progress.copied(bytes);
                        counts.copied += 1;
                        counts.bytes += bytes;
                    }
                    Ok(ImportOutcome::Same) => counts.same += 1,
                    Ok(ImportOutcome::Kept) => counts.kept += 1,
                    Ok(ImportOutcome::Gone) => counts.gone += 1,
                    Ok(ImportOutcome::Interrupted) => {}
                    Err(reason) => {
                        counts.failed += 1;
                        failures.push(ImportFailure { bucket: name.to_owned(), key, reason });
                        failures.truncate(NAMED_MAX);
                    }
                }
            }
            token = next;
            if token.is_none() {
                break;
            }
        }
        if import.is_new {
            return Ok(());
        }
        listed.sort_unstable();
        let found = self.stop.run_until_cancelled(self.find_orphans(import, &listed, counts)).await;
        found
            .transpose()
            .map(drop)
            .map_err(|error| format!("failed to look for objects deleted in the source: {error}"))
    }

    /// Reports the earlier copies whose keys the source no longer lists.
    async fn find_orphans(
        &self,
        import: &BucketImport<'_>,
        listed: &[u64],
        counts: &mut ImportCounts,
    ) -> Result<(), StoreError> {
        let mut token = None;
        loop {
            let (objects, next) = import.target.list(&self.options.prefix, token).await?;
            let unlisted =
                objects.into_iter().filter(|(key, _)| listed.binary_search(&xxh3_64(key.as_bytes())).is_err());
            let heads = stream::iter(unlisted).map(|(key, _)| async move { find(&import.target, &key).await });
            let mut heads = heads.buffered(self.options.jobs);
            while let Some(head) = heads.next().await {
                // A copy can always be looked up, because it never uses SSE-C.
                if let Some(head) = head.ok().flatten().filter(mark::is_copy) {
                    counts.orphaned += 1;
                    counts.orphans.push(head.key);
                    counts.orphans.truncate(NAMED_MAX);
                }
            }
            token = next;
            if token.is_none() {
                return Ok(());
            }
        }
    }
}
