//! Wishes about identities, and the changes that fulfil them. Pure.

use std::collections::BTreeSet;

use holdfast_gateway::auth::{records, session};
use holdfast_gateway::policy::{Policy, PolicyKind, value};
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, Role, User, UserGroup};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AccessError;
use crate::text::is_invisible;

/// The trust policy of a role that has been given none.
pub const TRUSTS_NOBODY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"*"}}"#;

/// What to make of a user. What is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "UserWish")]
pub struct UserSpec {
    /// Whether its keys work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Attached policies: these and no others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
}

/// What to make of a group. What is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "GroupWish")]
pub struct GroupSpec {
    /// Its users: these and no others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<BTreeSet<String>>,
    /// Attached policies: these and no others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
}

/// What to make of a role. What is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RoleWish")]
pub struct RoleSpec {
    /// Who may take it on: an IAM trust policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Value>,
    /// Attached policies: these and no others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policies: Option<BTreeSet<String>>,
    /// The longest session, seconds (900 to 43200).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_max_s: Option<u32>,
}

/// A policy's document: IAM's JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "PolicyWish")]
pub struct PolicySpec {
    /// The document, as an object or as its text.
    pub document: Value,
}

/// A key that is to be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewKey")]
pub struct CreateKeyRequest {
    /// Whose.
    pub user: String,
    /// The public half; one is drawn if it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// The secret half; one is drawn if it is left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<String>,
    /// When it stops working: RFC 3339, or a duration from now (`90d`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// A policy of its own, as an object or as text. The key may do only what both this policy and its user's allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
}

/// What to make of a key. What is left out stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "KeyWish")]
pub struct KeySpec {
    /// Whether it works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// When it stops working: RFC 3339, a duration from now (`90d`), or `never`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// A policy of its own, as an object or as text. The key may do only what both this policy and its user's allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
    /// Removes the key's own policy, so that it has all rights of its user.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_policy: bool,
}

/// A name that groups and policies can have. As in MinIO almost any text will do; commas separate names in lists.
pub fn name(text: &str) -> Result<&str, AccessError> {
    let legal = |c: char| c != ',' && !c.is_control() && !is_invisible(c);
    let dots = matches!(text, "." | "..");
    match (1..=128).contains(&text.chars().count()) && text.chars().all(legal) && text.trim() == text && !dots {
        true => Ok(text),
        false => Err(AccessError::Name(text.to_owned())),
    }
}

/// A name that users and roles can have. A slash has a meaning in ARNs, and a semicolon in canonical ids.
pub fn principal_name(text: &str) -> Result<&str, AccessError> {
    if text.contains(['/', ';']) { Err(AccessError::Name(text.to_owned())) } else { name(text) }
}

/// The halves of a key. They can be like those of other stores, so that clients keep theirs; what separates the words of a
/// signature cannot be in the public half.
pub fn key_halves(access: &str, secret: &str) -> Result<(), AccessError> {
    let legal =
        |c: char| !c.is_control() && !c.is_whitespace() && !is_invisible(c) && !matches!(c, ',' | '=' | '/' | ';');
    let public = (3..=128).contains(&access.len()) && access.chars().all(legal) && !session::is_session_key(access);
    let hidden = (8..=1024).contains(&secret.len()) && !secret.chars().any(char::is_control);
    if public && hidden { Ok(()) } else { Err(AccessError::Key) }
}

/// The elements of a policy's list, which may be written as a single value.
pub fn list(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(values) => values,
        one => std::slice::from_ref(one),
    }
}

/// The statement of a policy at `index`.
pub fn statement(document: &Value, index: usize) -> Option<Value> {
    list(&document["Statement"]).get(index).cloned()
}

/// Refuses the name of an internal [record](records) where that of a policy is expected.
pub fn policy_name(name: &str) -> Result<&str, AccessError> {
    match records::is_record(name) {
        true => Err(AccessError::NoSuch { kind: EntityKind::Policy, name: name.to_owned() }),
        false => Ok(name),
    }
}

/// The policies to attach: those that are wished, otherwise those of before.
fn attached(wished: Option<&BTreeSet<String>>, before: BTreeSet<String>) -> Result<BTreeSet<String>, AccessError> {
    wished.map_or(Ok(before), |names| names.iter().map(|name| policy_name(name).map(str::to_owned)).collect())
}

/// A moment: RFC 3339, a date, or a duration from now. `None`: `never`.
pub fn moment(text: &str, now_ms: u64) -> Result<Option<u64>, AccessError> {
    let bad = || AccessError::Time(text.to_owned());
    if text == "never" {
        return Ok(None);
    }
    if let Some((number, unit)) = text.split_at_checked(text.len().saturating_sub(1))
        && let Ok(number) = number.parse::<u32>()
    {
        let seconds = match unit {
            "s" => 1,
            "m" => 60,
            "h" => 3600,
            "d" => 86_400,
            _ => return Err(bad()),
        };
        return Ok(Some(now_ms + u64::from(number) * seconds * 1000));
    }
    let nanos = value::date(text).filter(|_| text.contains('-')).ok_or_else(bad)?;
    u64::try_from(nanos / 1_000_000).map(Some).map_err(|_| bad())
}

