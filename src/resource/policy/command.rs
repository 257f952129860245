//! `holdfast policy`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use http::Method;
use serde_json::Value;

use super::PolicySpec;
use super::document::list;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::output::cell;
use crate::command::{CommandResult, Program, Run, examples, failed, input};

/// Manage IAM policies for users, groups and roles
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast policy set readers readers.json",
    "holdfast policy show readers",
    "holdfast policy check",
    "holdfast policy remove readers",
]))]
pub struct PolicyCommand {
    #[command(subcommand)]
    action: PolicyAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum PolicyAction {
    /// List policies
    List,
    /// Print a policy document in the form that `policy set` accepts
    Show {
        /// Policy name
        name: String,
    },
    /// Create or replace a policy
    Set {
        /// Policy name
        name: String,
        /// Policy document in IAM JSON, or - for the standard input
        file: PathBuf,
    },
    /// Report statements of stored policies that have no effect or whose meaning has changed
    Check {
        /// Accept the current findings, so that `cluster status` no longer reports them
        #[arg(long)]
        accept: bool,
    },
    /// Delete a policy that is not attached to any user, group or role
    Remove {
        /// Policy name
        name: String,
    },
}

impl Run for PolicyCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str| format!("/v1/policies/{}", encode(name));
        self.api.run(async |api| match self.action {
            PolicyAction::List => api.show(Method::GET, "/v1/policies").await,
            PolicyAction::Show { name } => show(api, &path(&name)).await,
            PolicyAction::Set { name, file } => set(api, &path(&name), &file).await,
            PolicyAction::Check { accept } => check(api, accept).await,
            PolicyAction::Remove { name } => api.show(Method::DELETE, &path(&name)).await,
        })
    }
}

/// Prints the document of the policy at the API path `path`.
pub async fn show(api: &ApiConnection, path: &str) -> CommandResult {
    let policy: Value = api.client.get(path).await?;
    // The text format is JSON too, and must be the exact document.
    let shown = if api.output.is_json() { &policy } else { &policy["document"] };
    api.output.or_json(true).print(shown, Value::to_string)
}

/// Stores the document in `file` at the API path `path`.
pub async fn set(api: &ApiConnection, path: &str, file: &Path) -> CommandResult {
    api.submit_policy(Method::PUT, path, &PolicySpec { document: input::policy(file)? }, Some(file)).await
}

/// Fails if a finding has not been accepted.
async fn check(api: &ApiConnection, accept: bool) -> CommandResult {
    let found = match accept {
        true => api.client.raw(Method::POST, "/v1/policy-check/accept", Vec::new()).await?,
        false => api.client.get_pages("/v1/policy-check").await?,
    };
    api.output.write(&found, findings)?;
    match list(&found).iter().all(|finding| finding["accepted"] == true) {
        true => Ok(ExitCode::SUCCESS),
        false => Err(failed("change these statements, or keep them with `holdfast policy check --accept`")),
    }
}

/// One paragraph for each finding.
fn findings(response: &Value) -> String {
    let paragraph = |finding: &Value| {
        let [policy, index, issue, remedy] = ["policy", "index", "issue", "remedy"].map(|name| cell(&finding[name]));
        let accepted = if finding["accepted"] == true { " (accepted)" } else { "" };
        format!("{policy}, statement {index}{accepted}: {issue}.\n  {}\n  {remedy}\n", finding["statement"])
    };
    match list(response) {
        [] => "No stored policy needs attention.\n".to_owned(),
        findings => findings.iter().map(paragraph).collect::<Vec<_>>().join("\n"),
    }
}
