//! Managed policies, which are Holdfast's named policies.

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};

use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::Request;
use super::response::{Changed, Xml};
use super::{builtin, entities};
use crate::resource::policy::{self, PolicySpec};

pub fn create(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let text = request.required("PolicyDocument")?;
    entities::create(request, now, |name| set_document(now, name, text))
}

/// The changes that store a document exactly as it was sent.
pub fn set_document(now: &Identities, name: &str, text: &str) -> Result<Vec<IdentityChange>, ActionError> {
    Ok(policy::changes(now, name, &PolicySpec { document: text.into() })?)
}

pub fn delete(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    entities::check_unused(request, now)?;
    Ok(Changed::new(policy::remove(now, &Entity::find(request, now, EntityKind::Policy)?.name)))
}

pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let (page, only_attached) = (Page::of(request)?, request.flag("OnlyAttached")?);
    let (scope, is_boundary) = (request.one_of("Scope", &["All", "AWS", "Local"])?, asks_for_boundaries(request)?);
    let stored = now.named_policies_from(&page.first).map(|(name, _)| name.as_str());
    let mut local = stored.filter(|name| builtin::document(name).is_none()).peekable();
    // Built-in policies are listed even while they are not stored.
    let mut built_in = builtin::ALL.into_iter().map(|(name, _)| name).peekable();
    let names = std::iter::from_fn(move || {
        let next = local.peek().copied();
        built_in.next_if(|name| next.is_none_or(|next| *name < next)).or_else(|| local.next())
    });
    let is_selected = |policy: &Entity| {
        !is_boundary
            && scope != Some(if policy.is_builtin() { "Local" } else { "AWS" })
            && request.selects(&policy.details.path)
            && (!only_attached || now.holders_of(&policy.name).next().is_some())
    };
    let all = names.map(|name| (name, Entity::of(now, EntityKind::Policy, name)));
    Ok(page.list("Policies", all.filter(|(_, policy)| is_selected(policy)), |policy| policy.summary(now)))
}

/// Whether a list is limited to permissions boundaries, of which there are none.
pub fn asks_for_boundaries(request: &Request<'_>) -> Result<bool, ActionError> {
    let usage = request.one_of("PolicyUsageFilter", &["PermissionsPolicy", "PermissionsBoundary"])?;
    Ok(usage == Some("PermissionsBoundary"))
}
