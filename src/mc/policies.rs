//! `mc admin policy`. A predefined policy is stored when it is first attached.

use std::collections::BTreeSet;

use holdfast_gateway_iam::records;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::call::{self, Call, Reply};
use super::document::{self, MinioPolicy, PREDEFINED};
use super::error::McError;
use super::{managed, users};
use crate::admin::AdminError;
use crate::resource::group::{self, GroupSpec};
use crate::resource::identity;
use crate::resource::policy::{self, PolicySpec};
use crate::resource::user::{self, UserSpec};
use crate::text::timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attachment {
    Attach,
    Detach,
}

#[derive(Deserialize)]
struct ChangePolicies {
    policies: BTreeSet<String>,
    #[serde(default)]
    user: Option<String>,
    #[serde(default)]
    group: Option<String>,
}

/// The user or group to which policies are attached.
enum Holder {
    User(String),
    Group(String),
}

pub async fn create(call: &Call<'_>) -> Reply {
    let name = call.query("name");
    managed::check_name(&name)?;
    let document = serde_json::from_slice(&call.body).map_err(|error| McError::Policy(error.to_string()))?;
    let policy = MinioPolicy::new(&document).map_err(McError::Policy)?;
    call.change(|now| store(now, &name, &policy)).await?;
    Ok(call::empty(StatusCode::OK))
}

pub async fn info(call: &Call<'_>) -> Reply {
    let (name, now) = (call.query("name"), call.admin().identities().await?);
    let document = find(&now, &name).ok_or_else(|| missing(&name))?;
    let info = if call.query("v") == "2" { json!({ "PolicyName": name, "Policy": document }) } else { document };
    Ok(call::json(StatusCode::OK, &info))
}

pub async fn list(call: &Call<'_>) -> Reply {
    let now = call.admin().identities().await?;
    let names = now.policies.keys().map(String::as_str).chain(PREDEFINED);
    let policies: Map<_, _> = names.filter_map(|name| Some((name.to_owned(), find(&now, name)?))).collect();
    Ok(call::json(StatusCode::OK, &policies.into()))
}

/// As in MinIO, removing a policy that does not exist succeeds.
pub async fn remove(call: &Call<'_>) -> Reply {
    let name = call.query("name");
    managed::check_name(&name)?;
    if PREDEFINED.contains(&name.as_str()) {
        return Err(McError::Argument("A predefined policy cannot be removed"));
    }
    call.change(|now| Ok(find(now, &name).map(|_| policy::remove(now, &name)).unwrap_or_default())).await?;
    Ok(call::empty(StatusCode::OK))
}

/// Attaches or detaches policies, and responds with those for which that is a change.
pub async fn change(call: &mut Call<'_>, attachment: Attachment) -> Reply {
    let ChangePolicies { policies, user, group } = call.decrypted().await?;
    let holder = match (user.filter(|name| !name.is_empty()), group.filter(|name| !name.is_empty())) {
        (Some(user), None) => Holder::User(user),
        (None, Some(group)) => Holder::Group(group),
        _ => return Err(McError::Argument("Specify either a user or a group")),
    };
    call.subject = holder.subject(&policies);
    policies.iter().try_for_each(|name| managed::check_name(name))?;
    let changed = Mutex::new(BTreeSet::new());
    call.change(|now| {
        let before = &holder.policies(now)?;
        let after = if attachment == Attachment::Attach { before | &policies } else { before - &policies };
        *changed.lock() = before ^ &after;
        holder.changes(now, after)
    })
    .await?;
    let changed = changed.into_inner();
    if changed.is_empty() {
        return Err(McError::AlreadyApplied);
    }
    let field = if attachment == Attachment::Attach { "policiesAttached" } else { "policiesDetached" };
    // `mc` ignores a response without a time.
    let time = timestamp::format(call.admin().seams.clock.unix_millis());
    call.encrypted(json!({ field: changed, "updatedAt": time })).await
}

/// Replaces all policies of a user or group. Releases of `mc` before 2023 and several SDKs use this call.
pub async fn set(call: &mut Call<'_>) -> Reply {
    let (name, list) = (call.query("userOrGroup"), call.query("policyName"));
    let holder = if call.query("isGroup") == "true" { Holder::Group(name) } else { Holder::User(name) };
    let policies: BTreeSet<_> = list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect();
    call.subject = holder.subject(&policies);
    policies.iter().try_for_each(|name| managed::check_name(name))?;
    call.change(|now| {
        let kept = holder.policies(now)?.into_iter().filter(|name| managed::is_managed(name));
        holder.changes(now, kept.chain(policies.iter().cloned()).collect())
    })
    .await?;
    Ok(call::empty(StatusCode::OK))
}

impl Holder {
    fn subject(&self, policies: &BTreeSet<String>) -> String {
        let policies = policies.iter().map(String::as_str).collect::<Vec<_>>().join(",");
        match self {
            Self::User(name) => format!("user {name}: {policies}"),
            Self::Group(name) => format!("group {name}: {policies}"),
        }
    }

    fn policies(&self, now: &Identities) -> Result<BTreeSet<String>, AdminError> {
        Ok(identity::named_policies(match self {
            Self::User(name) => &users::find(now, name)?.policies,
            Self::Group(name) => identity::policies_of(now, EntityKind::Group, name)?,
        }))
    }

    /// The changes after which it has exactly these policies.
    fn changes(&self, now: &Identities, policies: BTreeSet<String>) -> Result<Vec<IdentityChange>, AdminError> {
        let mut changes = Vec::new();
        for name in policies.iter().filter(|name| !now.policies.contains_key(*name)) {
            let predefined = document::predefined(name).ok_or_else(|| missing(name))?;
            changes.extend(store(now, name, &MinioPolicy::new(&predefined).map_err(AdminError::invalid)?)?);
        }
        let policies = Some(policies);
        changes.extend(match self {
            Self::User(name) => user::changes(now, name, &UserSpec { policies, ..UserSpec::default() })?,
            Self::Group(name) => group::changes(now, name, &GroupSpec { policies, ..GroupSpec::default() })?,
        });
        Ok(changes)
    }
}

fn store(now: &Identities, name: &str, policy: &MinioPolicy) -> Result<Vec<IdentityChange>, AdminError> {
    let mut changes = policy::changes(now, name, &PolicySpec { document: policy.translated.clone() })?;
    changes.extend(policy.keep_original(now, name));
    Ok(changes)
}

/// The document of a policy that `mc` can see.
fn find(now: &Identities, name: &str) -> Option<Value> {
    let visible = !records::is_record(name) && !managed::is_managed(name);
    document::shown(now, name).or_else(|| document::predefined(name)).filter(|_| visible)
}

fn missing(name: &str) -> AdminError {
    AdminError::NoSuch { kind: EntityKind::Policy, name: name.to_owned() }
}
