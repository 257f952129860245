//! Compares a snapshot with a site's own settings. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{AccessSettings, SiteAdoption, SiteBucket, SiteMember, SiteScope, SiteSettings, SiteSnapshot};
use crate::bucket::Bucket;
use crate::id::{BucketName, ClusterId};
use crate::identity::{AccessKey, EntityKind, Identities, RecordName, RecordSubject};
use crate::planted::PlantedBug;
use crate::replication::{Era, ReplicationLink, SharedSettings, SiteId, SiteRole};

/// What the adoption of a snapshot would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdoptionPlan {
    pub adoption: SiteAdoption,
    /// Everything in which the sites differ.
    pub differences: Vec<SiteDifference>,
    /// The differences in which something is lost that the site has never replicated, or a name is taken.
    pub conflicts: Vec<SiteDifference>,
    /// The standbys of existing pairs that would become members, and take their primaries' settings.
    pub adopted_pairs: Vec<BucketName>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SiteDifference {
    pub kind: SettingKind,
    pub name: String,
    pub presence: Presence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SettingKind {
    Identity(EntityKind),
    Bucket,
}

/// Which of the sites has something. The standby is the site that takes the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Presence {
    OnlyAtStandby,
    OnlyAtPrimary,
    /// Both have it, with different settings.
    Differs,
    /// Both have a bucket or an access key of this name, but one is not a copy of the other.
    Unrelated,
}

impl SettingKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Identity(kind) => kind.as_str(),
            Self::Bucket => "bucket",
        }
    }
}

impl fmt::Display for SiteDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = match self.presence {
            Presence::OnlyAtStandby => "does not exist at the primary site",
            Presence::OnlyAtPrimary => "exists only at the primary site",
            Presence::Differs => "differs between the sites",
            Presence::Unrelated => "exists at both sites, but one is not a copy of the other",
        };
        write!(f, "{} {:?} {how}", self.kind.as_str(), self.name)
    }
}

impl SiteBucket {
    /// Whether `bucket` is the copy of this bucket of the cluster `primary`, or the standby of its existing pair.
    pub fn is_copied_by(&self, primary: ClusterId, bucket: &Bucket) -> bool {
        let own = Some(SiteId { cluster: primary, bucket: self.id });
        let follows = ReplicationLink::of(bucket).is_some_and(|it| it.role == SiteRole::Standby && it.partner == own);
        let is_same = |it: SiteMember| it.origin == self.member.origin || PlantedBug::RecreationMissed.is_planted();
        follows || SiteMember::of(bucket).is_some_and(is_same)
    }
}

impl SiteSettings {
    /// The secret keys of `snapshot` must be encrypted for this cluster, and have the stored bytes wherever they are
    /// unchanged.
    pub fn plan(&self, snapshot: &SiteSnapshot) -> AdoptionPlan {
        let adoption = SiteAdoption {
            from: snapshot.from,
            version: snapshot.version,
            read_ms: snapshot.read_ms,
            rejoin: false,
            expect: (self.link.as_ref().map_or(0, |link| link.changed), self.identities.version),
            scope: snapshot.scope.clone(),
            identities: Vec::new(),
            skipped_keys: BTreeSet::new(),
            buckets: Vec::new(),
            missing: Vec::new(),
            erasures: Vec::new(),
            held: BTreeMap::new(),
        };
        let mut plan =
            AdoptionPlan { adoption, differences: Vec::new(), conflicts: Vec::new(), adopted_pairs: Vec::new() };
        let before = self.link.as_ref().filter(|link| !link.is_waiting()).map(|link| &link.scope);
        plan.compare_identities(&self.identities, before, snapshot);
        plan.compare_buckets(&self.buckets, before, snapshot);
        plan.adoption.held = self.holds(snapshot, &plan.adoption.identities);
        for list in [&mut plan.differences, &mut plan.conflicts] {
            list.sort();
            list.dedup_by(|later, first| (later.kind, &later.name) == (first.kind, &first.name));
        }
        plan
    }
}

impl AdoptionPlan {
    fn note(&mut self, kind: SettingKind, name: &str, presence: Presence, is_conflict: bool) {
        let difference = SiteDifference { kind, name: name.to_owned(), presence };
        self.conflicts.extend(is_conflict.then(|| difference.clone()));
        self.differences.push(difference);
    }

