//! The drop-in replacement for MinIO. Started under the name `minio`, the program takes MinIO's command line and
//! variables, and runs one node with [MinIO's defaults](holdfast_gateway::minio). Nothing else turns this mode on.
//!
//! ```text
//!  arguments, variables ─▶ translation ─▶ Config ─▶ directory check ─▶ process::run ─▶ startup, buckets, webhooks
//!  └────────────── pure ──────────────────────┘
//! ```

mod arguments;
pub mod buckets;
mod credentials;
mod directory;
mod error;
pub mod startup;
#[cfg(test)]
mod tests;
mod translation;
mod variables;
pub mod webhooks;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use holdfast_replica::file::RealFiles;

use self::arguments::Invocation;
use self::buckets::DefaultBucket;
use self::translation::Machine;
use self::variables::Variables;
use self::webhooks::Webhook;
use crate::command::print::Stream::Stdout;
use crate::command::{AnyError, USAGE_ERROR, print_error};
use crate::config::Config;
use crate::host;
use crate::process::run;
use crate::release::Release;

/// The part of the configuration that exists only in this mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MinioConfig {
    /// The `DIR` of `minio server DIR`. The node's data is in a hidden folder inside it.
    pub directory: PathBuf,
    /// The directory in which the TLS certificate is looked up.
    pub certs: Option<PathBuf>,
    /// Whether any region is accepted, because none was set.
    pub any_region: bool,
    /// The origins that may use buckets without CORS rules.
    pub origins: Vec<String>,
    pub buckets: Vec<DefaultBucket>,
    pub webhooks: Vec<Webhook>,
    /// Whether no credentials were set, so that the default ones are used.
    pub credentials_unset: bool,
    /// A second S3 listener, on loopback, if the first has a specific address.
    pub loopback_listen: Option<String>,
    /// Warnings from the translation, to be logged once logging has started.
    pub warnings: Vec<String>,
}

/// Whether the program was started under the name `minio`.
pub fn is_selected(program: Option<&OsString>) -> bool {
    program.and_then(|program| Path::new(program).file_name()).is_some_and(|name| name == "minio")
}

/// Runs MinIO's command line, without the program's name.
pub fn main(release: Release, arguments: &[OsString]) -> ExitCode {
    serve(release, arguments).unwrap_or_else(|error| print_error(USAGE_ERROR, &error))
}

fn serve(release: Release, arguments: &[OsString]) -> Result<ExitCode, AnyError> {
    let arguments = match arguments::parse(&arguments::as_text(arguments)?)? {
        Invocation::Serve(arguments) => arguments,
        Invocation::Help => {
            Stdout.lines(arguments::HELP);
            return Ok(ExitCode::SUCCESS);
        }
        Invocation::Version => {
            Stdout.line(format!("holdfast {} (drop-in replacement for MinIO)", release.version));
            return Ok(ExitCode::SUCCESS);
        }
    };
    let machine = Machine { read: &host::read, exists: &Path::exists };
    let (config, log) = translation::translate(arguments, &Variables::of(std::env::vars_os())?, &machine)?;
    if let Some(minio) = &config.minio {
        directory::check(&RealFiles, minio)?;
    }
    Ok(run::serve(Config { release, ..config }, &log, 0))
}
