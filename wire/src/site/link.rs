//! The root group's record of the other site.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{SiteCheckState, SiteMember, SiteScope, abridge, may_be_abridged};
use crate::bucket::Bucket;
use crate::id::{BucketName, ClusterId};
use crate::replication::{Era, SiteRole};

/// The lag while a standby has the settings, but [holds](SiteLink::held) reads. Zero would say that both decide alike.
const HELD_LAG_MS: u64 = 1000;

/// Identifies a state of the replicated settings. Later states are higher, also across promotions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SettingsVersion {
    pub era: Era,
    /// The index of the last change in the root log of that era's primary.
    pub index: u64,
}

impl fmt::Display for SettingsVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.era, self.index)
    }
}

/// A site's part in its pair. Only a [`SiteChange`](super::SiteChange) changes the role. Times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteLink {
    /// One of the roles of a paired bucket. Every [member](super::SiteMember) has the same.
    pub role: SiteRole,
    /// The remote through which this site calls the other.
    pub remote: String,
    /// The only access key with which the other site may call. It is as powerful as the root key.
    pub key: String,
    /// `None` at a standby that [is waiting](Self::is_waiting).
    pub partner: Option<ClusterId>,
    pub era: Era,
    /// Whether this site takes the odd eras.
    pub odd: bool,
    pub scope: SiteScope,
    /// When the site got its role.
    pub since_ms: u64,
    /// When a demotion is given up.
    pub until_ms: u64,
    /// The root log index at which the role or anything replicated has last changed at this site.
    pub changed: u64,
    /// At a primary, the highest version that it can have sent. A standby with a higher one reveals a rollback.
    pub offered: SettingsVersion,
    /// The version that the standby has. A primary has the one that was last confirmed to it.
    pub adopted: Option<SettingsVersion>,
    /// Every change of the settings before this time has reached the standby.
    pub complete_ms: Option<u64>,
    /// The last contact between the sites that was recorded.
    pub contact_ms: Option<u64>,
    /// At a standby, the primary's buckets that it lacks because other buckets have their names.
    pub blocked: BTreeSet<BucketName>,
    /// At a standby, the primary's access keys that it lacks because local keys have their IDs.
    pub skipped_keys: BTreeSet<String>,
    /// Whether a standby may now be able to take something that was blocked or skipped.
    pub wants_snapshot: bool,
    /// The partner's last report to this primary.
    pub partner_report: Option<SitePeer>,
    pub job: SiteJobLease,
    pub check: SiteCheckState,
    /// At a standby, the members that only root may read until they have every write up to this time. Their rules may
    /// grant more than before, and the delete of an object that those were never meant for may still be on its way.
    /// After a forced promotion it never arrives, so they stay held until an operator releases them.
    /// Most reads [abridge](Self::abridged) the list, so a bucket that it lacks [may be held](Self::may_be_held).
    pub held: BTreeMap<BucketName, u64>,
}

/// The state of the background job that sends the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteJobLease {
    /// Incremented by every save, and by every change of the role.
    pub revision: u64,
    /// The gateway that runs the job.
    pub worker: Option<u64>,
    /// Why the worker's last step failed.
    pub waiting: Option<String>,
    /// Why the last call to the other site failed.
    pub error: Option<String>,
}

/// How a site describes itself to its partner. The fields are those of its [`SiteLink`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SitePeer {
    pub cluster: ClusterId,
    pub role: SiteRole,
    pub era: Era,
    pub partner: Option<ClusterId>,
    pub adopted: Option<SettingsVersion>,
    pub blocked: BTreeSet<BucketName>,
    pub skipped_keys: BTreeSet<String>,
    pub wants_snapshot: bool,
    /// The list is [abridged](super::abridge_from). Each response begins it at a random position.
    pub held: BTreeMap<BucketName, u64>,
}

impl SitePeer {
    /// See [`SiteLink::is_waiting`].
    pub fn is_waiting(&self) -> bool {
        self.role == SiteRole::Standby && self.partner.is_none()
    }

    /// Whether the site takes the snapshots of the cluster `primary`.
    pub fn follows(&self, primary: ClusterId) -> bool {
        self.role == SiteRole::Standby && self.partner.is_none_or(|partner| partner == primary)
    }
}

impl SiteLink {
    /// Creates the link of a standby that is waiting.
    pub fn new(remote: String, key: String, now_ms: u64) -> Self {
        Self {
            role: SiteRole::Standby,
            remote,
            key,
            partner: None,
            era: Era::default(),
            odd: true,
            scope: SiteScope::default(),
            since_ms: now_ms,
            until_ms: 0,
            changed: 0,
            offered: SettingsVersion::default(),
            adopted: None,
            complete_ms: None,
            contact_ms: None,
            blocked: BTreeSet::new(),
            skipped_keys: BTreeSet::new(),
            wants_snapshot: false,
            partner_report: None,
            job: SiteJobLease::default(),
            check: SiteCheckState::default(),
            held: BTreeMap::new(),
        }
    }

