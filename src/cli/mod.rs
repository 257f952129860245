//! The list of commands. Each command's arguments and implementation are in the folder of its resource.

#[cfg(test)]
mod advice_tests;
mod help;
mod manual;
#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches, Parser};

use crate::command::{CommandResult, Program, Run, examples, flags};
use crate::{Release, backup, import, kubernetes, process, resource, watch};

pub use self::help::in_one_line;

/// Defines `Cli`, its dispatch, and the sections of `--help` from one list.
macro_rules! commands {
    ($($section:literal { $($name:ident($arguments:ty),)* })*) => {
        /// S3 for Kubernetes and OpenShift that never acknowledges what it could lose
        #[derive(Debug, Parser)]
        #[command(name = "holdfast", version, disable_help_subcommand = true, max_term_width = 120)]
        pub enum Cli {
            $($($name($arguments),)*)*
        }

        impl Run for Cli {
            fn run(self, program: &Program) -> CommandResult {
                match self {
                    $($(Self::$name(command) => command.run(program),)*)*
                }
            }
        }

        /// The title of each section of `--help`, and how many of the commands, in order, it lists.
        const SECTIONS: &[(&str, usize)] = &[$(($section, [$(stringify!($name)),*].len()),)*];
    };
}

commands! {
    "Run Holdfast" {
        Dev(process::command::DevCommand),
        Server(process::command::ServerCommand),
        Replica(process::command::ReplicaCommand),
        Gateway(process::command::GatewayCommand),
        Claims(process::claims::ClaimsCommand),
    }
    "Manage buckets" {
        Bucket(resource::bucket::command::BucketCommand),
        Lifecycle(resource::lifecycle::command::LifecycleCommand),
        Encryption(resource::encryption::command::EncryptionCommand),
        Undelete(resource::undelete::command::UndeleteCommand),
        Rewind(resource::history::command::RewindCommand),
        Watch(watch::WatchCommand),
        Parked(resource::parked::command::ParkedCommand),
    }
    "Control access" {
        User(resource::user::command::UserCommand),
        Key(resource::key::command::KeyCommand),
        Group(resource::group::command::GroupCommand),
        Role(resource::role::command::RoleCommand),
        Tenant(resource::tenant::command::TenantCommand),
        Policy(resource::policy::command::PolicyCommand),
        Ldap(resource::ldap::command::LdapCommand),
        Explain(resource::explain::command::ExplainCommand),
        Provision(resource::provision::command::ProvisionCommand),
    }
    "Operate a cluster" {
        Cluster(resource::cluster::command::ClusterCommand),
        Kubernetes(kubernetes::KubernetesCommand),
        Health(resource::health::command::HealthCommand),
        Scrub(resource::scrub::command::ScrubArgs),
        MoveBlobs(resource::data_dir::move_blobs::MoveBlobsCommand),
    }
    "Connect to other S3 stores and to notification targets" {
        Import(import::command::ImportCommand),
        Remote(resource::remote::command::RemoteCommand),
        Migrate(resource::migration::command::MigrateCommand),
    }
    "Back up, replicate and recover" {
        Backup(backup::command::BackupCommand),
        Site(resource::site::command::SiteCommand),
        Replicate(resource::replication::command::ReplicateCommand),
        Verify(resource::data_dir::verify::VerifyCommand),
        Salvage(resource::data_dir::salvage::SalvageCommand),
    }
    "Configure" {
        Config(resource::settings::ConfigCommand),
        Certs(resource::certs::command::CertsCommand),
    }
    "Troubleshoot and test" {
        Doctor(resource::doctor::command::DoctorCommand),
        Trace(resource::trace::command::TraceCommand),
        Fault(resource::fault::command::FaultArgs),
    }
    "Generate reference material" {
        Openapi(manual::OpenapiCommand),
        Completions(manual::CompletionsCommand),
        Man(manual::ManCommand),
    }
}

impl Cli {
    /// Parses a command line that starts with the program's name.
    pub fn parse(release: Release, arguments: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let arguments = flags::attach_switch_values(arguments);
        let parsed = definition().version(release.describe()).try_get_matches_from(&arguments);
        let matches = parsed.map_err(|error| help::with_tip(error, arguments.get(1)))?;
        Self::from_arg_matches(&matches)
    }
}

/// The definition of all commands, for parsing, help, manual pages and completions.
pub fn definition() -> clap::Command {
    let examples = examples(&[
        "holdfast dev                     # run a whole cluster in one process",
        "holdfast cluster status          # check cluster health",
        "holdfast bucket create reports",
        "holdfast user set ann",
        "holdfast key create ann",
        "holdfast bucket allow reports --key AKIA… --read",
    ]);
    let manual = concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/README.md");
    let footer = format!("{examples}\n\nManual: {manual}\nPackages install it in /usr/share/doc/holdfast/docs.");
    help::with_sections(Cli::command(), SECTIONS).after_help(footer)
}
