//! Policy documents as clients of MinIO write them.
//!
//! The translation expects what MinIO exports, so a document is first read as MinIO reads it. The original is stored
//! next to its translation, because clients read policies back to compare or edit them.

use holdfast_gateway_iam::policy::action;
use holdfast_gateway_iam::policy::minio::{ELEMENTS, translate, translate_for_directory};
use holdfast_gateway_iam::policy::pattern::Pattern;
use holdfast_gateway_iam::records;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use serde_json::{Map, Value, json};

use super::managed;
use crate::resource::identity;
use crate::resource::policy::document::{from_text, list};

pub const PREDEFINED: [&str; 5] = ["consoleAdmin", "diagnostics", "readonly", "readwrite", "writeonly"];

/// S3 actions of MinIO that AWS does not have, or spells differently.
const MINIO_ACTIONS: [&str; 8] = [
    "DeleteBucketCors",
    "ForceDeleteBucket",
    "GetBucketCors",
    "HeadBucket",
    "ListenNotification",
    "PutBucketCors",
    "PutObjectFanOut",
    "ResetBucketReplicationState",
];

/// The users for whom a policy is translated. In MinIO, some keys have other values for the users of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    Local,
    Directory,
}

impl Audience {
    pub fn of(now: &Identities, kind: EntityKind, name: &str) -> Self {
        if identity::is_of_directory(now, kind, name) { Self::Directory } else { Self::Local }
    }
}

/// A valid policy of MinIO with its translation.
pub struct MinioPolicy {
    original: Value,
    /// The text of the Holdfast policy.
    pub translated: Value,
}

impl MinioPolicy {
    /// Fails with the reason if the document is invalid, or would not have the same effect as in MinIO.
    pub fn new(document: &Value, audience: Audience) -> Result<Self, String> {
        let mut original = known_fields(document, &["ID", "Statement", "Version"])?;
        let read = |(index, statement)| read_statement(statement).map_err(|why| format!("statement {index}: {why}"));
        let statements: Vec<_> = list(&original["Statement"]).iter().enumerate().map(read).collect::<Result<_, _>>()?;
        if statements.is_empty() {
            return Err("it has no statement".to_owned());
        }
        original["Statement"] = statements.into();
        let translate = if audience == Audience::Directory { translate_for_directory } else { translate };
        let translated = translate(&original)?.text.unwrap_or_else(managed::no_owner_access).into();
        Ok(Self { original, translated })
    }

    /// The change that stores the original of the policy `name`, unless it is stored.
    pub fn keep_original(&self, now: &Identities, name: &str) -> Option<IdentityChange> {
        records::set_original(now, name, &self.original.to_string())
    }
}

/// A policy that MinIO has from the start. Its admin actions grant nothing in Holdfast.
pub fn predefined(name: &str) -> Option<Value> {
    let allow = |actions: &[&str]| json!({ "Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::*"] });
    let statements = match name {
        "readwrite" => vec![allow(&["s3:*"])],
        "readonly" => vec![allow(&["s3:GetBucketLocation", "s3:GetObject"])],
        "writeonly" => vec![allow(&["s3:PutObject"])],
        "consoleAdmin" => vec![json!({ "Effect": "Allow", "Action": ["admin:*"] }), allow(&["s3:*"])],
        "diagnostics" => vec![allow(&["admin:Prometheus", "admin:ServerInfo"])],
        _ => return None,
    };
    Some(json!({ "Version": "2012-10-17", "Statement": statements }))
}

/// The original of a stored policy. If it has none, or was changed by other means since, the policy itself.
pub fn shown(now: &Identities, name: &str) -> Option<Value> {
    let stored = now.policy_document(name)?;
    let original =
        [Audience::Local, Audience::Directory].into_iter().find_map(|audience| original(now, name, audience));
    Some(original.unwrap_or_else(|| merged([from_text(stored)].into_iter())))
}

/// Fails with the reason if a policy was translated for local users, and means something else for directory users.
pub fn check_for_directory(now: &Identities, name: &str) -> Result<(), String> {
    records::original(now, name).map_err(|error| error.to_string())?;
    match (original(now, name, Audience::Local), original(now, name, Audience::Directory)) {
        (Some(local), None) => MinioPolicy::new(&local, Audience::Directory)
            .and_then(|_| Err("it was created before LDAP was configured, so create it again".to_owned())),
        _ => Ok(()),
    }
}

