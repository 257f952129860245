//! A bucket's membership in a pair of sites, which is among its [`Relations`](crate::relations::Relations).
//!
//! ```text
//! origin=CLUSTER/7 offset=-2 detached=false
//! ```

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::id::ClusterId;
use crate::migration::MigrationStage;
use crate::replication::{Era, ReplicationLink, SiteId, SiteRole};

/// The number of members that metrics and the status of a cluster name. They choose those that are furthest behind.
pub const NAMED_MEMBERS_MAX: usize = 50;

/// Marks a bucket whose settings and role are those of its site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteMember {
    /// The bucket that was paired first. It is the same at both sites, and differs for a later bucket of the same name.
    pub origin: SiteId,
    /// The bucket's era minus that of the site, when it became a member.
    pub offset: i32,
    /// Whether the primary no longer has or replicates the bucket. It is then fenced until an operator releases it.
    pub detached: bool,
}

impl SiteMember {
    /// Returns `None` unless the bucket is replicated with its site.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.site.filter(|member| !member.detached)
    }

    /// Whether the bucket is a copy that its primary no longer replicates.
    pub fn is_detached(bucket: &Bucket) -> bool {
        bucket.configuration.relations.site.is_some_and(|member| member.detached)
    }

    /// The lowest era that the bucket has when its site is in `era`.
    pub fn era_at(self, era: Era) -> Era {
        Era(i32::from(era.0).saturating_add(self.offset).clamp(0, u16::MAX.into()) as u16)
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let mut value = |name: &str| words.next()?.strip_prefix(name);
        let (cluster, bucket) = value("origin=")?.split_once('/')?;
        Some(Self {
            origin: SiteId { cluster: cluster.parse().ok()?, bucket: bucket.parse().ok()? },
            offset: value("offset=")?.parse().ok()?,
            detached: value("detached=")?.parse().ok()?,
        })
    }
}

/// The format of the stored document.
impl fmt::Display for SiteMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin: SiteId { cluster, bucket }, offset, detached } = self;
        write!(f, "origin={cluster}/{bucket} offset={offset} detached={detached}")
    }
}

/// Why a bucket that is not excluded has no copy at the other site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UnpairedReason {
    #[error("its objects are in a remote store")]
    Remote,
    #[error("it is being migrated, and is paired when the migration has finished")]
    Migrating,
    #[error("it replicates to an ordinary bucket, and a bucket has only one destination")]
    Source,
    #[error("it has a pairing of its own")]
    OwnPair,
    #[error("the primary site has deleted or excluded it; `holdfast replicate stop BUCKET --force` releases this copy")]
    Detached,
    #[error("only this site has it, and it is paired when this site is promoted")]
    OnlyHere,
    #[error("the other site has not created its copy yet")]
    Unconfirmed,
    #[error("another bucket has its name at the other site")]
    NameTaken,
}

impl UnpairedReason {
    /// Returns `None` for a bucket that is paired with its site, or excluded.
    pub fn of(link: &super::SiteLink, bucket: &Bucket) -> Option<Self> {
        if SiteMember::is_detached(bucket) {
            return Some(Self::Detached);
        }
        if SiteMember::of(bucket).is_some() {
            let partner = ReplicationLink::of(bucket).and_then(|link| link.partner).map(|partner| partner.cluster);
            let is_blocked = link.partner_report.as_ref().is_some_and(|report| report.blocked.contains(&bucket.name));
            return match link.role.sends() {
                true if is_blocked => Some(Self::NameTaken),
                true if partner != link.partner => Some(Self::Unconfirmed),
                _ => None,
            };
        }
        let is_expected = link.is_waiting() || link.scope.excludes(bucket.name.as_str());
        (!is_expected).then(|| Self::obstacle(bucket, link.partner).unwrap_or(Self::OnlyHere))
    }

    /// What keeps a primary from making the bucket a member. Its pair with the same name in the cluster `partner` is no
    /// obstacle, but is adopted.
    pub fn obstacle(bucket: &Bucket, partner: Option<ClusterId>) -> Option<Self> {
        if MigrationStage::of(bucket).is_some_and(|stage| !stage.has_ended()) {
            return Some(Self::Migrating);
        }
        if bucket.is_remote() {
            return Some(Self::Remote);
        }
        if SiteMember::is_detached(bucket) {
            return Some(Self::Detached);
        }
        let link = ReplicationLink::of(bucket)?;
        let is_with_partner = link.partner.is_some_and(|other| Some(other.cluster) == partner);
        match link.role {
            SiteRole::Source | SiteRole::Suspended => Some(Self::Source),
            SiteRole::Primary if is_with_partner && link.other.bucket == bucket.name.as_str() => None,
            _ => Some(Self::OwnPair),
        }
    }
}
