//! The entities and tags that a request is about, as policies see them. An action takes only its own parameters, so a
//! further name cannot divert the check.

use std::collections::BTreeMap;

use holdfast_gateway::iam::{IamPermission, IamResource, IamSubject};
use holdfast_gateway_iam::policy::principal::{canonical_arn, entity_arn};
use holdfast_gateway_iam::records::details::Details;
use holdfast_wire::identity::{EntityKind, Identities};

use super::entity::Entity;
use super::error::ActionError;
use super::request::{Request, noun};
use super::tags;
use crate::admin::AdminError;

/// Fails unless the caller may perform the action on the entities as they are in `now`.
pub fn check(
    action: &str,
    request: &Request<'_>,
    permission: &IamPermission<'_>,
    now: &Identities,
) -> Result<(), ActionError> {
    if request.who.is_root() {
        return Ok(());
    }
    permission.check(&of(action, request, now)?).map_err(ActionError::Denied)
}

fn of(action: &str, request: &Request<'_>, now: &Identities) -> Result<IamSubject, ActionError> {
    let kind = request.kind;
    let tags = tags::requested(request)?;
    let removed = request.members("TagKeys", [""])?.into_iter().map(|[key]| key.to_owned());
    let tag_keys = tags.keys().cloned().chain(removed).collect();
    let policy_arn = request.optional("PolicyArn").map(|text| canonical_arn(text).unwrap_or_else(|| text.to_owned()));

    let creates = action.strip_prefix("Create") == Some(noun(kind));
    let implied_action = (creates && !tags.is_empty()).then(|| format!("Tag{}", noun(kind)));
    let resources = match (name(action, request, now), &policy_arn) {
        (Some(name), _) if creates => {
            let arn = entity_arn(kind, request.path("Path")?.unwrap_or("/"), name);
            vec![IamResource { arn, tags: tags.clone() }]
        }
        (Some(name), _) => before_and_after(request, now, name)?,
        (None, Some(arn)) => vec![policy(now, arn)?],
        (None, None) => vec![IamResource { arn: "*".to_owned(), tags: BTreeMap::new() }],
    };
    Ok(IamSubject { resources, implied_action, policy_arn, tags, tag_keys })
}

/// The name of the entity, unless the request names a policy by its ARN or nothing at all.
fn name<'a>(action: &str, request: &Request<'a>, now: &'a Identities) -> Option<&'a str> {
    match action {
        "GetAccessKeyLastUsed" => Some(&now.keys.get(request.optional("AccessKeyId")?)?.user),
        _ if action == "GetUser" || action.contains("AccessKey") => request.user_or_caller().ok(),
        _ => request.name(request.kind).ok(),
    }
}

/// An entity that may exist, and what a request to rename or move it would make of it.
fn before_and_after(request: &Request<'_>, now: &Identities, name: &str) -> Result<Vec<IamResource>, ActionError> {
    let kind = request.kind;
    let Details { path, tags, .. } = Details::of(now, kind, name).map_err(AdminError::from)?;
    let new_name = request.optional(&format!("New{}Name", noun(kind))).unwrap_or(name);
    let new_path = request.path("NewPath")?.unwrap_or(&path);

    let mut arns = vec![entity_arn(kind, &path, name), entity_arn(kind, new_path, new_name)];
    arns.dedup();
    Ok(arns.into_iter().map(|arn| IamResource { arn, tags: tags.clone() }).collect())
}

fn policy(now: &Identities, arn: &str) -> Result<IamResource, ActionError> {
    let tags = match Entity::policy(now, arn) {
        Ok(policy) => Details::of(now, EntityKind::Policy, &policy.name).map_err(AdminError::from)?.tags,
        // The action reports that.
        Err(_) => BTreeMap::new(),
    };
    Ok(IamResource { arn: arn.to_owned(), tags })
}
