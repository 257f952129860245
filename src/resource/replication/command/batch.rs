//! Runs one operation for one bucket or for many, and prints a report for each.

use std::process::ExitCode;

use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::admin::client::{AdminClient, ClientError};
use crate::cluster::status::replication::ReplicationStatus;
use crate::command::api::encode;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stdout;
use crate::command::{CommandError, CommandResult, FAILED, failed, write_error};
use crate::text::printable;

/// The number of buckets that are worked on at once. Each takes one of the admin listener's 64 connections.
const CONCURRENCY: usize = 32;

/// What a command has found and done for one bucket. It is printed even if the command then fails.
#[derive(Default, Serialize, Deserialize)]
pub struct ReplicateReport {
    pub bucket: String,
    /// Why the command has failed.
    error: Option<String>,
    #[serde(flatten)]
    members: Map<String, Value>,
    #[serde(skip)]
    pub text: String,
}

impl ReplicateReport {
    /// The path of one of the bucket's routes.
    pub fn path(&self, action: &str) -> String {
        format!("/v1/buckets/{}/replication/{action}", encode(&self.bucket))
    }

    /// Adds a line to the text output. It may quote keys and other stores.
    pub fn say(&mut self, line: impl AsRef<str>) {
        self.text += &printable(&format!("{}: {}", self.bucket, line.as_ref()));
        self.text.push('\n');
    }

    pub fn warn(&mut self, warnings: &[String]) {
        warnings.iter().for_each(|warning| self.say(format!("Warning: {warning}.")));
    }

    /// Adds a member to the JSON output.
    pub fn attach(&mut self, name: &str, value: &impl Serialize) {
        self.members.insert(name.to_owned(), serde_json::to_value(value).expect("reports are always serializable"));
    }
}

pub async fn statuses(client: &AdminClient, only: Option<&str>) -> Result<Vec<ReplicationStatus>, ClientError> {
    let query = only.map(|name| format!("?bucket={}", encode(name))).unwrap_or_default();
    client.get_pages(&format!("/v1/replication{query}")).await
}

/// Runs `work` for all buckets, even if it fails for some. The JSON output is a list with one object for each.
pub async fn each(
    output: OutputArgs,
    names: Vec<String>,
    work: impl AsyncFn(&mut ReplicateReport) -> Result<(), CommandError>,
) -> CommandResult {
    let work = &work;
    let run = |bucket| async move {
        let mut report = ReplicateReport { bucket, ..ReplicateReport::default() };
        report.error = work(&mut report).await.err().map(|failure| failure.error.to_string());
        report
    };
    let (mut running, mut reports) = (stream::iter(names).map(run).buffer_unordered(CONCURRENCY), Vec::new());
    while let Some(report) = running.next().await {
        if !output.is_json() {
            Stdout.lines(&report.text);
        }
        if let Some(error) = &report.error {
            write_error(&format!("{}: {error}", report.bucket));
        }
        reports.push(report);
    }
    reports.sort_by(|a, b| a.bucket.cmp(&b.bucket));
    let none = if reports.is_empty() { "The command applies to no bucket.\n" } else { "" };
    output.write(&reports, |_| none.to_owned())?;
    let failures = reports.iter().filter(|report| report.error.is_some());
    match (failures.map(|report| report.bucket.as_str()).collect::<Vec<_>>(), reports.len()) {
        (names, _) if names.is_empty() => Ok(ExitCode::SUCCESS),
        (_, 1) => Ok(ExitCode::from(FAILED)),
        (names, all) => Err(failed(format!("failed for {} of {all} buckets: {}", names.len(), names.join(", ")))),
    }
}