/// The original of a policy that is stored as its translation for `audience`.
fn original(now: &Identities, name: &str, audience: Audience) -> Option<Value> {
    let (stored, original) = (now.policy_document(name)?, from_text(&records::original(now, name).ok()??));
    let translated = MinioPolicy::new(&original, audience).ok()?.translated;
    translated.as_str().filter(|text| *text == stored || without_listening(text) == from_text(stored))?;
    Some(original)
}

/// A translation as releases without `s3:ListenBucketNotification` stored it. They also dropped the action from a
/// `Deny`, but such an original must not be shown, because it is not enforced.
fn without_listening(text: &str) -> Value {
    let mut policy = from_text(text);
    if let Some(statements) = policy.get_mut("Statement").and_then(Value::as_array_mut) {
        statements.retain_mut(|statement| {
            if statement["Effect"] == "Deny" {
                return true;
            }
            statement.get_mut("Action").and_then(Value::as_array_mut).is_none_or(|actions| {
                actions.retain(|action| action != "s3:ListenBucketNotification");
                !actions.is_empty()
            })
        });
    }
    policy
}

/// One policy with the statements of all `documents`.
pub fn merged(documents: impl Iterator<Item = Value>) -> Value {
    let statements: Vec<_> = documents.flat_map(|document| list(&document["Statement"]).to_vec()).collect();
    json!({ "Version": "2012-10-17", "Statement": statements })
}

/// Refuses the mistakes that MinIO refuses and that the translation would ignore.
fn read_statement(statement: &Value) -> Result<Value, String> {
    let mut statement = known_fields(statement, &ELEMENTS)?;
    for element in ["Action", "NotAction", "NotResource", "Resource"] {
        if let Some(value) = statement.get_mut(element) {
            *value = list(value).into();
        }
    }
    let both = |name: &str| list(&statement[name]).iter().chain(list(&statement[format!("Not{name}")]));
    let is_for_s3 = |name: &&str| !["admin:", "kms:", "sts:"].iter().any(|prefix| name.starts_with(prefix));
    let actions: Vec<_> = both("Action").filter_map(Value::as_str).filter(is_for_s3).collect();
    if let Some(unknown) = actions.iter().find(|pattern| !is_action(pattern)) {
        return Err(format!("the action {unknown} is unknown"));
    }
    let is_about_s3 = !actions.is_empty() || !list(&statement["NotAction"]).is_empty();
    if is_about_s3 && both("Resource").next().is_none() {
        return Err("it has no resource".to_owned());
    }
    if !statement["Condition"].is_null() && !statement["Condition"].is_object() {
        return Err("its condition is not a JSON object".to_owned());
    }
    Ok(statement)
}

fn is_action(pattern: &str) -> bool {
    let mut names = action::all().map(|(name, _)| name).chain(MINIO_ACTIONS);
    Pattern::new(pattern, false, true).is_ok_and(|it| names.any(|name| it.could_match(&format!("s3:{name}"))))
}

/// MinIO matches field names in any case, and ignores unknown fields such as `Principal`.
fn known_fields(object: &Value, names: &[&str]) -> Result<Value, String> {
    let mut known = Map::new();
    for (field, value) in object.as_object().ok_or("it is not a JSON object")? {
        if let Some(name) = names.iter().find(|name| name.to_uppercase() == field.to_uppercase())
            && known.insert((*name).to_owned(), value.clone()).is_some()
        {
            return Err(format!("it has {name} twice"));
        }
    }
    Ok(known.into())
}

#[cfg(test)]
mod tests {
    use holdfast_wire::identity::RecordName;

    use super::*;

    fn read(statement: Value) -> Result<Value, String> {
        MinioPolicy::new(&json!({ "statement": [statement] }), Audience::Local).map(|policy| policy.translated)
    }

    #[test]
    fn a_translation_from_before_listening_is_still_recognized() {
        let allow = |actions: &[&str]| {
            let policy = read(json!({ "Effect": "Allow", "Action": actions, "Resource": "arn:aws:s3:::b" })).unwrap();
            policy.as_str().unwrap().to_owned()
        };
        let (now, earlier) = (allow(&["s3:ListBucket", "s3:ListenBucketNotification"]), allow(&["s3:ListBucket"]));
        assert_ne!(now, earlier);
        assert_eq!(without_listening(&now), from_text(&earlier));
    }

