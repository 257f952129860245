//! Requests and responses about access keys.

use holdfast_gateway_iam::records;
use holdfast_wire::identity::{AccessKey, Identities};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::resource::policy::document;
use crate::text::timestamp;

/// A request to create an access key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKeyRequest {
    pub user: String,
    /// The access key ID. It is generated if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// The secret access key. It is generated if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<String>,
    /// The expiry time: RFC 3339, or a duration from now (`90d`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// A key policy, as an object or as text. The key may do only what both this policy and its user's policies allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
}

/// A change to an access key. Omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeySpec {
    /// Whether the key is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// The expiry time: RFC 3339, a duration from now (`90d`), or `never`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// A key policy, as an object or as text. The key may do only what both this policy and its user's policies allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
    /// Removes the key policy, so that the key has all permissions of its user.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove_policy: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct KeyView {
    /// The access key ID.
    pub access_key: String,
    pub user: String,
    /// Whether the key is accepted.
    pub enabled: bool,
    /// The creation time, in RFC 3339.
    pub created: String,
    /// The expiry time, in RFC 3339.
    pub expires: Option<String>,
    /// The key policy, which limits the key to a part of its user's permissions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
}

/// A new access key. This is the only response that includes its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CreatedKey {
    /// The access key ID.
    pub access_key: String,
    /// The secret access key.
    pub secret_key: String,
}

pub fn list(now: &Identities) -> Vec<KeyView> {
    now.keys.iter().map(|(id, key)| view(now, id, key)).collect()
}

pub fn view(now: &Identities, id: &str, key: &AccessKey) -> KeyView {
    KeyView {
        access_key: id.to_owned(),
        user: key.user.clone(),
        enabled: key.enabled,
        created: timestamp::format(key.created_ms),
        expires: key.expires_ms.map(timestamp::format),
        policy: records::key_policy(now, id).map(document::from_text),
    }
}
