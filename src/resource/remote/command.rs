//! `holdfast remote`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};
use http::Method;
use serde_json::Value;

use super::RemoteSpec;
use super::target::{TargetAdded, TargetSpec};
use crate::admin::AdminError;
use crate::command::api::{ApiArgs, ApiConnection, encode};
use crate::command::{CommandResult, Program, Run, examples, failed, input, output};
use crate::resource::policy::document;
use crate::text::{self, TextFileError, pem, secret};

/// Manage remotes: other S3 stores, and the targets of bucket notifications
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast remote add old --endpoint https://minio.example:9000 --access-key KEY --secret-key-file secret.txt",
    "holdfast remote add west --endpoint https://west.example --access-key KEY --secret-key-file key --for 'logs-*'",
    "holdfast remote add thumbs --webhook https://app.example/s3 --for 'photos,team-*'",
    "holdfast remote add ledger --kafka kafka://broker:9092 --topic s3-events --for invoices --strict",
    "holdfast remote show thumbs",
]))]
pub struct RemoteCommand {
    #[command(subcommand)]
    action: RemoteAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum RemoteAction {
    /// List remotes
    List,
    /// Show a remote, without its secrets
    Show {
        /// Remote name
        name: String,
    },
    /// Add a remote, or replace its settings and credentials
    Add(Box<AddArgs>),
    /// Check that an S3 store accepts the credentials and has the attached buckets
    Check {
        /// Remote name
        name: String,
    },
    /// Remove a remote that no bucket uses
    Remove {
        /// Remote name
        name: String,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("address").args(["endpoint", "webhook", "redis", "nats", "kafka"]).required(true))]
struct AddArgs {
    /// Name for the remote
    name: String,
    /// CA bundle (PEM) for verifying the remote [default: the system's]
    #[arg(long, value_name = "FILE")]
    endpoint_ca: Option<PathBuf>,
    /// Buckets that may use the target or replicate to the store, separated by commas; * stands for any text. For a
    /// store, BUCKET=DESTINATION names the bucket there, and '' allows none [default for a store: its current list and
    /// strictness]
    #[arg(long = "for", value_name = "BUCKETS")]
    buckets: Option<String>,
    /// Refuse writes to these buckets, instead of dropping changes, when the backlog reaches its limit
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    target: TargetArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "S3 store")]
#[group(id = "store", conflicts_with = "target")]
struct StoreArgs {
    /// S3 endpoint, such as http://minio:9000, or https://{bucket}.s3.example.com for virtual-hosted style
    #[arg(long, visible_alias = "endpoint-url", value_name = "URL", requires_all = ["access_key", "secret_key_file"])]
    endpoint: Option<String>,
    /// Access key ID for the remote
    #[arg(long, visible_alias = "access-key-id", value_name = "TEXT")]
    access_key: Option<String>,
    /// File that contains the secret access key, or - for the standard input
    #[arg(long, value_name = "FILE")]
    secret_key_file: Option<PathBuf>,
    /// File that contains the session token of temporary credentials
    #[arg(long, value_name = "FILE")]
    session_token_file: Option<PathBuf>,
    /// Region for signing requests [default: us-east-1]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// URL of the ops listener, if the remote is a Holdfast cluster; it reports the remote's load
    #[arg(long, visible_alias = "ops-url", value_name = "URL")]
    ops: Option<String>,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Notification target")]
#[group(id = "target", requires = "buckets")]
struct TargetArgs {
    /// Post events to this HTTP or HTTPS URL
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Append events to a Redis stream, such as redis://redis:6379, or rediss:// for TLS
    #[arg(long, value_name = "URL")]
    redis: Option<String>,
    /// Publish events to NATS JetStream, such as nats://nats:4222, or tls:// for TLS
    #[arg(long, value_name = "URL")]
    nats: Option<String>,
    /// Produce events to Kafka, such as kafka://a:9092,b:9092, or kafkas:// for TLS
    #[arg(long, value_name = "URL")]
    kafka: Option<String>,
    /// Redis stream, NATS subject or Kafka topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// JSON format of events [default: aws]
    #[arg(long = "format", value_name = "FORMAT", value_parser = ["aws", "minio"])]
    event_format: Option<String>,
    /// Maximum number of records in one webhook request, up to 100 [default: 1]
    #[arg(long, value_name = "COUNT")]
    batch: Option<u32>,
    /// File that contains the token for a webhook or NATS, or - for the standard input
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// User name for password authentication
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// File that contains the password, or - for the standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// NATS credentials file (.creds), or a file with a user's NKey seed, or - for the standard input
    #[arg(long, value_name = "FILE")]
    credentials_file: Option<PathBuf>,
    /// SASL mechanism for Kafka: plain, scram-sha-256 or scram-sha-512 [default: plain]
    #[arg(long, value_name = "NAME")]
    sasl: Option<String>,
    /// File that contains a webhook's signing secret (whsec_…); give the new and the old one during a rotation
    /// [default: the current secrets, or a generated one]
    #[arg(long = "signing-secret-file", value_name = "FILE")]
    signing_secret_files: Vec<PathBuf>,
}

impl Run for RemoteCommand {
    fn run(self, _: &Program) -> CommandResult {
        self.api.run(async |api| match self.action {
            RemoteAction::List => list(api).await,
            RemoteAction::Show { name } => show(api, name).await,
            RemoteAction::Add(arguments) => arguments.run(api).await,
            RemoteAction::Check { name } => api.show(Method::POST, &(path(&name) + "/check")).await,
            RemoteAction::Remove { name } => api.show(Method::DELETE, &path(&name)).await,
        })
    }
}

fn path(name: &str) -> String {
    format!("/v1/remotes/{}", encode(name))
}

async fn list(api: &ApiConnection) -> CommandResult {
    let by_name = merge(api.client.get_pages("/v1/remotes").await?);
    api.output.print(&Value::Array(by_name.into_values().collect()), remotes)
}

/// Reads the list, because the route of a single remote names all its buckets in one response.
async fn show(api: &ApiConnection, name: String) -> CommandResult {
    let mut by_name = merge(api.client.get_pages("/v1/remotes").await?);
    let Some(remote) = by_name.remove(&name) else { return Err(failed(AdminError::NoSuchRemote(name))) };
    api.output.print(&remote, output::plain)
}

/// Joins the entries that a remote has in several pages.
fn merge(entries: Vec<Value>) -> BTreeMap<String, Value> {
    let mut by_name: BTreeMap<String, Value> = BTreeMap::new();
    for entry in entries {
        let name = entry["name"].as_str().unwrap_or_default().to_owned();
        match by_name.get_mut(&name).and_then(|remote| remote.get_mut("buckets")?.as_array_mut()) {
            Some(buckets) => buckets.extend_from_slice(document::list(&entry["buckets"])),
            None => {
                by_name.insert(name, entry);
            }
        }
    }
    by_name
}

impl AddArgs {
    async fn run(self, api: &ApiConnection) -> CommandResult {
        let ca = self.endpoint_ca.map(|file| pem::certificates(&file, &input::read)).transpose()?;
        let (buckets, strict) = (self.buckets, self.strict);
        if let Some(store) = self.store.spec()? {
            // As for a target, `--for` without `--strict` means that the store is not strict.
            let strict = (strict || buckets.is_some()).then_some(strict);
            return api.submit(Method::PUT, &path(&self.name), &RemoteSpec { ca, buckets, strict, ..store }).await;
        }
        let target = TargetSpec { ca, buckets: buckets.unwrap_or_default(), strict, ..self.target.spec()? };
        let body = serde_json::to_vec(&target).map_err(failed)?;
        let response = api.client.raw(Method::PUT, &(path(&self.name) + "/target"), body).await?;
        let response = serde_json::from_value(response).map_err(|_| api.client.unexpected_response())?;
        api.output.print(&response, added)
    }
}

impl StoreArgs {
    /// Reads the secrets. Returns `None` if the remote is not a store.
    fn spec(self) -> Result<Option<RemoteSpec>, TextFileError> {
        let Self { endpoint, access_key, secret_key_file, session_token_file, region, ops } = self;
        let (Some(endpoint), Some(access_key), Some(file)) = (endpoint, access_key, secret_key_file) else {
            return Ok(None);
        };
        let secret_key = input::secret_key(&file)?;
        let session_token = session_token_file.as_deref().map(input::session_token).transpose()?;
        Ok(Some(RemoteSpec { endpoint, region, access_key, secret_key, session_token, ops, ..RemoteSpec::default() }))
    }
}

impl TargetArgs {
    /// Reads the secrets.
    fn spec(self) -> Result<TargetSpec, TextFileError> {
        let read = |file: PathBuf, name: &str| secret::required(&file, name, &input::read);
        let signing_secrets = self.signing_secret_files.into_iter().map(|file| read(file, "signing_secret"));
        Ok(TargetSpec {
            webhook: self.webhook,
            redis: self.redis,
            nats: self.nats,
            kafka: self.kafka,
            topic: self.topic,
            format: self.event_format,
            batch: self.batch,
            token: self.token_file.map(|file| read(file, "token")).transpose()?,
            user: self.user,
            password: self.password_file.map(|file| read(file, "password")).transpose()?,
            credentials: self.credentials_file.map(|file| text::read(&file, &input::read)).transpose()?,
            sasl: self.sasl,
            signing_secrets: signing_secrets.collect::<Result<_, _>>()?,
            ..TargetSpec::default()
        })
    }
}

fn added(TargetAdded { arn, signing_secret, warnings }: &TargetAdded) -> String {
    let mut text = format!("ARN             {arn}\n");
    if let Some(secret) = signing_secret {
        text += &format!("Signing secret  {secret}\n\nSave the signing secret now; it is not shown again.\n");
    }
    text.extend(warnings.iter().map(|warning| format!("warning: {warning}\n")));
    text
}

/// Formats a table of stores and a table of targets.
fn remotes(remotes: &Value) -> String {
    let (stores, targets): (Vec<_>, Vec<_>) =
        document::list(remotes).iter().cloned().partition(|remote| remote["target"].is_null());
    let row = |remote: &Value| {
        let own = ["name", "endpoint", "buckets"].map(|name| (name, remote[name].clone()));
        let target = ["kind", "for", "arn", "state"].map(|name| (name, remote["target"][name].clone()));
        own.into_iter().chain(target).collect::<Value>()
    };
    let tables = [output::records(&stores), output::records(&targets.iter().map(row).collect::<Vec<_>>())];
    tables.into_iter().filter(|table| !table.is_empty()).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_remote_is_listed_once_with_the_buckets_of_all_pages() {
        let entry = |name: &str, buckets: &[&str]| json!({ "name": name, "buckets": buckets });
        let first_page = [entry("east", &["aaa"]), entry("west", &[])];
        let second_page = [entry("added", &[]), entry("east", &["bbb", "ccc"]), entry("west", &["ddd"])];

        let merged = Vec::from_iter(merge(first_page.into_iter().chain(second_page).collect()).into_values());
        assert_eq!(merged, [entry("added", &[]), entry("east", &["aaa", "bbb", "ccc"]), entry("west", &["ddd"])]);
    }
}
