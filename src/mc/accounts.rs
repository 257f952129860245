//! `mc admin user svcacct`. A service account is an access key whose ID is not the name of its user.

use holdfast_gateway_iam::records;
use holdfast_wire::identity::{AccessKey, EntityKind, Identities, IdentityChange};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::call::{self, Call, Reply};
use super::document::{self, Audience, MinioPolicy};
use super::error::McError;
use super::{ldap, managed, users};
use crate::admin::{Admin, AdminError};
use crate::resource::key::{self, KeyUpdate};
use crate::text::timestamp;

/// The expiry of a key that never expires.
const NEVER: &str = "1970-01-01T00:00:00Z";

/// Holdfast does not store the `name` and `description` of this request.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AddAccount {
    target_user: Option<String>,
    access_key: Option<String>,
    secret_key: Option<String>,
    policy: Option<Value>,
    expiration: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UpdateAccount {
    new_secret_key: Option<String>,
    new_status: Option<String>,
    new_policy: Option<Value>,
    new_expiration: Option<String>,
}

pub async fn add(call: &mut Call<'_>) -> Reply {
    let (mut request, admin) = (call.decrypted::<AddAccount>().await?, call.admin());
    let name = request.target_user.clone().unwrap_or_default();
    if admin.ldap.is_some() && !is_root(admin, &name) && !admin.identities().await?.users.contains_key(&name) {
        request.target_user = Some(ldap::enroll(call, &name).await?);
    }
    create(call, request).await
}

/// `mc idp ldap accesskey create`, whose user need not have signed in before.
pub async fn add_for_ldap(call: &mut Call<'_>) -> Reply {
    let request: AddAccount = call.decrypted().await?;
    let name = request.target_user.as_deref().filter(|name| !is_root(call.admin(), name));
    let name = name.ok_or(McError::Argument("Specify the name of a user of the directory"))?;
    let target_user = Some(ldap::enroll(call, name).await?);
    create(call, AddAccount { target_user, ..request }).await
}

async fn create(call: &mut Call<'_>, request: AddAccount) -> Reply {
    let admin = call.admin();
    let parent = request.target_user.unwrap_or_default();
    let (user, is_root) = (user_for(admin, &parent), is_root(admin, &parent));
    let generated = key::generate(admin, user);
    let id = given(request.access_key).unwrap_or(generated.access_key);
    let secret = given(request.secret_key).unwrap_or(generated.secret_key);
    call.subject = format!("{id} of user {user}");
    key::check_credentials(&id, &secret)?;
    let audience = Audience::of(&admin.identities().await?, EntityKind::User, user);
    let (policy, expires) = (own_policy(request.policy, audience)?, expiry(request.expiration));
    call.change(|now| {
        if now.keys.contains_key(&id) || now.users.contains_key(&id) || admin.root() == Some(&id) {
            return Err(AdminError::Exists { kind: EntityKind::Key, name: id.clone() });
        }
        managed::check_name(&id)?;
        let mut changes =
            if is_root { managed::create_root(now)? } else { users::find(now, user).map(|_| Vec::new())? };
        let (user, secret, expires) = (Some(user), Some(secret.as_str()), expires.as_deref());
        let update = KeyUpdate { user, secret, expires, ..KeyUpdate::default() };
        changes.extend(store(admin, now, &id, update, Some(policy.as_ref()))?);
        Ok(changes)
    })
    .await?;
    let expires = expires.as_deref().unwrap_or("never");
    let expires_ms = timestamp::parse(expires, admin.seams.clock.unix_millis()).map_err(AdminError::from)?;
    let credentials = json!({ "accessKey": id, "secretKey": secret, "expiration": expiration(expires_ms) });
    call.encrypted(json!({ "credentials": credentials })).await
}

pub async fn update(call: &Call<'_>) -> Reply {
    let (request, id) = (call.decrypted::<UpdateAccount>().await?, call.query("accessKey"));
    let (secret, expires) = (given(request.new_secret_key), expiry(request.new_expiration));
    if let Some(secret) = &secret {
        key::check_credentials(&id, secret)?;
    }
    let enabled = given(request.new_status).map(|status| users::is_enabled(&status)).transpose()?;
    let now = call.admin().identities().await?;
    let audience = Audience::of(&now, EntityKind::User, &find(&now, &id)?.user);
    let policy = request.new_policy.map(|policy| own_policy(Some(policy), audience)).transpose()?;
    let update = KeyUpdate { secret: secret.as_deref(), enabled, expires: expires.as_deref(), ..KeyUpdate::default() };
    let (admin, policy) = (call.admin(), policy.as_ref().map(Option::as_ref));
    call.change(|now| find(now, &id).and_then(|_| store(admin, now, &id, update, policy))).await?;
    Ok(call::empty(StatusCode::NO_CONTENT))
}

