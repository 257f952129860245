//! Restores a whole backup into one data directory, which becomes the first node of a new cluster. Further nodes join it
//! like any other cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::seam::Seams;

use super::fit::Disks;
use super::plan::RestorePlan;
use super::planner::Planner;
use super::source::BackupId;
use super::target::{self, Target};
use super::{RestoreConfig, RestoreError, RestoreProgress};
use crate::file::Files;
use crate::format::Format;
use crate::index::engine::Engine;
use crate::log::LogOptions;
use crate::node::{NodeConfig, NodeIdentity, host_factory, log_salt};

/// The result of [`restore_alone`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredNode {
    pub backup: BackupId,
    pub groups: u64,
    /// The number of blobs that were restored and verified, and their total length.
    pub blobs: u64,
    pub blob_bytes: u64,
    /// The number of damaged blobs that were left out.
    pub skipped_blobs: u64,
    /// The replication factor of the cluster that was backed up.
    pub former_replicas: u8,
}

/// Restores into the directory that `config` names, or continues an interrupted restore there. No node may run on it.
pub async fn restore_alone(
    restore: RestoreConfig,
    config: NodeConfig,
    seams: &Seams,
    (files, engine): (Arc<dyn Files>, Arc<dyn Engine>),
    progress: &RestoreProgress,
) -> Result<RestoredNode, RestoreError> {
    let data = config.data.clone();
    files.create_dir_all(&data).map_err(RestoreError::at(&data))?;
    let begun = RestorePlan::load(&*files, &data, &config.name)?;
    let is_shared = begun.as_ref().is_some_and(|plan| plan.layout.nodes.len() > 1);
    if is_shared || NodeIdentity::load(&*files, &data, &config.name)?.is_some() {
        return Err(RestoreError::Taken(data));
    }
    let name = restore.backup.as_ref().or(begun.as_ref().map(|plan| &plan.backup.name));
    let backup = restore.source.describe(name.map(String::as_str)).await?;

    let format = Format::open(files.clone(), data.clone(), config.secret.clone())?;
    let salt = log_salt(&*files, &config, seams).map_err(RestoreError::at(&data))?;
    let config = NodeConfig { log: LogOptions { salt, ..config.log }, restore: Some(restore.clone()), ..config };
    let (log, blobs) = host_factory::open(&config, seams, &files, &format).await?;
    let lane = files.lane("restore");
    let target = Target {
        config: &config,
        seams,
        files: &files,
        format: &format,
        engine: &engine,
        log: &log,
        blobs: &blobs,
        progress,
        lane,
    };
    let restoring = async {
        let plan = match begun {
            Some(plan) => plan,
            None => {
                let own = vec![(config.name.clone(), config.address.clone())];
                let disks = BTreeMap::from([(config.name.clone(), (config.join_report(&*files), target.room()?))]);
                let plan = Planner::open(&target, &restore, backup, own).await?.plan(&Disks::new(disks)).await?;
                target.adopt(&plan)?;
                plan
            }
        };
        let node = plan.check(&config)?;
        let copied = target.fill(&plan, node).await?;
        Ok::<_, RestoreError>((plan, node, copied))
    };
    let restored = restoring.await;
    log.clone().close().await;
    let (plan, node, copied) = restored?;
    NodeIdentity::joined(plan.cluster, node, config.name.clone()).save(&*files, &data)?;
    target::clean_up(&*files, &config)?;
    Ok(RestoredNode {
        groups: plan.groups.len() as u64,
        blobs: copied.blobs,
        blob_bytes: copied.bytes,
        skipped_blobs: copied.skipped,
        former_replicas: plan.former_replicas,
        backup: plan.backup,
    })
}
