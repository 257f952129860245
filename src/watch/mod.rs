//! `holdfast watch`, which prints a bucket's changes as JSON lines.
//!
//! The cursor is saved after the lines before it have been flushed. A crash in between repeats at most one response,
//! and never skips a change. Signals take effect between responses, so an orderly restart repeats nothing.

mod client;
mod cursor_file;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use holdfast_wire::backoff::Backoff;
use holdfast_wire::id::BucketName;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use self::client::{ChangesClient, ChangesError, ChangesPage};
use self::cursor_file::CursorFile;
use crate::command::flags::{self, Flags};
use crate::command::print::Stream::{Stderr, Stdout};
use crate::command::{CommandError, CommandResult, Program, Run, examples, failed, on_one_thread, usage_error};
use crate::config::WatchConfig;
use crate::host;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

/// Print a bucket's changes as JSON lines, and resume from a saved cursor
#[derive(Debug, Args)]
#[command(args = flags::named(&["config", "root-access-key", "root-secret-key", "region", "ca"]))]
#[command(mut_arg(flags::id("ca"), |ca| ca.help(
    "CA bundle (PEM) for verifying the S3 endpoint, instead of the system's [env: HOLDFAST_CA]"
)))]
#[command(after_help = examples(&[
    "holdfast bucket changes photos --keep 7d     # once, to keep the changes",
    "holdfast watch photos --prefix 2026/ --cursor-file photos.cursor",
]))]
pub struct WatchCommand {
    /// Bucket to watch
    bucket: BucketName,
    /// Print only the changes of keys with this prefix
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// Resume from the cursor in this file, and keep it up to date; without a cursor, start now
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// S3 endpoint of a Holdfast gateway; credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, unless
    /// root-access-key is set [default: AWS_ENDPOINT_URL with those credentials, or http://127.0.0.1:9000]
    #[arg(long, visible_alias = "endpoint-url", value_name = "URL")]
    endpoint: Option<String>,
    #[command(flatten)]
    flags: Flags,
}

impl Run for WatchCommand {
    fn run(self, _: &Program) -> CommandResult {
        let settings = self.flags.load().map_err(usage_error)?;
        let config = WatchConfig::new(&settings, self.endpoint, &host::read, &host::variable).map_err(usage_error)?;
        let file = self.cursor_file.as_deref().map(CursorFile::new).transpose().map_err(usage_error)?;
        on_one_thread(async {
            let client = ChangesClient::new(config, &self.bucket, &self.prefix).map_err(usage_error)?;
            let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
            let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
            tokio::select! {
                biased;
                _ = interrupt.recv() => Ok(ExitCode::SUCCESS),
                _ = terminate.recv() => Ok(ExitCode::SUCCESS),
                ended = follow(&client, file.as_ref()) => ended,
            }
        })
    }
}

/// Prints changes until stdout is closed or an error is permanent.
async fn follow(client: &ChangesClient, file: Option<&CursorFile>) -> CommandResult {
    let mut cursor = file.map(CursorFile::load).transpose().map_err(failed)?.unwrap_or_default();
    loop {
        let page = next_page(client, &cursor, file).await?;
        match print(&page.records) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(ExitCode::SUCCESS),
            printed => printed.map_err(|error| failed(format!("cannot write to stdout: {error}")))?,
        }
        if let Some(file) = file.filter(|_| page.cursor != cursor) {
            file.store(&page.cursor).map_err(failed)?;
        }
        cursor = page.cursor;
    }
}

/// Requests the next page, and retries for as long as an outage lasts.
async fn next_page(
    client: &ChangesClient,
    cursor: &str,
    file: Option<&CursorFile>,
) -> Result<ChangesPage, CommandError> {
    let (mut backoff, mut reported) = (BACKOFF, None);
    loop {
        match client.pull(cursor).await {
            Ok(page) => return Ok(page),
            Err(ChangesError::Unavailable(cause)) => {
                if reported.as_ref() != Some(&cause) {
                    Stderr.line(format!("holdfast: {cause}; retrying"));
                    reported = Some(cause);
                }
                tokio::time::sleep(backoff.next_delay()).await;
            }
            Err(ChangesError::Expired(cause)) => {
                let remove = file.map(|file| format!("remove {file}, ")).unwrap_or_default();
                let advice =
                    format!("To continue, {remove}start watching again, and then list the bucket to catch up.");
                return Err(failed(format!("the cursor has expired, so changes were missed. {cause}. {advice}")));
            }
            Err(ChangesError::Rejected(cause)) => return Err(failed(cause)),
        }
    }
}

fn print(records: &[Value]) -> io::Result<()> {
    records.iter().try_for_each(|record| Stdout.try_json(record))
}
