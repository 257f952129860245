//! Policy documents as JSON values and as stored text.

pub use holdfast_gateway_iam::policy::list;
use serde_json::Value;

/// The statement of a policy at `index`.
pub fn statement(document: &Value, index: usize) -> Option<Value> {
    list(&document["Statement"]).get(index).cloned()
}

/// The text to store: a string as it is, and any other value serialized.
pub fn to_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Parses a stored document. Invalid JSON becomes a string.
pub fn from_text(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| Value::String(text.to_owned()))
}
