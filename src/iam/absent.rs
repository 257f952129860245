//! What the IAM API cannot create in Holdfast, but tools look for before they delete a user or role.

use holdfast_gateway_iam::policy::Caller;
use holdfast_wire::identity::{EntityKind, Identities};

use super::entity::Entity;
use super::error::ActionError;
use super::request::Request;
use super::response::{Changed, Xml};

/// The empty list `element`, if the user or role that the request may name exists.
pub fn list(request: &Request<'_>, now: &Identities, element: &str) -> Result<Xml, ActionError> {
    if let Ok(name) = request.name(request.kind) {
        Entity::named(now, request.kind, name)?;
    }
    Ok(Xml::default().list(element, []).text("IsTruncated", false))
}

pub fn get_login_profile(request: &Request<'_>, now: &Identities) -> Result<Xml, ActionError> {
    let user = Entity::named(now, EntityKind::User, request.user_or_caller()?)?;
    Err(ActionError::NotFound(format!("The login profile of user {:?}", user.name)))
}

pub fn delete_login_profile(request: &Request<'_>, now: &Identities) -> Result<Changed, ActionError> {
    get_login_profile(request, now).map(|_| Changed::new([]))
}

/// The providers of the setting `oidc-issuer`.
pub fn list_providers(request: &Request<'_>, _: &Identities) -> Result<Xml, ActionError> {
    let describe = |name: &String| Xml::default().optional("Arn", Caller::Federated(name).arn());
    Ok(Xml::default().list("OpenIDConnectProviderList", request.providers.iter().map(describe)))
}
