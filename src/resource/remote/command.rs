//! `holdfast remote`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use http::Method;

use super::RemoteSpec;
use crate::command::api::{ApiArgs, encode};
use crate::command::{CommandResult, Program, Run, input};
use crate::text::pem;

/// Manage remotes: other S3 stores that hold buckets, or from which buckets are migrated
#[derive(Debug, Args)]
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
    /// Add a remote, or replace its settings and credentials
    Add {
        /// Name for the remote
        name: String,
        /// S3 endpoint, such as http://minio:9000, or https://{bucket}.s3.example.com for virtual-hosted style
        #[arg(long, visible_alias = "endpoint-url", value_name = "URL")]
        endpoint: String,
        /// Access key ID for the remote
        #[arg(long, visible_alias = "access-key-id", value_name = "TEXT")]
        access_key: String,
        /// File that contains the secret access key, or - for the standard input
        #[arg(long, value_name = "FILE")]
        secret_key_file: PathBuf,
        /// File that contains the session token of temporary credentials
        #[arg(long, value_name = "FILE")]
        session_token_file: Option<PathBuf>,
        /// Region for signing requests [default: us-east-1]
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
        /// URL of the ops listener, if the remote is a Holdfast cluster; it reports the remote's load
        #[arg(long, visible_alias = "ops-url", value_name = "URL")]
        ops: Option<String>,
        /// CA bundle (PEM) for verifying the remote [default: the system's]
        #[arg(long, value_name = "FILE")]
        endpoint_ca: Option<PathBuf>,
    },
    /// Check that a remote accepts the credentials and has the attached buckets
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

impl Run for RemoteCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str| format!("/v1/remotes/{}", encode(name));
        self.api.run(async |api| match self.action {
            RemoteAction::List => api.show(Method::GET, "/v1/remotes").await,
            RemoteAction::Add {
                name,
                endpoint,
                access_key,
                secret_key_file,
                session_token_file,
                region,
                ops,
                endpoint_ca,
            } => {
                let secret_key = input::secret_key(&secret_key_file)?;
                let session_token = session_token_file.as_deref().map(input::secret_key).transpose()?;
                let ca = endpoint_ca.map(|file| pem::certificates(&file, &input::read)).transpose()?;
                let request = RemoteSpec { endpoint, region, access_key, secret_key, session_token, ca, ops };
                api.submit(Method::PUT, &path(&name), &request).await
            }
            RemoteAction::Check { name } => api.show(Method::POST, &(path(&name) + "/check")).await,
            RemoteAction::Remove { name } => api.show(Method::DELETE, &path(&name)).await,
        })
    }
}
