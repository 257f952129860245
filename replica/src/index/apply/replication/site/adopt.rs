//! Makes a standby's identities and buckets those of a snapshot. One entry does all of it, so no reader of the root
//! group sees a mixture that the primary never had.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::Configuration;
use holdfast_wire::id::{BucketId, BucketName, ClusterId};
use holdfast_wire::identity::IdentityChange;
use holdfast_wire::placement::Placement;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{Era, SiteId, SiteRole};
use holdfast_wire::site::{GrantErasure, SiteAdoption, SiteBucket, SiteMember, SiteRefusal};

use super::{Decision, LinkedSite, SiteError, check_patterns};

impl LinkedSite<'_, '_> {
    pub(super) fn adopt(&mut self, adoption: SiteAdoption) -> Decision {
        if !self.admit_adoption(&adoption)? {
            return Ok(());
        }

        self.set_paged(false);
        self.link.blocked.clear();
        self.take_settings(adoption)
    }

    /// Returns `false` if the adoption has fenced the site, or the site is no standby.
    pub(super) fn admit_adoption(&mut self, adoption: &SiteAdoption) -> Result<bool, SiteError> {
        let SiteAdoption { from, version, read_ms, rejoin, expect, .. } = *adoption;
        let compared = (self.link.changed, self.draft.identities().version);
        if from == self.cluster() {
            return Err(SiteRefusal::SameCluster.into());
        }
        if rejoin {
            self.require(&[SiteRole::Fenced])?;
        } else {
            self.hear(from, version, read_ms)?;
            if self.link.role != SiteRole::Standby {
                return Ok(false);
            }
        }
        if version.era < self.link.era || version.era > Era::MAX {
            return Err(SiteRefusal::EraOver(version.era).into());
        }
        if Some(version) < self.link.adopted && !PlantedBug::OlderSnapshot.is_planted() {
            return Err(SiteRefusal::Outdated.into());
        }
        if expect != compared {
            return Err(SiteRefusal::Moved.into());
        }
        check_patterns(&adoption.scope)?;
        self.check_key(&adoption.scope)?;
        Ok(true)
    }

    /// Applies an adoption that has been admitted.
    pub(super) fn take_settings(&mut self, adoption: SiteAdoption) -> Decision {
        let SiteAdoption {
            from,
            version,
            read_ms,
            rejoin,
            expect: _,
            scope,
            identities,
            skipped_keys,
            buckets,
            missing,
            erasures,
            held,
        } = adoption;
        if rejoin || self.link.is_waiting() {
            self.take_role(SiteRole::Standby);
            (self.link.complete_ms, self.link.partner_report) = (None, None);
        }
        if self.link.adopted.is_none_or(|adopted| adopted.era != version.era) {
            self.progress.forget_reports();
        }
        self.touch();
        let (now_ms, link) = (self.now_ms(), &mut self.link);
        (link.partner, link.era, link.odd) = (Some(from), version.era, !version.era.is_odd());
        (link.adopted, link.contact_ms, link.wants_snapshot) = (Some(version), Some(now_ms), false);
        (link.scope, link.skipped_keys, link.complete_ms) = (scope, skipped_keys, link.complete_ms.max(Some(read_ms)));
        link.held = held;
        if !(rejoin && PlantedBug::RejoinKeepsKeys.is_planted()) {
            self.adopt_identities(identities, rejoin)?;
        }
        erasures.into_iter().try_for_each(|erasure| self.erase(erasure))?;
        missing.into_iter().try_for_each(|id| self.detach(id))?;
        let mut names = BTreeSet::new();
        let mut unique = buckets.into_iter().filter(|theirs| names.insert(theirs.name.clone()));
        unique.try_for_each(|theirs| self.adopt_bucket(from, theirs))
    }

    /// A session names a version of this cluster's identities, so each site records for itself when a name has changed
    /// hands. A site that rejoins cannot tell, and ends all sessions.
    fn adopt_identities(&mut self, mut changes: Vec<IdentityChange>, rejoin: bool) -> Decision {
        let before = self.draft.identities();
        let mut owners: BTreeSet<String> = changes.iter().filter_map(IdentityChange::ended_owner).collect();
        owners.extend(before.roles.keys().filter(|_| rejoin).map(|name| format!("role/{name}")));
        changes.extend(owners.iter().map(|owner| IdentityChange::end_sessions(owner, before.version)));
        self.change_identities(changes)
    }

