//! Deletes a user or a role permanently: a later holder of the name inherits no session, bucket, object or grant.

use holdfast_gateway_iam::policy::principal::Principals;
use holdfast_gateway_iam::records;
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, Role};
use holdfast_wire::request::{Response, RootRefusal, RootRequest, TrailingField};
use holdfast_wire::site::SiteRefusal;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::command::output::cell;
use crate::resource::policy::document;
use crate::resource::{bucket, key};

/// The trust policy of a role that has been given none.
pub const TRUSTS_NOBODY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"*"}}"#;

/// A user or a role, by name.
#[derive(Clone, Copy, Debug)]
pub enum Principal<'a> {
    User(&'a str),
    Role(&'a str),
}

impl Principal<'_> {
    /// The name as it appears in a bucket's owner.
    fn owner(self) -> String {
        match self {
            Self::User(name) => name.to_owned(),
            Self::Role(name) => format!("role/{name}"),
        }
    }

    fn check_exists(self, now: &Identities) -> Result<(), AdminError> {
        match self {
            Self::User(name) if !now.users.contains_key(name) => {
                Err(AdminError::NoSuch { kind: EntityKind::User, name: name.to_owned() })
            }
            Self::Role(name) if !now.roles.contains_key(name) => {
                Err(AdminError::NoSuch { kind: EntityKind::Role, name: name.to_owned() })
            }
            Self::User(_) | Self::Role(_) => Ok(()),
        }
    }

    fn is_named_by(self, kind: &str, text: &str) -> bool {
        let principal = match kind {
            "AWS" => Principals::parse_aws(text),
            "CanonicalUser" => return text.split(';').next() == Some(&self.owner()),
            _ => None,
        };
        match (self, principal) {
            (Self::User(name), Some(Principals::User(named)))
            | (Self::Role(name), Some(Principals::Role(named) | Principals::Session(named, _))) => name == named,
            _ => false,
        }
    }

    /// A policy without the grants to this principal and its exemptions from denials. Denials that name it stay. The
    /// text is unchanged if there were none, and `None` if no statement is left.
    fn erase_from(self, policy: &str) -> Option<String> {
        let Ok(mut document) = serde_json::from_str::<Value>(policy) else { return Some(policy.to_owned()) };
        let before = document::list(&document["Statement"]).to_vec();
        let after: Vec<Value> = before.iter().filter_map(|statement| self.erase_from_statement(statement)).collect();
        if after == before {
            return Some(policy.to_owned());
        }
        document["Statement"] = Some(after).filter(|after| !after.is_empty())?.into();
        Some(document.to_string())
    }

    fn erase_from_statement(self, statement: &Value) -> Option<Value> {
        let (mut statement, allows) = (statement.clone(), statement["Effect"] == "Allow");
        let element = if allows { "Principal" } else { "NotPrincipal" };
        let Some(kinds) = statement.get_mut(element).and_then(Value::as_object_mut) else { return Some(statement) };
        kinds.retain(|kind, listed| {
            let is_other = |name: &&Value| !name.as_str().is_some_and(|text| self.is_named_by(kind, text));
            let others: Vec<Value> = document::list(listed).iter().filter(is_other).cloned().collect();
            let any = !others.is_empty();
            if others.len() < document::list(listed).len() {
                *listed = others.into();
            }
            any
        });
        match (kinds.is_empty(), allows) {
            (false, _) => {}
            (true, true) => return None,
            (true, false) => {
                statement.as_object_mut()?.remove(element);
                statement["Principal"] = json!("*");
            }
        }
        Some(statement)
    }

    /// The changes that remove it from the identities.
    fn changes(self, now: &Identities) -> Vec<IdentityChange> {
        let mut changes = records::mark_removed(now, &self.owner());
        for (name, role) in &now.roles {
            let trust = self.erase_from(&role.trust).unwrap_or_else(|| TRUSTS_NOBODY.to_owned());
            if trust != role.trust && !matches!(self, Self::Role(own) if own == name) {
                changes.push(IdentityChange::Role(name.clone(), Some(Role { trust, ..role.clone() })));
            }
        }
        match self {
            Self::User(name) => {
                let own = now.keys.iter().filter(|(_, key)| key.user == name);
                changes.extend(own.flat_map(|(id, _)| key::remove(now, id)));
                changes.push(IdentityChange::User(name.to_owned(), None));
            }
            Self::Role(name) => changes.push(IdentityChange::Role(name.to_owned(), None)),
        }
        changes
    }
}

