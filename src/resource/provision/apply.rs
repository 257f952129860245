//! Applies a provision file: identities atomically, then remotes, then buckets. An error lists the earlier changes.

use holdfast_gateway::auth::records;
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::identity::{Identities, IdentityChange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::{named, remote_spec};
use super::error::ProvisionError;
use super::{BucketEntry, GroupEntry, KeyEntry, PolicyEntry, Provision, RoleEntry, UserEntry, check};
use crate::admin::{Admin, AdminError, InvalidInput};
use crate::resource::bucket::quota;
use crate::resource::group::GroupSpec;
use crate::resource::key::KeyUpdate;
use crate::resource::policy::{PolicySpec, document};
use crate::resource::role::RoleSpec;
use crate::resource::user::UserSpec;
use crate::resource::{bucket, group, key, lifecycle, policy, remote, role, user};

/// The result of applying a provision file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProvisionResult {
    /// What was created or updated, one line each.
    pub changed: Vec<String>,
}

/// Applies a provision file. It is validated as a whole first, so an invalid file changes nothing.
pub async fn apply(admin: &Admin, spec: &Provision) -> Result<ProvisionResult, AdminError> {
    check::check(admin, spec).await?;
    let mut applied = ProvisionResult::default();
    let named = parking_lot::Mutex::new(Vec::new());
    admin
        .change_identities(|now| {
            let changes = identity_changes(admin, now, spec)?;
            *named.lock() = changes.iter().map(describe).collect();
            Ok(changes)
        })
        .await?;
    applied.changed.extend(named.into_inner());
    for remote in &spec.remotes {
        // The remote may be down at the moment, so its credentials are tested only with its first bucket.
        match remote::set(admin, &remote.name, &remote_spec(remote)?, false).await {
            Ok(true) => applied.changed.push(format!("remote {}", remote.name)),
            Ok(false) => {}
            Err(error) => return Err(partial(applied, error)),
        }
    }
    for bucket in &spec.buckets {
        if let Err(error) = apply_bucket(admin, bucket, &mut applied).await {
            return Err(partial(applied, error));
        }
    }
    Ok(applied)
}

fn identity_changes(admin: &Admin, now: &Identities, spec: &Provision) -> Result<Vec<IdentityChange>, AdminError> {
    let mut changes = Vec::new();
    for PolicyEntry { name, document, document_file } in &spec.policies {
        let missing = || ProvisionError::Incomplete { what: "policy", name: name.clone(), element: "document" };
        let document = document.clone().ok_or_else(missing)?;
        let change = policy::changes(now, name, &PolicySpec { document });
        changes.extend(change.map_err(|error| named(error, document_file.as_ref()))?);
    }
    for UserEntry { name, enabled, policies } in &spec.users {
        changes.extend(user::changes(now, name, &UserSpec { enabled: *enabled, policies: policies.clone() })?);
    }
    for GroupEntry { name, members, policies } in &spec.groups {
        let group = GroupSpec { members: members.clone(), policies: policies.clone() };
        changes.extend(group::changes(now, name, &group)?);
    }
    for RoleEntry { name, trust, trust_file, policies, session_max_s } in &spec.roles {
        let role = RoleSpec { trust: trust.clone(), policies: policies.clone(), session_max_s: *session_max_s };
        changes.extend(role::changes(now, name, &role).map_err(|error| named(error, trust_file.as_ref()))?);
    }
    for key in &spec.keys {
        changes.extend(key_change(admin, now, key)?);
    }
    Ok(changes)
}

fn key_change(admin: &Admin, now: &Identities, spec: &KeyEntry) -> Result<Vec<IdentityChange>, AdminError> {
    let id = &spec.access_key;
    let missing = |element| ProvisionError::Incomplete { what: "key", name: id.clone(), element };
    let secret = spec.secret_key.as_deref().ok_or_else(|| missing("secret_key"))?;
    key::check_credentials(id, secret)?;
    // The server reads no files. Without its policy, the key would get all permissions of its user.
    if spec.policy_file.is_some() && spec.policy.is_none() {
        return Err(missing("policy").into());
    }
    let update = KeyUpdate {
        user: Some(&spec.user),
        secret: Some(secret),
        enabled: spec.enabled,
        expires: spec.expires.as_deref(),
        policy: spec.policy.as_ref().map(Some),
    };
    key::changes(admin, now, id, update).map_err(|error| named(error, spec.policy_file.as_ref()))
}

async fn apply_bucket(admin: &Admin, spec: &BucketEntry, applied: &mut ProvisionResult) -> Result<(), AdminError> {
    let name = &spec.name;
    let mut bucket = match admin.bucket(name).await {
        Ok(bucket) => bucket,
        Err(AdminError::NoSuchBucket(_)) => {
            let owner = spec.owner.as_deref().or(admin.root());
            let owner = owner.ok_or_else(|| InvalidInput::NoOwner(name.clone()))?;
            let made = bucket::create(admin, name, owner, spec.on.as_deref(), spec.existing.as_deref()).await?;
            applied.changed.push(format!("bucket {name}"));
            made
        }
        Err(error) => return Err(error),
    };
    if let Some(on) = spec.versioning {
        let wanted = if on { Versioning::Enabled } else { Versioning::Suspended };
        let off = !on && bucket.versioning() == Versioning::Off;
        if bucket.versioning() != wanted && !off {
            bucket = admin.change_bucket(name, BucketChange::Versioning(wanted)).await?;
            applied.changed.push(format!("versioning of bucket {name}"));
        }
    }
    if let Some(tags) = &spec.tags {
        let tags: Vec<(String, String)> = tags.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        if bucket.tags != tags {
            bucket = admin.change_bucket(name, BucketChange::Tags(tags)).await?;
            applied.changed.push(format!("tags of bucket {name}"));
        }
    }
    if let Some(policy) = &spec.policy {
        let text = document::to_text(policy);
        if bucket.document(Document::Policy) != Some(&text) {
            bucket::policy::set(admin, name, Some(text)).await?;
            applied.changed.push(format!("policy of bucket {name}"));
        }
    }
    if let Some(quota) = &spec.quota
        && quota::set(admin, name, quota).await?.1
    {
        applied.changed.push(format!("quota of bucket {name}"));
    }
    if let Some(rules) = &spec.lifecycle
        && lifecycle::set(admin, &bucket, rules).await?
    {
        applied.changed.push(format!("lifecycle of bucket {name}"));
    }
    Ok(())
}

fn partial(ProvisionResult { changed }: ProvisionResult, error: AdminError) -> AdminError {
    match changed.is_empty() {
        true => error,
        false => AdminError::Partial { done: changed, error: Box::new(error) },
    }
}

/// Describes a change, without secrets.
fn describe(change: &IdentityChange) -> String {
    let (kind, name, removed) = match change {
        IdentityChange::User(name, value) => ("user", name, value.is_none()),
        IdentityChange::Group(name, value) => ("group", name, value.is_none()),
        IdentityChange::Role(name, value) => ("role", name, value.is_none()),
        IdentityChange::Policy(name, _) if let Some(id) = records::key_of(name) => {
            return format!("policy of key {id}");
        }
        IdentityChange::Policy(name, value) => ("policy", name, value.is_none()),
        IdentityChange::Key(name, value) => ("key", name, value.is_none()),
    };
    format!("{kind} {name}{}", if removed { " removed" } else { "" })
}
