//! `holdfast undelete`.

use std::process::ExitCode;

use clap::Args;
use http::Method;
use serde_json::Value;

use super::UndeleteRequest;
use crate::command::api::{ApiArgs, encode};
use crate::command::{CommandResult, Program, Run, examples, failed, output};

/// List or restore objects that were recently deleted or overwritten
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast undelete reports    # list the objects that can be restored",
    "holdfast undelete reports q1.csv q2.csv",
    "holdfast undelete reports --prefix 2026/",
]))]
pub struct UndeleteCommand {
    /// Bucket name
    name: String,
    /// Keys to restore
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Restore all deleted keys with this prefix; with --list, list only those
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Restore this version, as shown by --list, instead of the newest
    #[arg(long, value_name = "SEQ", conflicts_with = "prefix")]
    version: Option<String>,
    /// Overwrite the current object, if there is one; it can then be restored in the same way
    #[arg(long, visible_alias = "overwrite")]
    replace: bool,
    /// List the objects that can be restored; this is the default without keys or a prefix
    #[arg(long, conflicts_with_all = ["keys", "version", "replace"])]
    list: bool,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for UndeleteCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { name, keys, prefix, version, replace, list, api } = self;
        let bucket = format!("/v1/buckets/{}", encode(&name));
        api.run(async |api| {
            if list || keys.is_empty() && prefix.is_none() {
                let query = prefix.map(|prefix| format!("?prefix={}", encode(&prefix))).unwrap_or_default();
                return api.show(Method::GET, &format!("{bucket}/deleted{query}")).await;
            }
            let request = UndeleteRequest { keys, prefix, version, replace };
            let results: Vec<Value> = api.client.request(&format!("{bucket}/undelete"), &request).await?;
            api.output.print(&results, |results| output::records(results))?;
            failure(&results).map_or(Ok(ExitCode::SUCCESS), |reason| Err(failed(reason)))
        })
    }
}

/// The command succeeds only if it has restored something, and everything that was requested.
fn failure(results: &[Value]) -> Option<String> {
    match (results.len(), results.iter().filter(|result| result["back"] != true).count()) {
        (0, _) => Some("nothing was restored: no deleted object matches (use --list to see them)".to_owned()),
        (_, 0) => None,
        (all, left) => Some(format!("{left} of {all} objects were not restored")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_incomplete_restore_is_a_failure() {
        let row = |back: bool| json!({ "key": "k", "back": back });
        assert_eq!(failure(&[row(true)]), None);
        assert!(failure(&[]).is_some_and(|reason| reason.contains("nothing was restored")));
        assert_eq!(failure(&[row(true), row(false)]).as_deref(), Some("1 of 2 objects were not restored"));
    }
}
