//! Decides who may call a paired bucket, and what it may ask for. Pure.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{Era, ReplicaRefusal, ReplicationLink, ReplicationRefusal, SiteId, SiteRole};

use crate::replication::protocol::{PartnerCall, PartnerRefusal, PartnerRequest};

/// A paired bucket of this cluster.
pub struct PairedSite {
    pub id: SiteId,
    pub era: Era,
    pub link: ReplicationLink,
}

impl PairedSite {
    /// Returns `None` unless the bucket is paired.
    pub fn of(id: SiteId, bucket: &Bucket) -> Option<Self> {
        let link = ReplicationLink::of(bucket).filter(|link| link.role.is_paired())?;
        Some(Self { id, era: Era::of(bucket), link })
    }

    /// Whether the caller has signed with the key that the operator has named. Other keys of its user do not count.
    pub fn names(&self, permanent_key: Option<&str>) -> bool {
        permanent_key == Some(&*self.link.key)
    }

    /// Checks the calling bucket, and returns the ID under which the root group and the shards know it.
    pub fn admit(&self, request: &PartnerRequest) -> Result<SiteId, PartnerRefusal> {
        let from = match (&request.call, self.link.partner) {
            // A restored site has a new ID, and must still be able to look before it rejoins.
            (PartnerCall::Probe | PartnerCall::Records { as_standby: false, .. }, _) => return Ok(request.from),
            (PartnerCall::Profile | PartnerCall::Recall, _) => return Ok(request.from),
            // A standby may have gone back to before it knew its primary.
            (PartnerCall::FindLost(_), _) if request.to == Some(self.id) => return Ok(request.from),
            (_, Some(partner)) if partner == request.from => partner,
            (_, Some(partner))
                if partner.bucket == request.from.bucket && PlantedBug::SalvageReplicated.is_planted() =>
            {
                partner
            }
            (PartnerCall::Announce(first), None) if first.name == self.link.other.bucket => request.from,
            (PartnerCall::Announce(_), None) | (_, Some(_)) => return Err(ReplicationRefusal::OtherPartner.into()),
            (_, None) => return Err(ReplicaRefusal::Unannounced.into()),
        };
        match &request.call {
            PartnerCall::Probe | PartnerCall::Announce(_) | PartnerCall::Grant(_) | PartnerCall::Checksum(_) => {}
            PartnerCall::CheckAccess if request.to != Some(self.id) => {
                return Err(ReplicationRefusal::OtherPartner.into());
            }
            PartnerCall::Profile | PartnerCall::CheckAccess | PartnerCall::Recall => {}
            PartnerCall::FindLost(_) => return Err(ReplicationRefusal::OtherPartner.into()),
            PartnerCall::ForgetPositions => self.follows(request)?,
            PartnerCall::Halt(seen) => {
                self.follows(request)?;
                if *seen != self.era {
                    return Err(ReplicaRefusal::EraOver.into());
                }
            }
            PartnerCall::Rehearse | PartnerCall::ReadSample(_) | PartnerCall::TryKeys { .. } => {
                self.follows(request)?
            }
            // The shard rejects an earlier era itself, in the same entry that would apply the step.
            PartnerCall::Apply(_) | PartnerCall::ApplyIfProven(..) => self.follows(request)?,
            PartnerCall::Records { .. }
            | PartnerCall::DatedRecords { .. }
            | PartnerCall::BeginStaging(_)
            | PartnerCall::StagePart(..)
            | PartnerCall::AbortStaging(_) => {
                self.follows(request)?;
                if request.era < self.era {
                    return Err(ReplicaRefusal::EraOver.into());
                }
            }
        }
        Ok(from)
    }

