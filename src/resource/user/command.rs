//! `holdfast user`.

use clap::{Args, Subcommand};
use http::Method;

use super::UserSpec;
use crate::command::api::{ApiArgs, encode};
use crate::command::input::EnabledArgs;
use crate::command::{CommandResult, Program, Run, examples, input};
use crate::resource::principal;

/// Manage IAM users
#[derive(Debug, Args)]
#[command(after_help = examples(&["holdfast user set ann --policies readers", "holdfast user set ann --disable"]))]
pub struct UserCommand {
    #[command(subcommand)]
    action: UserAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum UserAction {
    /// List users
    List,
    /// Create or update a user
    Set {
        /// User name
        name: String,
        /// Replace the attached policies with these
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        policies: Option<Vec<String>>,
        /// Declare the user as the person with this LDAP entry, before their first sign-in
        #[arg(long, value_name = "DN")]
        ldap: Option<String>,
        /// Share limits and usage with the other members of this tenant; an empty name undoes that
        #[arg(long, value_name = "NAME")]
        tenant: Option<String>,
        #[command(flatten)]
        enabled: EnabledArgs,
    },
    /// Delete a user with its keys, sessions and grants, and list the affected buckets
    Remove {
        /// User name
        name: String,
    },
}

impl Run for UserCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str| format!("/v1/users/{}", encode(name));
        self.api.run(async |api| match self.action {
            UserAction::List => api.show(Method::GET, "/v1/users").await,
            UserAction::Set { name, policies, ldap, tenant, enabled } => {
                let request = UserSpec { enabled: enabled.value(), policies: input::names(policies), ldap, tenant };
                api.submit(Method::PUT, &path(&name), &request).await
            }
            UserAction::Remove { name } => {
                api.output.print(&api.client.raw(Method::DELETE, &path(&name), Vec::new()).await?, principal::report)
            }
        })
    }
}
