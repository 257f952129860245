//! Makes a standby or a fenced bucket the primary.

use std::cmp::Ordering;

use holdfast_gateway_store::{RemoteError, RemoteRequestError, StoreError};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::{
    Era, ReplicationChange, ReplicationLink, ReplicationRefusal, SiteId, SiteReport, SiteRole, TimelineVerdict,
};

use super::{ControlError, contact};
use crate::replication::protocol::PartnerCall;
use crate::replication::{PartnerRefusal, ReplicationError, Replicator, not_compared};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionOutcome {
    AlreadyPrimary,
    /// The other site was demoted and has granted the era. Nothing is lost.
    Planned,
    /// Writes that the other site has not sent are missing here.
    Forced,
}

/// What an operator must know before forcing a promotion. Times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PromotionFacts {
    /// The role of this bucket before the promotion.
    pub role: SiteRole,
    /// Every write before this time is here; `None` if this side has never been complete.
    pub complete_ms: Option<u64>,
    /// When the two sites were last in contact.
    pub contact_ms: Option<u64>,
    /// The partner's role, or why it is unknown.
    pub partner: Result<SiteRole, String>,
}

impl PromotionFacts {
    pub(super) fn obstacle(&self) -> String {
        promotion_obstacle("replicate", self.role, self.partner.as_ref().ok().copied())
    }
}

/// Why a promotion is not a planned one, and what to do. `command` is the group of commands for buckets or for sites.
pub(crate) fn promotion_obstacle(command: &str, role: SiteRole, partner: Option<SiteRole>) -> String {
    match (role, partner) {
        (SiteRole::Fenced, Some(SiteRole::Primary)) => format!(
            "it is fenced: make it the standby with `holdfast {command} demote`, or overrule the other site with --force"
        ),
        (SiteRole::Fenced, _) => "it is fenced, and so needs --force".to_owned(),
        (_, Some(SiteRole::Primary)) => format!(
            "the other site still takes writes: run `holdfast {command} demote` there first. Use --force only if that \
             is impossible"
        ),
        (_, Some(_)) => {
            "the other site has not handed over its role, and cannot: the promotion needs --force".to_owned()
        }
        (_, None) => {
            "the other site has not confirmed a handover. If it is running, restore the connection and repeat \
             the command. Use --force only if it is lost, or no longer paired"
                .to_owned()
        }
    }
}

/// The reason why a new primary does not replicate yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PromotionWarning {
    #[error("this site cannot call the other, so nothing is replicated until it can: {0}")]
    Unreachable(String),
    #[error("the other site ({0}) does not follow this one: run `holdfast replicate demote` there")]
    NotFollowing(SiteRole),
}

/// The result of a promotion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promotion {
    pub outcome: PromotionOutcome,
    /// The era in which the bucket now takes writes.
    pub era: Era,
    pub facts: PromotionFacts,
    pub warning: Option<PromotionWarning>,
}

impl Replicator {
    /// Makes the bucket the primary. Unless the other site was demoted, it fails with [`ControlError::NeedsForce`]
    /// without `force`.
    pub async fn promote(&self, name: &BucketName, force: bool) -> Result<Promotion, ControlError> {
        let (mut bucket, mut link) = self.paired_now(name).await?;
        let report = if link.role == SiteRole::Primary {
            // A primary may not have heard yet that it was superseded. The response then fences it.
            let report = self.announce_now(&bucket).await;
            (bucket, link) = self.paired_now(name).await?;
            report
        } else {
            self.partner_report(&bucket, &link).await
        };
        let (progress, own, from) = (self.progress_now(&bucket).await?, self.site_id(&bucket)?, Era::of(&bucket));
        let mut facts = PromotionFacts {
            role: link.role,
            complete_ms: progress.complete_ms,
            contact_ms: progress.contact_ms,
            partner: report.as_ref().map(|report| report.role).map_err(ToString::to_string),
        };
        match link.role {
            SiteRole::Standby | SiteRole::Fenced => {}
            SiteRole::Primary => {
                self.confirm_role(name).await?;
                let (outcome, warning) = (PromotionOutcome::AlreadyPrimary, warning(own, report));
                return Ok(Promotion { outcome, era: from, facts, warning });
            }
            role => return Err(ReplicationRefusal::Role(role).into()),
        }
        let mut report = match report {
            Err(ControlError::OtherSide(cause)) if !force && is_misconfiguration(&cause) => {
                return Err(ControlError::CannotCall(cause));
            }
            Ok(SiteReport { role: SiteRole::Demoting, .. }) if !force && link.role == SiteRole::Standby => {
                return Err(ControlError::StillDemoting);
            }
            report => report.ok(),
        };
        // An era that only one of two standbys knows is an unused grant, unless a primary was heard in it.
        let mut has_gone_back = false;
        if let Some(standby) = report.clone().filter(|it| it.role == SiteRole::Standby && it.partner == Some(own)) {
            let mut is_ahead =
                standby.era > from && contact(self.has_followed_lost_era(&bucket, &link, &standby)).await?;
            has_gone_back = is_ahead || standby.era < from && progress.heard_revision > 0;
            if !has_gone_back && is_handed_over(own, from, &link, &standby) {
                let verdicts = contact(self.compare_standbys(&bucket, &link)).await?;
                if !force && verdicts.contains(&TimelineVerdict::Unknown) {
                    return Err(not_compared().into());
                }

                let [is_intact, is_partner_intact] = verdicts.map(|verdict| verdict == TimelineVerdict::Intact);
                is_ahead = !is_intact;
                has_gone_back = !is_intact || !is_partner_intact;
            }
            if is_ahead && force {
                report = contact(self.halt_partner(&bucket, &link, &standby)).await?;
            }
        }
        let to = next_era(from, link.odd, report.as_ref()).ok_or(ReplicationRefusal::NoEraLeft)?;
        let mut granted = !has_gone_back && report.is_some_and(|report| is_handed_over(own, from, &link, &report));
        if granted && let Err(error) = self.request_grant(&bucket, &link, to).await {
            if !force {
                return Err(error);
            }
            (granted, facts.partner) = (false, Err(error.to_string()));
        }
        if !granted && !force {
            return Err(ControlError::NeedsForce(Box::new(facts)));
        }
        let promoted = self.transition(&bucket, ReplicationChange::Promote { from, to, granted }).await?;
        let outcome = if granted {
            tracing::info!(bucket = %name, era = %to, "promoted the bucket in a planned switch");
            PromotionOutcome::Planned
        } else {
            let complete_ms = facts.complete_ms;
            tracing::warn!(bucket = %name, era = %to, complete_ms, "promoted by force; later writes may be missing");
            PromotionOutcome::Forced
        };
        let warning = warning(own, self.announce_now(&promoted).await);
        Ok(Promotion { outcome, era: to, facts, warning })
    }

