//! Declarative provisioning of policies, identities, remotes, buckets and a second site from `provision.toml`.
//!
//! Applying a file creates what is missing and updates what differs. It is idempotent, deletes nothing, and never
//! creates a key that was revoked.

pub mod apply;
mod buckets;
mod check;
pub mod command;
mod error;
mod events;
mod links;
pub mod minio;
mod pairing;
pub mod remotes;
mod replication;
mod revoked;
pub mod routes;
mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::events::EventEntry;
use self::remotes::RemoteEntry;
use self::site::SiteEntry;
use crate::resource::bucket::placement::BucketPlacement;
use crate::resource::bucket::quota::QuotaSpec;
use crate::resource::lifecycle::rules::RuleEntry;
use crate::text::{self, Markup, ReadFile, TextFileError, secret};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Provision {
    /// Turns erasure coding on or off for the whole cluster. If it is omitted, erasure coding stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<bool>,
    /// Turns erasure coding on even if the loss of one zone or machine would then destroy objects.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_shared_zones: bool,
    /// Pairs this cluster with a second site. It does not change the role of a site that is paired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<UserEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<RoleEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<KeyEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<TenantEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remotes: Vec<RemoteEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub buckets: Vec<BucketEntry>,
}

impl Provision {
    /// Reads the file at `path`, and the files that it refers to.
    pub fn load(path: &Path, read: ReadFile<'_>) -> Result<Self, TextFileError> {
        let text = text::markup(path, Markup::Toml, read)?;
        let mut spec: Self = toml::from_str(&text).map_err(|error| text::toml(path, &text, &error))?;
        let beside = |named: &Path| text::directory_of(path).join(named);
        // The file names are kept, so that errors can point to them.
        let fill = |value: &mut Option<Value>, named: &Option<PathBuf>| match named {
            Some(named) => {
                text::markup(&beside(named), Markup::Json, read).map(|text| *value = Some(Value::String(text)))
            }
            None => Ok(()),
        };
        for policy in &mut spec.policies {
            fill(&mut policy.document, &policy.document_file)?;
        }
        for role in &mut spec.roles {
            fill(&mut role.trust, &role.trust_file)?;
        }
        for bucket in &mut spec.buckets {
            fill(&mut bucket.policy, &bucket.policy_file)?;
        }
        for key in &mut spec.keys {
            fill(&mut key.policy, &key.policy_file)?;
            if let Some(named) = key.secret_key_file.take() {
                key.secret_key = Some(secret::required(&beside(&named), "secret_key", read)?);
            }
        }
        for remote in &mut spec.remotes {
            remote.read_files(beside, read)?;
        }
        if let Some(site) = &mut spec.site {
            site.read_files(beside, read)?;
        }
        Ok(spec)
    }

    /// Whether the file limits a tenant, or assigns a user or role to one.
    fn has_tenants(&self) -> bool {
        let assigned = self.users.iter().map(|user| &user.tenant).chain(self.roles.iter().map(|role| &role.tenant));
        !self.tenants.is_empty() || assigned.flatten().any(|tenant| !tenant.is_empty())
    }

