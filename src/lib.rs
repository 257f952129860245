//! The `holdfast` program.
//!
//! Exit codes: 0 on success, 1 if a command or a running process fails, and 2 if the arguments or the configuration are
//! invalid. The reason is one line on stderr. Higher codes belong to single commands.

mod admin;
mod audit;
mod backup;
mod claims;
mod cli;
pub mod cluster;
mod command;
mod config;
mod console;
mod data_dir;
mod host;
mod http;
mod iam;
mod import;
mod kubernetes;
mod ldap_client;
mod master_keys;
mod mc;
mod minio;
mod process;
mod release;
mod resource;
mod sdk;
mod sign_in;
mod watch;

use std::process::ExitCode;

use clap::error::ErrorKind;
use holdfast_text as text;
use holdfast_tls as tls;

use crate::cli::Cli;
use crate::command::{CommandError, Program, Run, USAGE_ERROR, print_error};

pub use crate::admin::{Admin, RemoteAccess};
pub use crate::backup::simulation as backup_simulation;
#[cfg(feature = "fuzzing")]
pub use crate::claims::fuzzing as claims_fuzzing;
#[cfg(feature = "fuzzing")]
pub use crate::iam::simulation as iam_simulation;
#[cfg(feature = "fuzzing")]
pub use crate::mc::fuzzing;
pub use crate::release::Release;
pub use crate::resource::cluster::plan;
pub use crate::resource::{history, migration, node, remote};

/// Runs the command line as the given release, which determines the protocol and format versions.
pub fn main(release: Release) -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().collect();
    if minio::is_selected(arguments.first()) {
        return process::minio::main(release, &arguments[1..]);
    }
    if arguments.get(1).is_some_and(|command| command == process::machine::node::COMMAND) {
        return process::machine::node::main(release);
    }
    let command = match Cli::parse(release, arguments) {
        Ok(command) => command,
        Err(error) if error.exit_code() == 0 || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            error.exit()
        }
        Err(error) => return print_error(USAGE_ERROR, &cli::in_one_line(&error)),
    };
    let program = Program { release, definition: cli::definition };
    command.run(&program).unwrap_or_else(|CommandError { code, error }| print_error(code, &error))
}
