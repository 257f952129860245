//! `holdfast migrate --all`: migrates every bucket of a remote with its settings. It can be run again at any time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::report::{CLIENT_SETTINGS, POLL_INTERVAL, RECONNECT_TIMEOUT, REPORT_INTERVAL, failure, findings, mebibytes};
use super::settings::SettingsView;
use super::{FinishMigrationRequest, MigrationView, StartMigrationRequest};
use crate::admin::client::{AdminClient, ClientError};
use crate::command::api::encode;
use crate::command::print::Stream::Stderr;

pub(super) struct StoreMigration {
    pub remote: String,
    pub owner: Option<String>,
    pub kms_keys: Option<String>,
    pub dry_run: bool,
    /// Whether to finish the buckets that have no differences.
    pub finish: bool,
    pub wait: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct BucketReport {
    settings: SettingsView,
    migration: Option<MigrationView>,
    error: Option<String>,
    /// Whether this run has requested the final comparison.
    #[serde(skip)]
    finishing: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StoreReport {
    remote: String,
    buckets: BTreeMap<String, BucketReport>,
}

fn path(bucket: &str) -> String {
    format!("/v1/buckets/{}/move", encode(bucket))
}

impl StoreMigration {
    /// A bucket that fails is reported and does not stop the others.
    pub async fn run(&self, client: &AdminClient) -> Result<StoreReport, ClientError> {
        let source = format!("/v1/remotes/{}/buckets", encode(&self.remote));
        let mut report = StoreReport { remote: self.remote.clone(), buckets: BTreeMap::new() };
        for name in client.get::<Vec<String>>(&source).await? {
            let mut bucket = BucketReport::default();
            let start = async {
                bucket.settings = client.get(&format!("{source}/{}/settings", encode(&name))).await?;
                if !self.dry_run {
                    let (from, owner, kms_keys) =
                        (Some(self.remote.clone()), self.owner.clone(), self.kms_keys.clone());
                    let request = StartMigrationRequest { from, existing: None, owner, settings: true, kms_keys };
                    bucket.migration = Some(client.request(&path(&name), &request).await?);
                }
                Ok::<_, ClientError>(())
            };
            bucket.error = start.await.err().map(|error| error.to_string());
            report.buckets.insert(name, bucket);
        }
        let (mut printed, mut heard) = (None::<Instant>, Instant::now());
        while self.wait && report.buckets.values().any(|bucket| self.is_pending(bucket)) {
            if printed.is_none_or(|printed| printed.elapsed() > REPORT_INTERVAL) {
                Stderr.line(report.progress());
                printed = Some(Instant::now());
            }
            sleep(POLL_INTERVAL).await;
            for (name, bucket) in report.buckets.iter_mut().filter(|(_, bucket)| self.is_pending(bucket)) {
                match advance(client, name, bucket).await {
                    Ok(()) => heard = Instant::now(),
                    Err(error) if heard.elapsed() > RECONNECT_TIMEOUT => bucket.error = Some(error.to_string()),
                    Err(_) => {}
                }
            }
        }
        Ok(report)
    }

    fn is_pending(&self, bucket: &BucketReport) -> bool {
        let may_finish = self.finish && !bucket.finishing;
        let pending = |view: &MigrationView| view.working || may_finish && view.is_complete();
        bucket.error.is_none() && bucket.migration.as_ref().is_some_and(pending)
    }
}

/// Polls a running migration, or finishes one that is waiting for it.
async fn advance(client: &AdminClient, name: &str, bucket: &mut BucketReport) -> Result<(), ClientError> {
    if bucket.migration.as_ref().is_some_and(|view| view.working) {
        bucket.migration = Some(client.get(&path(name)).await?);
    } else {
        let request = FinishMigrationRequest::default();
        bucket.migration = Some(client.request(&format!("{}/finish", path(name)), &request).await?);
        bucket.finishing = true;
    }
    Ok(())
}

impl StoreReport {
    fn migrations(&self) -> impl Iterator<Item = &MigrationView> {
        self.buckets.values().filter_map(|bucket| bucket.migration.as_ref())
    }

    fn progress(&self) -> String {
        let mut stages = BTreeMap::<_, usize>::new();
        self.migrations().for_each(|view| *stages.entry(&view.stage).or_default() += 1);
        let mut line = format!("{} buckets from {}", self.buckets.len(), self.remote);
        line.extend(stages.iter().map(|(stage, count)| format!(", {count} {stage}")));
        let (keys, bytes) =
            self.migrations().fold((0, 0), |(keys, bytes), view| (keys + view.keys, bytes + view.bytes));
        line.extend((keys > 0).then(|| format!("; {keys} keys, {}", mebibytes(bytes))));
        let waiting = self.migrations().find_map(|view| Some((&view.bucket, view.waiting.as_ref()?)));
        line.extend(waiting.map(|(bucket, reason)| format!(" ({bucket} is waiting: {reason})")));
        line
    }

    pub fn text(&self) -> String {
        let mut lines = Vec::new();
        for (name, BucketReport { settings, migration, error, .. }) in &self.buckets {
            lines.push(match (error, migration) {
                (Some(error), _) => format!("{name}: FAILED: {error}"),
                (None, Some(view)) => format!("{name}: {}, {} keys, {}", view.stage, view.keys, mebibytes(view.bytes)),
                (None, None) => format!("{name}: to be migrated"),
            });
            lines.extend((!settings.copied.is_empty()).then(|| format!("  settings: {}", settings.copied.join(", "))));
            lines.extend(settings.notes.iter().map(|note| format!("  note: {note}")));
            let is_new = |line: &String| !settings.notes.iter().any(|note| line.ends_with(note));
            lines.extend(migration.iter().flat_map(findings).filter(is_new).map(|line| format!("  {line}")));
        }
        lines.push(CLIENT_SETTINGS.to_owned());
        lines.push(self.progress());
        if self.migrations().any(MigrationView::is_complete) {
            lines.push(
                "Run the command again with --finish to complete the buckets that have no differences.".to_owned(),
            );
        }
        lines.join("\n") + "\n"
    }

    /// The reason why the command has not achieved its goal, if any.
    pub fn failure(&self) -> Option<String> {
        let failed = |bucket: &&BucketReport| {
            let resting = bucket.migration.as_ref().filter(|view| !view.working);
            bucket.error.is_some() || resting.is_some_and(|view| failure(false, view).is_some())
        };
        let count = self.buckets.values().filter(failed).count();
        (count > 0).then(|| format!("{count} of {} buckets need attention; see the report", self.buckets.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_names_the_settings_that_applications_may_need() {
        let text = StoreReport { remote: "old".to_owned(), buckets: BTreeMap::new() }.text();
        assert!(text.contains("other-regions") && text.contains("signature-v2"), "{text}");
    }
}
