//! Finds the mistakes in a provision file before any of it is applied.

use std::path::PathBuf;

use holdfast_gateway::policy::{Policy, PolicyKind};
use holdfast_wire::bucket::{AckMode, Bucket, ReadMode};
use holdfast_wire::configuration::Document;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::id::BucketName;

use super::{BucketEntry, Provision, ProvisionFileError, RemoteEntry};
use crate::access::clusters::LEAST_BUSY;
use crate::access::limits::{lifecycle, quota};
use crate::access::remote::RemoteSpec;
use crate::access::{Access, AccessError, edit};

impl Access {
    /// Checks remotes and buckets. Identities need no check beforehand: they change first, and all or none.
    pub(super) async fn check_provision(&self, wish: &Provision) -> Result<(), AccessError> {
        for remote in &wish.remotes {
            self.wished_remote(&remote.name, &remote_wish(remote)?)?;
        }
        let known = self.buckets().await?;
        for bucket in &wish.buckets {
            let there = known.iter().find(|known| known.name.as_str() == bucket.name);
            self.check_bucket(bucket, there).map_err(|error| named(error, bucket.policy_file.as_ref()))?;
            if let (None, Some(on)) = (there, &bucket.on)
                && on != LEAST_BUSY
                && !wish.remotes.iter().any(|remote| remote.name == *on)
                && !self.remotes().await?.stores.contains_key(on)
            {
                return Err(AccessError::NoSuchRemote(on.clone()));
            }
        }
        Ok(())
    }

    /// Refuses what cannot be made of a bucket, whatever the cluster says to it.
    fn check_bucket(&self, wish: &BucketEntry, there: Option<&Bucket>) -> Result<(), AccessError> {
        let name = &wish.name;
        if there.is_none() {
            name.parse::<BucketName>().map_err(|_| AccessError::BucketName(name.clone()))?;
            wish.owner.as_deref().or(self.root()).ok_or_else(|| ProvisionFileError::NoOwner(name.clone()))?;
        }
        let kept = there.and_then(|bucket| bucket.document(Document::Policy));
        if let Some(policy) = wish.policy.as_ref().map(edit::document).filter(|policy| Some(policy.as_str()) != kept) {
            Policy::parse_replacing(&policy, PolicyKind::Bucket, name, kept)
                .map_err(|error| AccessError::Policy { name: name.clone(), error })?;
        }
        let elsewhere = wish.on.is_some() || there.is_some_and(|bucket| RemoteBucket::of(bucket).is_some());
        if elsewhere && (wish.versioning.is_some() || wish.quota.is_some() || wish.lifecycle.is_some()) {
            return Err(ProvisionFileError::Elsewhere(name.clone()).into());
        }
        if wish.existing.is_some() && wish.on.as_deref().is_none_or(|on| on == LEAST_BUSY) {
            return Err(ProvisionFileError::Nowhere(name.clone()).into());
        }
        for (tag, value) in wish.tags.iter().flatten() {
            // As with policies: what a bucket has already keeps no node from starting.
            if !there.is_some_and(|bucket| bucket.tags.iter().any(|kept| (&kept.0, &kept.1) == (tag, value))) {
                check_mode(name, tag, value)?;
            }
        }
        if let Some(wish) = &wish.quota {
            quota(None, wish)?;
        }
        if let Some(rules) = &wish.lifecycle {
            lifecycle(rules, self.day_ms())?;
        }
        Ok(())
    }
}

/// Refuses a tag that is meant to set a mode and would not: the bucket would promise less than its owner believes.
fn check_mode(bucket: &str, tag: &str, value: &str) -> Result<(), ProvisionFileError> {
    let (what, value, expected) = match tag {
        AckMode::TAG if AckMode::parse(value).is_none() => (tag, value, "majority, all or leader"),
        ReadMode::TAG if ReadMode::parse(value).is_none() => (tag, value, "strong, session or eventual"),
        AckMode::TAG | ReadMode::TAG => return Ok(()),
        _ if tag.starts_with("holdfast.") => ("a tag", tag, "holdfast.ack, holdfast.read, or another prefix"),
        _ => return Ok(()),
    };
    Err(ProvisionFileError::Value { what: format!("{what} of bucket {bucket:?}"), value: value.to_owned(), expected })
}

pub(super) fn remote_wish(remote: &RemoteEntry) -> Result<RemoteSpec, AccessError> {
    let missing =
        || ProvisionFileError::Incomplete { what: "remote", name: remote.name.clone(), element: "secret_key" };
    Ok(RemoteSpec {
        endpoint: remote.endpoint.clone(),
        region: remote.region.clone(),
        access_key: remote.access_key.clone(),
        secret_key: remote.secret_key.clone().ok_or_else(missing)?,
        ca: remote.ca.clone(),
        ops: remote.ops.clone(),
    })
}

/// With the file that the policy is from.
pub(super) fn named(error: AccessError, file: Option<&PathBuf>) -> AccessError {
    match (error, file) {
        (AccessError::Policy { name, error }, Some(file)) => {
            AccessError::Policy { name: format!("{name} ({})", file.display()), error }
        }
        (error, _) => error,
    }
}
