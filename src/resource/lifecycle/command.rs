//! `holdfast lifecycle`.

use clap::{Args, Subcommand};
use serde_json::Value;

use super::pause::command::{ResumeArgs, pause};
use crate::command::api::{ApiArgs, encode};
use crate::command::output::{cell, records};
use crate::command::{CommandResult, Program, Run, examples};

/// Show lifecycle rules, and preview, pause or resume expiry
#[derive(Debug, Args)]
#[command(after_help = examples(&["holdfast lifecycle show reports", "holdfast lifecycle dry-run reports", "holdfast lifecycle resume"]))]
pub struct LifecycleCommand {
    #[command(subcommand)]
    action: LifecycleAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum LifecycleAction {
    /// Show a bucket's lifecycle rules, and how much has expired
    Show {
        /// Bucket name
        name: String,
    },
    /// List what will expire and when, without changing anything
    DryRun {
        /// Bucket name
        name: String,
        /// Number of entries to list, earliest first [default: 100]
        #[arg(long, value_name = "COUNT")]
        limit: Option<u32>,
    },
    /// Stop lifecycle expiry, history trimming and the purge of deleted objects in all buckets
    Pause,
    Resume(ResumeArgs),
}

impl Run for LifecycleCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str| format!("/v1/buckets/{}/lifecycle", encode(name));
        self.api.run(async |api| match self.action {
            LifecycleAction::Show { name } => api.show_as(&path(&name), text).await,
            LifecycleAction::DryRun { name, limit } => {
                let query = limit.map(|limit| format!("?limit={limit}")).unwrap_or_default();
                api.show_as(&format!("{}/due{query}", path(&name)), preview).await
            }
            LifecycleAction::Pause => pause(api).await,
            LifecycleAction::Resume(args) => args.run(api).await,
        })
    }
}

/// Formats the expirations as a table, followed by what it lacks.
fn preview(response: &Value) -> String {
    let mut rows = response.as_array().cloned().unwrap_or_default();
    let omitted = rows.last_mut().and_then(|last| last.as_object_mut()?.remove("omitted"));
    records(&rows) + &omitted.map(|what| format!("\nThe list is incomplete: {}.\n", cell(&what))).unwrap_or_default()
}

/// Formats a bucket's rules, one per line, followed by the statistics for all buckets.
fn text(response: &Value) -> String {
    let rules: Vec<&Value> = response["rules"].as_array().into_iter().flatten().collect();
    let mut text: String = rules.iter().map(|rule| format!("{}: {}\n", cell(&rule["id"]), sentence(rule))).collect();
    if rules.is_empty() {
        text += "no rules\n";
    }
    if response["paused"] == true {
        text += "paused: nothing expires until `holdfast lifecycle resume`\n";
    }
    if response["indexing"] == true {
        text += "indexing: the rules do not apply to all existing objects yet\n";
    }
    if response["day_seconds"] != 86_400 {
        text += &format!("a day lasts {} seconds\n", cell(&response["day_seconds"]));
    }
    let done = &response["done"];
    let counts =
        [("objects", "objects"), ("versions", "versions"), ("markers", "delete markers"), ("uploads", "uploads")];
    let counts: Vec<String> = counts.iter().map(|(name, what)| format!("{} {what}", cell(&done[*name]))).collect();
    text += &format!("expired in all buckets since the nodes started: {}", counts.join(", "));
    if let Some(last) = done["last"].as_str() {
        text += &format!("; last {last}");
    }
    text + "\n"
}

fn sentence(rule: &Value) -> String {
    let mut about = Vec::new();
    if let Some(prefix) = rule["prefix"].as_str() {
        about.push(format!("under \"{prefix}\""));
    }
    for (key, value) in rule["tags"].as_object().into_iter().flatten() {
        about.push(format!("with tag {key}={}", cell(value)));
    }
    for (name, what) in [("larger_than", "larger than"), ("smaller_than", "smaller than")] {
        about.extend(rule[name].as_u64().map(|bytes| format!("{what} {bytes} bytes")));
    }
    let days = |name: &str| {
        rule[name].as_u64().map(|days| if days == 1 { "1 day".to_owned() } else { format!("{days} days") })
    };
    let mut goes = Vec::new();
    goes.extend(days("expire_days").map(|days| format!("objects expire {days} after creation")));
    goes.extend(rule["expire_at"].as_str().map(|at| format!("objects expire on {at}")));
    if rule["expired_markers"] == true {
        goes.push("expired delete markers are removed".to_owned());
    }
    goes.extend(days("noncurrent_days").map(|days| match rule["noncurrent_keep"].as_u64() {
        Some(kept) if rule["noncurrent_days"] == 0 => {
            format!("noncurrent versions expire, except for the newest {kept}")
        }
        Some(kept) => format!("versions expire {days} after becoming noncurrent, except for the newest {kept}"),
        None => format!("versions expire {days} after becoming noncurrent"),
    }));
    goes.extend(days("abort_uploads_days").map(|days| format!("incomplete uploads are aborted after {days}")));
    let about = if about.is_empty() { String::new() } else { format!("{}: ", about.join(", ")) };
    let off = if rule["enabled"] == false { " (disabled)" } else { "" };
    format!("{about}{}{off}", goes.join("; "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rules_and_statistics_are_printed() {
        let response = json!({
            "rules": [
                { "id": "drafts", "prefix": "d/", "expire_days": 30, "enabled": true },
                { "id": "old", "noncurrent_days": 1, "noncurrent_keep": 3, "abort_uploads_days": 2, "enabled": false },
                { "id": "few", "noncurrent_days": 0, "noncurrent_keep": 3, "enabled": true },
            ],
            "day_seconds": 86_400,
            "indexing": false,
            "done": { "objects": 7, "versions": 0, "markers": 1, "uploads": 2, "last": "2026-12-01T00:00:00Z" },
        });
        let expected = "drafts: under \"d/\": objects expire 30 days after creation\n\
            old: versions expire 1 day after becoming noncurrent, except for the newest 3; \
            incomplete uploads are aborted after 2 days (disabled)\n\
            few: noncurrent versions expire, except for the newest 3\n\
            expired in all buckets since the nodes started: 7 objects, 0 versions, 1 delete markers, 2 uploads; \
            last 2026-12-01T00:00:00Z\n";
        assert_eq!(text(&response), expected);
    }
}
