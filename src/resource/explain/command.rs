//! `holdfast explain`.

use clap::Args;
use http::Method;

use super::ExplainRequest;
use crate::command::api::ApiArgs;
use crate::command::{CommandResult, Program, Run, examples};

/// Check whether an access key or a user may perform an action, and show the deciding statement
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast explain --key AKIA… --action s3:GetObject --resource reports/q1.csv --fact aws:SourceIp=10.0.0.7",
]))]
pub struct ExplainCommand {
    /// Access key ID of the caller [default: anonymous]
    #[arg(long, value_name = "ACCESS-KEY")]
    key: Option<String>,
    /// Instead of a key, a user, such as one from the LDAP directory
    #[arg(long, value_name = "NAME", conflicts_with = "key")]
    user: Option<String>,
    /// IAM action, such as s3:GetObject
    #[arg(long)]
    action: String,
    /// Resource, as arn:aws:s3:::BUCKET/KEY or BUCKET/KEY; for a kms: action, a key ID
    #[arg(long, value_name = "ARN")]
    resource: String,
    /// Value of a condition key, such as aws:SourceIp=10.0.0.1; may be repeated
    #[arg(long, visible_alias = "context", value_name = "KEY=VALUE")]
    fact: Vec<String>,
    #[command(flatten)]
    api: ApiArgs,
}

impl Run for ExplainCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { key, user, action, resource, fact, api } = self;
        let facts = fact.iter().map(|fact| fact.split_once('=').unwrap_or((fact, "")));
        let facts = facts.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let request = ExplainRequest { key, user, action, resource, facts, ..ExplainRequest::default() };
        api.run(async |api| api.submit(Method::POST, "/v1/explain", &request).await)
    }
}
