//! `holdfast tenant`.

use clap::{Args, Subcommand};
use http::Method;
use serde_json::Value;

use super::LimitsSpec;
use crate::command::api::{ApiArgs, encode};
use crate::command::print::Stream::Stderr;
use crate::command::{CommandResult, Program, Run, examples, failed, output};

/// Limit the requests, bandwidth, buckets and stored bytes of tenants
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast user set ann --tenant shop",
    "holdfast tenant limit shop --requests 500 --bandwidth 100MiB --buckets 2000 --bytes 2TiB",
    "holdfast tenant limit shop --requests none",
    "holdfast bucket usage --by tenant",
]))]
pub struct TenantCommand {
    #[command(subcommand)]
    action: TenantAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum TenantAction {
    /// List the tenants that have limits or assigned members
    List,
    /// Set or show the limits of a tenant
    Limit {
        /// A name given with --tenant, a user, role/NAME, namespace/NAME or system/anonymous
        name: String,
        /// Requests per second at each gateway, or none
        #[arg(long, value_name = "COUNT")]
        requests: Option<String>,
        /// Bytes per second at each gateway, in both directions together, such as 100MiB, or none
        #[arg(long, value_name = "SIZE")]
        bandwidth: Option<String>,
        /// Number of buckets that its members own, or none
        #[arg(long, value_name = "COUNT")]
        buckets: Option<String>,
        /// Size of those buckets together, such as 2TiB, or none
        #[arg(long, visible_alias = "max-size", value_name = "SIZE")]
        bytes: Option<String>,
    },
}

impl Run for TenantCommand {
    fn run(self, _: &Program) -> CommandResult {
        self.api.run(async |api| match self.action {
            TenantAction::List => api.show(Method::GET, "/v1/tenants").await,
            TenantAction::Limit { name, requests, bandwidth, buckets, bytes } => {
                let request = LimitsSpec {
                    requests: requests.map(Value::String),
                    bandwidth: bandwidth.map(Value::String),
                    buckets: buckets.map(Value::String),
                    bytes: bytes.map(Value::String),
                };
                let path = format!("/v1/tenants/{}/limits", encode(&name));
                let body = serde_json::to_vec(&request).map_err(failed)?;
                let mut tenant = api.client.raw(Method::PUT, &path, body).await?;

                if let Some(Value::String(warning)) = tenant.as_object_mut().and_then(|it| it.remove("warning")) {
                    Stderr.line(format!("warning: {warning}"));
                }
                api.output.print(&tenant, output::plain)
            }
        })
    }
}
