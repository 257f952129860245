//! `holdfast role`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use http::Method;

use super::RoleSpec;
use crate::command::api::{ApiArgs, encode};
use crate::command::{CommandResult, Program, Run, examples, input};
use crate::resource::principal;

/// Manage IAM roles, which clients assume through STS
#[derive(Debug, Args)]
#[command(after_help = examples(&["holdfast role set app --policies readers --trust trust.json --session-max 3600"]))]
pub struct RoleCommand {
    #[command(subcommand)]
    action: RoleAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum RoleAction {
    /// List roles
    List,
    /// Create or update a role
    Set {
        /// Role name
        name: String,
        /// Trust policy, which specifies who may assume the role
        #[arg(long, visible_alias = "trust-policy", value_name = "FILE")]
        trust: Option<PathBuf>,
        /// Replace the attached policies with these
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        policies: Option<Vec<String>>,
        /// Maximum session duration, from 900 to 43200
        #[arg(long, visible_alias = "max-session-duration", value_name = "SECONDS")]
        session_max: Option<u32>,
        /// Share limits and usage with the other members of this tenant; an empty name undoes that
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
    },
    /// Delete a role and end its sessions
    Remove {
        /// Role name
        name: String,
    },
}

impl Run for RoleCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str| format!("/v1/roles/{}", encode(name));
        self.api.run(async |api| match self.action {
            RoleAction::List => api.show(Method::GET, "/v1/roles").await,
            RoleAction::Set { name, trust, policies, session_max, tenant } => {
                let request = RoleSpec {
                    trust: trust.as_deref().map(input::policy).transpose()?,
                    policies: input::names(policies),
                    session_max_s: session_max,
                    tenant,
                };
                api.submit_policy(Method::PUT, &path(&name), &request, trust.as_deref()).await
            }
            RoleAction::Remove { name } => {
                api.output.print(&api.client.raw(Method::DELETE, &path(&name), Vec::new()).await?, principal::report)
            }
        })
    }
}
