//! `provision.toml`: users, keys, groups, roles, policies and buckets as they are to be. Applying it makes what is missing
//! and changes what differs; applying it again changes nothing. What it does not name stays as it is.

mod apply;
mod check;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::apply::ProvisionResult;
use super::limits::{QuotaSpec, RuleEntry};
use crate::text::{self, Markup, ReadFile, TextFileError, pem, secret};

/// The file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Provision {
    /// Policies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyEntry>,
    /// Users.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<UserEntry>,
    /// Groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupEntry>,
    /// Roles.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<RoleEntry>,
    /// Access keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<KeyEntry>,
    /// Other stores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remotes: Vec<RemoteEntry>,
    /// Buckets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub buckets: Vec<BucketEntry>,
}

/// A policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyEntry {
    /// Its name.
    pub name: String,
    /// Its document: IAM's JSON as text, or as a table.
    pub document: Option<Value>,
    /// The file that has it, beside this one.
    pub document_file: Option<PathBuf>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserEntry {
    /// Its name.
    pub name: String,
    /// Whether its keys work.
    pub enabled: Option<bool>,
    /// Attached policies: these and no others.
    pub policies: Option<BTreeSet<String>>,
}

/// A group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupEntry {
    /// Its name.
    pub name: String,
    /// Its users: these and no others.
    pub members: Option<BTreeSet<String>>,
    /// Attached policies: these and no others.
    pub policies: Option<BTreeSet<String>>,
}

/// A role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleEntry {
    /// Its name.
    pub name: String,
    /// Who may take it on: an IAM trust policy.
    pub trust: Option<Value>,
    /// The file that has it, beside this one.
    pub trust_file: Option<PathBuf>,
    /// Attached policies: these and no others.
    pub policies: Option<BTreeSet<String>>,
    /// The longest session, seconds.
    pub session_max_s: Option<u32>,
}

/// An access key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyEntry {
    /// Whose.
    pub user: String,
    /// The public half.
    pub access_key: String,
    /// The secret half.
    pub secret_key: Option<String>,
    /// The file that has it, beside this one.
    pub secret_key_file: Option<PathBuf>,
    /// Whether it works.
    pub enabled: Option<bool>,
    /// When it stops working: RFC 3339 or `never`.
    #[serde(default, deserialize_with = "text::time")]
    pub expires: Option<String>,
    /// A policy of its own, as text or as a table. The key may do only what both this policy and its user's allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
    /// The file that has it, beside this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_file: Option<PathBuf>,
}

/// Another S3 store, in which buckets can be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoteEntry {
    /// What it is called here.
    pub name: String,
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    pub endpoint: String,
    /// The region that it wants in signatures; `us-east-1` by default.
    pub region: Option<String>,
    /// The public half of a key there.
    pub access_key: String,
    /// The secret half.
    pub secret_key: Option<String>,
    /// The file that has it, beside this one.
    pub secret_key_file: Option<PathBuf>,
    /// The authorities that have signed its certificate, PEM.
    pub ca: Option<String>,
    /// The file that has them, beside this one.
    pub ca_file: Option<PathBuf>,
    /// Where its ops port is, if it is a Holdfast.
    pub ops: Option<String>,
}

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketEntry {
    /// Its name.
    pub name: String,
    /// Whose it is when it is made; the root key's by default. An existing bucket's owner stays.
    pub owner: Option<String>,
    /// The other store that has its objects, when it is made; `least-busy`: whichever cluster has the most to spare.
    pub on: Option<String>,
    /// What it is called there, if it is there already.
    pub existing: Option<String>,
    /// Its tags: these and no others.
    pub tags: Option<BTreeMap<String, String>>,
    /// Whether objects have versions: `true` enables, `false` suspends.
    pub versioning: Option<bool>,
    /// Its policy: IAM's JSON as text, or as a table.
    pub policy: Option<Value>,
    /// The file that has it, beside this one.
    pub policy_file: Option<PathBuf>,
    /// What it may hold; what is left out stays as it is.
    pub quota: Option<QuotaSpec>,
    /// Its lifecycle rules: these and no others.
    pub lifecycle: Option<Vec<RuleEntry>>,
}

/// Why a file cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum ProvisionFileError {
    /// The body of a request has other elements than it may have.
    #[error("body: {0}")]
    Body(String),
    /// An element that is needed, or its file.
    #[error("{what} {name:?} needs {element} or {element}_file")]
    Incomplete {
        /// The entry.
        what: &'static str,
        /// Its name.
        name: String,
        /// The element.
        element: &'static str,
    },
    /// A process without a root key cannot say whose a bucket is.
    #[error("bucket {0:?} needs an owner: the process asked knows no root key")]
    NoOwner(String),
    /// What another store decides.
    #[error("bucket {0:?} is in another store, which has its versioning, quota and lifecycle rules")]
    Elsewhere(String),
    /// A name in another store, without that store.
    #[error("bucket {0:?} has `existing`: name the remote that has it with `on`")]
    Nowhere(String),
    /// A value that cannot be.
    #[error("{what} cannot be {value:?}: expected {expected}")]
    Value {
        /// Of what.
        what: String,
        /// The value.
        value: String,
        /// What can be.
        expected: &'static str,
    },
    /// A lifecycle rule that cannot be.
    #[error("lifecycle rule {id:?} cannot have {what}")]
    Rule {
        /// Its name.
        id: String,
        /// What is wrong with it.
        what: String,
    },
}