    pub(super) fn release(&mut self, from: ClusterId, complete_ms: &BTreeMap<BucketName, u64>) -> Decision {
        self.require(&[SiteRole::Standby])?;
        self.require_partner(from)?;
        self.link.held.retain(|name, held_ms| complete_ms.get(name).is_none_or(|complete_ms| *complete_ms <= *held_ms));
        Ok(())
    }

    fn erase(&mut self, GrantErasure { bucket, expect, access }: GrantErasure) -> Decision {
        let Some(before) = self.draft.bucket(bucket) else { return Ok(()) };
        if expect.is_some_and(|revision| revision != before.revision) {
            return Err(SiteRefusal::Moved.into());
        }
        let mut after = Bucket { revision: before.revision + 1, ..(*before).clone() };
        access.store_in(&mut after);
        self.draft.put_bucket(after);
        Ok(())
    }

    fn adopt_bucket(&mut self, from: ClusterId, theirs: SiteBucket) -> Decision {
        let bucket = match self.draft.bucket_named(&theirs.name).and_then(|ours| self.draft.bucket(ours.id)) {
            None => self.new_bucket(&theirs),
            Some(ours) if theirs.is_copied_by(from, &ours) => (*ours).clone(),
            Some(ours) => {
                self.link.blocked.insert(theirs.name);
                return if SiteMember::is_detached(&ours) { self.detach(ours.id) } else { Ok(()) };
            }
        };
        let (remote, key) = (self.link.remote.clone(), self.link.key.clone());
        let term = self.term();
        self.update(bucket, |linked| {
            if theirs.era > Era::MAX || linked.link.role != SiteRole::Standby && theirs.era < linked.era {
                return Err(SiteRefusal::EraOver(theirs.era).into());
            }
            if linked.link.role != SiteRole::Standby {
                linked.start_over();
            }
            if theirs.era > linked.era {
                (linked.era, linked.progress.heard_revision) = (theirs.era, 0);
            }
            let link = &mut linked.link;
            (link.role, link.odd) = (SiteRole::Standby, !theirs.era.is_odd());
            (link.other.remote, link.key) = (remote, key);
            link.partner = Some(SiteId { cluster: from, bucket: theirs.id });
            linked.bucket.configuration.relations.site = Some(SiteMember { detached: false, ..theirs.member });
            term.stamp(&mut linked.bucket);
            linked.bucket.created_ms = theirs.created_ms;
            theirs.access.store_in(&mut linked.bucket);
            // Object Lock cannot be turned off, but a default retention that the primary lacks must not stay.
            if let Some(lock) = &mut linked.bucket.configuration.lock {
                lock.default = None;
            }
            linked.adopt(theirs.shared);
            Ok(())
        })
    }

    /// It is active at once, because it takes nothing until the primary has heard that every shard has it.
    fn new_bucket(&mut self, theirs: &SiteBucket) -> Bucket {
        let mut root = self.draft.root();
        let (id, shards) = (root.next_bucket, root.layout.map.shards().count());
        root.next_bucket = BucketId(id.0 + 1);
        self.draft.put_root(root);
        Bucket {
            id,
            name: theirs.name.clone(),
            owner: String::new(),
            created_ms: theirs.created_ms,
            revision: 2,
            state: BucketState::Active,
            placement: if theirs.hashes_whole_keys { Placement::WholeKey } else { Placement::nested(shards) },
            tags: Vec::new(),
            configuration: Configuration::default(),
        }
    }

    /// Fences a copy that the primary no longer replicates, and begins its deletion, which succeeds only if it is empty.
    fn detach(&mut self, id: BucketId) -> Decision {
        let Some(bucket) = self.draft.bucket(id) else { return Ok(()) };
        let Some(member) = bucket.configuration.relations.site else { return Ok(()) };
        self.update((*bucket).clone(), |linked| {
            linked.bucket.configuration.relations.site = Some(SiteMember { detached: true, ..member });
            (linked.bucket.state, linked.link.role) = (BucketState::Deleting, SiteRole::Fenced);
            Ok(())
        })
    }
}
