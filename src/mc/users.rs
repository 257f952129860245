//! `mc admin user`. A MinIO user is a Holdfast user with an access key of the same name.

use holdfast_wire::identity::{EntityKind, Identities, User};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::call::{self, Call, Reply};
use super::error::McError;
use super::managed;
use crate::admin::AdminError;
use crate::resource::identity;
use crate::resource::key::{self, KeyUpdate};
use crate::resource::principal::{self, Principal};
use crate::resource::user::{self, UserSpec};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AddUser {
    secret_key: String,
    status: String,
}

/// Creates a user, or sets the secret and the status of an existing one.
pub async fn add(call: &Call<'_>) -> Reply {
    let (name, admin) = (call.query("accessKey"), call.admin());
    let request: AddUser = call.decrypted().await?;
    let enabled = Some(is_enabled(&request.status)?);
    key::check_credentials(&name, &request.secret_key)?;
    managed::check_name(&name)?;
    call.change(|now| {
        if admin.root() == Some(&name) || now.keys.get(&name).is_some_and(|key| key.user != name) {
            return Err(AdminError::Exists { kind: EntityKind::Key, name: name.clone() });
        }
        if identity::is_of_directory(now, EntityKind::User, &name) {
            return Err(AdminError::Exists { kind: EntityKind::User, name: name.clone() });
        }
        let (mut changes, policies) = match now.users.contains_key(&name) {
            true => (Vec::new(), None),
            false => (managed::create_no_owner_access(now)?, Some([managed::NO_OWNER_ACCESS.to_owned()].into())),
        };
        changes.extend(user::changes(now, &name, &UserSpec { enabled, policies, ..UserSpec::default() })?);
        let (user, secret) = (Some(name.as_str()), Some(request.secret_key.as_str()));
        let update = KeyUpdate { user, secret, enabled: Some(true), ..KeyUpdate::default() };
        changes.extend(key::changes(admin, now, &name, update)?);
        Ok(changes)
    })
    .await?;
    Ok(call::empty(StatusCode::OK))
}

pub async fn info(call: &Call<'_>) -> Reply {
    let (name, now) = (call.query("accessKey"), call.admin().identities().await?);
    Ok(call::json(StatusCode::OK, &describe(&now, &name, find(&now, &name)?)))
}

pub async fn list(call: &Call<'_>) -> Reply {
    let now = call.admin().identities().await?;
    let users = now.users.iter().filter(|(name, _)| !managed::is_managed(name));
    let users: Map<_, _> = users.map(|(name, user)| (name.clone(), describe(&now, name, user))).collect();
    call.encrypted(users.into()).await
}

pub async fn set_status(call: &mut Call<'_>) -> Reply {
    let (name, status) = (call.query("accessKey"), call.query("status"));
    let spec = UserSpec { enabled: Some(is_enabled(&status)?), ..UserSpec::default() };
    call.subject = format!("{name}: {status}");
    call.change(|now| find(now, &name).and_then(|_| user::changes(now, &name, &spec))).await?;
    Ok(call::empty(StatusCode::OK))
}

pub async fn remove(call: &Call<'_>) -> Reply {
    let name = call.query("accessKey");
    managed::check_name(&name)?;
    principal::remove(call.admin(), Principal::User(&name)).await?;
    Ok(call::empty(StatusCode::OK))
}

/// A user that `mc` can see.
pub fn find<'a>(now: &'a Identities, name: &str) -> Result<&'a User, AdminError> {
    let user = now.users.get(name).filter(|_| !managed::is_managed(name));
    user.ok_or_else(|| AdminError::NoSuch { kind: EntityKind::User, name: name.to_owned() })
}

/// Parses the status of a user or a service account.
pub fn is_enabled(status: &str) -> Result<bool, McError> {
    match status {
        "enabled" | "on" => Ok(true),
        "disabled" | "off" => Ok(false),
        _ => Err(McError::Argument("The status must be enabled or disabled")),
    }
}

fn describe(now: &Identities, name: &str, user: &User) -> Value {
    let named = identity::named_policies(&user.policies);
    let policies: Vec<&str> = named.iter().map(String::as_str).filter(|it| !managed::is_managed(it)).collect();
    let groups = now.groups_of(name);
    json!({
        "status": if user.enabled { "enabled" } else { "disabled" },
        "policyName": policies.join(","),
        "memberOf": groups.map(|(name, _)| name).collect::<Vec<_>>(),
    })
}
