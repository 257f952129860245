//! Warns about differences between two paired buckets that applications would notice after a failover.

use holdfast_gateway_sync::replication::control::SiteMismatch;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{ReplicationLink, SiteRole};

use super::replicator;
use crate::admin::{Admin, AdminError};

/// The result of comparing a bucket with its partner.
#[derive(Default)]
pub struct SiteWarnings {
    pub texts: Vec<String>,
}

impl SiteWarnings {
    /// Asks the other site. There are no warnings for a bucket that is not paired.
    pub async fn of(admin: &Admin, bucket: &Bucket) -> Self {
        let link = ReplicationLink::of(bucket).filter(|link| link.role.is_paired());
        let (Some(link), Ok(replicator)) = (link, replicator(admin)) else { return Self::default() };
        let mut warnings = Self::of_names(bucket, &link);
        match replicator.compare_sites(bucket).await {
            Ok(found) => warnings.texts.extend(found.iter().map(ToString::to_string)),
            Err(error) => warnings.texts.push(format!("the owners and settings were not compared: {error}")),
        }
        warnings
    }

    /// What is known without the other site.
    pub fn of_names(bucket: &Bucket, link: &ReplicationLink) -> Self {
        let names = SiteMismatch::of_names(bucket.name.as_str(), &link.other.bucket);
        Self { texts: names.iter().map(ToString::to_string).collect() }
    }

    /// Compares a primary with its standby before a demotion.
    pub async fn before_demotion(admin: &Admin, name: &str) -> Result<Self, AdminError> {
        let bucket = admin.bucket(name).await?;
        if SiteRole::of(&bucket) != Some(SiteRole::Primary) {
            return Ok(Self::default());
        }
        Ok(Self::of(admin, &bucket).await)
    }
}
