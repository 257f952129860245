//! The versions of managed policies. The default version is the policy itself, so other interfaces see and replace only
//! that one.

use holdfast_gateway_iam::records::details::PolicyVersions;
use holdfast_gateway_protocol::document_limits::POLICY_VERSIONS;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};

use super::entity::Entity;
use super::error::ActionError;
use super::page::Page;
use super::request::Request;
use super::response::{Changed, Xml};
use super::{builtin, policies};

pub fn create(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let (policy, text) = (Entity::for_change(request, now, EntityKind::Policy)?, request.required("PolicyDocument")?);
    // A version must be valid even if it does not become the default.
    policies::set_document(now, &policy.name, text)?;
    let mut versions = policy.versions();
    let number = versions.last.checked_add(1).filter(|_| versions.created_ms.len() < POLICY_VERSIONS);
    let number = number.ok_or(ActionError::Limit { what: "versions of a policy", max: POLICY_VERSIONS })?;
    versions.last = number;
    versions.created_ms.insert(number, request.now_ms);
    versions.inactive.insert(number, text.to_owned());
    let changes = match request.flag("SetAsDefault")? {
        true => activate(now, &policy, &mut versions, number)?,
        false => Vec::new(),
    };
    let (result, created) = (describe(&versions, number), Some(format!("VersionId=v{number}")));
    Ok(Changed { created, ..store(now, policy, versions, changes)? }.returning("PolicyVersion", result))
}

pub fn get(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let policy = Entity::find(request, now, EntityKind::Policy)?;
    let versions = policy.versions();
    let number = requested(request, &versions)?;
    let text = versions.inactive.get(&number).map_or_else(|| active(now, &policy), String::as_str);
    Ok(Xml::default().child("PolicyVersion", describe(&versions, number).document("Document", text)))
}

/// Lists the newest version first.
pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let versions = Entity::find(request, now, EntityKind::Policy)?.versions();
    let numbers = versions.created_ms.keys().rev().map(|number| (format!("{:010}", u32::MAX - number), *number));
    Ok(Page::of(request)?.list("Versions", numbers, |number| describe(&versions, number)))
}

pub fn set_default(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let policy = Entity::for_change(request, now, EntityKind::Policy)?;
    let mut versions = policy.versions();
    let number = requested(request, &versions)?;
    let changes = activate(now, &policy, &mut versions, number)?;
    store(now, policy, versions, changes)
}

pub fn delete(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let policy = Entity::for_change(request, now, EntityKind::Policy)?;
    let mut versions = policy.versions();
    let number = requested(request, &versions)?;
    versions.inactive.remove(&number).ok_or(ActionError::DefaultVersion)?;
    versions.created_ms.remove(&number);
    store(now, policy, versions, Vec::new())
}

/// Makes a version the default, and returns the changes of the policy itself.
fn activate(
    now: &Identities,
    policy: &Entity,
    versions: &mut PolicyVersions,
    number: u32,
) -> Result<Vec<IdentityChange>, ActionError> {
    let Some(text) = versions.inactive.remove(&number) else { return Ok(Vec::new()) };
    versions.inactive.insert(versions.default, active(now, policy).to_owned());
    versions.default = number;
    policies::set_document(now, &policy.name, &text)
}

/// The document of the default version.
fn active<'a>(now: &'a Identities, policy: &Entity) -> &'a str {
    now.named_policy(&policy.name).or(builtin::document(&policy.name)).unwrap_or_default()
}

fn store(
    now: &Identities,
    mut policy: Entity,
    versions: PolicyVersions,
    changes: Vec<IdentityChange>,
) -> Result<Changed, ActionError> {
    policy.details.versions = Some(versions);
    Ok(Changed::new(changes.into_iter().chain(policy.store(now)?)))
}

fn requested(request: &Request<'_>, versions: &PolicyVersions) -> Result<u32, ActionError> {
    let id = request.required("VersionId")?;
    let number = versions.created_ms.keys().copied().find(|number| format!("v{number}") == id);
    number.ok_or_else(|| ActionError::NotFound(format!("Version {id:?} of the policy")))
}

fn describe(versions: &PolicyVersions, number: u32) -> Xml {
    let xml =
        Xml::default().text("VersionId", format!("v{number}")).text("IsDefaultVersion", number == versions.default);
    xml.time("CreateDate", versions.created_ms.get(&number).copied().unwrap_or_default())
}
