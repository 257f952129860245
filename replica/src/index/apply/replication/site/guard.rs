//! The one place that decides who may change replicated state, and that notices such a change. It compares the state
//! before and after a command, so it also covers commands that know nothing of sites.

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::identity::{EntityKind, Identities};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{ReplicationLink, SharedSettings, SiteRole};
use holdfast_wire::site::{AccessSettings, SiteMember, SiteRefusal};

use super::{Decision, LinkedSite, SiteError, conclude};
use crate::index::IndexError;
use crate::index::apply::Draft;
use crate::index::command::CommandOutcome;

/// Reviews the changes of a command. `named` are the identities that it sets or removes.
pub fn review(
    draft: &mut Draft<'_>,
    named: &[(EntityKind, String)],
    outcome: CommandOutcome,
) -> Result<CommandOutcome, IndexError> {
    let reviewed = review_all(draft, named, outcome);
    conclude(draft, reviewed)
}

fn review_all(
    draft: &mut Draft<'_>,
    named: &[(EntityKind, String)],
    outcome: CommandOutcome,
) -> Result<CommandOutcome, SiteError> {
    let Some(link) = draft.site().filter(|link| !link.is_waiting()).cloned() else { return Ok(outcome) };
    let (identities, buckets) = (draft.changed_identities(), draft.changed_buckets());
    let mut site = LinkedSite::new(&mut *draft, link);
    if let Some(after) = identities {
        site.review_identities(&after, named)?;
    }
    for (before, after) in buckets {
        match (before, after) {
            (None, Some(new)) if !site.link.scope.excludes(new.name.as_str()) => site.review_creation(&new)?,
            (Some(before), Some(after)) => site.review_change(&before, &after)?,
            (Some(removed), None) => site.review_removal(&removed),
            (None, _) => {}
        }
    }
    site.store();
    Ok(match outcome {
        CommandOutcome::Bucket(it) => CommandOutcome::Bucket(draft.bucket(it.id).map_or(it, |now| (*now).clone())),
        outcome => outcome,
    })
}

impl LinkedSite<'_, '_> {
    fn admit(&self) -> Decision {
        match self.link.takes_changes() || PlantedBug::StandbyChanges.is_planted() {
            true => Ok(()),
            false => Err(SiteRefusal::Follows(self.link.role).into()),
        }
    }

    fn review_identities(&mut self, after: &Identities, named: &[(EntityKind, String)]) -> Decision {
        let (before, scope) = (self.draft.identities(), &self.link.scope);
        let is_replicated = |(kind, name): &(EntityKind, String)| {
            !before.agrees_on(after, *kind, name) && [before, after].iter().any(|all| scope.shares(all, *kind, name))
        };
        if named.iter().any(is_replicated) {
            self.admit()?;
            self.touch();
        }
        // A reference that has come about through a new scope must not keep an operator from changing anything else.
        let mut references = named.iter().flat_map(|(kind, name)| after.references_of(*kind, name, before));
        if let Some(crossing) = references.find_map(|reference| self.link.scope.crosses(reference)) {
            return Err(SiteRefusal::Crosses(crossing).into());
        }
        self.link.wants_snapshot |= self.link.skipped_keys.iter().any(|id| !after.keys.contains_key(id));
        Ok(())
    }

    fn review_creation(&mut self, new: &Bucket) -> Decision {
        self.admit()?;
        self.pair(new, true)?;
        // The creation and the pairing are one revision.
        if let Some(paired) = self.draft.bucket(new.id).filter(|paired| paired.revision != new.revision) {
            self.draft.put_bucket(Bucket { revision: new.revision, ..(*paired).clone() });
        }
        Ok(())
    }

    fn review_change(&mut self, before: &Bucket, after: &Bucket) -> Decision {
        let Some(link) = ReplicationLink::of(after).filter(|_| SiteMember::of(after).is_some()) else {
            return if after.state == BucketState::Active { self.pair(after, false) } else { Ok(()) };
        };
        if AccessSettings::of(before) != AccessSettings::of(after)
            || SharedSettings::of(before) != SharedSettings::of(after)
        {
            self.admit()?;
            self.touch();
        }
        if after.state == BucketState::Deleting && before.state != BucketState::Deleting {
            self.admit()?;
            // An empty backlog, which the shards demand, proves nothing until a pass has ended.
            if !link.complete && link.partner.is_some() {
                return Err(SiteRefusal::Undelivered.into());
            }
        }
        match (self.link.role, link.role) {
            (SiteRole::Primary | SiteRole::Demoting | SiteRole::Standby, SiteRole::Fenced) => self.fence(),
            (SiteRole::Demoting, SiteRole::Primary) => self.cancel_demote(link.until_ms),
            _ => Ok(()),
        }
    }

    fn review_removal(&mut self, removed: &Bucket) {
        let was_member = SiteMember::of(removed).is_some();
        if !self.link.role.sends() {
            self.link.wants_snapshot |= was_member || self.link.blocked.contains(&removed.name);
            // A transfer of the changes has only those unchanged buckets that the standby names.
            if was_member && self.progress.is_paged {
                self.link.blocked.insert(removed.name.clone());
            }
        } else if was_member {
            self.touch();
        }
    }
}
