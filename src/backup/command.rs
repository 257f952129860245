//! `holdfast backup`: its arguments and output.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Subcommand, value_parser};
use holdfast_replica::file::RealFiles;
use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::seam::Seams;
use time::OffsetDateTime;
use time::macros::format_description;

use super::missing::MissingObject;
use super::verify::VerifiedBackup;
use super::{BackupSelection, BackupStore, Manifest, Restored, name_file};
use crate::command::flags::Flags;
use crate::command::output::OutputArgs;
use crate::command::{
    CommandError, CommandResult, Program, Run, api, examples, failed, flags, on_two_threads, usage_error,
};
use crate::config::key::CommandRole;
use crate::config::{Config, RestoreSettings, node_config};
use crate::host;

/// The exit code for a backup that has everything except the objects that the cluster could not supply.
const INCOMPLETE: u8 = 3;

/// Back up the whole cluster, or restore a backup as a new cluster
#[derive(Debug, Args)]
#[command(after_help = examples(&[
    "holdfast backup create s3://backups/holdfast",
    "holdfast backup list s3://backups/holdfast",
    "holdfast backup verify s3://backups/holdfast --sample 5",
]))]
pub struct BackupCommand {
    #[command(subcommand)]
    action: BackupAction,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Subcommand)]
enum BackupAction {
    /// Create an incremental backup: all metadata, and the object data that earlier backups do not have
    #[command(args = flags::connection())]
    Create {
        #[command(flatten)]
        location: BackupLocation,
        #[command(flatten)]
        incomplete: IncompleteArgs,
        #[command(flatten)]
        flags: Flags,
    },
    /// Check a backup without a cluster: its metadata, and the names and sizes of its data files
    Verify {
        #[command(flatten)]
        location: BackupLocation,
        /// Backup to check [default: the one whose name `create` wrote to $BACKUP_NAME_FILE, otherwise the newest]
        #[arg(long, value_name = "NAME")]
        backup: Option<String>,
        /// Also read all data files and verify their checksums
        #[arg(long, conflicts_with = "sample")]
        read_data: bool,
        /// Also read this percentage of the data files, chosen at random
        #[arg(long, value_name = "PERCENT", value_parser = percentage)]
        sample: Option<f64>,
        #[command(flatten)]
        incomplete: IncompleteArgs,
    },
    /// List backups
    List {
        #[command(flatten)]
        location: BackupLocation,
    },
    /// Restore a backup into one empty data directory, as the first node of a new cluster. To restore onto several
    /// nodes at once, start them with the setting `restore-from`
    #[command(args = flags::of_role(CommandRole::Replica))]
    Restore {
        #[command(flatten)]
        location: BackupLocation,
        /// Backup to restore [default: the newest]
        #[arg(long, value_name = "NAME")]
        backup: Option<String>,
        #[command(flatten)]
        flags: Flags,
    },
    /// Delete backups, and the data that no other backup refers to
    Remove {
        #[command(flatten)]
        location: BackupLocation,
        /// Backup names, as shown by `backup list`
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// Delete all but the newest backups, and the data that no other backup refers to
    Prune {
        #[command(flatten)]
        location: BackupLocation,
        /// Number of backups to keep for each cluster
        #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=100_000))]
        keep: u32,
    },
}

fn percentage(text: &str) -> Result<f64, &'static str> {
    let number = text.strip_suffix('%').unwrap_or(text).parse().ok();
    number.filter(|number| (0.0..=100.0).contains(number)).ok_or("expected a percentage from 0 to 100")
}

#[derive(Debug, Args)]
struct IncompleteArgs {
    /// Exit with 0 instead of 3 if the backup lacks objects that the cluster could not supply
    #[arg(long)]
    allow_incomplete: bool,
}

impl IncompleteArgs {
    fn outcome(&self, backup: &str, missing: &[MissingObject]) -> CommandResult {
        if missing.is_empty() || self.allow_incomplete {
            return Ok(ExitCode::SUCCESS);
        }
        let error =
            format!("the backup {backup} is incomplete: it has everything except {}", objects(missing.len() as u64));
        Err(CommandError { code: INCOMPLETE, error: error.into() })
    }
}

