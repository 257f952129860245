//! Warns about differences between two paired buckets that applications would notice after a failover.

use holdfast_gateway_sync::replication::control::{ControlError, SiteComparison, SiteMismatch, SwitchBlocker};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::replication::{ReplicationLink, SiteRole};

use super::{failure, replicator};
use crate::admin::{Admin, AdminError};
use crate::resource::bucket::standby;

const OLDER_RELEASE: &str = "the other site runs an older release, so the owners and settings of the buckets were not \
                             compared, and its connection to this site cannot be tested";

/// The result of comparing a bucket with its partner.
#[derive(Default)]
pub struct SiteWarnings {
    pub texts: Vec<String>,
    /// The access key of a partner that cannot rehearse its promotion.
    untested_key: Option<String>,
}

impl SiteWarnings {
    /// Asks the other site. There are no warnings for a bucket that is not paired.
    pub async fn of(admin: &Admin, bucket: &Bucket) -> Self {
        let link = ReplicationLink::of(bucket).filter(|link| link.role.is_paired());
        let (Some(link), Ok(replicator)) = (link, replicator(admin)) else { return Self::default() };
        let mut warnings = Self::of_names(bucket, &link);
        match replicator.compare_sites(bucket).await {
            Ok(SiteComparison::Compared(found)) => warnings.texts.extend(found.iter().map(ToString::to_string)),
            Ok(SiteComparison::OlderRelease { calls_with }) => {
                warnings.texts.push(OLDER_RELEASE.to_owned());
                warnings.untested_key = Some(calls_with);
            }
            Err(error) => warnings.texts.push(format!("the owners and settings were not compared: {error}")),
        }
        warnings
    }

    /// What is known without the other site.
    pub fn of_names(bucket: &Bucket, link: &ReplicationLink) -> Self {
        let names = SiteMismatch::of_names(bucket.name.as_str(), &link.other.bucket);
        Self { texts: names.iter().map(ToString::to_string).collect(), untested_key: None }
    }

    /// Compares a primary with its standby before a demotion. In place of a standby that cannot rehearse its promotion,
    /// it checks that the standby's access key may write here.
    pub async fn before_demotion(admin: &Admin, name: &str) -> Result<Self, AdminError> {
        let bucket = admin.bucket(name).await?;
        if SiteRole::of(&bucket) != Some(SiteRole::Primary) {
            return Ok(Self::default());
        }
        let warnings = Self::of(admin, &bucket).await;
        let Some(key) = warnings.untested_key.as_ref().filter(|key| !key.is_empty()) else { return Ok(warnings) };
        let fault = match standby::require_key(admin, key).await {
            Err(AdminError::NoSuch { .. }) => Some(format!("its remote has the key {key}, which does not exist here")),
            found => found.and(standby::missing_permission(admin, name, key).await)?,
        };
        match fault {
            Some(fault) => Err(failure(name, ControlError::from(SwitchBlocker::NotReady(fault)))),
            None => Ok(warnings),
        }
    }
}
