//! `holdfast migrate`: sends a request, shows the progress, and prints the report. Interrupting the command does not
//! stop the migration.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use holdfast_gateway_store::KmsKeyMap;
use holdfast_wire::id::BucketName;
use tokio::time::{Instant, sleep};

use super::all::StoreMigration;
use super::report::{CLIENT_SETTINGS, POLL_INTERVAL, RECONNECT_TIMEOUT, REPORT_INTERVAL, failure, progress, report};
use super::{AbortMigrationRequest, FinishMigrationRequest, MigrationView, StartMigrationRequest};
use crate::admin::client::{AdminClient, ClientError};
use crate::command::api::{ApiArgs, ApiConnection};
use crate::command::print::Stream::Stderr;
use crate::command::{CommandError, CommandResult, Program, Run, examples, failed, usage_error};
use crate::{host, text};

/// The maximum size of the `--accept` file. The admin API accepts bodies of 64 KiB.
const ACCEPT_MAX: usize = 32 << 10;

/// Migrate a bucket from a remote without downtime
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = format!("{CLIENT_SETTINGS}\n\n{}", examples(&[
    "holdfast migrate photos               # migrate a remote bucket that is already attached",
    "holdfast migrate photos --from old    # attach it first",
    "holdfast migrate finish photos",
    "holdfast migrate --all --from old     # every bucket, with its settings",
])))]
pub struct MigrateCommand {
    #[command(subcommand)]
    action: Option<MigrateAction>,
    /// Bucket name in this cluster
    #[arg(required_unless_present = "all")]
    bucket: Option<String>,
    /// Migrate every bucket of the remote, with its policy, tags, CORS rules, lifecycle rules and quota
    #[arg(long, requires = "from", conflicts_with_all = ["bucket", "existing"])]
    all: bool,
    /// With --all: show the buckets and settings, without changing anything
    #[arg(long, requires = "all", conflicts_with = "bucket")]
    dry_run: bool,
    /// With --all: also finish the buckets that have no differences
    #[arg(long, requires = "all", conflicts_with_all = ["bucket", "no_wait"])]
    finish: bool,
    /// Source remote, if the bucket is not attached yet; clients must stop writing to the source directly
    #[arg(long, visible_alias = "source", value_name = "REMOTE")]
    from: Option<String>,
    /// Source bucket name, if different
    #[arg(long, visible_alias = "source-bucket", value_name = "BUCKET", requires = "from")]
    existing: Option<String>,
    /// User who owns the bucket in this cluster [default: the root key]
    #[arg(long, value_name = "USER", requires = "from")]
    owner: Option<String>,
    /// Replace SSE-KMS keys of the source, separated by commas; OLD may be *, and NEW may be AES256 for SSE-S3
    #[arg(long, value_name = "OLD=NEW")]
    kms_key: Option<KmsKeyMap>,
    /// Return immediately; the migration continues in the cluster
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    api: ApiArgs,
}

#[derive(Debug, Subcommand)]
enum MigrateAction {
    /// Show a migration's progress and report
    Status {
        /// Bucket name in this cluster
        bucket: String,
    },
    /// Compare source and target again, and complete the migration if nothing is missing
    Finish {
        /// Bucket name in this cluster
        bucket: String,
        /// File with keys that may be missing or different, one per line; PREFIX* matches many
        #[arg(long, visible_alias = "accept-differences", value_name = "FILE")]
        accept: Option<PathBuf>,
        /// Return immediately; the migration continues in the cluster
        #[arg(long)]
        no_wait: bool,
    },
    /// Abort a migration and keep the bucket in the remote, unless clients have changed it in this cluster
    Abort {
        /// Bucket name in this cluster
        bucket: String,
        /// Discard the changes that clients have made in this cluster
        #[arg(long, visible_alias = "discard-changes")]
        accept: bool,
        /// Return immediately; the abort continues in the cluster
        #[arg(long)]
        no_wait: bool,
    },
}