    /// Prepares the file for being repeated while it waits for another site. That may take days, and its identities
    /// would undo a revocation.
    pub fn drop_identities(&mut self) {
        (self.policies, self.users, self.groups, self.roles, self.keys, self.tenants) = Default::default();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyEntry {
    pub name: String,
    /// The document: IAM JSON as text, or a table.
    pub document: Option<Value>,
    /// A file with that value, relative to the provision file.
    pub document_file: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserEntry {
    pub name: String,
    /// The distinguished name of the directory entry that the user is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
    /// Whether the user's keys are accepted.
    pub enabled: Option<bool>,
    /// The complete list of attached policies.
    pub policies: Option<BTreeSet<String>>,
    /// The tenant with which it shares limits and usage. An empty name makes it a tenant of its own again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupEntry {
    pub name: String,
    /// The distinguished name of the directory group whose members it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ldap: Option<String>,
    /// The complete list of members.
    pub members: Option<BTreeSet<String>>,
    /// The complete list of attached policies.
    pub policies: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RoleEntry {
    pub name: String,
    /// The trust policy, which specifies who may assume the role.
    pub trust: Option<Value>,
    /// A file with that value, relative to the provision file.
    pub trust_file: Option<PathBuf>,
    /// The complete list of attached policies.
    pub policies: Option<BTreeSet<String>>,
    /// The maximum session duration, in seconds.
    pub session_max_s: Option<u32>,
    /// The tenant with which it shares limits and usage. An empty name makes it a tenant of its own again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// The limits of a tenant. Omitted ones keep their values, and `none` removes one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantEntry {
    pub name: String,
    /// Requests per second at each gateway.
    pub requests: Option<Value>,
    /// Bytes per second at each gateway, such as `100MiB`.
    pub bandwidth: Option<Value>,
    /// The number of buckets that its members own.
    pub buckets: Option<Value>,
    /// The bytes in those buckets, such as `2TiB`.
    pub bytes: Option<Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyEntry {
    pub user: String,
    /// The access key ID.
    pub access_key: String,
    /// The secret access key.
    pub secret_key: Option<String>,
    /// A file with that value, relative to the provision file.
    pub secret_key_file: Option<PathBuf>,
    /// Whether the key is accepted.
    pub enabled: Option<bool>,
    /// The expiry time: RFC 3339, or `never`.
    #[serde(default, deserialize_with = "text::time")]
    pub expires: Option<String>,
    /// A key policy, as text or as a table. The key may do only what both this policy and its user's policies allow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Value>,
    /// A file with that value, relative to the provision file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_file: Option<PathBuf>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketEntry {
    pub name: String,
    /// The owner of a new bucket, by default the root key. The owner of an existing bucket does not change.
    pub owner: Option<String>,
    /// The remote that stores the objects of a new bucket. `least-busy` selects the cluster with the most spare
    /// capacity.
    pub on: Option<String>,
    /// The name of an existing bucket in the remote to attach.
    pub existing: Option<String>,
    /// The placement of a new bucket, by default `root`. That of an existing bucket does not change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<BucketPlacement>,
    /// The complete set of tags.
    pub tags: Option<BTreeMap<String, String>>,
    /// `true` enables versioning, and `false` suspends it.
    pub versioning: Option<bool>,
    /// The bucket policy: IAM JSON as text, or a table.
    pub policy: Option<Value>,
    /// A file with that value, relative to the provision file.
    pub policy_file: Option<PathBuf>,
    /// The quota. Omitted limits keep their values.
    pub quota: Option<QuotaSpec>,
    /// The complete list of lifecycle rules.
    pub lifecycle: Option<Vec<RuleEntry>>,
    /// How long changes are kept for clients that pull them, such as `7d`, or `off`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_changes: Option<String>,
    /// For how many days the bucket can be rewound. A history is started or lengthened, but never shortened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_days: Option<u32>,
    /// The complete list of notification rules. For a remote bucket, they take effect when it is migrated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events: Option<Vec<EventEntry>>,
    /// Replicates everything to this remote, whose `for` names the destination. It does not change a bucket that is
    /// already replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicate_to: Option<String>,
    /// Creates the bucket as a standby of `REMOTE/BUCKET`. It does not change the role of an existing bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_of: Option<String>,
    /// The access key ID in this cluster with which the standby's primary calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_key: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_strictly_with_the_files_that_it_names() {
        let read = |path: &Path| {
            Ok(match path.to_str() {
                Some("/etc/p.toml") => Some(
                    b"[[policies]]\nname='r'\ndocument_file='r.json'\n\
                      [[keys]]\nuser='u'\naccess_key='A'\nsecret_key_file='/s'"
                        .to_vec(),
                ),
                Some("/etc/r.json") => Some(b"{}".to_vec()),
                Some("/s") => Some(b"secret\n".to_vec()),
                Some("/etc/bad.toml") => Some(b"[[user]]\nname='x'".to_vec()),
                _ => None,
            })
        };
        let spec = Provision::load(Path::new("/etc/p.toml"), &read).unwrap();
        assert_eq!(spec.policies[0].document, Some(Value::String("{}".to_owned())));
        assert_eq!(spec.keys[0].secret_key.as_deref(), Some("secret"));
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
                "[[keys]]\nuser='u'\naccess_key='A'\nexpires = {expires}\n\
                 [[buckets]]\nname='b'\n[[buckets.lifecycle]]\nid='r'\nexpire_at = {expires}"
            );
            Provision::load(Path::new("/p.toml"), &|_| Ok(Some(text.clone().into_bytes())))
        };
        for (written, read) in [
            ("2027-01-31", "2027-01-31"),
            ("'2027-01-31'", "2027-01-31"),
            ("2027-01-31 00:00:00Z", "2027-01-31T00:00:00Z"),
            ("'never'", "never"),
        ] {
            let spec = load(written).unwrap();
            let rules = spec.buckets[0].lifecycle.as_ref().unwrap();
            assert_eq!((spec.keys[0].expires.as_deref(), rules[0].expire_at.as_deref()), (Some(read), Some(read)));
            let sent = serde_json::to_value(&spec).unwrap();
            assert_eq!(serde_json::from_value::<Provision>(sent).unwrap(), spec, "as the admin API gets it");
        }
        let error = load("5").unwrap_err().to_string();
        assert!(error.contains("line 9, character 13: expected a time like 2027-01-31"), "{error}");
    }
}
