//! Code that all commands share: exit codes, flags for settings, the connection to the admin API, input and output.

pub mod api;
pub mod confirm;
pub mod flags;
pub mod input;
pub mod output;
pub mod pages;
pub mod print;
pub mod progress;
pub mod table;

use std::fmt;
use std::process::ExitCode;

use tokio::runtime::Builder;

use crate::admin::client::ClientError;
use crate::command::print::Stream::Stderr;
use crate::release::Release;
use crate::text::TextFileError;

/// The exit code of a command that was rejected or did not succeed.
pub const FAILED: u8 = 1;
/// The exit code for invalid arguments or settings.
pub const USAGE_ERROR: u8 = 2;

/// The start of the line with which a command or process fails.
pub const ERROR_PREFIX: &str = "holdfast: ";

pub type AnyError = Box<dyn std::error::Error>;
pub type CommandResult = Result<ExitCode, CommandError>;

/// A parsed command.
pub trait Run {
    fn run(self, program: &Program) -> CommandResult;
}

/// What a command may need to know about the program as a whole.
pub struct Program {
    pub release: Release,
    /// Builds the definition of all commands.
    pub definition: fn() -> clap::Command,
}

/// Ends a command with an exit code and one line on stderr.
#[derive(Debug)]
pub struct CommandError {
    pub code: u8,
    pub error: AnyError,
}

impl From<ClientError> for CommandError {
    fn from(error: ClientError) -> Self {
        failed(error)
    }
}

impl From<TextFileError> for CommandError {
    fn from(error: TextFileError) -> Self {
        usage_error(error)
    }
}

/// The arguments or settings are invalid.
pub fn usage_error(error: impl Into<AnyError>) -> CommandError {
    CommandError { code: USAGE_ERROR, error: error.into() }
}

/// The operation was rejected or did not succeed.
pub fn failed(error: impl Into<AnyError>) -> CommandError {
    CommandError { code: FAILED, error: error.into() }
}

/// Prints the error to stderr and returns the exit code.
pub fn print_error(code: u8, error: &dyn fmt::Display) -> ExitCode {
    write_error(error);
    ExitCode::from(code)
}

/// Prints the error to stderr.
pub fn write_error(error: &dyn fmt::Display) {
    Stderr.line(format!("{ERROR_PREFIX}{error}"));
}

/// Formats command lines for the end of a command's help. A test checks that they parse.
pub fn examples(lines: &[&str]) -> String {
    format!("Examples:\n  {}", lines.join("\n  "))
}

pub fn on_one_thread(work: impl Future<Output = CommandResult>) -> CommandResult {
    Builder::new_current_thread().enable_all().build().map_err(failed)?.block_on(work)
}

/// Runs a command that transfers a lot of data.
pub fn on_two_threads(work: impl Future<Output = CommandResult>) -> CommandResult {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().map_err(failed)?.block_on(work)
}
