//! What the IAM API stores about a user, group, role or policy besides its permissions. Policies can test the
//! path and the tags.

use std::collections::BTreeMap;

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordName};
use serde::{Deserialize, Serialize};

use super::{UnreadableRecord, read_json, remove, write_text};

/// The default is that of an entity which the IAM API has never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The unique ID of a group or policy. Users and roles have their [canonical IDs](super::owner_id).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// It begins and ends with a slash.
    pub path: String,
    /// The creation time in Unix milliseconds; 0 if it is unknown.
    pub created_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// `None` until a policy gets its second version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions: Option<PolicyVersions>,
}

/// The versions of a policy by number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyVersions {
    /// The version whose document is the policy itself.
    pub default: u32,
    /// The highest number so far. A number is never used again.
    pub last: u32,
    /// The creation times of all versions, in Unix milliseconds.
    pub created_ms: BTreeMap<u32, u64>,
    /// The documents of the versions other than the default, which have no effect.
    pub inactive: BTreeMap<u32, String>,
}

impl Default for Details {
    fn default() -> Self {
        Self { id: None, path: "/".to_owned(), created_ms: 0, description: None, tags: BTreeMap::new(), versions: None }
    }
}

impl Details {
    pub fn of(identities: &Identities, kind: EntityKind, name: &str) -> Result<Self, UnreadableRecord> {
        Ok(read_json(identities, RecordName::Details { kind, name })?.unwrap_or_default())
    }

    /// The change that stores these details, unless there is nothing to change. It refuses to replace an unreadable
    /// record, which may hold the earlier versions of a policy.
    pub fn store(
        &self,
        identities: &Identities,
        kind: EntityKind,
        name: &str,
    ) -> Result<Option<IdentityChange>, UnreadableRecord> {
        let change = || write_text(RecordName::Details { kind, name }, &serde_json::json!(self).to_string());
        Ok((Self::of(identities, kind, name)? != *self).then(change))
    }

    /// The change that removes the details of an entity, if it has any.
    pub fn remove(identities: &Identities, kind: EntityKind, name: &str) -> Option<IdentityChange> {
        remove(identities, RecordName::Details { kind, name })
    }
}