pub async fn info(call: &Call<'_>) -> Reply {
    let (id, now) = (call.query("accessKey"), call.admin().identities().await?);
    let key = find(&now, &id)?;
    let mut info = describe(call.admin(), &now, &id, key);
    // `mc` recognizes `NEVER` only in lists, and would show the key as expired here.
    info["expiration"] = json!(key.expires_ms.map(timestamp::format));
    // Without a policy of its own, the key has those of its user.
    let implied = || {
        let names = now.users.get(&key.user).into_iter().flat_map(|it| &it.policies);
        let documents = names.filter(|name| *name != managed::NO_OWNER_ACCESS);
        document::merged(documents.filter_map(|name| document::shown(&now, name)))
    };
    info["policy"] = document::shown(&now, &records::key_policy_name(&id)).unwrap_or_else(implied).to_string().into();
    call.encrypted(info).await
}

pub async fn list(call: &Call<'_>) -> Reply {
    let (parent, admin, now) = (call.query("user"), call.admin(), call.admin().identities().await?);
    let keys = now.keys_of(user_for(admin, &parent)).filter(|(id, key)| key.user != **id);
    let accounts: Vec<_> = keys.map(|(id, key)| describe(admin, &now, id, key)).collect();
    call.encrypted(json!({ "accounts": accounts })).await
}

pub async fn remove(call: &Call<'_>) -> Reply {
    let id = call.query("accessKey");
    call.change(|now| find(now, &id).map(|_| key::remove(now, &id))).await?;
    Ok(call::empty(StatusCode::NO_CONTENT))
}

/// The changes that apply `update`. `policy` is as in [`KeyUpdate`].
fn store(
    admin: &Admin,
    now: &Identities,
    id: &str,
    update: KeyUpdate<'_>,
    policy: Option<Option<&MinioPolicy>>,
) -> Result<Vec<IdentityChange>, AdminError> {
    let update = KeyUpdate { policy: policy.map(|policy| policy.map(|policy| &policy.translated)), ..update };
    let mut changes = key::changes(admin, now, id, update)?;
    changes.extend(policy.flatten().and_then(|policy| policy.keep_original(now, &records::key_policy_name(id))));
    Ok(changes)
}

fn find<'a>(now: &'a Identities, id: &str) -> Result<&'a AccessKey, AdminError> {
    let key = now.keys.get(id).filter(|key| key.user != id);
    key.ok_or_else(|| AdminError::NoSuch { kind: EntityKind::Key, name: id.to_owned() })
}

pub fn describe(admin: &Admin, now: &Identities, id: &str, key: &AccessKey) -> Value {
    json!({
        "accessKey": id,
        "parentUser": admin.root().filter(|_| key.user == managed::ROOT).unwrap_or(&key.user),
        "accountStatus": if key.enabled { "on" } else { "off" },
        "impliedPolicy": records::key_policy(now, id).is_none(),
        "expiration": expiration(key.expires_ms),
    })
}

/// A request that names no user is about its caller.
fn is_root(admin: &Admin, parent: &str) -> bool {
    parent.is_empty() || admin.root() == Some(parent)
}

/// The Holdfast user who has the service accounts of `parent`.
fn user_for<'a>(admin: &Admin, parent: &'a str) -> &'a str {
    if is_root(admin, parent) { managed::ROOT } else { parent }
}

/// As in MinIO, a document without a version and statements means that the key has no policy of its own.
fn own_policy(document: Option<Value>, audience: Audience) -> Result<Option<MinioPolicy>, McError> {
    let is_empty = |value: &Value| value.is_null() || *value == "" || *value == json!([]);
    let is_blank = |document: &Value| document.as_object().is_some_and(|fields| fields.values().all(is_empty));
    document
        .filter(|it| !is_blank(it))
        .map(|document| MinioPolicy::new(&document, audience).map_err(McError::Policy))
        .transpose()
}

/// Converts an expiry for [`KeyUpdate`]. Go's zero time also means that there is none.
fn expiry(time: Option<String>) -> Option<String> {
    given(time).map(|time| if time == NEVER || time.starts_with("0001-") { "never".to_owned() } else { time })
}

fn expiration(expires_ms: Option<u64>) -> String {
    expires_ms.map_or_else(|| NEVER.to_owned(), timestamp::format)
}

fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}
