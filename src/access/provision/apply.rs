//! Applies a provision file: identities in one step, then remotes, then buckets. A failure names what was done before it.

use holdfast_gateway::auth::records;
use holdfast_wire::configuration::{BucketChange, Document, Versioning};
use holdfast_wire::identity::{Identities, IdentityChange};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::check::{named, remote_wish};
use super::{BucketEntry, GroupEntry, KeyEntry, PolicyEntry, Provision, ProvisionFileError, RoleEntry, UserEntry};
use crate::access::keys::KeyUpdate;
use crate::access::{Access, AccessError, edit};

/// What was done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Applied")]
pub struct ProvisionResult {
    /// What was made or changed, one line each.
    pub changed: Vec<String>,
}

fn partly(ProvisionResult { changed }: ProvisionResult, error: AccessError) -> AccessError {
    match changed.is_empty() {
        true => error,
        false => AccessError::Partly { done: changed, error: Box::new(error) },
    }
}

impl Access {
    /// Brings about what `wish` says. It is checked as a whole first: what cannot be is refused before anything is done.
    pub async fn provision(&self, wish: &Provision) -> Result<ProvisionResult, AccessError> {
        self.check_provision(wish).await?;
        let mut applied = ProvisionResult::default();
        let named = parking_lot::Mutex::new(Vec::new());
        self.change(|now| {
            let changes = self.identity_changes(now, wish)?;
            *named.lock() = changes.iter().map(describe).collect();
            Ok(changes)
        })
        .await?;
        applied.changed.extend(named.into_inner());
        for remote in &wish.remotes {
            // It may be away just now: whether it takes the key, its first bucket shows.
            match self.set_remote(&remote.name, &remote_wish(remote)?, false).await {
                Ok(true) => applied.changed.push(format!("remote {}", remote.name)),
                Ok(false) => {}
                Err(error) => return Err(partly(applied, error)),
            }
        }
        for bucket in &wish.buckets {
            if let Err(error) = self.provision_bucket(bucket, &mut applied).await {
                return Err(partly(applied, error));
            }
        }
        Ok(applied)
    }

    fn identity_changes(&self, now: &Identities, wish: &Provision) -> Result<Vec<IdentityChange>, AccessError> {
        let mut changes = Vec::new();
        for PolicyEntry { name, document, document_file } in &wish.policies {
            let missing = || ProvisionFileError::Incomplete { what: "policy", name: name.clone(), element: "document" };
            let document = document.clone().ok_or_else(missing)?;
            let change = edit::policy(now, name, &edit::PolicySpec { document });
            changes.extend(change.map_err(|error| named(error, document_file.as_ref()))?);
        }
        for UserEntry { name, enabled, policies } in &wish.users {
            changes.extend(edit::user(now, name, &edit::UserSpec { enabled: *enabled, policies: policies.clone() })?);
        }
        for GroupEntry { name, members, policies } in &wish.groups {
            let group = edit::GroupSpec { members: members.clone(), policies: policies.clone() };
            changes.extend(edit::group(now, name, &group)?);
        }
        for RoleEntry { name, trust, trust_file, policies, session_max_s } in &wish.roles {
            let role =
                edit::RoleSpec { trust: trust.clone(), policies: policies.clone(), session_max_s: *session_max_s };
            changes.extend(edit::role(now, name, &role).map_err(|error| named(error, trust_file.as_ref()))?);
        }
        for key in &wish.keys {
            changes.extend(self.key_change(now, key)?);
        }
        Ok(changes)
    }

    fn key_change(&self, now: &Identities, wish: &KeyEntry) -> Result<Vec<IdentityChange>, AccessError> {
        let id = &wish.access_key;
        let missing = |element| ProvisionFileError::Incomplete { what: "key", name: id.clone(), element };
        let secret = wish.secret_key.as_deref().ok_or_else(|| missing("secret_key"))?;
        edit::key_halves(id, secret)?;
        // The server reads no files. Without its policy the key would get all rights of its user.
        if wish.policy_file.is_some() && wish.policy.is_none() {
            return Err(missing("policy").into());
        }
        let update = KeyUpdate {
            user: Some(&wish.user),
            secret: Some(secret),
            enabled: wish.enabled,
            expires: wish.expires.as_deref(),
            policy: wish.policy.as_ref().map(Some),
        };
        self.key_changes(now, id, update).map_err(|error| named(error, wish.policy_file.as_ref()))
    }

    async fn provision_bucket(&self, wish: &BucketEntry, applied: &mut ProvisionResult) -> Result<(), AccessError> {
        let name = &wish.name;
        let mut bucket = match self.bucket(name).await {
            Ok(bucket) => bucket,
            Err(AccessError::NoSuchBucket(_)) => {
                let owner = wish.owner.as_deref().or(self.root());
                let owner = owner.ok_or_else(|| ProvisionFileError::NoOwner(name.clone()))?;
                let made = self.make_bucket(name, owner, wish.on.as_deref(), wish.existing.as_deref()).await?;
                applied.changed.push(format!("bucket {name}"));
                made
            }
            Err(error) => return Err(error),
        };
        if let Some(on) = wish.versioning {
            let wanted = if on { Versioning::Enabled } else { Versioning::Suspended };
            let off = !on && bucket.versioning() == Versioning::Off;
            if bucket.versioning() != wanted && !off {
                bucket = self.change_bucket(name, BucketChange::Versioning(wanted)).await?;
                applied.changed.push(format!("versioning of bucket {name}"));
            }
        }
        if let Some(tags) = &wish.tags {
            let tags: Vec<(String, String)> = tags.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
            if bucket.tags != tags {
                bucket = self.change_bucket(name, BucketChange::Tags(tags)).await?;
                applied.changed.push(format!("tags of bucket {name}"));
            }
        }
        if let Some(policy) = &wish.policy {
            let text = edit::document(policy);
            if bucket.document(Document::Policy) != Some(&text) {
                self.set_bucket_policy(name, Some(text)).await?;
                applied.changed.push(format!("policy of bucket {name}"));
            }
        }
        if let Some(quota) = &wish.quota
            && self.set_quota(name, quota).await?.1
        {
            applied.changed.push(format!("quota of bucket {name}"));
        }
        if let Some(rules) = &wish.lifecycle
            && self.set_lifecycle(&bucket, rules).await?
        {
            applied.changed.push(format!("lifecycle of bucket {name}"));
        }
        Ok(())
    }
}

/// A change in words, without secrets.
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