    /// Fails unless this is the standby that the caller means, and knows the caller's era.
    fn follows(&self, request: &PartnerRequest) -> Result<(), ReplicaRefusal> {
        if self.link.role != SiteRole::Standby {
            return Err(ReplicaRefusal::NotStandby);
        }
        if request.to != Some(self.id) || request.era > self.era { Err(ReplicaRefusal::Unannounced) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::{BucketId, ClusterId};
    use holdfast_wire::remote::RemoteBucket;
    use holdfast_wire::replication::{SharedSettings, SiteAnnouncement};

    use super::*;

    const EAST: SiteId = SiteId { cluster: ClusterId(1), bucket: BucketId(5) };
    const WEST: SiteId = SiteId { cluster: ClusterId(2), bucket: BucketId(5) };
    const RESTORED: SiteId = SiteId { cluster: ClusterId(3), bucket: BucketId(5) };

    fn west(role: SiteRole, partner: Option<SiteId>) -> PairedSite {
        let other = RemoteBucket { remote: "east".to_owned(), bucket: "photos".to_owned() };
        let link = ReplicationLink { partner, key: "AKEAST".to_owned(), ..ReplicationLink::new(role, other, 0) };
        PairedSite { id: WEST, era: Era(2), link }
    }

    fn from(from: SiteId, call: PartnerCall) -> PartnerRequest {
        PartnerRequest { from, to: Some(WEST), era: Era(2), call }
    }

    fn records(as_standby: bool) -> PartnerCall {
        PartnerCall::Records { after: None, limit: 1, as_standby }
    }

    fn announce(name: &str) -> PartnerCall {
        let (name, settings) = (name.to_owned(), SharedSettings::default());
        let it = SiteAnnouncement { from: EAST, name, to: WEST, era: Era(2), revision: 1, settings, complete_ms: None };
        PartnerCall::Announce(Box::new(it))
    }

    #[test]
    fn only_the_named_key_may_call() {
        let site = west(SiteRole::Standby, None);
        assert!(site.names(Some("AKEAST")) && !site.names(Some("AKOTHER")) && !site.names(None));
    }

    #[test]
    fn another_cluster_may_only_look() {
        let site = west(SiteRole::Standby, Some(EAST));
        for call in [PartnerCall::Probe, records(false)] {
            assert_eq!(site.admit(&from(RESTORED, call)), Ok(RESTORED));
        }
        for call in [records(true), announce("photos"), PartnerCall::Grant(Era(4))] {
            assert_eq!(site.admit(&from(EAST, call.clone())), Ok(EAST));
            assert_eq!(site.admit(&from(RESTORED, call)), Err(ReplicationRefusal::OtherPartner.into()));
        }
    }

    #[test]
    fn a_new_standby_waits_for_the_announcement_of_the_named_bucket() {
        let site = west(SiteRole::Standby, None);
        assert_eq!(site.admit(&from(EAST, announce("photos"))), Ok(EAST));
        assert_eq!(site.admit(&from(EAST, announce("videos"))), Err(ReplicationRefusal::OtherPartner.into()));
        assert_eq!(site.admit(&from(EAST, records(true))), Err(ReplicaRefusal::Unannounced.into()));
    }

    #[test]
    fn only_the_intended_standby_of_this_era_responds_as_one() {
        let (site, asked) = (west(SiteRole::Standby, Some(EAST)), from(EAST, records(true)));
        let refusal = |site: &PairedSite, request| site.admit(&request).unwrap_err();
        assert_eq!(refusal(&site, PartnerRequest { era: Era(4), ..asked.clone() }), ReplicaRefusal::Unannounced.into());
        assert_eq!(refusal(&site, PartnerRequest { era: Era(0), ..asked.clone() }), ReplicaRefusal::EraOver.into());
        let replaced = PartnerRequest { to: Some(RESTORED), ..asked.clone() };
        assert_eq!(refusal(&site, replaced), ReplicaRefusal::Unannounced.into());
        assert_eq!(refusal(&west(SiteRole::Fenced, Some(EAST)), asked), ReplicaRefusal::NotStandby.into());
    }
}
