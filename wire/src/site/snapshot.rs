//! The settings of a site, and the part of them that it sends to its standby.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{SettingsVersion, SiteConfirmation, SiteLink, SiteMember, SiteScope, UnpairedReason};
use crate::bucket::Bucket;
use crate::configuration::Document;
use crate::id::{BucketId, BucketName, ClusterId};
use crate::identity::Identities;
use crate::placement::Placement;
use crate::replication::{Era, ReplicationLink, SharedSettings, SiteId};
use crate::usage::Quota;

/// Everything in the root group that concerns a pair of sites, at one log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteSettings {
    pub cluster: ClusterId,
    pub link: Option<SiteLink>,
    /// Local and replicated ones.
    pub identities: Identities,
    /// All buckets by name, including those that are being created or deleted.
    pub buckets: Vec<Bucket>,
}

/// The replicated settings of a primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteSnapshot {
    pub from: ClusterId,
    pub version: SettingsVersion,
    /// When the read of the settings began, in Unix milliseconds.
    pub read_ms: u64,
    pub scope: SiteScope,
    /// The secret keys are encrypted for the cluster that holds this value, so the gateways convert them on the way.
    pub identities: Identities,
    pub buckets: Vec<SiteBucket>,
    /// The members whose copies may lack a write that preceded these settings, each with a time after the read. The
    /// gateway adds them, because only the shards know. Only a transfer in pages [abridges](super::abridge) the list.
    pub behind: BTreeMap<BucketName, u64>,
}

/// A bucket of a primary site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteBucket {
    pub name: BucketName,
    /// Its ID at the primary.
    pub id: BucketId,
    pub member: SiteMember,
    pub era: Era,
    pub created_ms: u64,
    /// Whether whole keys are hashed for placement.
    pub hashes_whole_keys: bool,
    pub access: AccessSettings,
    pub shared: SharedSettings,
}

/// The settings of a bucket that a pair of sites replicates, and a pair of buckets does not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessSettings {
    pub owner: String,
    pub tags: Vec<(String, String)>,
    pub quota: Option<Quota>,
    /// Those of [`DOCUMENTS`](Self::DOCUMENTS) that the bucket has.
    pub documents: BTreeMap<Document, String>,
}

impl AccessSettings {
    pub const DOCUMENTS: [Document; 8] = [
        Document::Policy,
        Document::Cors,
        Document::Website,
        Document::PublicAccessBlock,
        Document::OwnershipControls,
        Document::Acl,
        Document::MfaDelete,
        Document::KeptMarkers,
    ];

    pub fn of(bucket: &Bucket) -> Self {
        let document = |kind| Some((kind, bucket.document(kind)?.to_owned()));
        Self {
            owner: bucket.owner.clone(),
            tags: bucket.tags.clone(),
            quota: bucket.configuration.quota,
            documents: Self::DOCUMENTS.into_iter().filter_map(document).collect(),
        }
    }

    pub fn store_in(mut self, bucket: &mut Bucket) {
        (bucket.owner, bucket.tags, bucket.configuration.quota) = (self.owner, self.tags, self.quota);
        for kind in Self::DOCUMENTS {
            match self.documents.remove(&kind) {
                Some(text) => bucket.configuration.documents.insert(kind, text),
                None => bucket.configuration.documents.remove(&kind),
            };
        }
    }
}

impl SiteBucket {
    /// A hash of a member's settings; `None` for any other bucket. It is the same at both sites, unless the standby could
    /// not turn off versioning or Object Lock.
    pub fn digest_of(bucket: &Bucket) -> Option<u64> {
        let origin = SiteMember::of(bucket)?.origin;
        let settings = (&bucket.name, origin, AccessSettings::of(bucket), SharedSettings::of(bucket));
        Some(xxh3_64(&postcard::to_vec(&settings).expect("settings are always encodable")))
    }

    fn of(bucket: &Bucket, member: SiteMember) -> Self {
        Self {
            name: bucket.name.clone(),
            id: bucket.id,
            member,
            era: Era::of(bucket),
            created_ms: bucket.created_ms,
            hashes_whole_keys: bucket.placement == Placement::WholeKey,
            access: AccessSettings::of(bucket),
            shared: SharedSettings::of(bucket),
        }
    }
}

impl SiteSettings {
    /// What a primary sends; `None` at any other site.
    pub fn snapshot(&self, read_ms: u64) -> Option<SiteSnapshot> {
        let link = self.link.as_ref().filter(|link| link.role.sends())?;
        Some(self.snapshot_of(&link.scope, read_ms, SiteMember::of))
    }

    /// What the site would send to the cluster `partner` with this scope. It serves only to find conflicts.
    pub fn preview(&self, partner: ClusterId, scope: &SiteScope, read_ms: u64) -> SiteSnapshot {
        self.snapshot_of(scope, read_ms, |bucket| {
            let origin = SiteId { cluster: self.cluster, bucket: bucket.id };
            let can_join = UnpairedReason::obstacle(bucket, Some(partner)).is_none();
            let member =
                SiteMember::of(bucket).or(can_join.then_some(SiteMember { origin, offset: 0, detached: false }));
            member.filter(|_| !scope.excludes(bucket.name.as_str()))
        })
    }

    fn snapshot_of(
        &self,
        scope: &SiteScope,
        read_ms: u64,
        member: impl Fn(&Bucket) -> Option<SiteMember>,
    ) -> SiteSnapshot {
        SiteSnapshot {
            from: self.cluster,
            version: self.link.as_ref().map(SiteLink::version).unwrap_or_default(),
            read_ms,
            scope: scope.clone(),
            identities: scope.shared(&self.identities),
            buckets: self.buckets.iter().filter_map(|bucket| Some(SiteBucket::of(bucket, member(bucket)?))).collect(),
            behind: BTreeMap::new(),
        }
    }

    /// The [origin](SiteMember::origin) of each member, and its ID at this site.
    pub fn standbys(&self) -> Vec<(SiteId, BucketId)> {
        self.buckets.iter().filter_map(|bucket| Some((SiteMember::of(bucket)?.origin, bucket.id))).collect()
    }

    /// Records that the cluster `standby` has adopted the snapshot of these settings, and has these
    /// [`standbys`](Self::standbys).
    pub fn confirmation(
        &self,
        snapshot: &SiteSnapshot,
        standby: ClusterId,
        standbys: Vec<(SiteId, BucketId)>,
    ) -> SiteConfirmation {
        let copies: BTreeMap<_, _> = standbys.into_iter().map(|(it, id)| ((it.cluster, it.bucket), id)).collect();
        let new_partner = |bucket: &Bucket| {
            let origin = SiteMember::of(bucket)?.origin;
            let partner = SiteId { cluster: standby, bucket: *copies.get(&(origin.cluster, origin.bucket))? };
            (ReplicationLink::of(bucket)?.partner != Some(partner)).then_some((bucket.id, partner.bucket))
        };
        let partners = self.buckets.iter().filter_map(new_partner).collect();
        SiteConfirmation { standby, version: snapshot.version, read_ms: snapshot.read_ms, partners }
    }
}
