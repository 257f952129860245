//! `mc admin policy`. A predefined policy is stored when it is first attached.

use std::collections::BTreeSet;

use holdfast_gateway_iam::policy::minio::uses_sign_in_name;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::call::{self, Call, Reply};
use super::document::{self, Audience, MinioPolicy, PREDEFINED};
use super::error::McError;
use super::ldap::{self, LdapGroup};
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
pub struct ChangePolicies {
    pub policies: BTreeSet<String>,
    #[serde(default)]
    user: Option<String>,
    #[serde(default)]
    group: Option<String>,
}

/// The user or group to which policies are attached.
pub enum Holder {
    User(String),
    Group(String),
    LdapUser(String),
    LdapGroup(LdapGroup),
}

pub async fn create(call: &Call<'_>) -> Reply {
    let name = call.query("name");
    managed::check_name(&name)?;
    let document = serde_json::from_slice(&call.body).map_err(|error| McError::Policy(error.to_string()))?;
    let is_for_directory = (call.admin().ldap.is_some() && uses_sign_in_name(&document))
        || ldap::holds(&call.admin().identities().await?, &name);
    let audience = if is_for_directory { Audience::Directory } else { Audience::Local };
    let policy = MinioPolicy::new(&document, audience).map_err(McError::Policy)?;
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
    let names = now.named_policies().map(|(name, _)| name.as_str()).chain(PREDEFINED);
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

pub async fn change(call: &mut Call<'_>, attachment: Attachment) -> Reply {
    let request: ChangePolicies = call.decrypted().await?;
    let holder = match request.target()? {
        (EntityKind::Group, name) => Holder::Group(name),
        (_, name) => Holder::User(name),
    };
    apply(call, &holder, &request.policies, attachment).await
}

/// Attaches or detaches policies, and responds with those for which that is a change.
pub async fn apply(call: &mut Call<'_>, holder: &Holder, policies: &BTreeSet<String>, attachment: Attachment) -> Reply {
    call.subject = holder.subject(policies);
    policies.iter().try_for_each(|name| managed::check_name(name))?;
    let changed = Mutex::new(BTreeSet::new());
    call.change(|now| {
        let before = &holder.policies(now)?;
        let after = if attachment == Attachment::Attach { before | policies } else { before - policies };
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
    let kind = if call.query("isGroup") == "true" { EntityKind::Group } else { EntityKind::User };
    let policies: BTreeSet<_> = list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect();
    let holder = if call.admin().ldap.is_some() && ldap::as_dn(&name).is_some() {
        let attachment = if policies.is_empty() { Attachment::Detach } else { Attachment::Attach };
        ldap::holder(call, (kind, name), attachment).await?
    } else if kind == EntityKind::Group {
        Holder::Group(name)
    } else {
        Holder::User(name)
    };
    call.subject = holder.subject(&policies);
    policies.iter().try_for_each(|name| managed::check_name(name))?;
    call.change(|now| {
        let kept = holder.policies(now)?.into_iter().filter(|name| managed::is_managed(name));
        holder.changes(now, kept.chain(policies.iter().cloned()).collect())
    })
    .await?;
    Ok(call::empty(StatusCode::OK))
}

impl ChangePolicies {
    /// The user or group that the request names.
    pub fn target(&self) -> Result<(EntityKind, String), McError> {
        match [&self.user, &self.group].map(|name| name.clone().filter(|name| !name.is_empty())) {
            [Some(user), None] => Ok((EntityKind::User, user)),
            [None, Some(group)] => Ok((EntityKind::Group, group)),
            _ => Err(McError::Argument("Specify either a user or a group")),
        }
    }
}

impl Holder {
    fn subject(&self, policies: &BTreeSet<String>) -> String {
        let policies = policies.iter().map(String::as_str).collect::<Vec<_>>().join(",");
        match self {
            Self::User(name) | Self::LdapUser(name) => format!("user {name}: {policies}"),
            Self::Group(name) | Self::LdapGroup(LdapGroup { written: name, .. }) => format!("group {name}: {policies}"),
        }
    }

    fn policies(&self, now: &Identities) -> Result<BTreeSet<String>, AdminError> {
        Ok(identity::named_policies(match self {
            Self::User(name) | Self::LdapUser(name) => &users::find(now, name)?.policies,
            Self::Group(name) => identity::policies_of(now, EntityKind::Group, name)?,
            Self::LdapGroup(group) => match group.find(now)? {
                Some(name) => identity::policies_of(now, EntityKind::Group, &name)?,
                None => return Ok(BTreeSet::new()),
            },
        }))
    }

    /// The changes after which it has exactly these policies.
    fn changes(&self, now: &Identities, mut policies: BTreeSet<String>) -> Result<Vec<IdentityChange>, AdminError> {
        let (mut changes, before) = (Vec::new(), self.policies(now)?);
        for name in policies.difference(&before).filter(|_| self.audience(now) == Audience::Directory) {
            let refused = |why| AdminError::invalid(format!("policy {name:?} cannot apply to directory users: {why}"));
            document::check_for_directory(now, name).map_err(refused)?;
        }
        for name in policies.iter().filter(|name| now.named_policy(name).is_none()) {
            let predefined = document::predefined(name).ok_or_else(|| missing(name))?;
            changes.extend(store(
                now,
                name,
                &MinioPolicy::new(&predefined, Audience::Local).map_err(AdminError::invalid)?,
            )?);
        }
        // A directory user who has any policy may sign in, so the managed one comes with the first and goes with the last.
        if matches!(self, Self::LdapUser(_) | Self::LdapGroup(_)) {
            if policies.iter().all(|name| managed::is_managed(name)) {
                policies.clear();
            } else if before.is_empty() {
                changes.extend(managed::create_no_owner_access(now)?);
                policies.insert(managed::NO_OWNER_ACCESS.to_owned());
            }
        }
        changes.extend(match self {
            Self::User(name) | Self::LdapUser(name) => {
                user::changes(now, name, &UserSpec { policies: Some(policies), ..UserSpec::default() })?
            }
            Self::Group(name) => {
                group::changes(now, name, &GroupSpec { policies: Some(policies), ..GroupSpec::default() })?
            }
            Self::LdapGroup(group) => group.changes(now, policies)?,
        });
        Ok(changes)
    }

    fn audience(&self, now: &Identities) -> Audience {
        match self {
            Self::User(name) => Audience::of(now, EntityKind::User, name),
            Self::Group(name) => Audience::of(now, EntityKind::Group, name),
            Self::LdapUser(_) | Self::LdapGroup(_) => Audience::Directory,
        }
    }
}

fn store(now: &Identities, name: &str, policy: &MinioPolicy) -> Result<Vec<IdentityChange>, AdminError> {
    let mut changes = policy::changes(now, name, &PolicySpec { document: policy.translated.clone() })?;
    changes.extend(policy.keep_original(now, name));
    Ok(changes)
}

/// The document of a policy that `mc` can see.
fn find(now: &Identities, name: &str) -> Option<Value> {
    let visible = identity::policy_name(name).is_ok() && !managed::is_managed(name);
    document::shown(now, name).or_else(|| document::predefined(name)).filter(|_| visible)
}

fn missing(name: &str) -> AdminError {
    AdminError::NoSuch { kind: EntityKind::Policy, name: name.to_owned() }
}
