//! The output of `holdfast encryption`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::MasterKey;
use super::rewrap::{RewrapFailure, RewrapStep};
use super::status::{EncryptionStatus, KeyUsage};
use super::verdict::KeyVerdict;
use crate::command::table::table;

/// The number of failures that are named. All are counted.
const FAILURES_MAX: usize = 10_000;

const CAVEATS: &str = "Before you destroy a key or a version:
- Backups that were taken before the rewrap still need it, and so does another site until it is rewrapped too.
- A client that names the key can still write with it. Disable it first, and run `holdfast encryption status` again.
";

/// The result of a rewrap. Except for `rewrapped` and `previous_keys`, it describes the last pass.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RewrapReport {
    pub dry_run: bool,
    pub rewrapped: u64,
    pub previous_keys: BTreeSet<MasterKey>,
    #[serde(flatten)]
    pub last: PassCounts,
    /// The status of all buckets afterwards; null for a dry run.
    pub status: Option<EncryptionStatus>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PassCounts {
    pub current: u64,
    /// Records that the pass rewrapped or lost a race for. While there are any, others may have moved past it.
    pub unsettled: u64,
    pub sse_c: u64,
    pub unencrypted: u64,
    pub failed: u64,
    pub failures: Vec<RewrapFailure>,
}

impl RewrapReport {
    pub fn add(&mut self, step: RewrapStep) {
        self.rewrapped += step.rewrapped;
        self.previous_keys.extend(step.previous_keys);
        let last = &mut self.last;
        last.current += step.current;
        last.unsettled += step.rewrapped + step.raced;
        last.sse_c += step.sse_c;
        last.unencrypted += step.unencrypted;
        last.failed += step.failures.len() as u64;
        last.failures.extend(step.failures);
        last.failures.truncate(FAILURES_MAX);
    }

    /// Why the command has not succeeded.
    pub fn failure(&self) -> Option<String> {
        if self.last.failed > 0 {
            return Some(format!("{} objects cannot be rewrapped and keep their old keys", self.last.failed));
        }
        if self.last.unsettled > 0 && !self.dry_run {
            let advice = "check that all gateways have the same keys, and run the command again";
            return Some(format!("objects with old keys kept appearing: {advice}"));
        }
        self.status.as_ref().and_then(status_failure)
    }

    pub fn text(&self) -> String {
        let PassCounts { current, sse_c, unencrypted, failures, .. } = &self.last;
        let line = |RewrapFailure { bucket, key, record, error }: &RewrapFailure| {
            format!("failed: {bucket} \"{key}\" ({record}): {error}\n")
        };
        let mut text: String = failures.iter().map(line).collect();
        text += &format!("{} {} objects", if self.dry_run { "would rewrap" } else { "rewrapped" }, self.rewrapped);
        if !self.previous_keys.is_empty() {
            let keys: Vec<_> = self.previous_keys.iter().map(MasterKey::to_string).collect();
            text += &format!(" from {}", keys.join(", "));
        }
        text += &format!("; {current} have the newest key; skipped {sse_c} with SSE-C and {unencrypted} unencrypted\n");
        if let Some(status) = &self.status {
            text += &format!("\nAll buckets:\n{}", status_text(status));
        }
        text
    }
}

pub fn status_failure(status: &EncryptionStatus) -> Option<String> {
    let reason = "the count is incomplete, so it is unknown which keys are still needed";
    (!status.unknown.is_empty()).then(|| reason.to_owned())
}

pub fn status_text(status: &EncryptionStatus) -> String {
    let row = |KeyUsage { key, bucket, versions, deleted, uploads }: &KeyUsage| {
        vec![key.to_string(), bucket.clone(), versions.to_string(), deleted.to_string(), uploads.to_string()]
    };
    let mut text = match status.keys.is_empty() {
        true => String::new(),
        false => table(["MASTER KEY", "BUCKET", "VERSIONS", "DELETED", "UPLOADS"], status.keys.iter().map(row)),
    };
    text += &format!("{} objects with SSE-C and {} unencrypted need no master key\n", status.sse_c, status.unencrypted);
    text.extend(status.unknown.iter().map(|reason| format!("unknown: {reason}\n")));
    text.extend(status.undecryptable.iter().map(|finding| format!("! {finding}\n")));
    text.extend(status.untried.iter().map(|reason| format!("keys not tried: {reason}\n")));
    text.extend(status.verdicts.iter().map(verdict_line));
    if status.keys.iter().any(|usage| usage.key.version.is_some()) && !status.verdicts.iter().any(|it| it.kms) {
        text += "to see which versions of KMS keys are no longer needed, run `holdfast encryption status --wait`\n";
    }
    if status.verdicts.iter().any(|it| it.needed_because.is_none() || it.oldest_needed_version > Some(1)) {
        let gateways = status.gateways.join(", ");
        text += &format!("\n{CAVEATS}- Only these gateways have reported their key settings: {gateways}.\n");
    }
    text
}

fn verdict_line(KeyVerdict { name, kms, needed_because, oldest_needed_version }: &KeyVerdict) -> String {
    let key = format!("{} key {name}", if *kms { "KMS" } else { "ring" });
    match (needed_because, oldest_needed_version) {
        (None, _) => format!("{key} is no longer needed\n"),
        (Some(_), Some(oldest @ 2..)) => format!("versions of {key} below {oldest} are no longer needed\n"),
        (Some(reason), _) => format!("{key} is still needed: {reason}\n"),
    }
}
