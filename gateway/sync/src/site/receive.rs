//! The standby's side: compares a snapshot with its own settings, and adopts it.

use holdfast_wire::site::{AdoptionPlan, SiteAdoption, SiteChange, SiteLink, SiteRefusal, SiteSettings};

use super::protocol::SiteAnswer;
use super::secrets::{PlainChanges, PlainSnapshot};
use super::{SiteError, SiteReplicator, conflicts, grants};

/// How often an adoption is planned again because another change has come first.
pub(super) const ATTEMPTS: u32 = 10;

impl SiteReplicator {
    /// Lists the conflicts with a primary whose root access key ID is `root_key`, and changes nothing.
    pub(super) async fn preview(&self, snapshot: &PlainSnapshot, root_key: &str) -> Result<SiteAnswer, SiteError> {
        let own = self.compared_settings().await?;
        let plan = self.plan(&own, snapshot);
        Ok(SiteAnswer::Previewed { conflicts: self.conflicts(&own, &plan, root_key), pairs: plan.adopted_pairs })
    }

    pub(super) async fn adopt(&self, snapshot: &PlainSnapshot, root_key: &str) -> Result<SiteAnswer, SiteError> {
        let adopted = self.commit(snapshot, |own, plan| self.without_conflicts(own, plan, root_key));
        match adopted.await {
            Ok(_) => Ok(SiteAnswer::Adopted(self.router().site_settings().await?.standbys())),
            Err(SiteError::Refused(SiteRefusal::Outdated)) => Ok(SiteAnswer::Outdated),
            Err(error) => Err(error),
        }
    }

    /// Makes one attempt. Whatever is in the way, the whole snapshot is the remedy.
    pub(super) async fn adopt_changes(&self, changes: &PlainChanges) -> Result<SiteAnswer, SiteError> {
        holdfast_wire::needed_for_protocol!(5);
        let own = self.router().site_settings().await?;
        let sealed = changes.seal(&self.seal, &*self.replicator.seams().random, &own.identities);
        let Some(mut adoption) = sealed.and_then(|sealed| own.plan_changes(&changes.bare, changes.base, sealed)) else {
            return Ok(SiteAnswer::NeedsSnapshot);
        };
        grants::erase(&own, &mut adoption);
        match self.transition(SiteChange::Adopt(Box::new(adoption))).await {
            Ok(_) => Ok(SiteAnswer::Adopted(self.router().site_settings().await?.standbys())),
            Err(SiteError::Refused(_)) => Ok(SiteAnswer::NeedsSnapshot),
            Err(error) => Err(error),
        }
    }

    /// Commits the adoption that `decide` makes of the plan.
    pub(super) async fn commit(
        &self,
        snapshot: &PlainSnapshot,
        decide: impl Fn(&SiteSettings, AdoptionPlan) -> Result<SiteAdoption, SiteError>,
    ) -> Result<SiteLink, SiteError> {
        for attempt in 1..=ATTEMPTS {
            let own = self.router().site_settings().await?;
            let mut adoption = decide(&own, self.plan(&own, snapshot))?;
            grants::erase(&own, &mut adoption);
            // Whoever keeps changing a bucket must not delay a revocation for ever.
            if attempt == ATTEMPTS {
                adoption.erasures.iter_mut().for_each(|erasure| erasure.expect = None);
            }
            match self.transition(SiteChange::Adopt(Box::new(adoption))).await {
                Err(SiteError::Refused(SiteRefusal::Moved)) => {}
                result => return result,
            }
        }
        Err(SiteRefusal::Moved.into())
    }

    pub(super) fn plan(&self, own: &SiteSettings, snapshot: &PlainSnapshot) -> AdoptionPlan {
        own.plan(&snapshot.seal(&self.seal, &*self.replicator.seams().random, &own.identities))
    }

    /// Only the first snapshot is refused for conflicts. Later ones may carry revocations, which must not wait.
    pub(super) fn without_conflicts(
        &self,
        own: &SiteSettings,
        plan: AdoptionPlan,
        root_key: &str,
    ) -> Result<SiteAdoption, SiteError> {
        let is_first = own.link.as_ref().is_some_and(SiteLink::is_waiting);
        let conflicts = if is_first { self.conflicts(own, &plan, root_key) } else { Vec::new() };
        if conflicts.is_empty() { Ok(plan.adoption) } else { Err(SiteError::Conflicts(conflicts)) }
    }

    fn conflicts(&self, own: &SiteSettings, plan: &AdoptionPlan, root_key: &str) -> Vec<String> {
        let key = own.link.as_ref().map_or("", |link| link.key.as_str());
        let mut found = Vec::from_iter(conflicts::of_root_keys(root_key, &self.root_key));
        found.extend(plan.conflicts.iter().map(conflicts::of_difference));
        found.extend(conflicts::of_site("standby", &plan.adoption.scope, &own.identities, key));
        found
    }
}
