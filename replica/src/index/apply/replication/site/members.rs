//! Pairs and unpairs the buckets of a site, and changes all of them together.

use std::collections::BTreeSet;
use std::sync::Arc;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::id::{BucketId, ClusterId};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::replication::{Era, PairScope, PassCause, ReplicationLink, ReplicationRefusal, SiteId, SiteRole};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::{SiteMember, UnpairedReason};

use super::super::link::LinkedBucket;
use super::super::witness;
use super::{Decision, LinkedSite, SiteError};
use crate::index::apply::feed::extension::retired_era;
use crate::index::key::{self, Table};

impl From<ReplicationRefusal> for SiteError {
    fn from(refusal: ReplicationRefusal) -> Self {
        Self::Refused(RootRefusal::Replication(refusal))
    }
}

impl LinkedSite<'_, '_> {
    /// The buckets that existed before the entry, with its changes so far.
    fn buckets(&self) -> Vec<Arc<Bucket>> {
        self.draft.buckets().filter_map(|bucket| self.draft.bucket(bucket.id)).collect()
    }

    pub(super) fn members(&self) -> Vec<(Arc<Bucket>, SiteMember)> {
        self.buckets().into_iter().filter_map(|bucket| SiteMember::of(&bucket).map(|it| (bucket, it))).collect()
    }

    /// The members that may not be ready for a switch, by ID. The entry must not have changed any bucket.
    pub(super) fn unready_members(&self) -> Vec<Arc<Bucket>> {
        let ids: BTreeSet<BucketId> = self.draft.members().unready(self.link.partner).collect();
        ids.into_iter().filter_map(|id| self.draft.bucket(id)).collect()
    }

    /// A bucket without a link gets a new one with this role.
    pub(super) fn open(&self, bucket: Bucket, role: SiteRole) -> Result<LinkedBucket, SiteError> {
        let stored = self.draft.record(&key::bucket(Table::Replications, bucket.id))?;
        let other = RemoteBucket { remote: self.link.remote.clone(), bucket: bucket.name.to_string() };
        let link = ReplicationLink::of(&bucket).unwrap_or_else(|| ReplicationLink::new(role, other, self.now_ms()));
        Ok(LinkedBucket::new(self.draft, bucket, link, stored))
    }

    /// Stores a bucket that `change` has changed. A new one gets a link with the role of the site.
    pub(super) fn update(&mut self, bucket: Bucket, change: impl FnOnce(&mut LinkedBucket) -> Decision) -> Decision {
        let mut linked = self.open(bucket, self.link.role)?;
        let (role, progress) = (linked.link.role, linked.progress.clone());
        change(&mut linked)?;
        linked.interrupt_job_unless(role, &progress);
        let revision = linked.bucket.revision;
        let stored = linked.store(self.draft);
        // The activation that is under way takes the next revision for installed.
        if stored.state == BucketState::Creating && stored.revision != revision {
            self.draft.put_bucket(Bucket { revision: stored.revision + 1, ..stored });
        }
        Ok(())
    }

    pub(super) fn update_members(&mut self, change: impl Fn(&mut LinkedBucket, SiteMember) -> Decision) -> Decision {
        for (bucket, member) in self.members() {
            self.update((*bucket).clone(), |linked| change(linked, member))?;
        }
        Ok(())
    }

    pub(super) fn pair_all(&mut self) -> Decision {
        let others: Vec<_> = self.draft.members().others.iter().filter_map(|id| self.draft.bucket(*id)).collect();
        for bucket in others.iter().filter(|bucket| bucket.state == BucketState::Active) {
            self.pair(bucket, false)?;
        }
        Ok(())
    }

    /// Makes a primary's bucket a member, if it can be one. The feed of a bucket that `is_new` has all of its objects, so
    /// it needs no pass. Neither does an existing pair.
    pub(super) fn pair(&mut self, bucket: &Bucket, is_new: bool) -> Decision {
        if self.link.role != SiteRole::Primary
            || SiteMember::of(bucket).is_some()
            || self.link.scope.excludes(bucket.name.as_str())
            || UnpairedReason::obstacle(bucket, self.link.partner).is_some()
        {
            return Ok(());
        }
        self.touch();
        let (remote, key, era) = (self.link.remote.clone(), self.link.key.clone(), self.link.era);
        let is_paired = SiteRole::of(bucket).is_some();
        if is_paired {
            witness::clear(self.draft, PairScope::Bucket(bucket.id))?;
        }
        // The first pairing continues the eras of a deleted predecessor, so that sequencers rise at both sites.
        let retired = retired_era(self.draft, &bucket.name)?.filter(|_| !Era::is_used_by(bucket));
        let term = self.term();
        self.update(bucket.clone(), |linked| {
            term.stamp(&mut linked.bucket);
            linked.era = retired.unwrap_or(linked.era);
            let offset = i32::from(linked.era.0) - i32::from(era.0);
            linked.bucket.configuration.relations.site =
                Some(SiteMember { origin: linked.id, offset, detached: false });
            (linked.link.other.remote, linked.link.key, linked.link.odd) = (remote, key, linked.era.is_odd());
            if is_new {
                (linked.link.round, linked.link.complete) = (linked.index, true);
                linked.progress.complete_ms = Some(linked.now_ms);
            } else if !is_paired {
                linked.begin_round(PassCause::Start);
            }
            Ok(())
        })
    }

    pub(super) fn unpair(&mut self, bucket: &Bucket, force: bool) -> Decision {
        let mut linked = self.open(bucket.clone(), self.link.role)?;
        linked.bucket.revision += u64::from(bucket.state == BucketState::Creating);
        linked.stop(self.draft, force)?;
        Ok(())
    }

    /// Records the ID of a member's copy.
    pub(super) fn set_partner(&mut self, id: BucketId, cluster: ClusterId, copy: BucketId) -> Decision {
        let Some(bucket) = self.draft.bucket(id).filter(|it| SiteMember::of(it).is_some()) else { return Ok(()) };
        let partner = SiteId { cluster, bucket: copy };
        self.update((*bucket).clone(), |linked| {
            if linked.link.partner.replace(partner).is_some_and(|before| before != partner) {
                // Whatever was sent so far went to another bucket.
                linked.start_over();
                linked.begin_round(PassCause::Gap);
            }
            Ok(())
        })
    }
}
