//! A JSON tree that preserves the order of members and rejects duplicates, so that the meaning of two `Effect` members
//! cannot depend on the parser.

use std::collections::BTreeSet;
use std::fmt;

use holdfast_gateway_protocol::document_limits::POLICY_BYTES;
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq)]
pub enum Json {
    Null,
    Bool(bool),
    /// The number as text.
    Number(String),
    Text(String),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Json, E> {
        Ok(Json::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Json::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Json, A::Error> {
        let (mut members, mut names) = (Vec::new(), BTreeSet::new());
        while let Some((name, value)) = map.next_entry::<String, Json>()? {
            if !names.insert(name.clone()) {
                return Err(A::Error::custom(format_args!("duplicate element {name:?}")));
            }
            members.push((name, value));
        }
        Ok(Json::Object(members))
    }
}

/// Removes the whitespace between the tokens of a policy that is otherwise too large. S3 does not count it.
pub fn within_limit(mut text: String) -> String {
    // In invalid JSON, removing whitespace could join two tokens into a valid one.
    if text.len() > POLICY_BYTES && serde_json::from_str::<IgnoredAny>(&text).is_ok() {
        let (mut in_string, mut escaped) = (false, false);
        text.retain(|character| {
            in_string ^= character == '"' && !escaped;
            escaped = character == '\\' && !escaped;
            in_string || !character.is_ascii_whitespace()
        });
    }
    text
}

/// The elements of a policy's list, which may be written as a single value.
pub fn list(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(values) => values,
        one => std::slice::from_ref(one),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_policy_that_is_too_large_loses_its_whitespace() {
        let (text, padding) = (r#"{ "a b\\": [ "\" c", 1 ] }"#, "\n".repeat(POLICY_BYTES));
        assert_eq!(within_limit(text.to_owned()), text);
        assert_eq!(within_limit(format!("{text}{padding}")), r#"{"a b\\":["\" c",1]}"#);
        assert!(within_limit(format!("[1{padding}2]")).len() > POLICY_BYTES);
    }
}
