//! `holdfast ldap`.

use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::model::{CheckView, DirectoryResult, LdapStatus, LdapSyncRequest, SyncView};
use crate::admin::slow_json;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::{CommandError, CommandResult, FAILED, Program, Run, examples, failed};

/// Look up people in the LDAP directory, and check its synchronization
#[derive(Debug, Args)]
#[command(after_help = examples(&["holdfast ldap check ann", "holdfast ldap status", "holdfast ldap sync"]))]
pub struct LdapCommand {
    #[command(subcommand)]
    action: LdapAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum LdapAction {
    /// Show a person's entry, groups and policies; exits with 1 if a sign-in would be refused
    Check {
        /// The name that the person would enter
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
    },
    /// Show the state of the synchronization; exits with 1 if it fails or users are stale
    Status,
    /// Update all directory users and their groups now; exits with 1 if any could not be confirmed
    Sync {
        /// Apply the result even if most users lose their access
        #[arg(long)]
        force: bool,
    },
}

impl Run for LdapCommand {
    fn run(self, _: &Program) -> CommandResult {
        self.api.run(async |api| {
            let is_well = match self.action {
                LdapAction::Check { name } => check(api, &name).await?,
                LdapAction::Status => status(api).await?,
                LdapAction::Sync { force } => sync(api, force).await?,
            };
            Ok(if is_well { ExitCode::SUCCESS } else { ExitCode::from(FAILED) })
        })
    }
}

async fn check(api: &ApiConnection, name: &str) -> Result<bool, CommandError> {
    let (_, chunks) = api.client.stream(&format!("/v1/ldap/users/{}", encode(name))).await?;
    let check: CheckView = done(slow_json::read(&api.client, chunks).await?)?;
    api.output.write(&check, check_text)?;
    Ok(check.refusal.is_none())
}

async fn status(api: &ApiConnection) -> Result<bool, CommandError> {
    let status: LdapStatus = api.client.get("/v1/ldap").await?;
    api.output.write(&status, status_text)?;
    Ok(status.error.is_none() && !status.stale)
}

async fn sync(api: &ApiConnection, force: bool) -> Result<bool, CommandError> {
    let chunks = api.client.request_stream("/v1/ldap/sync", &LdapSyncRequest { force }).await?;
    let report: SyncView = done(slow_json::read(&api.client, chunks).await?)?;
    api.output.write(&report, sync_text)?;
    Ok(report.unconfirmed.is_empty() && report.unconfirmed_groups.is_empty())
}

fn done<T>(result: DirectoryResult<T>) -> Result<T, CommandError> {
    match result {
        DirectoryResult::Failed { error } => Err(failed(error)),
        DirectoryResult::Done(value) => Ok(value),
    }
}

/// A label with one value on each line, because distinguished names contain commas.
fn field<'a>(label: &str, values: impl IntoIterator<Item = &'a String>) -> String {
    let values: Vec<&str> = values.into_iter().map(String::as_str).collect();
    let text = if values.is_empty() { "–".to_owned() } else { values.join(&format!("\n{:18}", "")) };
    format!("{label:18}{text}\n")
}

fn check_text(check: &CheckView) -> String {
    let verdict = check.refusal.as_ref().map_or_else(|| "allowed".to_owned(), |why| format!("refused: {why}"));
    let fields = [
        field("entry", &check.dn),
        field("id", &check.id),
        field("directory groups", &check.directory_groups),
        field("user", &check.user),
        field("mapped groups", &check.groups),
        field("policies", &check.policies),
        field("sign-in", [&verdict]),
    ];
    fields.concat()
}

fn status_text(status: &LdapStatus) -> String {
    let users: Vec<String> = status.users.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let mut lines = vec![
        field("servers", &status.servers),
        field("last started", &status.last_started),
        field("last completed", &status.last_completed),
        field("valid until", &status.valid_until),
        field("users", &users),
        field("mapped groups", [&status.groups.to_string()]),
    ];
    lines.extend(status.error.iter().map(|error| format!("! The last synchronization failed: {error}\n")));
    if status.stale {
        lines.push("! Stale users are refused until a synchronization confirms them.\n".to_owned());
    }
    lines.concat()
}

fn sync_text(report: &SyncView) -> String {
    let unconfirmed = report.unconfirmed.iter().map(|(user, why)| format!("! {user} was not confirmed: {why}\n"));
    let groups =
        report.unconfirmed_groups.iter().map(|(name, why)| format!("! group {name} was not confirmed: {why}\n"));
    let counts = [field("users", [&report.users.to_string()]), field("changed", [&report.changed.to_string()])];
    counts.into_iter().chain(unconfirmed).chain(groups).collect()
}
