//! `holdfast group`.

use clap::{Args, Subcommand};
use http::Method;

use super::GroupSpec;
use crate::command::api::{ApiArgs, encode};
use crate::command::{CommandResult, Program, Run, examples, input};

/// Manage IAM groups, whose members share policies
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast group set team --members ann,bob --policies readers",
    "holdfast group set analysts --ldap cn=analysts,ou=groups,dc=example,dc=org --policies readers",
]))]
pub struct GroupCommand {
    #[command(subcommand)]
    action: GroupAction,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum GroupAction {
    /// List groups
    List,
    /// Create or update a group
    Set {
        /// Group name
        name: String,
        /// Replace the members with these users
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        members: Option<Vec<String>>,
        /// Replace the attached policies with these
        #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
        policies: Option<Vec<String>>,
        /// Add the members of this LDAP group; an empty value removes the mapping
        #[arg(long, value_name = "DN")]
        ldap: Option<String>,
    },
    /// Delete a group
    Remove {
        /// Group name
        name: String,
    },
}

impl Run for GroupCommand {
    fn run(self, _: &Program) -> CommandResult {
        let path = |name: &str| format!("/v1/groups/{}", encode(name));
        self.api.run(async |api| match self.action {
            GroupAction::List => api.show(Method::GET, "/v1/groups").await,
            GroupAction::Set { name, members, policies, ldap } => {
                let request = GroupSpec { members: input::names(members), policies: input::names(policies), ldap };
                api.submit(Method::PUT, &path(&name), &request).await
            }
            GroupAction::Remove { name } => api.show(Method::DELETE, &path(&name)).await,
        })
    }
}
