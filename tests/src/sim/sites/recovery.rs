//! The operator's restore or salvage of the primary, which takes it back to an older state.

use std::sync::Arc;

use holdfast::backup_simulation;
use holdfast_replica::file::SimulatedFiles;
use holdfast_replica::node::{NodeConfig, RestoreProgress, Salvage, restore_alone};
use holdfast_wire::heartbeat::GroupStatus;
use holdfast_wire::id::GroupId;
use holdfast_wire::replication::ListedRecord;
use tokio::time::sleep;

use super::context::SitesContext;
use super::failover::PROBE;
use super::model::key_number;
use super::observer::differences;
use super::plan::RecoveryMethod;
use crate::sim::cluster::{Cluster, Volume};
use crate::sim::handle::{Handle, text};
use crate::sim::journal::Stage;
use crate::sim::retry::RETRY_DELAY;

impl SitesContext {
    pub(super) async fn recover(&self, method: RecoveryMethod) -> Result<(), String> {
        let lost = self.primary();
        let other = lost.other();
        let site = self.site(lost);
        let config = NodeConfig { replicas: 1, ..site.with_run(|run| run.cluster.node_config(0)).await };
        let volume = match method {
            RecoveryMethod::Restore => self.until("back up and restore", || restore(&site, config.clone())).await,
            RecoveryMethod::Salvage => salvage(&site, config).await?,
        };
        self.journal.advance(Stage::Faults);
        self.rest(2000, 8000).await;
        let paused = self.writing.write().await;
        // With no backlog left, any later change at the other site is the work of the recovered one.
        let before = self.settled(self.converge(false).await?);
        self.start_over(other).await;
        self.replace(lost, volume).await;
        // Even with its credentials, and asked to, the site must send nothing.
        self.connect_to_other(lost).await;
        let written = self.try_write(lost, PROBE).await;
        self.verify(lost).await;
        self.rest(2000, 3000).await;
        let after = self.settled(self.until("list the other site", || self.inspect(other)).await);
        if after != before {
            let changes = differences(&before, &after);
            return Err(format!("recovery sends nothing: after the {method:?}, {other:?} {changes}"));
        }
        if let Some(written) = written {
            return Err(format!("recovery sends nothing: after the {method:?}, {lost:?} has acknowledged {written:?}"));
        }
        let primary = if self.percent(30) { lost } else { other };
        self.promote(primary, true).await;
        let missing = self.start_over(primary).await;
        drop(paused);
        self.rejoin(primary.other(), &missing).await
    }

    /// Leaves out the keys for which a write without a response may still be on its way.
    fn settled(&self, mut records: Vec<ListedRecord>) -> Vec<ListedRecord> {
        self.with_log(|log| {
            records.retain(|record| key_number(record.key.as_str()).is_none_or(|key| log.model.settled(key).is_some()));
        });
        records
    }
}

/// Salvages a copy of the first node's volume, as if that node had been cut off from now on. With erasure coding
/// the other nodes' directories supply fragments, and no coded blob may be lost unless the first node is behind.
async fn salvage(site: &Handle, config: NodeConfig) -> Result<Volume, String> {
    // A node that has never heard of the standby cannot know that it must not take writes.
    let paired = site.with_run(|run| run.access().0.custody.groups[&GroupId::ROOT].applied).await;
    let knows = move |status: &GroupStatus| status.group == GroupId::ROOT && status.applied >= paired;
    while !site.with_run(move |run| run.cluster.statuses(0).iter().any(knows)).await {
        sleep(RETRY_DELAY).await;
    }

    let copied = site.with_run(|run| {
        let cluster = &run.cluster;
        let others = cluster.machines[1..].iter().filter(|_| cluster.erasure).map(|other| other.copy_volume().disk);
        (cluster.machines[0].copy_volume(), others.collect::<Vec<_>>(), first_may_lag(cluster))
    });
    let (volume, others, lose_coded) = copied.await;
    let files = Arc::new(volume.disk.process());
    let engine = Arc::new(volume.engine.clone());
    let data = config.data.clone();
    let salvaged = async {
        let mut salvage = Salvage::open(config, &site.admin.seams, files, engine).await?;
        others.into_iter().try_for_each(|disk| salvage.add_directory(Arc::new(disk), &data))?;
        let preview = salvage.look().await?;
        salvage.found(&preview, lose_coded).await
    };
    let lost = salvaged.await.map_err(|error| format!("liveness: the salvage has failed: {error}"))?;
    site.journal.note(format!("operator: the salvage loses {} objects", lost.len()));
    Ok(volume)
}

/// Whether the first node may still reference blobs that the others have deleted.
fn first_may_lag(cluster: &Cluster) -> bool {
    let first = cluster.statuses(0);
    let mut all = cluster.members().map(|(_, status)| status);
    !cluster.is_ready()
        || all.any(|other| !first.iter().any(|own| own.group == other.group && own.applied >= other.applied))
}

/// Takes a backup, and restores it to a new volume.
async fn restore(site: &Handle, config: NodeConfig) -> Result<Volume, String> {
    let seams = &site.admin.seams;
    let volume = Volume::new(seams.random.next_u64(), seams.clock.clone());
    config.blobs.iter().for_each(|blobs| volume.disk.mount_empty(blobs));
    let (files, engine) = (Arc::new(volume.disk.process()), Arc::new(volume.engine.clone()));
    let location = Arc::new(SimulatedFiles::new(0));
    let backup = backup_simulation::create(site.admin.cluster.clone(), location.clone(), seams.clone()).await?;
    let restore = backup_simulation::restore_config(&backup.name, location, seams);
    restore_alone(restore, config, seams, (files, engine), &RestoreProgress::default()).await.map_err(text)?;
    Ok(volume)
}
