//! Finds the mistakes in a provision file before any of it is applied.

use std::path::PathBuf;

use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_wire::bucket::{AckMode, Bucket, ReadMode};
use holdfast_wire::configuration::Document;
use holdfast_wire::id::BucketName;
use holdfast_wire::remote::{Remote, RemoteBucket, RemoteRefusal, Remotes};
use holdfast_wire::replication::ReplicationLink;

use super::error::ProvisionError;
use super::remotes::RemoteKind;
use super::{BucketEntry, Provision, events, replication};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::bucket::{changes, quota};
use crate::resource::history;
use crate::resource::lifecycle::rules;
use crate::resource::policy::document;
use crate::resource::remote::{self, LEAST_BUSY, target};

/// Validates the site, remotes and buckets. Identities need no separate validation, because they change first and atomically.
pub async fn check(admin: &Admin, spec: &Provision) -> Result<(), AdminError> {
    if let Some(site) = &spec.site {
        if spec.remotes.iter().any(|remote| remote.name == site.partner) {
            return Err(ProvisionError::PartnerIsRemote(site.partner.clone()).into());
        }
        let request = site.request()?;
        request.to_start(true)?;
        request.partner.check(admin).await?;
    }
    let known = admin.buckets().await?;
    let remotes = check_remotes(admin, spec, &known).await?;
    for bucket in &spec.buckets {
        let there = known.iter().find(|known| known.name.as_str() == bucket.name);
        check_bucket(admin, bucket, there).map_err(|error| named(error, bucket.policy_file.as_ref()))?;
        if let Some(on) = bucket.on.as_ref().filter(|on| there.is_none() && *on != LEAST_BUSY) {
            let store = remotes.stores.get(on).ok_or_else(|| AdminError::NoSuchRemote(on.clone()))?;
            if !store.is_store() {
                return Err(remote::not_a_store(on));
            }
        }
        if let Some(entries) = &bucket.events {
            events::check_targets(&bucket.name, &events::rules(&bucket.name, entries, &admin.region)?, &remotes)?;
        }
        replication::check(bucket, there, &remotes)?;
    }
    Ok(())
}

/// Validates the file's remotes. Returns all remotes as they will be, or none if the file does not refer to any.
async fn check_remotes(admin: &Admin, spec: &Provision, buckets: &[Bucket]) -> Result<Remotes, AdminError> {
    let refers = |bucket: &BucketEntry| {
        bucket.on.is_some() || bucket.events.is_some() || bucket.replicate_to.is_some() || bucket.standby_of.is_some()
    };
    if spec.remotes.is_empty() && !spec.buckets.iter().any(refers) {
        return Ok(Remotes::default());
    }
    let mut remotes = remote::all(admin).await?;
    for entry in &spec.remotes {
        let name = &entry.name;
        let remote = match entry.kind()? {
            RemoteKind::Store(store) => remote::plan(admin, name, &store, &remotes)?,
            RemoteKind::Target(target) => target::plan(admin, name, &target, &remotes)?.remote,
        };
        if let Some(refusal) = buckets.iter().find_map(|bucket| conflict(spec, name, &remote, bucket)) {
            return Err(AdminError::conflict(format!("remote {name:?}: {refusal}")));
        }
        remotes.stores.insert(name.clone(), remote);
    }
    Ok(remotes)
}

/// The reason why the root group would refuse to replace the remote `name`, which `bucket` may be using.
fn conflict(spec: &Provision, name: &str, remote: &Remote, bucket: &Bucket) -> Option<RemoteRefusal> {
    if !remote.is_store() && RemoteBucket::needed_by(bucket).is_some_and(|at| at.remote == name) {
        return Some(RemoteRefusal::InUse { bucket: bucket.name.to_string() });
    }
    let is_withdrawn = |link: &ReplicationLink| {
        let is_offered = remote.destination_of(bucket.name.as_str()) == Some(link.other.bucket.as_str());
        !(remote.is_store() && (link.role.is_paired() || is_offered))
    };
    if ReplicationLink::of(bucket).is_some_and(|link| link.other.remote == name && is_withdrawn(&link)) {
        return Some(RemoteRefusal::Replicates { bucket: bucket.name.to_string() });
    }
    let gets_new_rules = spec.buckets.iter().any(|entry| entry.name == bucket.name.as_str() && entry.events.is_some());
    let refused = target::is_excluded(bucket, name, remote) && (remote.is_store() || !gets_new_rules);
    refused.then(|| RemoteRefusal::Notifies { bucket: bucket.name.to_string() })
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
    if spec.on.is_some() && spec.placement.is_some() {
        return Err(ProvisionError::RemotePlacement(name.clone()).into());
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
    if let Some(days) = spec.history_days {
        history::window(admin, days)?;
        if elsewhere {
            return Err(ProvisionError::RemoteHistory(name.clone()).into());
        }
    }
    if let Some(keep) = &spec.keep_changes {
        changes::parse(keep)?;
    }
    Ok(())
}

/// Rejects a misspelled mode tag, with which the bucket would give weaker guarantees than its owner expects.
fn check_mode(bucket: &str, tag: &str, value: &str) -> Result<(), InvalidInput> {
    let (what, value, expected) = match tag {
        AckMode::TAG if AckMode::parse(value).is_none() => (tag, value, "majority, all or leader"),
        ReadMode::TAG if ReadMode::parse(value).is_none() => (tag, value, "strong, session or eventual"),
        Bucket::RENAMES_TAG if value.parse::<bool>().is_err() => (tag, value, "true or false"),
        AckMode::TAG | ReadMode::TAG | Bucket::RENAMES_TAG => return Ok(()),
        _ if tag.starts_with("holdfast.") => {
            ("a tag", tag, "holdfast.ack, holdfast.read, holdfast.renames, or another prefix")
        }
        _ => return Ok(()),
    };
    Err(InvalidInput::Value { what: format!("{what} of bucket {bucket:?}"), value: value.to_owned(), expected })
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