/// A document as text: what is no text yet is written out.
pub fn document(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn unless_same<T: PartialEq>(
    known: Option<&T>,
    wished: T,
    change: impl FnOnce(T) -> IdentityChange,
) -> Vec<IdentityChange> {
    if known == Some(&wished) { Vec::new() } else { vec![change(wished)] }
}

/// Makes or changes a user.
pub fn user(now: &Identities, who: &str, wish: &UserSpec) -> Result<Vec<IdentityChange>, AccessError> {
    let known = now.users.get(principal_name(who)?);
    let mut next = known.cloned().unwrap_or(User { enabled: true, policies: BTreeSet::new() });
    next.enabled = wish.enabled.unwrap_or(next.enabled);
    next.policies = attached(wish.policies.as_ref(), next.policies)?;
    Ok(unless_same(known, next, |user| IdentityChange::User(who.to_owned(), Some(user))))
}

/// Makes or changes a group.
pub fn group(now: &Identities, which: &str, wish: &GroupSpec) -> Result<Vec<IdentityChange>, AccessError> {
    let known = now.groups.get(name(which)?);
    let mut next: UserGroup = known.cloned().unwrap_or_default();
    next.members = wish.members.clone().unwrap_or(next.members);
    next.policies = attached(wish.policies.as_ref(), next.policies)?;
    Ok(unless_same(known, next, |group| IdentityChange::Group(which.to_owned(), Some(group))))
}

/// Makes or changes a role.
pub fn role(now: &Identities, which: &str, wish: &RoleSpec) -> Result<Vec<IdentityChange>, AccessError> {
    let known = now.roles.get(principal_name(which)?);
    let first = Role { trust: TRUSTS_NOBODY.to_owned(), policies: BTreeSet::new(), session_max_s: 3600 };
    let mut next = known.cloned().unwrap_or(first);
    if let Some(trust) = wish.trust.as_ref().map(document).filter(|trust| *trust != next.trust) {
        Policy::parse_replacing(&trust, PolicyKind::Trust, "", Some(&next.trust))
            .map_err(|error| AccessError::Policy { name: which.to_owned(), error })?;
        next.trust = trust;
    }
    next.policies = attached(wish.policies.as_ref(), next.policies)?;
    next.session_max_s = wish.session_max_s.unwrap_or(next.session_max_s);
    if !(900..=43_200).contains(&next.session_max_s) {
        return Err(AccessError::Session);
    }
    Ok(unless_same(known, next, |role| IdentityChange::Role(which.to_owned(), Some(role))))
}

/// Makes or changes a policy.
pub fn policy(now: &Identities, which: &str, wish: &PolicySpec) -> Result<Vec<IdentityChange>, AccessError> {
    let (known, text) = (now.policies.get(name(which)?), document(&wish.document));
    if known == Some(&text) {
        return Ok(Vec::new());
    }
    Policy::parse_replacing(&text, PolicyKind::Identity, "", known.map(String::as_str))
        .map_err(|error| AccessError::Policy { name: which.to_owned(), error })?;
    Ok(vec![IdentityChange::Policy(which.to_owned(), Some(text))])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_dates_or_durations() {
        assert_eq!(moment("never", 5).unwrap(), None);
        assert_eq!(moment("2h", 5).unwrap(), Some(7_200_005));
        assert_eq!(moment("1970-01-02T00:00:00Z", 5).unwrap(), Some(86_400_000));
        for bad in ["", "soon", "12", "-1d", "5y", "é"] {
            assert!(moment(bad, 5).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_wish_that_is_fulfilled_changes_nothing() {
        let none = Identities::default();
        let wish = UserSpec::default();
        let changes = user(&none, "ann", &wish).unwrap();
        let made = none.change(changes).unwrap();
        assert_eq!(user(&made, "ann", &wish).unwrap(), []);
        let off = UserSpec { enabled: Some(false), ..wish };
        assert_eq!(user(&made, "ann", &off).unwrap().len(), 1);
        for bad in ["", " a", "a,b", "a;1", "a/b", "role/x", &"x".repeat(129)] {
            assert!(user(&made, bad, &off).is_err(), "{bad}");
        }
        let broken = PolicySpec { document: Value::String("{}".to_owned()) };
        assert!(matches!(policy(&made, "p", &broken), Err(AccessError::Policy { .. })));
    }

    #[test]
    fn keys_that_look_like_a_sessions_are_refused() {
        assert!(key_halves("AKIA0123456789ABCDEF", "0123456789abcdef").is_ok());
        assert!(key_halves("app-1", "12345678").is_ok(), "as MinIO has them");
        for (access, secret) in [
            ("ASIA0123456789ABCDEF", "0123456789abcdef"),
            ("AK", "0123456789abcdef"),
            ("AKIA0123456789ABCDEF", "short"),
            ("AKIA/123456789ABCDEF", "0123456789abcdef"),
            ("AKIA 123456789ABCDEF", "0123456789abcdef"),
        ] {
            assert!(key_halves(access, secret).is_err(), "{access} {secret}");
        }
    }
}
