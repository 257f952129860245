//! What each command does: it reads its settings, asks or works, prints, and ends with an exit code.

pub mod access;
pub mod backup;
pub mod certs;
pub mod client;
pub mod cluster;
pub mod config;
pub mod confirm;
pub mod doctor;
pub mod drain;
pub mod fit;
pub mod health;
pub mod import;
pub mod manual;
pub mod migrate;
pub mod minio;
pub mod remove;
pub mod salvage;
pub mod scrub;
mod split;
pub mod trace;
pub mod verify;

use std::process::ExitCode;
use std::sync::Arc;

use holdfast_wire::seam::TcpNet;
use tokio::runtime::Builder;

use crate::cli::Flags;
use crate::config::ClientConfig;
use crate::{AnyError, FAILED, USAGE_ERROR, settings, sources};
use client::AdminClient;

/// What a command ends with.
pub type CommandResult = Result<ExitCode, CommandError>;

/// Why a command ends early.
#[derive(Debug)]
pub struct CommandError {
    /// The exit code that says so.
    pub code: u8,
    /// One line that says why.
    pub error: AnyError,
}

/// It was called wrongly, or its settings are wrong.
pub fn misused(error: impl Into<AnyError>) -> CommandError {
    CommandError { code: USAGE_ERROR, error: error.into() }
}

/// It was refused, or did not work.
pub fn failed(error: impl Into<AnyError>) -> CommandError {
    CommandError { code: FAILED, error: error.into() }
}

/// Asks the admin API that the settings name.
fn admin(flags: Flags) -> Result<AdminClient, CommandError> {
    let config = ClientConfig::new(&settings(flags).map_err(misused)?, &crate::read).map_err(misused)?;
    AdminClient::new(Arc::new(TcpNet), config, &sources()).map_err(misused)
}

fn on_one_thread(work: impl Future<Output = CommandResult>) -> CommandResult {
    Builder::new_current_thread().enable_all().build().map_err(failed)?.block_on(work)
}

/// For work that moves many bytes.
fn on_two_threads(work: impl Future<Output = CommandResult>) -> CommandResult {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().map_err(failed)?.block_on(work)
}

fn print<T: serde::Serialize>(json: bool, value: &T, text: impl Fn(&T) -> String) {
    match json {
        true => println!("{}", serde_json::to_string_pretty(value).expect("it is always serializable")),
        false => print!("{}", text(value)),
    }
}
