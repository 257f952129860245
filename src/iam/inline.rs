//! The inline policies of users, groups and roles.

use holdfast_wire::identity::{EntityKind, Identities};

use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::{Request, noun};
use super::response::{Changed, Xml};
use crate::resource::{identity, inline};

pub fn put(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let (name, text) = (request.new_name("PolicyName")?, request.required("PolicyDocument")?);
    let owner = Entity::for_change(request, now, request.kind)?;
    Ok(Changed::new(inline::set(now, owner.kind, &owner.name, name, text)?))
}

pub fn get(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let (owner, name) = (request.name(request.kind)?, request.name(EntityKind::Policy)?);
    let text = inline::document(now, request.kind, owner, name)?;
    let xml = Xml::default().text(&format!("{}Name", noun(request.kind)), owner).text("PolicyName", name);
    Ok(xml.document("PolicyDocument", text))
}

pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let names = inline::names(identity::policies_of(now, request.kind, request.name(request.kind)?)?);
    Ok(Page::of(request)?.list("PolicyNames", names.iter().map(|name| (name, name.as_str())), Xml::plain))
}

pub fn delete(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let owner = Entity::for_change(request, now, request.kind)?;
    Ok(Changed::new(inline::remove(now, owner.kind, &owner.name, request.name(EntityKind::Policy)?)?))
}
