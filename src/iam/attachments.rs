//! The attachment of managed policies to users, groups and roles.

use std::collections::BTreeSet;

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};

use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::{Request, noun};
use super::response::{Changed, Xml};
use super::{builtin, policies};
use crate::resource::group::{self, GroupSpec};
use crate::resource::identity;
use crate::resource::role::{self, RoleSpec};
use crate::resource::user::{self, UserSpec};

pub fn attach(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let holder = Entity::for_change(request, now, request.kind)?;
    let policy = Entity::find(request, now, EntityKind::Policy)?;
    let mut policies = attached(now, &holder)?;
    // A claim's policy cannot be removed with the claim while somebody else has it.
    if !policy.is_builtin() {
        policy.check_changeable()?;
    }
    let stored = builtin::before_attaching(now, &policy.name)?;
    policies.insert(policy.name);
    Ok(Changed::new(stored.into_iter().chain(replace(now, &holder, policies)?)))
}

pub fn detach(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let holder = Entity::for_change(request, now, request.kind)?;
    let policy = Entity::find(request, now, EntityKind::Policy)?;
    let mut policies = attached(now, &holder)?;
    if !policies.remove(&policy.name) {
        let what = format!("The attachment of {} to {} {:?}", policy.arn(), holder.kind.as_str(), holder.name);
        return Err(ActionError::NotFound(what));
    }
    Ok(Changed::new(replace(now, &holder, policies)?.into_iter().chain(builtin::after_detaching(now, &policy.name))))
}

/// Lists the policies of a user, group or role.
pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let names = attached(now, &Entity::find(request, now, request.kind)?)?;
    let all = names.iter().map(|name| (name, Entity::of(now, EntityKind::Policy, name)));
    let selected = all.filter(|(_, policy)| request.selects(&policy.details.path));
    let describe = |it: Entity| Xml::default().text("PolicyName", it.shown_name()).text("PolicyArn", it.arn());
    Ok(Page::of(request)?.list("AttachedPolicies", selected, describe))
}

/// Lists the users, groups and roles that have a policy.
pub fn holders(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let (policy, page) = (Entity::find(request, now, EntityKind::Policy)?, Page::of(request)?);
    let filter =
        request.one_of("EntityFilter", &["User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"])?;
    let is_boundary = policies::asks_for_boundaries(request)?;
    let all = now.holders_of(&policy.name);
    let selected = all
        .filter(|(kind, _)| !is_boundary && filter.is_none_or(|filter| filter == noun(*kind)))
        // They are sorted by kind first.
        .map(|(kind, name)| (format!("{}{name}", kind as u8), kind, name))
        .skip_while(|(place, ..)| *place < page.first)
        .map(|(place, kind, name)| (place, Entity::of(now, kind, name)))
        .filter(|(_, holder)| request.selects(&holder.details.path));
    let (holders, rest) = page.select(selected);
    let lists =
        [EntityKind::Group, EntityKind::User, EntityKind::Role].into_iter().fold(Xml::default(), |xml, kind| {
            let of_kind = holders.iter().filter(|holder| holder.kind == kind);
            xml.list(&format!("Policy{}s", noun(kind)), of_kind.map(|holder| holder.reference(now)))
        });
    Ok(lists.and(rest))
}

fn attached(now: &Identities, holder: &Entity) -> Result<BTreeSet<String>, ActionError> {
    Ok(identity::named_policies(identity::policies_of(now, holder.kind, &holder.name)?))
}

fn replace(now: &Identities, holder: &Entity, policies: BTreeSet<String>) -> Result<Vec<IdentityChange>, ActionError> {
    let (name, policies) = (holder.name.as_str(), Some(policies));
    Ok(match holder.kind {
        EntityKind::Group => group::changes(now, name, &GroupSpec { policies, ..GroupSpec::default() })?,
        EntityKind::Role => role::changes(now, name, &RoleSpec { policies, ..RoleSpec::default() })?,
        _ => user::changes(now, name, &UserSpec { policies, ..UserSpec::default() })?,
    })
}
