//! `holdfast import`: its arguments, signal handling and exit code.

use std::process::ExitCode;

use aws_sdk_s3::config::Credentials;
use clap::{Args, value_parser};
use holdfast_gateway_store::KmsKeyMap;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::{Import, ImportOptions, Imported};
use crate::command::flags::Flags;
use crate::command::output::OutputArgs;
use crate::command::print::Stream::Stderr;
use crate::command::{AnyError, CommandResult, Program, Run, examples, failed, flags, on_two_threads, usage_error};
use crate::config::ImportConfig;
use crate::{host, sdk};

/// Copy objects from another S3 store; run it again to copy only the changes
#[derive(Debug, Args)]
#[command(args = flags::named(&["config", "root-access-key", "root-secret-key", "region", "ca"]))]
#[command(mut_arg(flags::id("ca"), |ca| ca.help(
    "CA bundle (PEM) for verifying the S3 endpoints in --from and --to, in addition to the system's [env: HOLDFAST_CA]"
)))]
#[command(after_help = examples(&[
    "holdfast import --from http://minio:9000 --dry-run",
    "holdfast import photos --from http://minio:9000",
]))]
pub struct ImportCommand {
    /// Buckets to copy [default: all]
    #[arg(value_name = "BUCKET")]
    buckets: Vec<String>,
    /// S3 endpoint of the source; its credentials are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, visible_alias = "source", value_name = "URL")]
    from: String,
    /// S3 endpoint of a Holdfast gateway; root-access-key and root-secret-key may be any user's credentials
    #[arg(long, visible_alias = "target", value_name = "URL", default_value = "http://127.0.0.1:9000")]
    to: String,
    /// Copy only keys with this prefix
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// Number of objects to copy in parallel
    #[arg(long, visible_alias = "concurrency", value_name = "N", default_value_t = 16)]
    #[arg(value_parser = value_parser!(u16).range(1..=256))]
    jobs: u16,
    /// Also replace objects that other clients wrote to the target; by default they are skipped
    #[arg(long)]
    overwrite: bool,
    /// Store objects that are encrypted in the source without encryption
    #[arg(long)]
    allow_unencrypted: bool,
    /// Replace SSE-KMS keys of the source, separated by commas; OLD may be *, and NEW may be AES256 for SSE-S3
    #[arg(long, value_name = "OLD=NEW")]
    kms_key: Option<KmsKeyMap>,
    /// Show what would be copied, without copying anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    output: OutputArgs,
}

impl Run for ImportCommand {
    fn run(self, _: &Program) -> CommandResult {
        let output = self.output;
        let import = prepare(self).map_err(usage_error)?;
        on_two_threads(async {
            let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
            let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
            let mut signalled = async || {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
            };
            let stopping = async {
                signalled().await;
                import.stop.cancel();
                Stderr.line("import: stopping and aborting incomplete uploads; interrupt again to exit immediately");
                signalled().await;
            };
            let imported = tokio::select! {
                imported = import.run() => imported.map_err(failed)?,
                () = stopping => return Err(failed("exited immediately: incomplete uploads may remain in the target")),
            };
            output.write(&imported, Imported::text)?;
            imported.shortfall().map_or(Ok(ExitCode::SUCCESS), |reason| Err(failed(reason)))
        })
    }
}

fn prepare(command: ImportCommand) -> Result<Import, AnyError> {
    let kms_keys = command.kms_key.clone().unwrap_or_default();
    let ImportCommand { buckets, from, to, prefix, jobs, overwrite, allow_unencrypted, dry_run, flags, .. } = command;
    let ImportConfig { key, region, ca } = ImportConfig::new(&flags.load()?, &host::read)?;
    let from = sdk::S3Endpoint { ca, ..sdk::S3Endpoint::of(Some(from), &host::variable)? };
    let keys = Credentials::new(key.access, key.secret.reveal(), None, None, "configuration");
    let (endpoint, region) = (Some(to), Some(region));
    let to = sdk::S3Endpoint { endpoint, region, keys, sends_checksums: true, reads_checksums: true, ..from.clone() };
    let options = ImportOptions { buckets, prefix, jobs: jobs.into(), overwrite, allow_unencrypted, kms_keys, dry_run };
    Ok(Import { from, to, options, stop: CancellationToken::new() })
}