    /// Whether the site has accepted a primary, but has adopted nothing yet. Its settings are still its own.
    pub fn is_waiting(&self) -> bool {
        self.role == SiteRole::Standby && self.partner.is_none()
    }

    /// Whether replicated identities and bucket settings may be changed at this site.
    pub fn takes_changes(&self) -> bool {
        self.role == SiteRole::Primary || self.is_waiting()
    }

    /// The version of a primary's settings.
    pub fn version(&self) -> SettingsVersion {
        SettingsVersion { era: self.era, index: self.changed }
    }

    /// Whether a primary's standby has confirmed its current settings.
    pub fn is_in_sync(&self) -> bool {
        self.adopted == Some(self.version())
    }

    /// Whether a primary has to send a snapshot to the standby that has made this report.
    pub fn needs_snapshot(&self, standby: &SitePeer) -> bool {
        !self.is_in_sync() || standby.adopted != self.adopted || standby.wants_snapshot
    }

    /// Every change of the settings that is older than this has reached the standby. A site that does not send knows
    /// only what it was last told.
    pub fn lag_ms(&self, now_ms: u64) -> u64 {
        match self.role.sends() && self.is_in_sync() {
            true if self.partner_report.as_ref().is_some_and(|standby| !standby.held.is_empty()) => HELD_LAG_MS,
            true => 0,
            false => now_ms.saturating_sub(self.complete_ms.unwrap_or(self.since_ms)),
        }
    }

    /// Whether the bucket may be [held](Self::held). A record that is not a member's may be older than the link.
    pub fn may_be_held(&self, bucket: &Bucket) -> bool {
        let is_replicated = || SiteMember::of(bucket).is_some() || !self.scope.excludes(bucket.name.as_str());
        self.held.contains_key(&bucket.name) || (may_be_abridged(&self.held) && is_replicated())
    }

    /// The link with a bounded list of holds. The holds after an adoption must not be derived from it.
    pub fn abridged(&self) -> Self {
        self.with_holds(abridge(&self.held))
    }

    /// The link with other holds. Its own are not copied, because there may be one for every bucket.
    pub fn with_holds(&self, held: BTreeMap<BucketName, u64>) -> Self {
        Self {
            remote: self.remote.clone(),
            key: self.key.clone(),
            scope: self.scope.clone(),
            blocked: self.blocked.clone(),
            skipped_keys: self.skipped_keys.clone(),
            partner_report: self.partner_report.clone(),
            job: self.job.clone(),
            check: self.check.clone(),
            held,
            ..*self
        }
    }

    /// What a gateway needs to decide on access. The partner's report is left out, so the result does not tell the
    /// [lag](Self::lag_ms).
    pub fn for_access(&self) -> Self {
        Self { partner_report: None, ..self.clone() }
    }

    pub fn report(&self, cluster: ClusterId) -> SitePeer {
        SitePeer {
            cluster,
            role: self.role,
            era: self.era,
            partner: self.partner,
            adopted: self.adopted,
            blocked: self.blocked.clone(),
            skipped_keys: self.skipped_keys.clone(),
            wants_snapshot: self.wants_snapshot,
            held: abridge(&self.held),
        }
    }

    /// Whether both sites are each other's standbys and equal. A demotion makes a new version, and ends only when the
    /// standby has it and all objects, so a site that has gone back to an older state has another version.
    pub fn is_handed_over(&self, own: ClusterId, partner: &SitePeer) -> bool {
        let is_paired = self.partner == Some(partner.cluster) && partner.partner == Some(own);
        is_paired && [self.role, partner.role] == [SiteRole::Standby; 2] && self.adopted == partner.adopted
    }

    /// The first era of this site that neither site has seen; `None` if there is none left.
    pub fn next_era(&self, partner: Option<&SitePeer>) -> Option<Era> {
        partner.map_or(self.era, |partner| partner.era.max(self.era)).next(self.odd)
    }

    /// The link after a restore or salvage, when the cluster may be older than its partner.
    pub fn restored(self) -> Self {
        let check = SiteCheckState { revision: self.check.revision, ..SiteCheckState::default() };
        let role = if self.is_waiting() { self.role } else { SiteRole::Fenced };
        let job = SiteJobLease { revision: self.job.revision, ..SiteJobLease::default() };
        Self { role, complete_ms: None, partner_report: None, job, check, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_gets_the_holds_of_its_own_site_but_not_those_of_the_other() {
        let held = BTreeMap::from([("photos".parse().unwrap(), 7)]);
        let standby = SiteLink { held, ..SiteLink::new("east".to_owned(), "KEY".to_owned(), 0) };
        assert_eq!(standby.for_access(), standby);

        let unreported = SiteLink { role: SiteRole::Primary, ..SiteLink::new("west".to_owned(), "KEY".to_owned(), 0) };
        let primary = SiteLink { partner_report: Some(standby.report(ClusterId(2))), ..unreported.clone() };
        assert_eq!(primary.for_access(), unreported);
    }
}