    /// `before` is the scope under which the site has replicated so far.
    fn compare_identities(&mut self, own: &Identities, before: Option<&SiteScope>, snapshot: &SiteSnapshot) {
        let was_shared = |kind, name: &str| before.is_some_and(|scope| scope.shares(own, kind, name));
        // A copy of what has become local must go, because no revocation would reach it any more.
        let replaced = own.filtered(|kind, name| was_shared(kind, name) || snapshot.scope.shares(own, kind, name));
        let mut theirs = snapshot.identities.clone();
        let is_taken = |id: &String| own.keys.contains_key(id) && !replaced.keys.contains_key(id);
        self.adoption.skipped_keys = theirs.keys.keys().filter(|id| is_taken(id)).cloned().collect();
        for id in self.adoption.skipped_keys.clone() {
            self.note(SettingKind::Identity(EntityKind::Key), &id, Presence::Unrelated, true);
            theirs.keys.remove(&id);
        }
        let wanted = snapshot.scope.shared(&theirs);
        self.adoption.identities = replaced.changes_to(&wanted);
        for change in self.adoption.identities.clone() {
            let (kind, name) = match change.entity() {
                // No command could make these records equal, and a key that only one site has is a difference itself.
                (EntityKind::Policy, name) if matches!(RecordName::parse(name), Some(RecordName::RevokedKeys(_))) => {
                    continue;
                }
                // The limits of a tenant belong to no user or role.
                (EntityKind::Policy, name) if matches!(RecordName::parse(name), Some(RecordName::TenantLimits(_))) => {
                    (EntityKind::Policy, name)
                }
                (EntityKind::Policy, name) => match RecordSubject::entity_of(name) {
                    Some(entity) => entity,
                    None => continue,
                },
                entity => entity,
            };
            let undated = |key: &AccessKey| AccessKey { created_ms: 0, ..key.clone() };
            let presence = match (replaced.has(kind, name), wanted.has(kind, name)) {
                (false, false) => continue,
                (true, false) => Presence::OnlyAtStandby,
                (false, true) => Presence::OnlyAtPrimary,
                // Two sites that were provisioned alike have created the key at different times.
                _ if change.entity().0 == EntityKind::Key
                    && undated(&own.keys[name]) == undated(&wanted.keys[name]) =>
                {
                    continue;
                }
                (true, true) => Presence::Differs,
            };
            let is_conflict = presence != Presence::OnlyAtPrimary && !was_shared(kind, name);
            self.note(SettingKind::Identity(kind), name, presence, is_conflict);
        }
    }

    fn compare_buckets(&mut self, own: &[Bucket], before: Option<&SiteScope>, snapshot: &SiteSnapshot) {
        let mut own: BTreeMap<_, _> = own.iter().map(|bucket| (&bucket.name, bucket)).collect();
        for theirs in &snapshot.buckets {
            let name = theirs.name.as_str();
            match own.remove(&theirs.name) {
                None => self.note(SettingKind::Bucket, name, Presence::OnlyAtPrimary, false),
                Some(ours) if theirs.is_copied_by(snapshot.from, ours) => {
                    let member = SiteMember::of(ours);
                    self.adopted_pairs.extend(member.is_none().then(|| theirs.name.clone()));
                    if AccessSettings::of(ours) != theirs.access || SharedSettings::of(ours) != theirs.shared {
                        self.note(SettingKind::Bucket, name, Presence::Differs, false);
                    } else if member == Some(theirs.member) && is_following(ours, theirs, snapshot.from) {
                        continue;
                    }
                }
                Some(ours) => {
                    let is_member = SiteMember::of(ours).is_some();
                    self.adoption.missing.extend(is_member.then_some(ours.id));
                    self.note(SettingKind::Bucket, name, Presence::Unrelated, !is_member);
                }
            }
            self.adoption.buckets.push(theirs.clone());
        }
        for (name, ours) in own {
            if SiteMember::of(ours).is_some() {
                self.adoption.missing.push(ours.id);
                self.note(SettingKind::Bucket, name.as_str(), Presence::OnlyAtStandby, false);
            } else if before.is_none() && !snapshot.scope.excludes(name.as_str()) {
                // Nothing would protect it, and the primary could take its name.
                self.note(SettingKind::Bucket, name.as_str(), Presence::OnlyAtStandby, true);
            }
        }
    }
}

fn is_following(ours: &Bucket, theirs: &SiteBucket, primary: ClusterId) -> bool {
    let partner = Some(SiteId { cluster: primary, bucket: theirs.id });
    Era::of(ours) >= theirs.era
        && ReplicationLink::of(ours).is_some_and(|link| link.role == SiteRole::Standby && link.partner == partner)
}
