//! The drop-in replacement for MinIO. Started under the name `minio`, the program takes MinIO's command line and
//! variables, and runs one node with [MinIO's defaults](holdfast_gateway::minio). Nothing else turns this mode on.
//!
//! ```text
//!  arguments, variables ─▶ translation ─▶ Config ─▶ directory check ─▶ process::minio
//!  └────────────── pure ──────────────────────┘
//! ```

mod arguments;
mod buckets;
pub mod credentials;
pub mod directory;
mod error;
mod features;
mod ldap;
#[cfg(test)]
mod tests;
mod translation;
mod variables;
pub mod webhooks;

use std::ffi::OsString;
use std::path::Path;

use holdfast_replica::file::{Files, RealFiles};

use self::arguments::Invocation;
use self::translation::Machine;
use self::variables::Variables;
use crate::command::AnyError;
use crate::command::print::Stream::Stdout;
use crate::config::{Config, LogConfig};
use crate::host;
use crate::release::Release;

/// Holdfast's usual ports, 9001 and 9002, are common choices for MinIO's console.
pub const ADMIN_LISTEN: &str = "127.0.0.1:9701";
pub const OPS_LISTEN: &str = "127.0.0.1:9702";
pub const FREE_PORT: &str = "127.0.0.1:0";

/// Whether the program was started under the name `minio`.
pub fn is_selected(program: Option<&OsString>) -> bool {
    program.and_then(|program| Path::new(program).file_name()).is_some_and(|name| name == "minio")
}

/// The configuration for MinIO's command line, without the program's name. Returns `None` if the command line asks for
/// help or the version, which is then printed.
pub fn configure(release: Release, arguments: &[OsString]) -> Result<Option<(Config, LogConfig)>, AnyError> {
    let arguments = match arguments::parse(&arguments::as_text(arguments)?)? {
        Invocation::Serve(arguments) => arguments,
        Invocation::Help => {
            Stdout.lines(arguments::HELP);
            return Ok(None);
        }
        Invocation::Version => {
            Stdout.line(format!("holdfast {} (drop-in replacement for MinIO)", release.version));
            return Ok(None);
        }
    };
    let list = |folder: &Path| {
        RealFiles.read_dir(folder).unwrap_or_default().iter().map(|entry| folder.join(&entry.name)).collect::<Vec<_>>()
    };
    let machine = Machine { read: &host::read, exists: &Path::exists, list: &list };
    let (config, log) = translation::translate(arguments, &Variables::of(std::env::vars_os())?, &machine)?;
    if let Some(minio) = &config.minio {
        directory::check(&RealFiles, minio)?;
    }
    Ok(Some((Config { release, ..config }, log)))
}
