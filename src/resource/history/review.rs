//! Decides which steps of a plan are taken. A preview and a rewind share this.

use holdfast_wire::configuration::Document;
use holdfast_wire::format::HISTORY_DETAIL_FORMAT;
use holdfast_wire::history::{PlannedStep, RewindPlan};
use holdfast_wire::recovery::{AccessDigest, ObjectAccess, RestoredObject, ReviewedAccess, StepDetail};

use super::access;
use super::check::{RestoreCheck, UNREADABLE};
use super::tag_use::{TagUses, tag_uses};
use crate::admin::AdminError;
use crate::text::timestamp;

pub const NOT_KEPT: &str = "the object has left the history, or was lost in a restore or salvage";

/// A step, with the reason if it must not be taken.
pub struct ReviewedStep {
    pub planned: PlannedStep,
    pub verdict: Result<Option<Restriction>, String>,
    /// The ACLs and tags on which the verdict depends, if the shard can compare them.
    pub basis: Option<AccessDigest>,
}

impl ReviewedStep {
    pub fn access(&self) -> Option<ReviewedAccess> {
        let restriction = self.verdict.as_ref().ok()?.as_ref().map(|restriction| restriction.access.clone());
        Some(ReviewedAccess { basis: self.basis?, restriction })
    }
}

/// The ACL and tags of an object that must not come back with its own.
pub struct Restriction {
    pub access: ObjectAccess,
    pub description: String,
}

pub struct PlanReview<'a> {
    check: RestoreCheck<'a>,
    tag_uses: TagUses,
    can_restrict: bool,
}

impl<'a> PlanReview<'a> {
    pub async fn new(check: RestoreCheck<'a>) -> Result<Self, AdminError> {
        let RestoreCheck { admin, bucket, .. } = check;
        let identities = admin.identities().await?;
        let can_restrict = admin.cluster.known_view()?.has_format(HISTORY_DETAIL_FORMAT);

        // Inline policies and those of keys are among the stored texts.
        let policies = identities.policies.values().map(String::as_str).chain(bucket.document(Document::Policy));
        Ok(Self { check, tag_uses: tag_uses(bucket.name.as_str(), policies), can_restrict })
    }

    /// Returns `None` while the nodes are reading the objects. A preview does not wait for that.
    pub async fn steps(&self, plan: RewindPlan, is_preview: bool) -> Result<Option<Vec<ReviewedStep>>, AdminError> {
        let mut details = plan.details.0.unwrap_or_default();
        details.resize(plan.steps.len(), StepDetail::None);

        let mut blobs = Vec::new();
        for (planned, detail) in plan.steps.iter().zip(&details) {
            if let StepDetail::Restores(object) = detail {
                let point = self.check.point_of(&planned.step.key);
                blobs.extend(object.blobs.iter().map(|blob| (point, *blob)));
            }
        }
        let Some(unreadable) = self.check.unreadable(blobs, !is_preview).await? else { return Ok(None) };

        let reviewed = plan.steps.into_iter().zip(details).map(|(planned, detail)| {
            let basis = match &detail {
                StepDetail::Restores(object) if self.can_restrict => {
                    Some(AccessDigest::of(&object.stored, object.current.as_ref()))
                }
                _ => None,
            };
            let verdict = match detail {
                StepDetail::Misdated { exact_ms } => Err(format!(
                    "the clock was set back after the key had changed, so its state is known only up to {}: rewind it \
                     to that time, or choose a version with `holdfast undelete`",
                    timestamp::format_exact(exact_ms)
                )),
                StepDetail::Restores(object) if object.blobs.iter().any(|blob| unreadable.contains(blob)) => {
                    Err(UNREADABLE.to_owned())
                }
                StepDetail::Restores(object) => self.verdict(&planned, &object),
                StepDetail::None if planned.is_lost => Err(NOT_KEPT.to_owned()),
                StepDetail::None => Ok(None),
            };
            ReviewedStep { planned, verdict, basis }
        });
        Ok(Some(reviewed.collect()))
    }

    fn verdict(&self, planned: &PlannedStep, object: &RestoredObject) -> Result<Option<Restriction>, String> {
        let access =
            access::narrowest(object, &self.check.bucket.owner, &self.tag_uses).map_err(|error| error.to_string())?;
        if let Some(reason) = self.check.expiry(&planned.step.key, planned.size, &access.tags) {
            return Err(reason);
        }
        if access == object.stored {
            return Ok(None);
        }

        let description = access::describe(&object.stored, &access);
        if !self.can_restrict {
            return Err(format!(
                "the object may only come back {description}, which needs data format {HISTORY_DETAIL_FORMAT}: run \
                 `holdfast cluster finalize`"
            ));
        }
        Ok(Some(Restriction { access, description }))
    }
}
