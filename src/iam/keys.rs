//! Access keys. Without `UserName`, an action is about the keys of the calling user.

use holdfast_wire::identity::{AccessKey, EntityKind, Identities, IdentityChange};

use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::Request;
use super::response::{Changed, Xml};
use crate::admin::{Admin, AdminError};
use crate::resource::key::own::MAX_KEYS;
use crate::resource::key::{self, CreatedKey, KeyUpdate};

pub fn create(request: &Request<'_>, admin: &Admin, now: &Identities) -> Result<Changed, ActionError> {
    let user = owner(request, now)?;
    user.check_changeable()?;
    let CreatedKey { access_key: id, secret_key } = key::generate(admin, &user.name);
    let update = KeyUpdate { user: Some(&user.name), secret: Some(&secret_key), ..KeyUpdate::default() };
    let mut changes = key::changes(admin, now, &id, update)?;
    if request.is_self_service {
        limit_own_key(request, now, &user.name, &mut changes)?;
    }

    let after = now.change(changes.clone()).map_err(AdminError::Refused)?;
    let result = describe((&id, find(&after, &id)?)).text("SecretAccessKey", &secret_key);
    let created = Some(format!("AccessKeyId={id}"));
    Ok(Changed { created, ..Changed::new(changes) }.returning("AccessKey", result))
}

/// A key that users create for themselves expires with the key that they sign with, which it could otherwise outlast.
fn limit_own_key(
    request: &Request<'_>,
    now: &Identities,
    user: &str,
    changes: &mut [IdentityChange],
) -> Result<(), ActionError> {
    if now.keys_of(user).nth(MAX_KEYS - 1).is_some() {
        return Err(ActionError::Limit { what: "access keys", max: MAX_KEYS });
    }

    let expires_ms = signing_key(request, now)?.expires_ms;
    for change in changes {
        if let IdentityChange::Key(_, Some(created)) = change {
            created.expires_ms = expires_ms;
        }
    }
    Ok(())
}

pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let user = owner(request, now)?;
    Ok(Page::of(request)?.list("AccessKeyMetadata", now.keys_of(&user.name).map(|key| (key.0, key)), describe))
}

/// Enables or disables a key.
pub fn update(request: &Request<'_>, admin: &Admin, now: &Identities) -> Result<Changed, ActionError> {
    request.one_of("Status", &["Active", "Inactive"])?;
    let enables = request.required("Status")? == "Active";
    let id = to_change(request, now)?;

    let lasts_until = |key: &AccessKey| key.expires_ms.unwrap_or(u64::MAX);
    if enables && request.is_self_service && lasts_until(find(now, id)?) > lasts_until(signing_key(request, now)?) {
        return Err(ActionError::invalid(
            "AccessKeyId",
            "a key that expires no later than the one that signs the request",
        ));
    }

    let update = KeyUpdate { enabled: Some(enables), ..KeyUpdate::default() };
    Ok(Changed::new(key::changes(admin, now, id, update)?))
}

pub fn delete(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    Ok(Changed::new(key::remove(now, to_change(request, now)?)))
}

/// Names the owner of a key, which Terraform needs to import it. The use of keys is not recorded, so the result leaves
/// that out instead of claiming that the key is unused.
pub fn last_used(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    Ok(Xml::default().text("UserName", &find(now, request.required("AccessKeyId")?)?.user))
}

fn owner(request: &Request<'_>, now: &Identities) -> Result<Entity, ActionError> {
    if request.who.is_root() && request.optional("UserName").is_none() {
        return Err(ActionError::invalid("UserName", "specified, because the root key belongs to no user"));
    }
    Entity::named(now, EntityKind::User, request.user_or_caller()?)
}

/// The ID of the key that a request names, which must belong to the user that it names.
fn to_change<'a>(request: &Request<'a>, now: &Identities) -> Result<&'a str, ActionError> {
    let (user, id) = (owner(request, now)?, request.required("AccessKeyId")?);
    user.check_changeable()?;
    match find(now, id)?.user == user.name {
        true => Ok(id),
        false => Err(ActionError::NotFound(format!("The access key {id:?} of user {:?}", user.name))),
    }
}

fn signing_key<'a>(request: &Request<'_>, now: &'a Identities) -> Result<&'a AccessKey, AdminError> {
    find(now, request.who.access_key().unwrap_or_default())
}

fn find<'a>(now: &'a Identities, id: &str) -> Result<&'a AccessKey, AdminError> {
    now.keys.get(id).ok_or_else(|| AdminError::NoSuch { kind: EntityKind::Key, name: id.to_owned() })
}

fn describe((id, key): (&String, &AccessKey)) -> Xml {
    let xml = Xml::default().text("UserName", &key.user).text("AccessKeyId", id);
    xml.text("Status", if key.enabled { "Active" } else { "Inactive" }).time("CreateDate", key.created_ms)
}
