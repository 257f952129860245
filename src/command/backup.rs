//! `holdfast backup …`

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use holdfast_replica::file::RealFiles;
use holdfast_replica::node::NodeConfig;
use holdfast_wire::seam::Seams;
use time::OffsetDateTime;
use time::macros::format_description;

use super::{CommandError, CommandResult, admin, failed, misused, on_two_threads, print};
use crate::backup::{self, BackupStore, Manifest, Restored};
use crate::cli::{BackupAction, BackupLocation, Flags};
use crate::config::Config;
use crate::config::key::CommandRole;
use crate::process::compose;
use crate::settings;

/// Makes, lists, removes or restores backups.
pub fn run(action: BackupAction, json: bool, flags: Flags) -> CommandResult {
    on_two_threads(async {
        match action {
            BackupAction::Create(place) => {
                let client = admin(flags)?;
                let store = open(&place)?;
                let made = backup::create(&client, &*store, &Seams::real()).await.map_err(failed)?;
                print(json, &made, |made| {
                    let (copied, bytes) = (made.copied_blobs, made.copied_bytes);
                    format!("{} ({copied} blobs of {bytes} bytes copied)\n", line(made))
                });
            }
            BackupAction::List(place) => {
                let found = backup::list(&*open(&place)?).await.map_err(failed)?;
                print(json, &found, |found| found.iter().map(|made| line(made) + "\n").collect());
            }
            BackupAction::Remove(place, choose) => {
                let now_ms = Seams::real().clock.unix_millis();
                let removed = backup::remove(&*open(&place)?, &choose, now_ms).await.map_err(failed)?;
                print(json, &removed, |removed| {
                    let went = match &removed.backups[..] {
                        [] => "no backup".to_owned(),
                        names => names.join(", "),
                    };
                    format!("removed: {went}; {} blobs of {} bytes\n", removed.blobs, removed.bytes)
                });
            }
            BackupAction::Restore { from, name } => {
                let config = node(flags)?;
                let store = open(&from)?;
                let own = (config.name.clone(), config.data.clone(), config.address.clone());
                let files = Arc::new(RealFiles);
                let (seams, name) = (Seams::real(), name.as_deref());
                let restored = backup::restore(&*store, name, config, &seams, files).await.map_err(failed)?;
                print(json, &restored, |restored| told(restored, &own));
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn open(place: &BackupLocation) -> Result<Arc<dyn BackupStore>, CommandError> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    backup::open(&place.url, place.endpoint.clone(), Arc::new(RealFiles), &variable).map_err(misused)
}

/// The node that a backup becomes, as `holdfast replica` would be configured.
fn node(flags: Flags) -> Result<NodeConfig, CommandError> {
    let settings = settings(flags).map_err(misused)?;
    Ok(compose::node_config(&Config::new(CommandRole::Replica, &settings, &crate::read).map_err(misused)?))
}

fn line(manifest: &Manifest) -> String {
    let created = OffsetDateTime::from_unix_timestamp((manifest.created_ms / 1000) as i64).ok();
    let form = format_description!("[year]-[month]-[day] [hour]:[minute]:[second] UTC");
    let created = created.and_then(|created| created.format(form).ok()).unwrap_or_default();
    let rows: u64 = manifest.groups.iter().map(|group| group.rows_bytes).sum();
    let (blobs, bytes) = manifest.blobs();
    format!(
        "{}  {created}  cluster {}  {} groups, {rows} bytes of rows, {blobs} blobs of {bytes} bytes",
        manifest.name,
        manifest.cluster,
        manifest.groups.len()
    )
}

fn told(restored: &Restored, (name, data, address): &(String, PathBuf, String)) -> String {
    format!(
        "restored {} of cluster {}: {} groups, {} blobs of {} bytes, all verified\n\
         {} is node {name} ({address}) of a new cluster: start it, and then the other nodes on empty directories\n",
        restored.name,
        restored.from_cluster,
        restored.groups,
        restored.blobs,
        restored.blob_bytes,
        data.display()
    )
}
