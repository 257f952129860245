//! What the removal of a user or role erases from policies, so that a later holder of the name inherits no grant.

use holdfast_wire::identity::Role;
use serde_json::{Value, json};

use crate::policy::list;
use crate::policy::principal::Principals;

/// The trust policy of a role that has been given none.
pub const TRUSTS_NOBODY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"*"}}"#;

/// A user or a role, by name.
#[derive(Clone, Copy, Debug)]
pub enum Principal<'a> {
    User(&'a str),
    Role(&'a str),
}

impl<'a> Principal<'a> {
    /// The inverse of [`owner`](Self::owner).
    pub fn of_owner(owner: &'a str) -> Self {
        owner.strip_prefix("role/").map_or(Self::User(owner), Self::Role)
    }

    /// The name as it appears in a bucket's owner.
    pub fn owner(self) -> String {
        match self {
            Self::User(name) => name.to_owned(),
            Self::Role(name) => format!("role/{name}"),
        }
    }

    fn is_named_by(self, kind: &str, text: &str) -> bool {
        let principal = match kind {
            "AWS" => Principals::parse_aws(text).map(Principals::by_name),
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
    pub fn erase_from(self, policy: &str) -> Option<String> {
        let Ok(mut document) = serde_json::from_str::<Value>(policy) else { return Some(policy.to_owned()) };
        let before = list(&document["Statement"]).to_vec();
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
            let others: Vec<Value> = list(listed).iter().filter(is_other).cloned().collect();
            let any = !others.is_empty();
            if others.len() < list(listed).len() {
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

    /// The role without its trust in this principal; `None` if it has none.
    pub fn erase_from_role(self, role: &Role) -> Option<Role> {
        let trust = self.erase_from(&role.trust).unwrap_or_else(|| TRUSTS_NOBODY.to_owned());
        (trust != role.trust).then(|| Role { trust, ..role.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: &str = "arn:aws:iam:::user/ann";
    const BOB: &str = "arn:aws:iam::000000000000:user/bob";

    fn erased(statement: &Value) -> Option<Value> {
        let text = Principal::User("ann").erase_from(&json!({ "Statement": statement }).to_string())?;
        Some(list(&serde_json::from_str::<Value>(&text).unwrap()["Statement"])[0].clone())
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
