//! Roles.

use holdfast_wire::identity::{EntityKind, Identities};
use serde_json::Value;

use super::entities;
use super::entity::Entity;
use super::error::ActionError;
use super::request::Request;
use super::response::Changed;
use crate::resource::role::{self, RoleSpec};

pub fn create(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let trust = Some(Value::from(request.required("AssumeRolePolicyDocument")?));
    let spec = RoleSpec { trust, session_max_s: session_max_s(request)?, ..RoleSpec::default() };
    entities::create(request, now, |name| Ok(role::changes(now, name, &spec)?))
}

/// Changes the description or the maximum session duration.
pub fn update(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let entity = with_description(request, now)?;
    let spec = RoleSpec { session_max_s: session_max_s(request)?, ..RoleSpec::default() };
    Ok(Changed::new(role::changes(now, &entity.name, &spec)?.into_iter().chain(entity.store(now)?)))
}

pub fn update_description(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    request.optional("Description").ok_or_else(|| ActionError::Missing("Description".to_owned()))?;
    let entity = with_description(request, now)?;
    Ok(Changed::new(entity.store(now)?).returning("Role", entity.describe(now)))
}

pub fn update_trust(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let entity = Entity::for_change(request, now, EntityKind::Role)?;
    let spec = RoleSpec { trust: Some(Value::from(request.required("PolicyDocument")?)), ..RoleSpec::default() };
    Ok(Changed::new(role::changes(now, &entity.name, &spec)?))
}

fn with_description(request: &Request<'_>, now: &Identities) -> Result<Entity, ActionError> {
    let mut entity = Entity::for_change(request, now, EntityKind::Role)?;
    if let Some(text) = request.description()? {
        entity.details.description = (!text.is_empty()).then(|| text.to_owned());
    }
    Ok(entity)
}

fn session_max_s(request: &Request<'_>) -> Result<Option<u32>, ActionError> {
    request.parsed("MaxSessionDuration", "a number of seconds")
}
