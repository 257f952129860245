//! A primary that starts from an older copy of its volume, and so knows nothing of what it has sent since.

use holdfast_wire::replication::{ListedRecord, SiteRole};

use super::context::SitesContext;
use super::failover::{PROBE, contains};
use super::model::ModelVersion;
use super::plan::SimSide;

const STAYS: &str = "newer data stays";
/// The number of writes that the rollback loses.
const LOST_WRITES: usize = 3;
/// The number of writes after the rollback. They take the log beyond the positions of the lost ones.
const LATER_WRITES: usize = 25;

impl SitesContext {
    pub(super) async fn roll_back(&self) -> Result<(), String> {
        let old = self.primary();
        let ahead = old.other();
        // The model's keys rest, so that both histories agree on them.
        let paused = self.writing.write().await;
        self.converge(false).await?;
        let volume = self.site(old).with_run(|run| run.cluster.machines[0].copy_volume()).await;
        let lost = self.write_some(old, LOST_WRITES).await;
        // Without an announcement in between, only the versions themselves show that the standby is ahead.
        if self.percent(40) {
            self.rest(10_000, 12_000).await;
        }
        self.converge(false).await?;
        self.start_over(ahead).await;
        self.replace(old, volume).await;
        let later = self.write_some(old, LATER_WRITES).await;
        let stopped = || async {
            self.verify(old).await;
            let roles = [self.bucket(old).await?.1.role, self.bucket(ahead).await?.1.role];
            let records = self.inspect(ahead).await?;
            match lost.iter().find(|(key, version)| !contains(&records, key, version)) {
                Some(lost) => {
                    Ok(Err(format!("{STAYS}: {old:?} was rolled back, and has removed {lost:?} at {ahead:?}")))
                }
                None if roles == [SiteRole::Fenced; 2] => Ok(Ok(())),
                None => Err(format!("their roles are {roles:?}")),
            }
        };
        self.until("wait until both sites are fenced", stopped).await?;
        let (primary, written) = if self.percent(30) { (old, lost) } else { (ahead, later) };
        self.promote(primary, true).await;
        self.start_over(primary).await;
        let records: Vec<ListedRecord> = self.until("list the new primary", || self.inspect(primary)).await;
        let missing: Vec<_> = written.into_iter().filter(|(key, version)| !contains(&records, key, version)).collect();
        drop(paused);
        self.rejoin(primary.other(), &missing).await
    }

    /// Writes up to `count` new keys, and returns those that were acknowledged before the site refused one.
    async fn write_some(&self, side: SimSide, count: usize) -> Vec<(String, ModelVersion)> {
        let mut written = Vec::new();
        while written.len() < count
            && let Some(version) = self.try_write(side, PROBE).await
        {
            written.push(version);
        }
        written
    }
}
