//! Finds the object tags on which access to a bucket depends, and in which direction.

use std::collections::BTreeMap;

use holdfast_gateway_iam::policy::evaluate::EXISTING_TAGS;
use serde_json::Value;

/// What it means for an object to have a tag, compared with lacking it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagUse {
    /// It can only add access.
    Opens,
    /// It can only remove access.
    Closes,
    Either,
}

/// By the tag's name in lower case, because condition keys ignore the case.
pub type TagUses = BTreeMap<String, TagUse>;

/// Texts that are no policies have no statements, and so add nothing.
pub fn tag_uses<'a>(bucket: &str, policies: impl Iterator<Item = &'a str>) -> TagUses {
    let mut uses = TagUses::new();
    // JSON may spell any letter as an escape.
    for text in policies.filter(|text| text.contains('\\') || text.to_lowercase().contains(EXISTING_TAGS)) {
        let Ok(policy) = serde_json::from_str::<Value>(text) else { continue };
        for statement in list(field(&policy, "Statement")).iter().filter(|statement| may_concern(statement, bucket)) {
            for (name, found) in uses_in(statement) {
                let known = uses.entry(name).or_insert(found);
                if *known != found {
                    *known = TagUse::Either;
                }
            }
        }
    }
    uses
}

fn uses_in(statement: &Value) -> Vec<(String, TagUse)> {
    let allows = field(statement, "Effect") == "Allow";
    let mut uses = Vec::new();
    for (operator, tests) in entries(field(statement, "Condition")) {
        let direction = match (operator.as_str(), allows) {
            ("StringEquals" | "StringEqualsIgnoreCase" | "StringLike", true)
            | ("StringNotEquals" | "StringNotEqualsIgnoreCase" | "StringNotLike", false) => TagUse::Opens,
            ("StringEquals" | "StringEqualsIgnoreCase" | "StringLike", false)
            | ("StringNotEquals" | "StringNotEqualsIgnoreCase" | "StringNotLike", true) => TagUse::Closes,
            _ => TagUse::Either,
        };
        for (key, _) in entries(tests) {
            uses.extend(key.to_lowercase().strip_prefix(EXISTING_TAGS).map(|name| (name.to_owned(), direction)));
        }
    }

    for variable in statement.to_string().to_lowercase().split("${").skip(1) {
        let name = variable.trim_start().strip_prefix(EXISTING_TAGS).and_then(|rest| rest.split(['}', ',']).next());
        uses.extend(name.map(|name| (name.trim().to_owned(), TagUse::Either)));
    }
    uses
}

/// False only if every resource begins with something other than the bucket's objects.
fn may_concern(statement: &Value, bucket: &str) -> bool {
    let objects = format!("{bucket}/");
    list(field(statement, "Resource")).iter().any(|resource| {
        let path = resource.as_str().and_then(|arn| arn.strip_prefix("arn:aws:s3:::"));
        let literal = path.and_then(|path| path.split(['*', '?', '$']).next()).unwrap_or_default();
        objects.starts_with(literal) || literal.starts_with(&objects)
    })
}

/// MinIO's policies may spell a field in any case.
fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    entries(object).find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
}

fn entries(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_tag_has_a_direction_only_if_all_statements_about_the_bucket_agree() {
        let policies = [
            ("Allow", "StringEquals", "Public", "docs/*"),
            ("Deny", "StringNotEquals", "public", "*"),
            ("Deny", "StringEquals", "public", "docs2/*"),
            ("Deny", "StringLike", "secret", "do*"),
            ("Allow", "StringEquals", "team", "docs/a"),
            ("Deny", "StringEquals", "team", "docs/b"),
            ("Allow", "Null", "hold", "docs/*"),
        ]
        .map(|(effect, operator, tag, path)| {
            let condition = json!({ operator: { format!("s3:ExistingObjectTag/{tag}"): "true" } });
            let resource = format!("arn:aws:s3:::{path}");
            json!({ "Statement": { "Effect": effect, "Resource": resource, "Condition": condition } }).to_string()
        });

        let uses = tag_uses("docs", policies.iter().map(String::as_str));
        assert!(uses.keys().eq(["hold", "public", "secret", "team"]), "{uses:?}");
        assert!(uses.into_values().eq([TagUse::Either, TagUse::Opens, TagUse::Closes, TagUse::Either]));
    }
}
