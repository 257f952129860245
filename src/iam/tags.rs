//! The tags of users, roles and policies. A denial of IAM's actions can test them.

use std::collections::BTreeMap;

use holdfast_gateway_protocol::document::tags::check_of_identity;
use holdfast_gateway_protocol::document_limits::IDENTITY_TAGS;
use holdfast_wire::identity::Identities;

use super::entity::{self, Entity};
use super::error::ActionError;
use super::page::Page;
use super::request::Request;
use super::response::{Changed, Xml};

const TOO_MANY: ActionError = ActionError::Limit { what: "tags", max: IDENTITY_TAGS };

/// The parameter `Tags`.
pub fn requested(request: &Request<'_>) -> Result<BTreeMap<String, String>, ActionError> {
    let members = request.members("Tags", [".Key", ".Value"])?;
    if members.len() > IDENTITY_TAGS {
        return Err(TOO_MANY);
    }
    let tags: Vec<_> = members.into_iter().map(|[key, value]| (key.to_owned(), value.to_owned())).collect();
    check_of_identity(&tags).map_err(|error| ActionError::Tags(error.message().unwrap_or_default().to_owned()))?;
    Ok(tags.into_iter().collect())
}

/// Adds tags, or replaces their values.
pub fn add(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let mut entity = Entity::for_change(request, now, request.kind)?;
    entity.details.tags.extend(requested(request)?);
    if entity.details.tags.len() > IDENTITY_TAGS { Err(TOO_MANY) } else { Ok(Changed::new(entity.store(now)?)) }
}

pub fn remove(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    let mut entity = Entity::for_change(request, now, request.kind)?;
    for [key] in request.members("TagKeys", [""])? {
        entity.details.tags.remove(key);
    }
    Ok(Changed::new(entity.store(now)?))
}

pub fn list(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let tags = Entity::find(request, now, request.kind)?.details.tags;
    Ok(Page::of(request)?.list("Tags", tags.iter().map(|tag| (tag.0, tag)), entity::tag))
}
