//! The operator's restore or salvage of the primary, which takes it back to an older state.

use std::sync::Arc;

use holdfast::backup_simulation;
use holdfast_replica::file::SimulatedFiles;
use holdfast_replica::node::{NodeConfig, RestoreProgress, Salvage, restore_alone};
use holdfast_wire::replication::ListedRecord;

use super::context::{SiteHandle, SitesPhase, text};
use super::model::key_number;
use super::observer::differences;
use super::operator::SitesOperator;
use super::plan::{RecoveryMethod, SimSide};
use crate::sim::cluster::{Cluster, Volume};

impl SitesOperator {
    pub(super) async fn recover(&self, method: RecoveryMethod) -> Result<(), String> {
        let context = &self.context;
        let (lost, other) = (context.primary(), context.primary().other());
        let config = NodeConfig { replicas: 1, ..context.with_site(lost, |site| site.cluster.node_config(0)).await };
        let volume = match method {
            RecoveryMethod::Restore => {
                let site = context.site(lost);
                context.until("back up and restore", || restore(&site, config.clone())).await
            }
            RecoveryMethod::Salvage => self.salvage(lost, config).await?,
        };
        context.with_log(|log| log.advance(SitesPhase::Faults));
        self.rest(2000, 8000).await;
        let paused = context.writing.write().await;
        // With no backlog left, any later change at the other site is the work of the recovered one.
        let before = self.settled(context.converge(false).await?);
        self.start_over(other).await;
        context.replace(lost, volume).await;
        context.with_log(|log| log.stats.recoveries += 1);
        // Even with its credentials, and asked to, the site must send nothing.
        self.add_remote(lost).await;
        let written = self.try_write(lost).await?;
        self.verify(lost).await;
        self.rest(2000, 3000).await;
        let after = self.settled(context.until("list the other site", || context.inspect(other)).await);
        if after != before {
            return Err(format!(
                "recovery sends nothing: after the {method:?}, {other:?} {}",
                differences(&before, &after)
            ));
        }
        if let Some(written) = written {
            return Err(format!("recovery sends nothing: after the {method:?}, {lost:?} has acknowledged {written:?}"));
        }
        let primary = if self.percent(30) { lost } else { other };
        self.promote(primary, true).await;
        let missing = self.start_over(primary).await;
        context.with_log(|log| log.stats.forced += 1);
        drop(paused);
        self.rejoin(primary.other(), &missing).await
    }

    /// Leaves out the keys for which a write without a response may still be on its way.
    fn settled(&self, mut records: Vec<ListedRecord>) -> Vec<ListedRecord> {
        self.context.with_log(|log| {
            records.retain(|record| key_number(record.key.as_str()).is_none_or(|key| log.model.settled(key).is_some()));
        });
        records
    }

    /// Salvages a copy of the first node's volume, as if that node had been cut off from now on. With erasure coding
    /// the other nodes' directories supply fragments, and no coded blob may be lost unless the first node is behind.
    async fn salvage(&self, side: SimSide, config: NodeConfig) -> Result<Volume, String> {
        let copied = self.context.with_site(side, |site| {
            let cluster = &site.cluster;
            let others = cluster.machines[1..].iter().filter(|_| cluster.erasure).map(|other| other.disk.fork());
            (cluster.machines[0].copy_volume(), others.collect::<Vec<_>>(), first_may_lag(cluster))
        });
        let (volume, others, lose_coded) = copied.await;
        let (files, engine) = (Arc::new(volume.disk.process()), Arc::new(volume.engine.clone()));
        let (site, data) = (self.context.site(side), config.data.clone());
        let salvaged = async {
            let mut salvage = Salvage::open(config, &site.seams, files, engine).await?;
            others.into_iter().try_for_each(|disk| salvage.add_directory(Arc::new(disk), &data))?;
            let preview = salvage.look().await?;
            salvage.found(&preview, lose_coded).await
        };
        let lost = salvaged.await.map_err(|error| format!("liveness: the salvage has failed: {error}"))?;
        self.context.note(format!("operator: the salvage loses {} objects", lost.len()));
        Ok(volume)
    }
}

/// Whether the first node may still reference blobs that the others have deleted.
fn first_may_lag(cluster: &Cluster) -> bool {
    let first = cluster.statuses(0);
    let mut all = cluster.members().map(|(_, status)| status);
    !cluster.is_ready()
        || all.any(|other| !first.iter().any(|own| own.group == other.group && own.applied >= other.applied))
}

/// Takes a backup, and restores it to a new volume.
async fn restore(site: &SiteHandle, config: NodeConfig) -> Result<Volume, String> {
    let (cluster, seams) = (&site.admin.cluster, &site.seams);
    let volume = Volume::new(seams.random.next_u64(), seams.clock.clone());
    config.blobs.iter().for_each(|blobs| volume.disk.mount_empty(blobs));
    let (files, engine) = (Arc::new(volume.disk.process()), Arc::new(volume.engine.clone()));
    let location = Arc::new(SimulatedFiles::new(0));
    let backup = backup_simulation::create(cluster.clone(), location.clone(), seams.clone()).await?;
    let restore = backup_simulation::restore_config(&backup.name, location, seams);
    restore_alone(restore, config, seams, (files, engine), &RestoreProgress::default()).await.map_err(text)?;
    Ok(volume)
}
