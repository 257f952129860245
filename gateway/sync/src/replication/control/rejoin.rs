//! Makes a fenced bucket the standby of the new primary, after naming everything that this loses.
//!
//! A fenced bucket does not change, so the comparison stays true for as long as it takes. The only exception are the
//! versions that are [moved](super::keep) after their key has been compared.

use std::sync::Arc;

use holdfast_gateway_store::RemoteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{Era, ReplicationChange, ReplicationLink, ReplicationRefusal, SiteReport, SiteRole};
use tokio::sync::mpsc;

use super::divergence::DivergenceRule;
use super::keep::VersionKeeper;
use super::{ControlError, Demotion, DemotionOutcome, DivergenceTotals, DivergentVersion, OnDivergence, link_of};
use crate::replication::Replicator;
use crate::replication::compare::merge;

/// The number of records in one page of each side.
const PAGE_RECORDS: u32 = 1000;

impl Replicator {
    pub(super) async fn rejoin(
        &self,
        bucket: Arc<Bucket>,
        divergence: OnDivergence,
        named: mpsc::Sender<DivergentVersion>,
    ) -> Result<Demotion, ControlError> {
        // The comparison would miss a write to a shard that is not fenced yet.
        self.confirm_role(&bucket.name).await?;
        let (demotion, primary) = self.compare_fenced(bucket.clone(), divergence, named).await?;
        if demotion.outcome == DemotionOutcome::Rejoined {
            self.follow(&bucket, &link_of(&bucket)?, &primary).await?;
            let named = demotion.totals.named;
            tracing::info!(bucket = %bucket.name, named, "the bucket has rejoined as a standby");
        }
        Ok(demotion)
    }

    /// Names, and keeps if asked to, what a bucket that every shard has fenced loses by following the primary whose
    /// report is returned. The outcome says whether it may follow, which is left to the caller.
    pub(crate) async fn compare_fenced(
        &self,
        bucket: Arc<Bucket>,
        divergence: OnDivergence,
        named: mpsc::Sender<DivergentVersion>,
    ) -> Result<(Demotion, SiteReport), ControlError> {
        let link = link_of(&bucket)?;
        let primary = self.new_primary(&bucket, &link).await?;
        let mut keeper = match &divergence {
            OnDivergence::KeepIn(target) => Some(VersionKeeper::new(self, bucket.clone(), target.clone()).await?),
            OnDivergence::Report | OnDivergence::Accept => None,
        };
        let complete_ms = self.progress_now(&bucket).await?.complete_ms;
        let rule = DivergenceRule { odd: link.odd, primary_era: primary.era, complete_ms, now_ms: self.lock_time_ms() };
        let totals = self.name_divergence(&bucket, &link, rule, keeper.as_mut(), Some(&named)).await?;
        let outcome = match (divergence, &totals.first_locked) {
            (OnDivergence::Report, _) if totals.named > 0 => DemotionOutcome::Diverged,
            (OnDivergence::Accept, Some((key, version))) => {
                return Err(ControlError::Locked { count: totals.locked, key: key.clone(), version: *version });
            }
            _ => DemotionOutcome::Rejoined,
        };
        let (kept, moved) = keeper.map_or((0, 0), |keeper| (keeper.kept(), keeper.moved()));
        Ok((Demotion { totals, kept, moved, complete_ms, ..outcome.into() }, primary))
    }

    /// Whether a standby is to rejoin again, because it still has versions that its primary cannot remove and
    /// `divergence` names a bucket for them. This side is listed first, so a change in transit does not count.
    pub(super) async fn has_versions_to_move(
        &self,
        bucket: &Arc<Bucket>,
        link: &ReplicationLink,
        divergence: &OnDivergence,
    ) -> Result<bool, ControlError> {
        let (OnDivergence::KeepIn(target), Some(_)) = (divergence, bucket.configuration.lock) else { return Ok(false) };
        let primary = match self.new_primary(bucket, link).await {
            Err(ControlError::Refused(ReplicationRefusal::NotPrimary(_))) => return Ok(false),
            primary => primary?,
        };
        let rule =
            DivergenceRule { odd: link.odd, primary_era: primary.era, complete_ms: None, now_ms: self.lock_time_ms() };
        if self.name_divergence(bucket, link, rule, None, None).await?.retained == 0 {
            return Ok(false);
        }
        // An unsuitable name must not leave the standby fenced.
        VersionKeeper::new(self, bucket.clone(), target.clone()).await.map(|_| true)
    }

    async fn new_primary(&self, bucket: &Bucket, link: &ReplicationLink) -> Result<SiteReport, ControlError> {
        let report = self.partner_report(bucket, link).await?;
        if report.partner_name != bucket.name.as_str() {
            Err(ControlError::PartnerOfOther(report.partner_name))
        } else if report.role != SiteRole::Primary {
            Err(ReplicationRefusal::NotPrimary(report.role).into())
        } else if report.era < Era::of(bucket) {
            Err(ControlError::PartnerBehind { ours: Era::of(bucket), theirs: report.era })
        } else {
            Ok(report)
        }
    }

    /// Walks both listings. When it returns, every version has been named and, with a `keeper`, copied.
    /// Without `named`, it only counts.
    async fn name_divergence(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        rule: DivergenceRule,
        mut keeper: Option<&mut VersionKeeper<'_>>,
        named: Option<&mpsc::Sender<DivergentVersion>>,
    ) -> Result<DivergenceTotals, ControlError> {
        let partner = self.partner(bucket, &link.other).await?;
        let (mut totals, mut after) = (DivergenceTotals::default(), None);
        loop {
            let ours = self.router().records(bucket, after.clone(), PAGE_RECORDS).await?;
            let page = merge(ours, partner.records(after.clone(), PAGE_RECORDS, false).await?);
            if !page.done && page.after.is_none() {
                let endless = RemoteError::invalid_response("an empty page of records promises more");
                return Err(ControlError::OtherSide(Box::new(endless.into())));
            }
            for (ours, theirs) in page.pairs {
                let Some(version) = rule.compare(ours, theirs) else { continue };
                totals.add(&version);
                let Some(named) = named else { continue };
                log(bucket, &version);
                if let Some(keeper) = keeper.as_mut().filter(|_| version.is_keepable()) {
                    keeper.add(version.clone());
                }
                named.send(version).await.map_err(|_| ControlError::Interrupted)?;
            }
            after = page.after;
            if let Some(keeper) = &mut keeper {
                let unfinished = after.as_ref().filter(|_| !page.done).map(|(key, _)| key.as_str());
                keeper.copy_except(unfinished).await?;
            }
            if page.done {
                return Ok(totals);
            }
        }
    }

    /// Rejoins, unless either side has changed its role since `compared` and `primary` were read.
    async fn follow(
        &self,
        compared: &Bucket,
        link: &ReplicationLink,
        primary: &SiteReport,
    ) -> Result<(), ControlError> {
        let report = self.new_primary(compared, link).await?;
        if (report.id, report.era) != (primary.id, primary.era) {
            return Err(ReplicationRefusal::EraOver(primary.era).into());
        }
        // If this bucket was promoted meanwhile, its era is later than the primary's, which the root group refuses.
        self.transition(compared, ReplicationChange::Rejoin(report)).await.map(drop)
    }
}

/// The log is the record that remains if the operator's terminal is lost.
fn log(bucket: &Bucket, DivergentVersion { kind, record, .. }: &DivergentVersion) {
    let (key, version, marker) = (record.key.as_str(), record.summary.version(), record.summary.marker);
    tracing::info!(bucket = %bucket.name, ?key, %version, marker, ?kind, "a fenced bucket differs from its primary");
}
