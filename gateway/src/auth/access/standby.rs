//! Keeps a standby site from serving an object under rules that are older than the object.
//!
//! The primary sends an object only after the standby's root group has the settings that preceded it. A gateway caches
//! those, so it refreshes them before a read, and checks afterwards that they have not changed in between.
//! Rules can also be newer than an object whose delete is on its way, and then reads are held.
//!
//! A gateway caches the site's link and the buckets separately, so after a change of roles either can be the newer one.
//! The record that authorizes a read therefore decides whether the read needed a refresh.

use holdfast_gateway_protocol::error::{retry_later, slow_down};
use holdfast_gateway_protocol::operation::Operation;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::SiteRole;
use s3s::S3Result;

use super::{AccessChecker, denied};
use crate::auth::Keyring;
use crate::auth::authorize::{BucketLookup, BucketSource};
use crate::call::{Call, CallerIdentity};

impl AccessChecker {
    /// Refreshes the cached rules if the request may read a bucket that follows another site.
    pub(super) async fn prepare_rules(&self, call: &Call, access_key: Option<&str>, bucket: &str) -> S3Result<()> {
        if access_key.is_some_and(|key| self.keyring.root().is(key))
            || call.operation == Operation::Replicate
            || PlantedBug::StandbyCached.is_planted()
        {
            return Ok(());
        }

        if self.may_read_standby(call, bucket).await {
            Box::pin(self.refresh_rules(call, access_key)).await?;
        }
        let mut notes = call.notes();
        notes.has_cached_rules = reads(call) && notes.settings.is_none();
        Ok(())
    }

    async fn may_read_standby(&self, call: &Call, bucket: &str) -> bool {
        let Some(site) = self.keyring.site() else { return false };
        let is_replicated = !bucket.is_empty() && !site.scope.excludes(bucket);
        if site.role == SiteRole::Standby && !site.is_waiting() {
            return is_replicated || call.head.headers.contains_key("x-amz-copy-source");
        }

        let Some(buckets) = self.buckets.as_ref().filter(|_| is_replicated && reads(call)) else { return false };
        matches!(buckets.find(bucket).await, BucketLookup::Found(found) if site_role(&found) == Some(SiteRole::Standby))
    }

    /// Refreshes the cached rules, and notes their version if the request is a read or a copy.
    async fn refresh_rules(&self, call: &Call, access_key: Option<&str>) -> S3Result<()> {
        let secret = || access_key.and_then(|key| self.keyring.mark(key));
        let verified_with = secret();
        // The signature was verified before the refresh. A key that no longer exists is refused later.
        if !self.keyring.confirm_now().await || secret().is_some_and(|now| Some(now) != verified_with) {
            return Err(slow_down());
        }
        let site = self.keyring.site().filter(|site| site.role == SiteRole::Standby && reads(call));
        call.notes().settings = site.and_then(|site| site.adopted);
        Ok(())
    }

    /// Refuses an allowed action that shows objects or their names, while its bucket is
    /// [held](holdfast_wire::site::SiteLink::held).
    pub(super) async fn check_not_held(&self, who: &CallerIdentity, action: &str, bucket: &Bucket) -> S3Result<()> {
        let is_read = ["s3:GetObject", "s3:List"].iter().any(|read| action.starts_with(read));
        if is_read && !who.is_root() && is_held(&self.keyring, self.buckets.as_deref(), bucket).await {
            if self.keyring.site().is_some_and(|site| site.role.sends()) {
                return Err(denied(
                    "This bucket is held after a forced failover, because it may have objects that were deleted. An \
                     operator opens it with `holdfast site release`.",
                ));
            }
            return Err(retry_later(
                "The access rules have changed, and this standby has not yet received all earlier writes to the bucket. \
                 Try again, or use the primary site.",
            ));
        }
        Ok(())
    }

    /// Whether the rules that authorized a read at a standby site were still current after it.
    pub async fn rules_have_lasted(&self, call: &Call) -> bool {
        let used = call.notes().settings;
        self.keyring.confirm_now().await && self.keyring.site().is_none_or(|site| site.adopted == used)
    }
}

/// Whether only the root key has access to a copy of another site's bucket.
pub fn is_fenced(bucket: &Bucket) -> bool {
    site_role(bucket) == Some(SiteRole::Fenced)
}

/// The policy of a fenced copy may have been tightened at the other site.
pub(super) fn check_not_fenced(who: &CallerIdentity, bucket: &Bucket) -> S3Result<()> {
    if is_fenced(bucket) && !who.is_root() {
        return Err(denied("This copy of the bucket is fenced, and only the root key has access. Use the other site."));
    }
    Ok(())
}

/// Delays a read that began before this gateway knew that the site is a standby. It may have missed a hold.
pub(super) fn check_rules_are_current(call: &Call, bucket: &Bucket) -> S3Result<()> {
    if site_role(bucket) == Some(SiteRole::Standby) && call.notes().has_cached_rules {
        return Err(retry_later("This site has just become a standby. Try again, or use the primary site."));
    }
    Ok(())
}

/// Whether only root may see the keys of the bucket, because it is fenced or may be held.
pub async fn withholds_names(keyring: &Keyring, buckets: &dyn BucketSource, bucket: &Bucket) -> bool {
    match site_role(bucket) {
        Some(SiteRole::Standby) => !keyring.confirm_now().await || is_held(keyring, Some(buckets), bucket).await,
        Some(SiteRole::Fenced) => true,
        _ => is_held(keyring, Some(buckets), bucket).await,
    }
}

/// Queries the root group if the cached list of holds may be abridged and lacks the bucket. The response is at least as
/// new as all rules that were read before the call. Without a response, the bucket counts as held.
async fn is_held(keyring: &Keyring, buckets: Option<&dyn BucketSource>, bucket: &Bucket) -> bool {
    let Some(site) = keyring.site().filter(|site| site.may_be_held(bucket)) else { return false };
    match buckets {
        Some(buckets) if !site.held.contains_key(&bucket.name) => buckets.is_held(&bucket.name).await.unwrap_or(true),
        _ => true,
    }
}

/// The role of a bucket that is replicated with its whole site.
fn site_role(bucket: &Bucket) -> Option<SiteRole> {
    bucket.configuration.relations.site.and_then(|_| SiteRole::of(bucket))
}

fn reads(call: &Call) -> bool {
    call.head.method.is_safe() || call.head.headers.contains_key("x-amz-copy-source")
}