impl Provision {
    /// Reads the file at `path` with the files that it names.
    pub fn load(path: &Path, read: ReadFile<'_>) -> Result<Self, TextFileError> {
        let text = text::markup(path, Markup::Toml, read)?;
        let mut wish: Self = toml::from_str(&text).map_err(|error| text::toml(path, &text, &error))?;
        let beside = |named: &Path| path.parent().map_or_else(|| named.to_owned(), |dir| dir.join(named));
        // Their names stay: by them whoever reads a refusal finds the place.
        let fill = |value: &mut Option<Value>, named: &Option<PathBuf>| match named {
            Some(named) => {
                text::markup(&beside(named), Markup::Json, read).map(|text| *value = Some(Value::String(text)))
            }
            None => Ok(()),
        };
        for policy in &mut wish.policies {
            fill(&mut policy.document, &policy.document_file)?;
        }
        for role in &mut wish.roles {
            fill(&mut role.trust, &role.trust_file)?;
        }
        for bucket in &mut wish.buckets {
            fill(&mut bucket.policy, &bucket.policy_file)?;
        }
        for key in &mut wish.keys {
            fill(&mut key.policy, &key.policy_file)?;
            if let Some(named) = key.secret_key_file.take() {
                let text = text::read(&beside(&named), read)?;
                key.secret_key = Some(secret::meant(&text, &["secret_key".to_owned()]).to_owned());
            }
        }
        for remote in &mut wish.remotes {
            if let Some(named) = remote.secret_key_file.take() {
                let text = text::read(&beside(&named), read)?;
                remote.secret_key = Some(secret::meant(&text, &["secret_key".to_owned()]).to_owned());
            }
            if let Some(named) = remote.ca_file.take() {
                remote.ca = Some(pem::certificates(&beside(&named), read)?);
            }
        }
        Ok(wish)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_strictly_with_the_files_that_it_names() {
        let read = |path: &Path| {
            Ok(match path.to_str() {
                Some("/etc/p.toml") => Some(b"[[policies]]\nname='r'\ndocument_file='r.json'\n[[keys]]\nuser='u'\naccess_key='A'\nsecret_key_file='/s'".to_vec()),
                Some("/etc/r.json") => Some(b"{}".to_vec()),
                Some("/s") => Some(b"secret\n".to_vec()),
                Some("/etc/bad.toml") => Some(b"[[user]]\nname='x'".to_vec()),
                _ => None,
            })
        };
        let wish = Provision::load(Path::new("/etc/p.toml"), &read).unwrap();
        assert_eq!(wish.policies[0].document, Some(Value::String("{}".to_owned())));
        assert_eq!(wish.keys[0].secret_key.as_deref(), Some("secret"));
        let error = Provision::load(Path::new("/etc/bad.toml"), &read).unwrap_err().to_string();
        assert!(
            error.starts_with("/etc/bad.toml, line 1, character 3: unknown field `user`, expected one of"),
            "{error}"
        );
        assert!(Provision::load(Path::new("/etc/none"), &read).is_err());
    }

    #[test]
    fn dates_need_no_quotation_marks() {
        let load = |expires: &str| {
            let text = format!(
                "[[keys]]\nuser='u'\naccess_key='A'\nexpires = {expires}\n[[buckets]]\nname='b'\n[[buckets.lifecycle]]\nid='r'\nexpire_at = {expires}"
            );
            Provision::load(Path::new("/p.toml"), &|_| Ok(Some(text.clone().into_bytes())))
        };
        for (written, read) in [
            ("2027-01-31", "2027-01-31"),
            ("'2027-01-31'", "2027-01-31"),
            ("2027-01-31 00:00:00Z", "2027-01-31T00:00:00Z"),
            ("'never'", "never"),
        ] {
            let wish = load(written).unwrap();
            let rules = wish.buckets[0].lifecycle.as_ref().unwrap();
            assert_eq!((wish.keys[0].expires.as_deref(), rules[0].expire_at.as_deref()), (Some(read), Some(read)));
            let sent = serde_json::to_value(&wish).unwrap();
            assert_eq!(serde_json::from_value::<Provision>(sent).unwrap(), wish, "as the admin API gets it");
        }
        let error = load("5").unwrap_err().to_string();
        assert!(error.contains("line 9, character 13: expected a time like 2027-01-31"), "{error}");
    }
}