impl Run for MigrateCommand {
    fn run(self, _: &Program) -> CommandResult {
        let Self { action, bucket, all, dry_run, finish, from, existing, owner, kms_key, no_wait, api } = self;
        let kms_keys = kms_key.map(|map| map.to_string());
        if all {
            let remote = from.unwrap_or_default();
            let migration = StoreMigration { remote, owner, kms_keys, dry_run, finish, wait: !no_wait };
            return api.run(async |ApiConnection { client, output }| {
                let report = migration.run(client).await?;
                output.write(&report, |report| report.text())?;
                report.failure().map_or(Ok(ExitCode::SUCCESS), |reason| Err(failed(reason)))
            });
        }
        let (bucket, wait) = match &action {
            None => (bucket.unwrap_or_default(), !no_wait),
            Some(MigrateAction::Status { bucket }) => (bucket.clone(), false),
            Some(MigrateAction::Finish { bucket, no_wait, .. } | MigrateAction::Abort { bucket, no_wait, .. }) => {
                (bucket.clone(), !no_wait)
            }
        };
        let aborting = matches!(action, Some(MigrateAction::Abort { .. }));
        api.run(async |ApiConnection { client, output }| {
            let path = format!("/v1/buckets/{}/move", bucket.parse::<BucketName>().map_err(usage_error)?);
            let mut view = match action {
                None => {
                    let request = StartMigrationRequest { from, existing, owner, settings: false, kms_keys };
                    client.request(&path, &request).await?
                }
                Some(MigrateAction::Status { .. }) => client.get(&path).await?,
                Some(MigrateAction::Finish { accept: file, .. }) => {
                    let accept = file.as_deref().map(exceptions).transpose()?.unwrap_or_default();
                    client.request(&format!("{path}/finish"), &FinishMigrationRequest { accept }).await?
                }
                Some(MigrateAction::Abort { accept, .. }) => {
                    client.request(&format!("{path}/abort"), &AbortMigrationRequest { accept }).await?
                }
            };
            if wait {
                let watched = watch(client, &path, aborting, view).await;
                view = watched.map_err(|error| failed(format!("{error}; the migration continues")))?;
            }
            output.write(&view, report)?;
            failure(aborting, &view).filter(|_| wait).map_or(Ok(ExitCode::SUCCESS), |reason| Err(failed(reason)))
        })
    }
}

fn exceptions(path: &Path) -> Result<Vec<String>, CommandError> {
    let wrong = |why: &dyn std::fmt::Display| usage_error(format!("{}: {why}", path.display()));
    let bytes =
        host::read(path).and_then(|bytes| bytes.ok_or_else(text::no_such_file)).map_err(|error| wrong(&error))?;
    if bytes.len() > ACCEPT_MAX {
        return Err(wrong(&"the file is larger than 32 KiB: use PREFIX* to match many keys"));
    }
    let text = String::from_utf8(bytes).map_err(|error| wrong(&error))?;
    Ok(text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect())
}

async fn watch(
    client: &AdminClient,
    path: &str,
    aborting: bool,
    mut view: MigrationView,
) -> Result<MigrationView, ClientError> {
    let (mut stage, mut told, mut heard) = (String::new(), Instant::now(), Instant::now());
    // After a rejected abort, the copy continues.
    while view.working && !(aborting && view.refusal.is_some()) {
        if view.stage != stage || told.elapsed() > REPORT_INTERVAL {
            Stderr.line(progress(&view));
            (stage, told) = (view.stage.clone(), Instant::now());
        }
        sleep(POLL_INTERVAL).await;
        match client.get(path).await {
            Ok(now) => (view, heard) = (now, Instant::now()),
            Err(error) if heard.elapsed() > RECONNECT_TIMEOUT => return Err(error),
            Err(_) => {}
        }
    }
    Ok(view)
}
