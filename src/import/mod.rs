//! `holdfast import`: brings the objects of another S3 here, and may be repeated: what is here already is not copied
//! again, what has changed there since is, and what somebody else wrote here is left alone. It removes nothing.
//!
//! Interrupted, it takes back the uploads that it has open; the next one goes on where it was.
//!
//! No clock decides. Every object that is brought says so in its metadata ([`object::ORIGIN`]), and every write here is
//! conditional on what was seen here.

pub mod command;
mod list;
mod object;
mod progress;

use std::collections::BTreeMap;
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::types::{BucketVersioningStatus, Tagging, VersioningConfiguration};
use futures::StreamExt;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use crate::sdk::told;
use list::{ListCursor, ListedObject};
use object::{ImportOutcome, ObjectTransfer, PutCondition};
use progress::ImportProgress;

/// One attempt at a request without a body, from its first byte to the answer's head.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// Failures that are told one by one.
const REPORTED_MAX: usize = 100;

/// What to bring, and from where.
pub struct Import {
    /// The S3 that has it.
    pub from: Client,
    /// The one that is to have it.
    pub to: Client,
    /// Which buckets; all of them if none is named.
    pub buckets: Vec<String>,
    /// Only keys that begin so.
    pub prefix: String,
    /// Objects that are copied at a time.
    pub jobs: usize,
    /// Whether to replace also what somebody else wrote here.
    pub overwrite: bool,
    /// Whether only to say what would be done.
    pub dry_run: bool,
    /// Ends it early.
    pub stop: CancellationToken,
}

/// What came of it.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct Imported {
    /// Bucket by bucket.
    pub buckets: BTreeMap<String, ImportCounts>,
    /// Whether nothing was done about it.
    pub dry_run: bool,
    /// Whether it was ended before it had looked at everything.
    pub interrupted: bool,
    /// The first hundred objects that could not be copied.
    pub failures: Vec<ImportFailure>,
}

/// Of one bucket.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub struct ImportCounts {
    /// Whether the bucket was made for it.
    pub made: bool,
    /// Objects that were copied.
    pub copied: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Objects that were here already.
    pub same: u64,
    /// Objects that were left alone, since somebody else wrote what is here.
    pub kept: u64,
    /// Objects that went away there before they could be copied.
    pub gone: u64,
    /// Objects that could not be copied.
    pub failed: u64,
}

/// An object that could not be copied.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct ImportFailure {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Why.
    pub reason: String,
}

/// Why an import came to an end; one line.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// One of the two did not answer as it should.
    #[error("{what}: {reason}")]
    Asked {
        /// What it was asked.
        what: String,
        /// What the SDK says.
        reason: String,
    },
}

impl ImportError {
    fn asked<E>(what: impl Into<String>, error: SdkError<E>) -> Self
    where
        SdkError<E>: std::error::Error + ProvideErrorMetadata,
    {
        Self::Asked { what: what.into(), reason: told(&error) }
    }
}

/// The HTTP status that an error came with.
fn status<E>(error: &SdkError<E>) -> Option<u16> {
    Some(error.raw_response()?.status().as_u16())
}

impl Import {
    /// Copies what is not here. An object that cannot be copied is counted and does not hold up the others.
    pub async fn run(&self) -> Result<Imported, ImportError> {
        let mut imported = Imported { dry_run: self.dry_run, ..Imported::default() };
        let progress = ImportProgress::new("asking which buckets there are");
        let work = async {
            let Some(buckets) = self.unless_stopped(self.wanted()).await else { return Ok(()) };
            let buckets = buckets?;
            for (at, bucket) in (1..).zip(&buckets) {
                if self.stop.is_cancelled() {
                    break;
                }
                progress.turn_to(&format!("bucket {bucket} ({at} of {})", buckets.len()));
                let mut counts = ImportCounts::default();
                let done = self.bucket(bucket, &progress, &mut counts, &mut imported.failures).await;
                imported.buckets.insert(bucket.clone(), counts);
                done?;
            }
            Ok::<_, ImportError>(())
        };
        progress.during(work).await?;
        imported.interrupted = self.stop.is_cancelled();
        Ok(imported)
    }

