//! What two paired buckets tell each other about themselves.

use serde::{Deserialize, Serialize};

use super::{Era, ReplicationLink, SiteId, SiteRole};
use crate::bucket::Bucket;
use crate::configuration::{Document, Versioning};
use crate::id::ClusterId;
use crate::lifecycle::Lifecycle;
use crate::lock::BucketLock;

/// The settings that a standby takes from its primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSettings {
    pub versioning: Versioning,
    pub lock: Option<BucketLock>,
    pub lifecycle: Option<Lifecycle>,
    /// The default encryption document.
    pub encryption: Option<String>,
}

impl SharedSettings {
    pub fn of(bucket: &Bucket) -> Self {
        let configuration = &bucket.configuration;
        Self {
            versioning: configuration.versioning,
            lock: configuration.lock,
            lifecycle: configuration.lifecycle.clone(),
            encryption: bucket.document(Document::Encryption).map(str::to_owned),
        }
    }
}

/// What a primary tells its standby every few seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteAnnouncement {
    pub from: SiteId,
    /// The name of the primary bucket.
    pub name: String,
    /// The standby that `complete_ms` is about. Any other ignores that time.
    pub to: SiteId,
    pub era: Era,
    /// The revision of the primary's bucket record. The settings of a late announcement are ignored.
    pub revision: u64,
    pub settings: SharedSettings,
    /// See [`ReplicationProgress::complete_ms`](super::ReplicationProgress::complete_ms).
    pub complete_ms: Option<u64>,
}

/// How a paired bucket describes itself to its partner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteReport {
    pub id: SiteId,
    pub role: SiteRole,
    pub era: Era,
    /// The bucket that it is paired with.
    pub partner: Option<SiteId>,
    /// The name of that bucket.
    pub partner_name: String,
    /// The access key with which it calls its partner; empty if its remote is missing.
    pub calls_with: String,
}

impl SiteReport {
    /// Describes a bucket; `None` unless it is paired.
    pub fn of(cluster: ClusterId, bucket: &Bucket, calls_with: String) -> Option<Self> {
        let link = ReplicationLink::of(bucket).filter(|link| link.role.is_paired())?;
        Some(Self {
            id: SiteId { cluster, bucket: bucket.id },
            role: link.role,
            era: Era::of(bucket),
            partner: link.partner,
            partner_name: link.other.bucket,
            calls_with,
        })
    }
}