/// What the removal of a user or role has affected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PrincipalRemoval {
    /// The buckets that it owned. They keep their objects, and only the root key and policies give access to them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub owned_buckets: Vec<String>,
    /// The buckets whose policies no longer grant it anything.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_bucket_policies: Vec<String>,
    /// The roles whose trust policies no longer name it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changed_trust_policies: Vec<String>,
    /// The buckets whose policies still mention its name, in a denial or a condition. That applies to a later holder of
    /// the name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub still_named_in_buckets: Vec<String>,
}

/// Removes a user or a role. Bucket policies are changed first, so that repeating an interrupted removal completes it.
pub async fn remove(admin: &Admin, principal: Principal<'_>) -> Result<PrincipalRemoval, AdminError> {
    let before = admin.identities().await?;
    principal.check_exists(&before)?;
    // The root group would refuse only the last step, after the policies of excluded buckets had lost their grants.
    let (Principal::User(own) | Principal::Role(own)) = principal;
    if let Response::Identities(_, TrailingField(Some(site))) =
        admin.cluster.root(RootRequest::Identities { known: u64::MAX }).await?
        && !site.takes_changes()
        && !site.scope.is_local(own)
    {
        return Err(OperationError::Refused(RootRefusal::Site(SiteRefusal::Follows(site.role))).into());
    }
    let (id, mut removed) = (records::owner_id(&before, &principal.owner()), PrincipalRemoval::default());
    for bucket in admin.buckets().await? {
        let (name, stored) = (bucket.name.as_str(), bucket.document(Document::Policy));
        removed.owned_buckets.extend((bucket.owner == id).then(|| name.to_owned()));
        let erased = |policy: Option<&str>| principal.erase_from(policy?);
        if erased(stored).as_deref() != stored && bucket::policy::edit(admin, name, erased).await? {
            removed.changed_bucket_policies.push(name.to_owned());
        }
        let mentions = |text: String| ['"', '/'].iter().any(|before| text.contains(&format!("{before}{own}\"")));
        removed.still_named_in_buckets.extend(erased(stored).is_some_and(mentions).then(|| name.to_owned()));
    }
    let trusting = |change| match change {
        IdentityChange::Role(name, Some(_)) => Some(name),
        _ => None,
    };
    removed.changed_trust_policies = principal.changes(&before).into_iter().filter_map(trusting).collect();
    admin.change_identities(|now| principal.check_exists(now).map(|()| principal.changes(now))).await?;
    Ok(removed)
}

/// One sentence for each kind of thing that was affected.
pub fn report(response: &Value) -> String {
    let sentences = [
        (
            "owned_buckets",
            "These buckets keep their objects but have no owner now; use `holdfast bucket allow` to give access",
        ),
        ("changed_bucket_policies", "Its grants were removed from the policies of these buckets"),
        ("changed_trust_policies", "It was removed from the trust policies of these roles"),
        (
            "still_named_in_buckets",
            "The policies of these buckets still mention the name; check them before you use it again",
        ),
    ];
    let affected = sentences.into_iter().filter(|(field, _)| !response[field].is_null());
    affected.map(|(field, sentence)| format!("{sentence}: {}\n", cell(&response[field]))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: &str = "arn:aws:iam:::user/ann";
    const BOB: &str = "arn:aws:iam::000000000000:user/bob";

    fn erased(statement: &Value) -> Option<Value> {
        let text = Principal::User("ann").erase_from(&json!({ "Statement": statement }).to_string())?;
        Some(document::list(&serde_json::from_str::<Value>(&text).unwrap()["Statement"])[0].clone())
    }

    #[test]
    fn grants_and_exemptions_are_removed_and_denials_stay() {
        let allow = |principal: Value| json!({ "Effect": "Allow", "Principal": principal });
        assert_eq!(erased(&allow(json!({ "AWS": [ANN, BOB] }))), Some(allow(json!({ "AWS": [BOB] }))));
        assert_eq!(erased(&allow(json!({ "AWS": ANN, "CanonicalUser": "ann" }))), None);
        let exempt = json!({ "Effect": "Deny", "NotPrincipal": { "AWS": ANN } });
        assert_eq!(erased(&exempt), Some(json!({ "Effect": "Deny", "Principal": "*" })));
        let role = allow(json!({ "AWS": "arn:aws:iam:::role/ann" }));
        for kept in [json!({ "Effect": "Deny", "Principal": { "AWS": ANN } }), allow(json!("*")), role] {
            assert_eq!(erased(&kept), Some(kept));
        }
    }
}
