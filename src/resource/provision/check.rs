//! Finds the mistakes in a provision file before any of it is applied.

use std::path::PathBuf;

use holdfast_gateway::policy::{Policy, PolicyKind};
use holdfast_wire::bucket::{AckMode, Bucket, ReadMode};
use holdfast_wire::configuration::Document;
use holdfast_wire::elsewhere::RemoteBucket;
use holdfast_wire::id::BucketName;

use super::error::ProvisionError;
use super::{BucketEntry, Provision, RemoteEntry};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::bucket::quota;
use crate::resource::lifecycle::rules;
use crate::resource::policy::document;
use crate::resource::remote::{self, LEAST_BUSY, RemoteSpec};

/// Validates remotes and buckets. Identities need no separate validation, because they change first and atomically.
pub async fn check(admin: &Admin, spec: &Provision) -> Result<(), AdminError> {
    for remote in &spec.remotes {
        remote::validate(admin, &remote.name, &remote_spec(remote)?)?;
    }
    let known = admin.buckets().await?;
    for bucket in &spec.buckets {
        let there = known.iter().find(|known| known.name.as_str() == bucket.name);
        check_bucket(admin, bucket, there).map_err(|error| named(error, bucket.policy_file.as_ref()))?;
        if let (None, Some(on)) = (there, &bucket.on)
            && on != LEAST_BUSY
            && !spec.remotes.iter().any(|remote| remote.name == *on)
            && !remote::all(admin).await?.stores.contains_key(on)
        {
            return Err(AdminError::NoSuchRemote(on.clone()));
        }
    }
    Ok(())
}

/// Rejects settings that are invalid in any state of the cluster.
fn check_bucket(admin: &Admin, spec: &BucketEntry, there: Option<&Bucket>) -> Result<(), AdminError> {
    let name = &spec.name;
    if there.is_none() {
        name.parse::<BucketName>().map_err(|_| AdminError::BucketName(name.clone()))?;
        spec.owner.as_deref().or(admin.root()).ok_or_else(|| InvalidInput::NoOwner(name.clone()))?;
    }
    let kept = there.and_then(|bucket| bucket.document(Document::Policy));
    if let Some(policy) = spec.policy.as_ref().map(document::to_text).filter(|policy| Some(policy.as_str()) != kept) {
        Policy::parse_replacing(&policy, PolicyKind::Bucket, name, kept)
            .map_err(|error| AdminError::Policy { name: name.clone(), error })?;
    }
    let elsewhere = spec.on.is_some() || there.is_some_and(|bucket| RemoteBucket::of(bucket).is_some());
    if elsewhere && (spec.versioning.is_some() || spec.quota.is_some() || spec.lifecycle.is_some()) {
        return Err(ProvisionError::RemoteBucket(name.clone()).into());
    }
    if spec.existing.is_some() && spec.on.as_deref().is_none_or(|on| on == LEAST_BUSY) {
        return Err(ProvisionError::NoRemote(name.clone()).into());
    }
    for (tag, value) in spec.tags.iter().flatten() {
        // As with policies, a value that is already stored must not prevent a node from starting.
        if !there.is_some_and(|bucket| bucket.tags.iter().any(|kept| (&kept.0, &kept.1) == (tag, value))) {
            check_mode(name, tag, value)?;
        }
    }
    if let Some(spec) = &spec.quota {
        quota::updated(None, spec)?;
    }
    if let Some(rules) = &spec.lifecycle {
        rules::parse(rules, admin.day_ms)?;
    }
    Ok(())
}

/// Rejects a misspelled mode tag, with which the bucket would give weaker guarantees than its owner expects.
fn check_mode(bucket: &str, tag: &str, value: &str) -> Result<(), InvalidInput> {
    let (what, value, expected) = match tag {
        AckMode::TAG if AckMode::parse(value).is_none() => (tag, value, "majority, all or leader"),
        ReadMode::TAG if ReadMode::parse(value).is_none() => (tag, value, "strong, session or eventual"),
        AckMode::TAG | ReadMode::TAG => return Ok(()),
        _ if tag.starts_with("holdfast.") => ("a tag", tag, "holdfast.ack, holdfast.read, or another prefix"),
        _ => return Ok(()),
    };
    Err(InvalidInput::Value { what: format!("{what} of bucket {bucket:?}"), value: value.to_owned(), expected })
}

pub fn remote_spec(remote: &RemoteEntry) -> Result<RemoteSpec, AdminError> {
    let missing = || ProvisionError::Incomplete { what: "remote", name: remote.name.clone(), element: "secret_key" };
    Ok(RemoteSpec {
        endpoint: remote.endpoint.clone(),
        region: remote.region.clone(),
        access_key: remote.access_key.clone(),
        secret_key: remote.secret_key.clone().ok_or_else(missing)?,
        session_token: remote.session_token.clone(),
        ca: remote.ca.clone(),
        ops: remote.ops.clone(),
    })
}

/// Adds the name of the policy's file to a policy error.
pub fn named(error: AdminError, file: Option<&PathBuf>) -> AdminError {
    match (error, file) {
        (AdminError::Policy { name, error }, Some(file)) => {
            AdminError::Policy { name: format!("{name} ({})", file.display()), error }
        }
        (error, _) => error,
    }
}
