//! The operator's forced promotions, and the return of the site that was left behind.

use std::time::Duration;

use holdfast_gateway_sync::replication::control::{DemotionOutcome, DivergenceKind, DivergentVersion, OnDivergence};
use holdfast_wire::replication::{ListedRecord, SiteRole};
use tokio::time::{Instant, sleep};

use super::context::{NAMED, SitesContext};
use super::model::ModelVersion;
use super::plan::SimSide;
use super::writer::{put, version_of};
use crate::sim::handle::{bucket_name, text};
use crate::sim::journal::Stage;

/// A superseded primary must refuse writes after this long without faults. The sites announce themselves every 10 s,
/// and a circuit breaker stays open for up to 30 s.
const FENCED_WITHIN: Duration = Duration::from_secs(75);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The prefix of the keys that only show whether a site takes writes.
pub(super) const PROBE: &str = "probe-";
/// The bucket for `demote --keep-in`.
const KEPT: &str = "left-behind";

impl SitesContext {
    pub(super) async fn force(&self) -> Result<(), String> {
        let old = self.primary();
        let new = old.other();
        let severed = self.percent(75);
        self.with_log(|log| log.severed = severed);
        self.rest(200, 1500).await;
        // This is the time that `promote` tells the operator.
        self.until("ask the standby up to when it is complete", || self.check_lag(new)).await;
        self.promote(new, true).await;
        // Clients have not heard of the promotion yet.
        self.rest(0, 1000).await;
        let mut missing = {
            let _paused = self.writing.write().await;
            self.start_over(new).await
        };
        self.with_log(|log| log.severed = false);
        missing.extend(self.write_until_refused(old).await?);
        self.rejoin(old, &missing).await
    }

    /// Checks what `primary` has, and turns the clients to it. Writers must be paused. Returns the acknowledged
    /// versions that only the other site has.
    pub(super) async fn start_over(&self, primary: SimSide) -> Vec<(String, ModelVersion)> {
        let records = self.until(&format!("list {primary:?}"), || self.inspect(primary)).await;
        let now_ms = self.now_ms();
        self.with_log(|log| {
            log.primary = primary;
            log.model.start_over(primary, &records, now_ms)
        })
    }

    /// Writes new keys to a superseded primary until it refuses one. Returns those that it has acknowledged.
    async fn write_until_refused(&self, side: SimSide) -> Result<Vec<(String, ModelVersion)>, String> {
        let mut acknowledged = Vec::new();
        let mut calm_since = None;
        while let Some(written) = self.try_write(side, PROBE).await {
            acknowledged.push(written);
            // A write that ends after the faults may have begun before a leap of time.
            let is_calm = self.journal.stage() != Stage::Faults;
            if is_calm && calm_since.get_or_insert_with(Instant::now).elapsed() > FENCED_WITHIN {
                return Err(format!("one writer: {side:?} is superseded and reaches the primary, but takes writes"));
            }
            sleep(PROBE_INTERVAL).await;
        }
        Ok(acknowledged)
    }

    /// Writes keys that the model does not know, until a site acknowledges or refuses one.
    pub(super) async fn try_write(&self, side: SimSide, prefix: &str) -> Option<(String, ModelVersion)> {
        let write = || async {
            let size = self.with_log(|log| log.model.new_size(0));
            let key = format!("{prefix}{size}");
            let reply = self.send(side, put(side, &key, size)).await?;
            Ok(reply.map(|reply| (key, ModelVersion { id: version_of(&reply), size, tags: None })))
        };
        self.until(&format!("try a write at {side:?}"), write).await
    }

    /// Makes a site the standby, and checks that it names, and on request keeps, the `missing` versions.
    pub(super) async fn rejoin(&self, side: SimSide, missing: &[(String, ModelVersion)]) -> Result<(), String> {
        let named = self.until(&format!("compare {side:?}"), || self.demote(side, OnDivergence::Report)).await;
        let named = named.into_iter().filter(|version| version.kind == DivergenceKind::OnlyHere);
        let named: Vec<ListedRecord> = named.map(|version| version.record).collect();
        if let Some(lost) = missing.iter().find(|(key, version)| !contains(&named, key, version)) {
            return Err(format!("losses are named: only {side:?} has {lost:?}, but demote names {named:?}"));
        }
        let keeps = self.percent(40);
        let divergence = if keeps { OnDivergence::KeepIn(bucket_name(KEPT)) } else { OnDivergence::Accept };
        self.until(&format!("rejoin {side:?}"), || self.demote(side, divergence.clone())).await;
        self.journal.count(NAMED, missing.len() as u64);
        let objects: Vec<_> = missing.iter().filter(|(_, version)| keeps && !version.is_marker()).collect();
        if objects.is_empty() {
            return Ok(());
        }
        let site = self.site(side);
        let copies = self.until("list the kept versions", || site.records(KEPT)).await;
        // A copy has its own version ID.
        match objects.iter().find(|(key, version)| !contains(&copies, key, &ModelVersion { id: None, ..*version })) {
            Some(lost) => Err(format!("losses are named: demote has not kept {lost:?}")),
            None => Ok(()),
        }
    }

    /// Runs `demote` once. It succeeds if versions are named for a decision, or the site follows the other one.
    async fn demote(&self, side: SimSide, divergence: OnDivergence) -> Result<Vec<DivergentVersion>, String> {
        let demotion = self.site(side).replicator.demote(&side.bucket_name(), divergence).await.map_err(text)?;
        if demotion.outcome == DemotionOutcome::Diverged {
            return Ok(demotion.named);
        }
        let link = self.bucket(side).await?.1;
        let other = self.site(side.other()).router.cluster();
        if link.role != SiteRole::Standby || link.partner.map(|partner| partner.cluster) != other {
            return Err(format!("{:?}, but its link is {link}", demotion.outcome));
        }
        // Only this outcome says that every shard has the new role.
        if demotion.outcome == DemotionOutcome::Rejoined {
            self.with_log(|log| log.close(side));
        }
        Ok(demotion.named)
    }
}

pub(super) fn contains(records: &[ListedRecord], key: &str, version: &ModelVersion) -> bool {
    records.iter().any(|record| record.key.as_str() == key && ModelVersion::from(&record.summary).is(version))
}
