//! Translates MinIO's conditions. MinIO gives a key a value for every action, and Holdfast only where AWS does.

use std::borrow::Cow;

use serde_json::{Map, Value};

use super::resource::check_variables;
use crate::policy::ConditionFacts;
use crate::policy::condition::{Condition, Operator, fold};
use crate::policy::keys::{ActionKey, ConditionKey, GlobalKey};
use crate::policy::list;

/// The `Condition` of a statement for one action.
#[derive(Debug, PartialEq)]
pub enum Translated {
    /// The statement applies under these conditions.
    When(Map<String, Value>),
    /// The statement never applies.
    Never,
    /// MinIO restricts the listing of uploads by its prefix, which S3 cannot do.
    ByPrefixOfUploads,
}

/// Translates a `Condition` element for `action`. Fails if a key would have a different value in Holdfast.
pub fn translate(element: &Value, action: &str) -> Result<Translated, String> {
    let (mut kept, mut never, mut by_prefix) = (Map::new(), false, false);
    for (operator, keys) in element.as_object().into_iter().flatten() {
        for (key, values) in keys.as_object().ok_or_else(|| format!("the condition {operator} is not an object"))? {
            let condition = parse(operator, key, values)?;
            match source(&condition, action) {
                KeyMapping::Same => kept.entry(operator).or_insert(Map::new().into())[key] = values.clone(),
                KeyMapping::Constant => never |= !condition.holds(&OrdinaryRequest),
                KeyMapping::PrefixOfUploads => by_prefix = true,
                KeyMapping::Different => {
                    return Err(format!("for {action}, {operator} on {key} has a different meaning in Holdfast"));
                }
            }
        }
    }
    Ok(match (never, by_prefix) {
        (true, _) => Translated::Never,
        (false, true) => Translated::ByPrefixOfUploads,
        (false, false) => Translated::When(kept),
    })
}

/// Whether the conditions on a listing's prefix and delimiter hold for the top level of a bucket. MinIO checks that for
/// ListBuckets.
pub fn holds_at_top_level(element: &Value) -> Result<bool, String> {
    let mut holds = true;
    for (operator, keys) in element.as_object().into_iter().flatten() {
        for (key, values) in keys.as_object().into_iter().flatten() {
            let condition = parse(operator, key, values)?;
            holds &= TopLevel.values(&condition.key).is_none_or(|_| condition.holds(&TopLevel));
        }
    }
    Ok(holds)
}

/// A listing of the top level of a bucket by some user.
struct TopLevel;

impl ConditionFacts for TopLevel {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        match key {
            "s3:prefix" => Some(vec!["".into()]),
            "s3:delimiter" => Some(vec!["/".into()]),
            _ => None,
        }
    }
}

/// The conditions of an element that do not depend on the action.
pub fn global(element: &Value) -> Map<String, Value> {
    let mut kept = element.as_object().cloned().unwrap_or_default();
    kept.retain(|_, keys| {
        let Some(keys) = keys.as_object_mut() else { return false };
        keys.retain(|key, _| matches!(ConditionKey::parse(&fold(key)), Some(ConditionKey::Global(_))));
        !keys.is_empty()
    });
    kept
}

fn parse(operator: &str, key: &str, values: &Value) -> Result<Condition, String> {
    let texts: Vec<String> =
        list(values).iter().map(|value| value.as_str().map_or(value.to_string(), str::to_owned)).collect();
    texts.iter().try_for_each(|text| check_variables(text))?;
    let demand =
        Operator::parse(operator).ok_or_else(|| format!("the operator {operator} is unknown"))?.demand(&texts, true);
    let demand = demand.map_err(|(value, _)| format!("{value:?} is not a valid value for {operator}"))?;
    Ok(Condition { operator: operator.to_owned(), key: fold(key), written: key.to_owned(), demand })
}

/// How the value of a key in MinIO relates to its value in Holdfast.
enum KeyMapping {
    Same,
    /// In MinIO it has the value of an [`OrdinaryRequest`], and in Holdfast it has none.
    Constant,
    PrefixOfUploads,
    Different,
}

fn source(condition: &Condition, action: &str) -> KeyMapping {
    use ActionKey as A;
    use GlobalKey as G;
    let name = action.trim_start_matches("s3:");
    let reads = matches!(name, "GetObject" | "GetObjectVersion");
    let on_lock = name.ends_with("Retention") || name.ends_with("LegalHold");
    let operator = condition.operator.as_str();
    match ConditionKey::parse(&condition.key) {
        // MinIO gives these an empty value where a request has none.
        Some(ConditionKey::Global(G::Referer | G::UserAgent)) if operator == "Null" => KeyMapping::Different,
        Some(ConditionKey::Global(
            G::CurrentTime
            | G::EpochTime
            | G::Referer
            | G::SecureTransport
            | G::SourceIp
            | G::UserAgent
            | G::UserId
            | G::UserName,
        )) => KeyMapping::Same,
        // In MinIO these two fail without a value, and in IAM they hold.
        Some(ConditionKey::Action(..)) if matches!(operator, "NumericNotEquals" | "DateNotEquals") => {
            KeyMapping::Different
        }
        // MinIO uses the tags of the request as the existing tags, and vice versa.
        Some(ConditionKey::Action(A::ExistingTag, _)) if matches!(name, "PutObject" | "PutObjectTagging") => {
            KeyMapping::Different
        }
        Some(ConditionKey::Action(A::RequestTag | A::RequestTagKeys | A::CustomerAlgorithm, _)) if reads => {
            KeyMapping::Different
        }
        Some(ConditionKey::Action(key, _)) if key.applies_to(action) => KeyMapping::Same,
        Some(ConditionKey::Action(A::Prefix | A::Delimiter, _)) if name == "ListBucketMultipartUploads" => {
            KeyMapping::PrefixOfUploads
        }
        Some(ConditionKey::Action(A::VersionId, _)) if on_lock => KeyMapping::Different,
        Some(ConditionKey::Action(A::LockMode | A::RemainingRetentionDays | A::RetainUntil, _))
            if name == "BypassGovernanceRetention" =>
        {
            KeyMapping::Different
        }
        Some(ConditionKey::Action(..)) => KeyMapping::Constant,
        // These have a value only for users of an identity provider or a directory.
        None if condition.key.starts_with("jwt:") || condition.key.starts_with("ldap:") => KeyMapping::Constant,
        Some(
            ConditionKey::Global(_) | ConditionKey::Claim(..) | ConditionKey::ServiceOnly | ConditionKey::UnusedFeature,
        )
        | None => KeyMapping::Different,
    }
}

/// A request to MinIO by a local user, with only the parameters of its own operation.
struct OrdinaryRequest;

impl ConditionFacts for OrdinaryRequest {
    fn values(&self, key: &str) -> Option<Vec<Cow<'_, str>>> {
        (key == "s3:versionid").then(|| vec!["".into()])
    }
}
