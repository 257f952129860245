//! Groups and their members.

use holdfast_wire::identity::{EntityKind, Identities};

use super::entities;
use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::Request;
use super::response::{Changed, Xml};
use crate::resource::group::{self, GroupSpec};

pub fn create(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    entities::create(request, now, |name| Ok(group::changes(now, name, &GroupSpec::default())?))
}

/// Describes a group with a page of its members.
pub fn get(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let (group, page) = (Entity::find(request, now, EntityKind::Group)?, Page::of(request)?);
    let members = now.groups.get(&group.name).into_iter().flat_map(|group| group.members.iter());
    let describe = |name: &String| Entity::of(now, EntityKind::User, name).summary(now);
    let users = page.list("Users", members.map(|name| (name, name)), describe);
    Ok(Xml::default().child("Group", group.describe(now)).and(users))
}

/// Changes the path or the name.
pub fn update(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let mut entity = Entity::for_change(request, now, EntityKind::Group)?;
    let mut changes = Vec::new();
    if request.optional("NewGroupName").is_some_and(|name| name != entity.name) {
        let name = request.new_name("NewGroupName")?;
        changes = group::rename(now, &entity.name, name)?;
        name.clone_into(&mut entity.name);
    }
    if let Some(path) = request.path("NewPath")? {
        path.clone_into(&mut entity.details.path);
    }
    changes.extend(entity.store(now)?);
    Ok(Changed::new(changes))
}

pub fn delete(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    entities::check_unused(request, now)?;
    Ok(Changed::new(group::remove(now, request.name(EntityKind::Group)?)))
}

pub fn add_user(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    set_member(request, now, true)
}

pub fn remove_user(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    set_member(request, now, false)
}

fn set_member(request: &Request<'_>, now: &Identities, is_member: bool) -> Result<Changed, ActionError> {
    let group = Entity::for_change(request, now, EntityKind::Group)?;
    let user = Entity::for_change(request, now, EntityKind::User)?;
    Ok(Changed::new(group::set_member(now, &group.name, &user.name, is_member)?))
}

pub fn of_user(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let user = Entity::find(request, now, EntityKind::User)?;
    let groups = now.groups_of(&user.name).map(|(name, _)| (name, name));
    Ok(Page::of(request)?.list("Groups", groups, |name| Entity::of(now, EntityKind::Group, name).summary(now)))
}