/// Where backups are stored.
#[derive(Debug, Args)]
struct BackupLocation {
    /// Directory, or s3://BUCKET/PREFIX with credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(value_name = "LOCATION")]
    url: String,
    /// S3 endpoint, if the bucket is not on AWS [env: AWS_ENDPOINT_URL]
    #[arg(long, visible_alias = "endpoint-url", value_name = "URL")]
    endpoint: Option<String>,
}

impl BackupLocation {
    fn open(self) -> Result<Arc<dyn BackupStore>, CommandError> {
        super::open(&self.url, self.endpoint, Arc::new(RealFiles), &host::variable).map_err(usage_error)
    }
}

impl Run for BackupCommand {
    fn run(self, _: &Program) -> CommandResult {
        let output = self.output;
        on_two_threads(async {
            match self.action {
                BackupAction::Create { location, incomplete, flags } => {
                    create(location, incomplete, flags, output).await
                }
                BackupAction::Verify { location, backup, read_data, sample, incomplete } => {
                    let percent = if read_data { 100.0 } else { sample.unwrap_or(0.0) };
                    verify(location, backup, percent, incomplete, output).await
                }
                BackupAction::List { location } => {
                    let found = super::list(&*location.open()?).await.map_err(failed)?;
                    output.print(&found, |found| found.iter().map(|manifest| line(manifest) + "\n").collect())
                }
                BackupAction::Restore { location, backup, flags } => restore(location, backup, flags, output).await,
                BackupAction::Remove { location, names } => {
                    remove(location, BackupSelection::Named(names), output).await
                }
                BackupAction::Prune { location, keep } => {
                    remove(location, BackupSelection::AllBut(keep as usize), output).await
                }
            }
        })
    }
}

async fn create(
    location: BackupLocation,
    incomplete: IncompleteArgs,
    flags: Flags,
    output: OutputArgs,
) -> CommandResult {
    let client = api::client(flags)?;
    let created = super::create(&client, &*location.open()?, &Seams::real()).await.map_err(failed)?;
    output.write(&created, |created| {
        let Manifest { copied_blobs, copied_bytes, .. } = created.manifest;
        let missing = missing_lines(&created.missing);
        format!("{} ({copied_blobs} blobs of {copied_bytes} bytes copied)\n{missing}", line(&created.manifest))
    })?;
    name_file::write(&created.manifest.name)?;
    incomplete.outcome(&created.manifest.name, &created.missing)
}

async fn verify(
    location: BackupLocation,
    name: Option<String>,
    percent: f64,
    incomplete: IncompleteArgs,
    output: OutputArgs,
) -> CommandResult {
    let name = if name.is_some() { name } else { name_file::read()? };
    let store = location.open()?;
    let verified = super::verify::verify(&*store, name.as_deref(), percent, &Seams::real()).await.map_err(failed)?;
    output.write(&verified, |VerifiedBackup { name, blobs, read_blobs, read_bytes, missing, .. }| {
        let findings = if missing.is_empty() { "no problem found\n".to_owned() } else { missing_lines(missing) };
        format!(
            "{name}: read the metadata, checked the sizes of {blobs} blobs, and read {read_blobs} blobs of \
             {read_bytes} bytes\n{findings}"
        )
    })?;

    if verified.damaged_blobs > 0 {
        return Err(failed(format!(
            "the backup {} has {} missing or damaged blobs; `holdfast backup create` replaces those that the cluster \
             still has",
            verified.name, verified.damaged_blobs
        )));
    }
    incomplete.outcome(&verified.name, &verified.missing)
}