    #[test]
    fn a_denial_of_listening_is_not_shown_unless_it_is_stored() {
        let actions = ["s3:ListBucket", "s3:ListenBucketNotification"];
        let policy = read(json!({ "Effect": "Deny", "Action": actions, "Resource": "arn:aws:s3:::b" })).unwrap();
        let text = policy.as_str().unwrap();
        assert!(text.contains("ListenBucketNotification"), "{text}");
        assert_eq!(without_listening(text), from_text(text));
    }

    #[test]
    fn fields_are_read_as_in_minio() {
        let plain = read(json!({ "Effect": "Deny", "Action": ["s3:GetObject"], "Resource": "arn:aws:s3:::b/*" }));
        let loose =
            json!({ "effect": "Deny", "ACTION": "s3:GetObject", "resource": "arn:aws:s3:::b/*", "Principal": 1 });
        assert_eq!(read(loose).unwrap(), plain.unwrap());
    }

    #[test]
    fn mistakes_that_would_widen_a_policy_are_refused() {
        for (statement, why) in [
            (json!({ "Effect": "Allow", "Action": "s3:GetObject" }), "no resource"),
            (json!({ "Effect": "Allow", "NotAction": "admin:*" }), "no resource"),
            (json!({ "Effect": "Deny", "Action": "s3:getobject", "Resource": "*" }), "unknown"),
            (json!({ "Effect": "Allow", "NotAction": "s3:GetObjcet", "Resource": "*" }), "unknown"),
            (json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*", "Condition": [] }), "condition"),
            (json!({ "Effect": "Allow", "effect": "Deny", "Action": "s3:*", "Resource": "*" }), "twice"),
        ] {
            assert!(read(statement.clone()).unwrap_err().contains(why), "{statement}");
        }
    }

    #[test]
    fn a_denial_that_was_dropped_for_local_users_keeps_the_policy_from_directory_users() {
        let check = |variable: &str, audience| {
            let denial =
                json!({ "Effect": "Deny", "Action": "s3:*", "Resource": format!("arn:aws:s3:::b/{variable}/*") });
            let (none, policy) =
                (Identities::default(), MinioPolicy::new(&json!({ "Statement": [denial] }), audience).unwrap());
            let set = IdentityChange::Policy("p".to_owned(), policy.translated.as_str().map(str::to_owned));
            check_for_directory(&none.change(vec![set, policy.keep_original(&none, "p").unwrap()]).unwrap(), "p")
        };
        assert!(check("${ldap:user}", Audience::Local).unwrap_err().contains("distinguished names"));
        assert!(check("${ldap:username}", Audience::Local).unwrap_err().contains("create it again"));
        assert_eq!((check("${ldap:username}", Audience::Directory), check("a", Audience::Local)), (Ok(()), Ok(())));
    }

    #[test]
    fn a_policy_with_an_unreadable_original_is_shown_as_enforced_and_kept_from_directory_users() {
        let policy = IdentityChange::Policy("p".to_owned(), Some(managed::no_owner_access()));
        let now =
            Identities::default().change(vec![policy, RecordName::Original("p").set(Some("{".to_owned()))]).unwrap();

        assert_eq!(shown(&now, "p"), Some(from_text(&managed::no_owner_access())));
        assert!(check_for_directory(&now, "p").unwrap_err().contains("cannot be read"));
    }

    #[test]
    fn the_original_is_shown_only_while_it_is_in_effect() {
        let (none, original) = (Identities::default(), predefined("readonly").unwrap());
        let policy = MinioPolicy::new(&original, Audience::Local).unwrap();
        let set = |text: Option<&str>| IdentityChange::Policy("p".to_owned(), text.map(str::to_owned));
        let made =
            none.change(vec![set(policy.translated.as_str()), policy.keep_original(&none, "p").unwrap()]).unwrap();
        assert_eq!(shown(&made, "p"), Some(original));
        let replaced = made.change(vec![set(Some(&managed::no_owner_access()))]).unwrap();
        assert_eq!(shown(&replaced, "p"), Some(from_text(&managed::no_owner_access())));
        let removed = made.change(vec![set(None)]).unwrap();
        assert_eq!(removed.change(records::remove_originals(&made, &[set(None)])).unwrap(), none);
    }
}