    /// Whether a standby in a later era than this bucket's has taken part in it.
    async fn has_followed_lost_era(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        standby: &SiteReport,
    ) -> Result<bool, ReplicationError> {
        if standby.era.is_odd() != link.odd {
            return Ok(true);
        }
        let memory = self.partner(bucket, &link.other).await?.recall().await?;
        Ok(memory.stamp.is_some_and(|stamp| stamp.0 > 0))
    }

    /// Fences a standby, so that it follows this bucket only after `demote` has named what it loses.
    async fn halt_partner(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        standby: &SiteReport,
    ) -> Result<Option<SiteReport>, ReplicationError> {
        let partner = self.partner(bucket, &link.other).await?.addressed_to(standby.id);
        partner.call(PartnerCall::Halt(standby.era)).await?;
        partner.probe().await
    }

    async fn request_grant(&self, bucket: &Bucket, link: &ReplicationLink, era: Era) -> Result<(), ControlError> {
        contact(async { self.partner(bucket, &link.other).await?.request_era(era).await }).await
    }
}

/// Whether a call has failed because of a remote or its permissions, and not because the other site is down.
fn is_misconfiguration(error: &ReplicationError) -> bool {
    match error {
        ReplicationError::Partner(PartnerRefusal::Denied) => true,
        ReplicationError::Store(StoreError::Remote(error)) => is_remote_misconfigured(error),
        _ => false,
    }
}

/// Whether a request has failed because of the remote's settings or credentials.
pub(crate) fn is_remote_misconfigured(error: &RemoteRequestError) -> bool {
    use RemoteError::{Credentials, Region, Unknown, Unusable};
    matches!(error, RemoteRequestError::Failed(Credentials(_) | Region(_) | Unknown | Unusable(_)))
}

/// The first era of this site that neither site has seen.
pub(super) fn next_era(own: Era, odd: bool, partner: Option<&SiteReport>) -> Option<Era> {
    partner.map_or(own, |partner| partner.era.max(own)).next(odd)
}

/// Whether both buckets are each other's standbys and equal. A demotion ends only after the standby has confirmed the
/// final settings in that era. If the eras differ, the later one must therefore be a grant that was never used.
pub(super) fn is_handed_over(own: SiteId, era: Era, link: &ReplicationLink, partner: &SiteReport) -> bool {
    let nothing_missed = match era.cmp(&partner.era) {
        Ordering::Equal => true,
        Ordering::Less => partner.era.is_odd() == link.odd,
        Ordering::Greater => era.is_odd() != link.odd,
    };
    let paired = partner.partner == Some(own) && link.partner == Some(partner.id);
    link.role == SiteRole::Standby && partner.role == SiteRole::Standby && paired && nothing_missed
}

/// Evaluates the response to a primary's announcement.
fn warning(own: SiteId, response: Result<SiteReport, ControlError>) -> Option<PromotionWarning> {
    match response {
        Ok(report) if report.role == SiteRole::Standby && report.partner == Some(own) => None,
        Ok(report) => Some(PromotionWarning::NotFollowing(report.role)),
        Err(error) => Some(PromotionWarning::Unreachable(error.to_string())),
    }
}