async fn remove(location: BackupLocation, choice: BackupSelection, output: OutputArgs) -> CommandResult {
    let removed = super::remove(&*location.open()?, &choice, &Seams::real()).await.map_err(failed)?;
    output.print(&removed, |removed| {
        let names = if removed.backups.is_empty() { "no backup".to_owned() } else { removed.backups.join(", ") };
        let mut text = format!("removed: {names}; {} blobs of {} bytes\n", removed.blobs, removed.bytes);
        for name in &removed.last_holders {
            text += &format!("kept {name}: it is the last backup with an object that newer ones lack\n");
        }
        for name in &removed.unfinished {
            text += &format!("kept {name}: it is still running or was interrupted\n");
        }
        if removed.unrecognized > 0 {
            let count = removed.unrecognized;
            text += &format!("kept {count} files that are named like blobs, but may not be Holdfast's\n");
        }
        if removed.deferred {
            text += "other commands kept changing the location, so the next prune deletes the rest\n";
        }
        text
    })
}

async fn restore(location: BackupLocation, name: Option<String>, flags: Flags, output: OutputArgs) -> CommandResult {
    // The restored node has the same configuration as `holdfast replica`.
    let settings = flags.load().map_err(usage_error)?;
    let config = Config::new(CommandRole::Replica, &settings, &host::read).map_err(usage_error)?;
    let (node, seams, given) = (node_config(&config), Seams::real(), config.restore);
    let (url, endpoint) = (location.url.clone(), location.endpoint.or(given.endpoint.clone()));
    let store = BackupLocation { url: location.url, endpoint: endpoint.clone() }.open()?;
    let settings = RestoreSettings { backup: name.or(given.backup.clone()), endpoint, ..given };
    let own = (node.name.clone(), node.data.clone(), node.address.clone());
    let restore = super::restore_config(url, &settings, Arc::new(RealFiles), &seams);
    let restored = super::restore(&*store, restore, node, &seams, Arc::new(RealFiles)).await;
    output.print(&restored.map_err(failed)?, |restored| summary(restored, &own))
}

fn objects(count: u64) -> String {
    if count == 1 { "1 object".to_owned() } else { format!("{count} objects") }
}

fn missing_lines(missing: &[MissingObject]) -> String {
    missing.iter().map(|object| format!("{object}\n")).collect()
}

fn line(manifest: &Manifest) -> String {
    let created = OffsetDateTime::from_unix_timestamp((manifest.created_ms / 1000) as i64).ok();
    let form = format_description!("[year]-[month]-[day] [hour]:[minute]:[second] UTC");
    let created = created.and_then(|created| created.format(form).ok()).unwrap_or_default();
    let rows: u64 = manifest.groups.iter().map(|group| group.rows_bytes).sum();
    let (blobs, bytes) = manifest.blobs();
    let incomplete = match manifest.missing_objects {
        0 => String::new(),
        count => format!("  INCOMPLETE: lacks {}", objects(count)),
    };
    format!(
        "{}  {created}  cluster {}  format {}  {} groups, {rows} bytes of rows, {blobs} blobs of {bytes} bytes{incomplete}",
        manifest.name,
        manifest.cluster,
        manifest.format,
        manifest.groups.len()
    )
}

fn summary(restored: &Restored, (name, data, address): &(String, PathBuf, String)) -> String {
    let skipped = match restored.skipped_blobs {
        0 => String::new(),
        count => {
            format!(
                "Warning: {count} missing or damaged blobs were skipped; `holdfast cluster status` names their objects.\n"
            ) + &missing_lines(&restored.missing)
        }
    };
    format!(
        "restored {} of cluster {}: {} groups, {} blobs of {} bytes, all verified\n{skipped}{}{} is now node {name} \
         ({address}) of a new cluster: start it first, and then the other nodes on empty directories\n\
         its nodes and gateways need a release with data format {EXPIRY_PAUSE_FORMAT}, whichever made the backup\n{}\n",
        restored.name,
        restored.from_cluster,
        restored.groups,
        restored.blobs,
        restored.blob_bytes,
        restored.factor.warning(),
        data.display(),
        restored.notice
    )
}