    /// What comes of `work`, unless the import ends before.
    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.stop.run_until_cancelled(work).await
    }

    async fn wanted(&self) -> Result<Vec<String>, ImportError> {
        if !self.buckets.is_empty() {
            return Ok(self.buckets.clone());
        }
        let mut pages = self.from.list_buckets().into_paginator().send();
        let mut found = Vec::new();
        while let Some(page) = pages.next().await {
            let page = page.map_err(|error| ImportError::asked("the list of buckets there", error))?;
            found.extend(page.buckets().iter().filter_map(|bucket| bucket.name.clone()));
        }
        Ok(found)
    }

    async fn bucket(
        &self,
        bucket: &str,
        progress: &ImportProgress,
        counts: &mut ImportCounts,
        failures: &mut Vec<ImportFailure>,
    ) -> Result<(), ImportError> {
        counts.made = self.prepare(bucket).await?;
        let mut here = match counts.made && self.dry_run {
            true => ListCursor::empty(),
            false => ListCursor::new(&self.to, bucket, &self.prefix),
        };
        let mut there = ListCursor::new(&self.from, bucket, &self.prefix);
        loop {
            let Some(page) = self.unless_stopped(there.page()).await.transpose()? else { return Ok(()) };
            if page.is_empty() {
                return Ok(());
            }
            let mut tasks = Vec::new();
            for entry in page {
                progress.looked_at(1);
                match self.unless_stopped(here.at(&entry.key)).await.transpose()? {
                    None => return Ok(()),
                    Some(Some(here)) if here.size == entry.size && here.etag == entry.etag => counts.same += 1,
                    Some(here) => tasks.push((entry, here.map(|here| here.etag))),
                }
            }
            let tasks = futures::stream::iter(tasks).map(|(entry, here)| async move {
                let done = self.object(bucket, &entry, here, progress).await;
                (entry, done)
            });
            let mut tasks = tasks.buffer_unordered(self.jobs);
            while let Some((entry, done)) = tasks.next().await {
                match done {
                    Ok(ImportOutcome::Copied(bytes)) => {
                        progress.copied();
                        counts.copied += 1;
                        counts.bytes += bytes;
                    }
                    Ok(ImportOutcome::Same) => counts.same += 1,
                    Ok(ImportOutcome::Kept) => counts.kept += 1,
                    Ok(ImportOutcome::Gone) => counts.gone += 1,
                    Ok(ImportOutcome::Interrupted) => {}
                    Err(reason) => {
                        counts.failed += 1;
                        if failures.len() < REPORTED_MAX {
                            failures.push(ImportFailure { bucket: bucket.to_owned(), key: entry.key, reason });
                        }
                    }
                }
            }
        }
    }

    /// An object that is not here, or is with another entity tag.
    async fn object(
        &self,
        bucket: &str,
        there: &ListedObject,
        here: Option<String>,
        progress: &ImportProgress,
    ) -> Result<ImportOutcome, String> {
        let way =
            ObjectTransfer { from: &self.from, to: &self.to, bucket, key: &there.key, stop: &self.stop, progress };
        let condition = match here {
            None => PutCondition::Absent,
            Some(here) => match self.unless_stopped(way.here()).await.transpose()? {
                None => return Ok(ImportOutcome::Interrupted),
                Some(Some(origin)) if origin == there.etag => return Ok(ImportOutcome::Same),
                Some(None) if !self.overwrite => return Ok(ImportOutcome::Kept),
                Some(_) => PutCondition::Still(here),
            },
        };
        if self.dry_run {
            return Ok(ImportOutcome::Copied(there.size));
        }
        way.copy(&condition).await
    }

    /// Makes the bucket if it is not here, with the tags and versioning that it has there. Says whether it was not here.
    async fn prepare(&self, bucket: &str) -> Result<bool, ImportError> {
        match self.to.head_bucket().bucket(bucket).send().await {
            Ok(_) => return Ok(false),
            Err(error) if status(&error) == Some(404) => {}
            Err(error) => return Err(ImportError::asked(format!("bucket {bucket} here"), error)),
        }
        let there = |error| ImportError::asked(format!("bucket {bucket} there"), error);
        let versioning = self.from.get_bucket_versioning().bucket(bucket).send().await;
        let versioning = versioning.map_err(there)?.status;
        let tags = match self.from.get_bucket_tagging().bucket(bucket).send().await {
            Ok(tags) => tags.tag_set,
            // Without tags it is a 404, and not every S3 knows tags.
            Err(error) if matches!(status(&error), Some(404 | 501)) => Vec::new(),
            Err(error) => return Err(ImportError::asked(format!("the tags of bucket {bucket} there"), error)),
        };
        if self.dry_run {
            return Ok(true);
        }
        let here = |error: String| ImportError::Asked { what: format!("making bucket {bucket} here"), reason: error };
        let made = self.to.create_bucket().bucket(bucket).send().await;
        made.map_err(|error| here(told(&error)))?;
        if versioning == Some(BucketVersioningStatus::Enabled) {
            let enabled = VersioningConfiguration::builder().status(BucketVersioningStatus::Enabled).build();
            let set = self.to.put_bucket_versioning().bucket(bucket).versioning_configuration(enabled).send().await;
            set.map_err(|error| here(told(&error)))?;
        }
        if !tags.is_empty() {
            let tags = Tagging::builder().set_tag_set(Some(tags)).build().expect("a set is given");
            let set = self.to.put_bucket_tagging().bucket(bucket).tagging(tags).send().await;
            set.map_err(|error| here(told(&error)))?;
        }
        Ok(true)
    }
}

impl Imported {
    /// Whether all that was there to be copied was.
    pub fn whole(&self) -> bool {
        !self.interrupted && self.buckets.values().all(|counts| counts.failed == 0)
    }

    /// For people.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (name, counts) in &self.buckets {
            let ImportCounts { made, copied, bytes, same, kept, gone, failed } = counts;
            let (copy, new) = match self.dry_run {
                true => ("to copy", " (to be made)"),
                false => ("copied", " (made)"),
            };
            let new = if *made { new } else { "" };
            text += &format!("{name}{new}: {copied} objects of {bytes} bytes {copy}, {same} were here already");
            for (count, what) in
                [(kept, "were written here by others and stay"), (gone, "went away there"), (failed, "FAILED")]
            {
                if *count > 0 {
                    text += &format!(", {count} {what}");
                }
            }
            text.push('\n');
        }
        for ImportFailure { bucket, key, reason } in &self.failures {
            text += &format!("{bucket}/{key}: {reason}\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_names_what_went_wrong() {
        let mut imported = Imported::default();
        let counts = ImportCounts { made: true, copied: 2, bytes: 7, same: 1, failed: 1, ..ImportCounts::default() };
        imported.buckets.insert("b".to_owned(), counts);
        imported.failures.push(ImportFailure { bucket: "b".to_owned(), key: "k".to_owned(), reason: "no".to_owned() });
        let expected = "b (made): 2 objects of 7 bytes copied, 1 were here already, 1 FAILED\nb/k: no\n";
        assert_eq!((imported.text().as_str(), imported.whole()), (expected, false));
    }
}
