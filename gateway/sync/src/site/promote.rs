//! Makes a standby or a fenced site the primary.

use std::collections::BTreeSet;

use holdfast_wire::bucket_query::BucketFilter;
use holdfast_wire::format::LASTING_HOLDS_FORMAT;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::site::{SiteChange, SiteLink, SitePeer, SiteRefusal, may_be_abridged};

use super::protocol::SiteCall;
use super::{SiteError, SiteReplicator, SiteStatus, status};
use crate::replication::control::{PromotionOutcome, promotion_obstacle};

/// What an operator must know before forcing a promotion. Times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SitePromotionFacts {
    /// The role of this site before the promotion.
    pub role: SiteRole,
    /// When the facts were read.
    pub now_ms: u64,
    /// Every change of the settings before this time is here; `None` if no such time is known.
    pub settings_ms: Option<u64>,
    /// Every write before this time is here, except in the `incomplete` buckets; `None` if there is no other bucket.
    pub objects_ms: Option<u64>,
    /// The bucket that lags most.
    pub oldest_bucket: Option<BucketName>,
    /// The buckets that may lack writes of any age, including those that this site could not create.
    pub incomplete: Vec<BucketName>,
    /// The [held](SiteLink::held) buckets.
    pub held: Vec<BucketName>,
    /// Whether they stay held after a forced promotion, which depends on the data format.
    pub keeps_holds: bool,
    /// The number of buckets that are replicated with the site.
    pub buckets: u64,
    /// When the two sites were last in contact.
    pub contact_ms: Option<u64>,
    /// The partner's role, or why it is unknown.
    pub partner: Result<SiteRole, String>,
    /// Whether the other site was demoted, so that nothing is lost whatever the times say.
    pub is_handed_over: bool,
}

impl SitePromotionFacts {
    pub(super) fn obstacle(&self) -> String {
        promotion_obstacle("site", self.role, self.partner.as_ref().ok().copied())
    }
}

/// The result of a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SitePromotion {
    pub outcome: PromotionOutcome,
    /// The era in which the site now takes writes.
    pub era: Era,
    pub facts: SitePromotionFacts,
    /// Why the site does not replicate to the other yet.
    pub warning: Option<String>,
}

impl SiteReplicator {
    /// What a promotion would be based on. It changes nothing.
    pub async fn promotion_facts(&self) -> Result<SitePromotionFacts, SiteError> {
        let link = self.link().await?;
        self.facts(&link, &self.probe().await).await
    }

    /// Makes the site the primary. Unless the other site was demoted, it fails with [`SiteError::NeedsForce`] without
    /// `force`.
    pub async fn promote(&self, force: bool) -> Result<SitePromotion, SiteError> {
        // A primary may not have heard yet that it was superseded. The response then fences it.
        let warning = self.send_or_warn().await;
        let link = self.link().await?;
        match link.role {
            _ if link.is_waiting() => return Err(SiteRefusal::Waiting.into()),
            SiteRole::Standby | SiteRole::Fenced => {}
            SiteRole::Primary => {
                let link = self.transition(SiteChange::Sync).await?;
                let mut facts = self.facts(&link, &Err(SiteError::Interrupted)).await?;
                facts.partner = warning.clone().map_or(Ok(SiteRole::Standby), Err);
                return Ok(SitePromotion { outcome: PromotionOutcome::AlreadyPrimary, era: link.era, facts, warning });
            }
            role => return Err(SiteRefusal::Role(role).into()),
        }
        let report = self.probe().await;
        let mut facts = self.facts(&link, &report).await?;
        let report = match report {
            Err(cause) if !force && cause.is_misconfiguration() => return Err(SiteError::CannotCall(Box::new(cause))),
            Ok(SitePeer { role: SiteRole::Demoting, .. }) if !force && link.role == SiteRole::Standby => {
                return Err(SiteError::StillDemoting);
            }
            report => report.ok(),
        };
        let to = link.next_era(report.as_ref()).ok_or(SiteRefusal::NoEraLeft)?;
        if facts.is_handed_over
            && let Err(error) = self.request_grant(&link, to).await
        {
            if !force {
                return Err(error);
            }
            (facts.is_handed_over, facts.partner) = (false, Err(error.to_string()));
        }
        let granted = facts.is_handed_over;
        if !granted && !force {
            return Err(SiteError::NeedsForce(Box::new(facts)));
        }
        self.transition(SiteChange::Promote { from: link.era, to, granted }).await?;
        let outcome = if granted {
            tracing::info!(era = %to, "promoted the site in a planned switch");
            PromotionOutcome::Planned
        } else {
            let SitePromotionFacts { settings_ms, objects_ms, .. } = facts;
            tracing::warn!(era = %to, settings_ms, objects_ms, "promoted the site by force; changes may be missing");
            PromotionOutcome::Forced
        };
        // The operator must not wait for a site that is gone once more.
        let warning = match &facts.partner {
            Ok(_) => self.send_or_warn().await,
            Err(cause) => Some(format!("nothing is replicated until the other site responds: {cause}")),
        };
        Ok(SitePromotion { outcome, era: to, facts, warning })
    }

    /// Opens these [held](SiteLink::held) buckets, or else all.
    pub async fn end_holds(&self, names: Option<BTreeSet<BucketName>>) -> Result<(), SiteError> {
        self.transition(SiteChange::EndHolds(names)).await.map(drop)
    }

    async fn request_grant(&self, link: &SiteLink, era: Era) -> Result<(), SiteError> {
        self.partner(&link.remote).await?.call(SiteCall::Grant(era)).await.map(drop)
    }

    /// `report` must have been requested after `link` was read.
    async fn facts(
        &self,
        link: &SiteLink,
        report: &Result<SitePeer, SiteError>,
    ) -> Result<SitePromotionFacts, SiteError> {
        let (own, now_ms) = (self.cluster()?, self.now_ms());
        let SiteStatus { members, member_count, .. } =
            status(self.router(), now_ms).await?.ok_or(SiteError::NotPaired)?;
        let held: Vec<BucketName> = if may_be_abridged(&link.held) {
            self.members(BucketFilter::Related).await?.into_iter().map(|bucket| bucket.name).collect()
        } else {
            link.held.keys().cloned().collect()
        };

        let mut partner = report.as_ref().map(|report| report.role).map_err(ToString::to_string);
        let mut is_handed_over = false;
        if report.as_ref().is_ok_and(|report| link.is_handed_over(own, report)) {
            match Box::pin(self.is_handover_undone(link)).await {
                Ok(is_undone) => is_handed_over = !is_undone,
                Err(error) => partner = Err(error.to_string()),
            }
        }

        let oldest = members.iter().filter_map(|member| Some((member.complete_ms?, &member.name))).min();
        let incomplete = members.iter().filter(|member| member.complete_ms.is_none()).map(|member| &member.name);
        Ok(SitePromotionFacts {
            role: link.role,
            now_ms,
            settings_ms: link.complete_ms,
            // A bucket that was created after the last snapshot is missing altogether.
            objects_ms: oldest.map(|(time_ms, _)| link.complete_ms.map_or(time_ms, |it| it.min(time_ms))),
            oldest_bucket: oldest.map(|(_, name)| name.clone()),
            incomplete: incomplete.chain(&link.blocked).cloned().collect(),
            held,
            keeps_holds: self.router().site_format() >= LASTING_HOLDS_FORMAT,
            buckets: member_count,
            contact_ms: link.contact_ms,
            partner,
            is_handed_over,
        })
    }
}
