//! Creates, shows, lists and deletes users, groups, roles and policies, as far as that is the same for all of them.

use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_iam::records::details::Details;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};

use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::{Request, noun};
use super::response::{Changed, Xml};
use super::tags;
use crate::admin::AdminError;
use crate::resource::identity;
use crate::resource::principal::Principal;
use crate::resource::user::{self, UserSpec};

/// Creates the entity that a request describes. `changes` gets its name.
pub fn create(
    request: &Request<'_>,
    now: &Identities,
    changes: impl FnOnce(&str) -> Result<Vec<IdentityChange>, ActionError>,
) -> Result<Changed, ActionError> {
    let kind = request.kind;
    let name = request.new_name(&format!("{}Name", noun(kind)))?;
    let prefix = match kind {
        EntityKind::Group => Some("AGPA"),
        EntityKind::Policy => Some("ANPA"),
        _ => None,
    };
    let details = Details {
        id: prefix.map(|prefix| format!("{prefix}{:017X}", request.random >> 60)),
        path: request.path("Path")?.unwrap_or("/").to_owned(),
        created_ms: request.now_ms,
        description: request.description()?.filter(|text| !text.is_empty()).map(str::to_owned),
        tags: tags::requested(request)?,
        versions: None,
    };
    let entity = Entity { kind, name: name.to_owned(), details };
    // A user with the name of the root key would own everything that root owns.
    let is_taken = match kind {
        EntityKind::User => request.root == Some(name),
        EntityKind::Policy => Entity::policy(now, &entity.arn()).is_ok(),
        _ => false,
    };
    if is_taken || now.has(kind, name) {
        return Err(AdminError::Exists { kind, name: name.to_owned() }.into());
    }
    entity.check_changeable()?;
    let mut changes = changes(name)?;
    changes.extend(entity.store(now)?);
    let after = now.change(changes.clone()).map_err(AdminError::Refused)?;
    Ok(Changed::new(changes).returning(noun(kind), entity.describe(&after)))
}

pub fn create_user(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    create(request, now, |name| Ok(user::changes(now, name, &UserSpec::default())?))
}

pub fn get(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    Ok(Xml::default().child(noun(request.kind), Entity::find(request, now, request.kind)?.describe(now)))
}

/// Without a name, it describes the caller.
pub fn get_user(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let user = match request.optional("UserName") {
        None if request.who.is_root() => {
            Xml::default().text("UserId", ACCOUNT).text("Arn", request.who.arn()).time("CreateDate", 0)
        }
        _ => Entity::named(now, EntityKind::User, request.user_or_caller()?)?.describe(now),
    };
    Ok(Xml::default().child("User", user))
}

/// Lists users, groups or roles.
pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let (kind, page) = (request.kind, Page::of(request)?);
    let names: Box<dyn Iterator<Item = &String>> = match kind {
        EntityKind::Group => Box::new(now.groups.iter_from(&page.first).map(|(name, _)| name)),
        EntityKind::Role => Box::new(now.roles.iter_from(&page.first).map(|(name, _)| name)),
        _ => Box::new(now.users.iter_from(&page.first).map(|(name, _)| name)),
    };
    let all = names.map(|name| (name, Entity::of(now, kind, name)));
    let selected = all.filter(|(_, entity)| request.selects(&entity.details.path));
    Ok(page.list(&format!("{}s", noun(kind)), selected, |entity| entity.summary(now)))
}

/// Changes the path.
pub fn update_user(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let mut user = Entity::for_change(request, now, EntityKind::User)?;
    if request.optional("NewUserName").is_some_and(|name| name != user.name) {
        return Err(ActionError::Rename);
    }
    if let Some(path) = request.path("NewPath")? {
        path.clone_into(&mut user.details.path);
    }
    Ok(Changed::new(user.store(now)?))
}

/// The user or role that a request names.
pub fn principal<'a>(request: &Request<'a>) -> Result<Principal<'a>, ActionError> {
    let name = request.name(request.kind)?;
    Ok(if request.kind == EntityKind::Role { Principal::Role(name) } else { Principal::User(name) })
}

/// As at AWS, an entity can be deleted only after everything that depends on it.
pub fn check_unused(request: &Request<'_>, now: &Identities) -> Result<(), ActionError> {
    let entity = Entity::for_change(request, now, request.kind)?;
    // The next sign-in would create such a user again, even if an operator had disabled it.
    if identity::is_of_directory(now, entity.kind, &entity.name) {
        return Err(entity.unmodifiable("it comes from the LDAP directory; remove it with the holdfast command"));
    }
    let (kind, name) = (entity.kind, entity.name.as_str());
    let what = match kind {
        EntityKind::Policy if now.holders_of(name).next().is_some() => "attachments",
        EntityKind::Policy if !entity.versions().inactive.is_empty() => "versions other than the default",
        EntityKind::Policy => return Ok(()),
        EntityKind::User if now.keys_of(name).next().is_some() => "access keys",
        EntityKind::User if now.groups_of(name).next().is_some() => "group memberships",
        EntityKind::Group if now.groups.get(name).is_some_and(|group| !group.members.is_empty()) => "members",
        _ if !identity::policies_of(now, kind, name)?.is_empty() => "attached or inline policies",
        _ => return Ok(()),
    };
    Err(ActionError::InUse { kind, name: name.to_owned(), what })
}
