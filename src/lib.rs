//! `holdfast`: parses, builds, runs, exits.
//!
//! Exit codes: 0 after an orderly stop, 1 when a running process fails or a command is refused, 2 when something is
//! wrong with how it was started (one line on stderr says what).

mod access;
mod admin;
mod backup;
mod cache;
mod cli;
pub mod cluster;
mod command;
mod config;
mod console;
mod http;
mod import;
mod process;
mod release;
mod sdk;
pub mod status;
mod text;
mod tls;

use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use clap::error::ErrorKind;
use cli::Cli;
use command::{CommandError, CommandResult, failed, misused};
use holdfast_replica::file::{self, RealFiles};
use holdfast_wire::seam::SystemClock;
use tls::Sources;

pub use release::Release;

const FAILED: u8 = 1;
const USAGE_ERROR: u8 = 2;

/// The program, as a release that speaks and writes what `release` says: parses the command line, does what it says, and
/// gives the exit code.
pub fn main(release: Release) -> ExitCode {
    let cli = match Cli::parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) if error.exit_code() == 0 || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            error.exit()
        }
        Err(error) => return complain(USAGE_ERROR, &cli::in_one_line(&error)),
    };
    match run(release, cli) {
        Ok(code) => code,
        Err(CommandError { code, error }) => complain(code, &error),
    }
}

fn run(release: Release, cli: Cli) -> CommandResult {
    match cli {
        Cli::Run { role, nodes, flags } => Ok(process::run::run(release, role, nodes as usize, flags)),
        Cli::Cluster { action, json, flags } => command::cluster::run(&action, json, flags),
        Cli::Access { question, json, flags } => command::access::run(question, json, flags),
        Cli::FromMinio { export, file } => command::minio::run(&export, &file),
        Cli::Health { question, flags } => command::health::run(question, flags),
        Cli::Doctor { role, json, flags } => command::doctor::run(role, json, flags),
        Cli::Trace { query, json, flags } => command::trace::run(&query, json, flags),
        Cli::Backup { action, json, flags } => command::backup::run(action, json, flags),
        Cli::Import { asked, json, flags } => command::import::run(asked, json, flags),
        Cli::Migrate(asked) => command::migrate::run(asked),
        Cli::Verify { json, flags } => command::verify::run(flags, json),
        Cli::Salvage { yes, json, flags } => command::salvage::run(flags, yes, json),
        Cli::Certs(action) => command::certs::run(&action, &sources()).map_err(misused).map(lines),
        Cli::CheckConfig { role, flags } => command::config::check(role, flags),
        Cli::ShowConfig { role, json, flags } => command::config::show(role, json, flags),
        Cli::ConfigKeys => Ok(text(config::reference::markdown())),
        Cli::ConfigExample => Ok(text(config::example())),
        Cli::OpenApi => {
            let document = admin::openapi::document(admin::routes());
            Ok(lines([serde_json::to_string_pretty(&document).expect("a document is always serializable")]))
        }
        Cli::Completions(shell) => {
            clap_complete::generate(shell, &mut cli::command(), "holdfast", &mut io::stdout());
            Ok(ExitCode::SUCCESS)
        }
        Cli::Man(dir) => {
            let pages = command::manual::write(&RealFiles, &dir);
            let pages = pages.map_err(|error| failed(format!("{}: {error}", dir.display())))?;
            Ok(lines([format!("{pages} pages in {}", dir.display())]))
        }
    }
}

fn text(text: String) -> ExitCode {
    print!("{text}");
    ExitCode::SUCCESS
}

fn lines(lines: impl IntoIterator<Item = String>) -> ExitCode {
    lines.into_iter().for_each(|line| println!("{line}"));
    ExitCode::SUCCESS
}

type AnyError = Box<dyn std::error::Error>;

fn complain(code: u8, error: &dyn std::fmt::Display) -> ExitCode {
    eprintln!("holdfast: {error}");
    ExitCode::from(code)
}

fn sources() -> Sources {
    Sources { files: Arc::new(RealFiles), clock: Arc::new(SystemClock) }
}

/// A file that is named and not there.
fn no_such_file() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "no such file")
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match path.to_str().filter(|_| path.starts_with("/proc") || path.starts_with("/sys")) {
        // The kernel's files do not report their length.
        Some(path) => Ok(process::metrics::process::text(&RealFiles, path).map(String::into_bytes)),
        None => file::read(&RealFiles, path),
    }
}

fn settings(flags: cli::Flags) -> Result<config::layer::Layer, AnyError> {
    // Values that are not UTF-8 cannot be ours.
    let environment =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Ok(config::settings(flags, environment, &read)?)
}
