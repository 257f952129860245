//! The connection of a command to the admin API.

use std::path::Path;
use std::sync::Arc;

use clap::Args;
use holdfast_wire::seam::TcpNet;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Serialize;
use serde_json::Value;

use super::flags::Flags;
use super::output::OutputArgs;
use super::{CommandError, CommandResult, failed, flags, on_one_thread, output, usage_error};
use crate::admin::client::{AdminClient, ClientError};
use crate::config::ClientConfig;
use crate::host;

/// The flags of every command that uses the admin API.
#[derive(Debug, Args)]
#[command(args = flags::connection())]
pub struct ApiArgs {
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    output: OutputArgs,
}

impl ApiArgs {
    /// Runs `work` with a client of the configured admin API.
    pub fn run(self, work: impl AsyncFnOnce(&ApiConnection) -> CommandResult) -> CommandResult {
        let connection = ApiConnection { client: client(self.flags)?, output: self.output };
        on_one_thread(work(&connection))
    }
}

/// A client of the admin API, and the format in which responses are printed.
pub struct ApiConnection {
    pub client: AdminClient,
    pub output: OutputArgs,
}

impl ApiConnection {
    /// Sends a request without a body, and prints the response as a table or as JSON.
    pub async fn show(&self, method: Method, path: &str) -> CommandResult {
        self.output.print(&self.client.raw(method, path, Vec::new()).await?, output::plain)
    }

    /// Sends a GET request, and prints the response as `text` formats it or as JSON.
    pub async fn show_as(&self, path: &str, text: impl Fn(&Value) -> String) -> CommandResult {
        self.output.print(&self.client.get(path).await?, text)
    }

    /// Like [`show_as`](Self::show_as), for a list of buckets that comes in pages.
    pub async fn show_pages(&self, path: &str, text: impl Fn(&Value) -> String) -> CommandResult {
        self.output.print(&self.client.get_pages::<Value>(path).await?, text)
    }

    /// Sends `body`, and prints the response as a table or as JSON.
    pub async fn submit(&self, method: Method, path: &str, body: &impl Serialize) -> CommandResult {
        self.submit_policy(method, path, body, None).await
    }

    /// Like [`submit`](Self::submit), for a body that includes the policy in `file`. Validation errors name that file.
    pub async fn submit_policy(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
        file: Option<&Path>,
    ) -> CommandResult {
        let body = serde_json::to_vec(body).expect("requests are always serializable");
        match (self.client.raw(method, path, body).await, file) {
            (Err(ClientError::Invalid(reason)), Some(file)) => Err(failed(format!("{}: {reason}", file.display()))),
            (response, _) => self.output.print(&response?, output::plain),
        }
    }
}

/// Creates a client of the admin API that the settings name.
pub fn client(flags: Flags) -> Result<AdminClient, CommandError> {
    let config = ClientConfig::new(&flags.load().map_err(usage_error)?, &host::read).map_err(usage_error)?;
    AdminClient::new(Arc::new(TcpNet), config, &host::sources()).map_err(usage_error)
}

/// Percent-encodes a path segment or a query value.
pub fn encode(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}
