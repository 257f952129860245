//! `holdfast key`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use http::Method;
use serde_json::{Value, json};

use super::model::{CreateKeyRequest, KeySpec};
use crate::command::api::{ApiArgs, encode};
use crate::command::input::EnabledArgs;
use crate::command::{CommandResult, Program, Run, examples, input, output};
use crate::resource::policy::document;

/// Manage the access keys of users
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast key create ann --expires 90d",
    "holdfast key create ann --policy read-only.json",
    "holdfast key set AKIA… --disable",
    "holdfast key list",
]))]
pub struct KeyCommand {
    #[command(subcommand)]
    action: KeyAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum KeyAction {
    /// List access keys, without their secrets
    List,
    /// Create an access key and print it; the secret cannot be shown again
    Create {
        /// User who owns the key
        user: String,
        /// Access key ID [default: generated]
        #[arg(long, visible_alias = "access-key-id", value_name = "TEXT")]
        access_key: Option<String>,
        /// Expiry time in RFC 3339, or a duration such as 90d
        #[arg(long, value_name = "WHEN")]
        expires: Option<String>,
        /// Limit the key to what both this policy and its user's policies allow
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
    },
    /// Enable or disable an access key, or change its expiry or policy
    Set {
        /// Access key ID
        id: String,
        #[command(flatten)]
        enabled: EnabledArgs,
        /// Expiry time in RFC 3339, a duration such as 90d, or never
        #[arg(long, value_name = "WHEN")]
        expires: Option<String>,
        /// Limit the key to what both this policy and its user's policies allow
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
        /// Remove the key's policy, so that it has all permissions of its user
        #[arg(long, conflicts_with = "policy")]
        remove_policy: bool,
    },
    /// Delete an access key
    Remove {
        /// Access key ID
        id: String,
    },
}

impl Run for KeyCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |id: &str| format!("/v1/keys/{}", encode(id));
        self.api.run(async |api| match self.action {
            KeyAction::List => api.show_as("/v1/keys", keys).await,
            KeyAction::Create { user, access_key, expires, policy: file } => {
                let policy = file.as_deref().map(input::policy).transpose()?;
                let request = CreateKeyRequest { user, access_key, secret_key: None, expires, policy };
                api.submit_policy(Method::POST, "/v1/keys", &request, file.as_deref()).await
            }
            KeyAction::Set { id, enabled, expires, policy: file, remove_policy } => {
                let policy = file.as_deref().map(input::policy).transpose()?;
                let request = KeySpec { enabled: enabled.value(), expires, policy, remove_policy };
                api.submit_policy(Method::PUT, &path(&id), &request, file.as_deref()).await
            }
            KeyAction::Remove { id } => api.show(Method::DELETE, &path(&id)).await,
        })
    }
}

fn keys(keys: &Value) -> String {
    output::records(&document::list(keys).iter().map(row).collect::<Vec<_>>())
}

/// A key's row. The policy itself is too long for a table, and `-o json` shows it.
fn row(key: &Value) -> Value {
    let mut row = key.clone();
    if let Some(policy) = row.get_mut("policy") {
        *policy = json!("own");
    }
    row
}
