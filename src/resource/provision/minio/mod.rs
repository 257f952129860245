//! Converts the output of `mc admin cluster iam export` into a `provision.toml`.
//!
//! No user gains or loses a permission. If a policy cannot be [translated](translate) exactly, its users are disabled.

pub mod convert;
mod directory;
pub mod naming;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use holdfast_gateway_iam::ldap::Dn;
use holdfast_gateway_iam::policy::evaluate::OWNER_ACCESS;
use holdfast_gateway_iam::policy::minio::{Translation, translate, translate_for_directory};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::{GroupEntry, KeyEntry, PolicyEntry, Provision, UserEntry};
use crate::resource::{identity, key};
use crate::text::secret;

/// The user that receives the access keys of MinIO's root user.
pub const ROOT: &str = "minio-root";
/// The name of [`no_owner_access`].
pub const NO_OWNER_ACCESS: &str = "minio-no-owner-access";
/// The claims of an access key that does not come from an identity provider or a directory.
const USUAL_CLAIMS: [&str; 6] = ["accessKey", "exp", "parent", "sa-policy", "sessionPolicy", "sessionPolicy-extracted"];
/// The characters that are percent-encoded in the name of a secret's file.
const IN_FILE_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'@').remove(b'+');

/// The files of an export, as they are.
#[derive(Debug, Default)]
pub struct Export {
    users: BTreeMap<String, MinioUser>,
    groups: BTreeMap<String, MinioGroup>,
    policies: BTreeMap<String, Value>,
    accounts: BTreeMap<String, Account>,
    of_users: BTreeMap<String, Mapping>,
    of_groups: BTreeMap<String, Mapping>,
    /// The policies of users from a directory or an identity provider.
    of_sts_users: BTreeMap<String, Mapping>,
    /// MinIO's root user, according to the operator. In the files, its keys look like those of a deleted user.
    root_user: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct MinioUser {
    secret_key: String,
    #[serde(default)]
    status: MinioStatus,
}

#[derive(Debug, Deserialize)]
struct MinioGroup {
    members: Option<Vec<String>>,
    #[serde(default)]
    status: MinioStatus,
}

/// Any other value is rejected: treating it as `enabled` could admit a user who was locked out.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum MinioStatus {
    #[default]
    #[serde(alias = "on", alias = "")]
    Enabled,
    #[serde(alias = "off")]
    Disabled,
}

/// A comma-separated list of policy names.
#[derive(Debug, Deserialize)]
struct Mapping {
    #[serde(default)]
    policy: String,
}

/// An additional access key of a user, which MinIO calls a service account.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Account {
    parent: String,
    secret_key: String,
    #[serde(default)]
    status: MinioStatus,
    claims: Option<Map<String, Value>>,
    session_policy: Option<Value>,
    expiration: Option<String>,
}

/// The result of the conversion.
#[derive(Debug, Default)]
pub struct ConvertedExport {
    /// The provision file, which refers to a separate file for each secret.
    pub provision: Provision,
    /// The relative paths and contents of those files.
    pub secrets: Vec<(PathBuf, String)>,
    /// Differences that need no action, a sentence each.
    pub notes: Vec<String>,
    /// What could not be translated, and who is disabled or left out because of it.
    pub problems: Vec<String>,
}

impl Export {
    /// Parses the export. `read` returns a file by name, or `None` if it does not exist. An error names the invalid
    /// file.
    pub fn read(read: impl Fn(&str) -> Result<Option<Vec<u8>>, String>) -> Result<Self, String> {
        fn file<T: DeserializeOwned + Default>(name: &str, text: Option<Vec<u8>>) -> Result<T, String> {
            let Some(text) = text else { return Ok(T::default()) };
            let parsed: Option<T> = serde_json::from_slice(&text).map_err(|error| format!("{name}: {error}"))?;
            Ok(parsed.unwrap_or_default())
        }
        let users = read("users.json")?
            .ok_or("users.json not found: specify the folder that contains the files of the export")?;
        Ok(Self {
            users: file("users.json", Some(users))?,
            groups: file("groups.json", read("groups.json")?)?,
            policies: file("policies.json", read("policies.json")?)?,
            accounts: file("svcaccts.json", read("svcaccts.json")?)?,
            of_users: file("user_mappings.json", read("user_mappings.json")?)?,
            of_groups: file("group_mappings.json", read("group_mappings.json")?)?,
            of_sts_users: file("stsuser_mappings.json", read("stsuser_mappings.json")?)?,
            root_user: None,
        })
    }

    /// Names MinIO's root user, whose keys are otherwise left out.
    pub fn with_root_user(self, root_user: Option<String>) -> Self {
        Self { root_user, ..self }
    }

    /// Converts users, keys, groups and policies. The secrets are placed in the folder `secrets`.
    pub fn convert(&self, secrets: &str) -> ConvertedExport {
        let mut moved = ConvertedExport::default();
        let failed = self.translate_policies(&mut moved);
        let kept: BTreeSet<_> = moved.provision.policies.iter().map(|policy| policy.name.clone()).collect();
        let attached = |mapping| Some(names(mapping).filter(|name| kept.contains(*name)).map(str::to_owned).collect());
        for (name, user) in &self.users {
            if let Err(error) = identity::principal_name(name) {
                moved.problems.push(format!("user {name:?} is left out: {error}"));
                continue;
            }
            let differences = self.differences(name, &failed);
            moved.problems.extend(differences.iter().map(|why| format!("user {name:?} is disabled: {why}")));
            let closed = self.disabled_group_of(name);
            moved.notes.extend(
                closed.map(|group| {
                    format!("user {name:?} is disabled, because its group {group:?} is disabled in MinIO")
                }),
            );
            let enabled = Some(user.status == MinioStatus::Enabled && differences.is_empty() && closed.is_none());
            moved.provision.users.push(UserEntry {
                name: name.clone(),
                ldap: None,
                enabled,
                policies: attached(self.of_users.get(name)),
                tenant: None,
            });
            moved.add_key(secrets, key_entry(name, name), &user.secret_key);
        }
        for (name, group) in &self.groups {
            if let Err(error) = identity::name(name) {
                moved.problems.push(format!("group {name:?} is left out: {error}"));
                continue;
            }
            let is_moved =
                |member: &&String| self.users.contains_key(*member) && identity::principal_name(member).is_ok();
            let members = Some(group.members.iter().flatten().filter(is_moved).cloned().collect());
            moved.provision.groups.push(GroupEntry {
                name: name.clone(),
                ldap: None,
                members,
                policies: attached(self.of_group(name)),
            });
        }
        let from_directory = directory::convert(self, &mut moved);
        for (id, account) in &self.accounts {
            self.account(&mut moved, secrets, id, account, &from_directory);
        }
        moved
    }

    /// MinIO denies everything to a member of a disabled group, whatever other policies it has.
    fn disabled_group_of(&self, user: &String) -> Option<&String> {
        let shuts_out = |group: &MinioGroup| {
            group.status == MinioStatus::Disabled && group.members.iter().flatten().any(|it| it == user)
        };
        self.groups.iter().find(|(_, group)| shuts_out(group)).map(|(name, _)| name)
    }

    /// The policies of a group; a disabled group has none.
    fn of_group(&self, name: &str) -> Option<&Mapping> {
        self.of_groups
            .get(name)
            .filter(|_| self.groups.get(name).is_some_and(|group| group.status == MinioStatus::Enabled))
    }

    /// Adds the policies of MinIO's own users and groups. Returns those that cannot be translated, each with the reason.
    fn translate_policies(&self, moved: &mut ConvertedExport) -> BTreeMap<&str, String> {
        let is_local = |name: &String| {
            self.users.contains_key(name) || self.groups.contains_key(name) || !directory::is_entry(name)
        };
        let mappings = self.of_users.iter().chain(&self.of_groups).filter(|(name, _)| is_local(name));
        let mut failed = BTreeMap::new();
        for name in mappings.flat_map(|(_, mapping)| names(Some(mapping))).collect::<BTreeSet<_>>() {
            let document = self.policies.get(name).ok_or_else(|| "it is not in the export".to_owned());
            let translated = identity::name(name).map_err(|error| error.to_string()).and(document).and_then(translate);
            match translated {
                Err(why) => drop(failed.insert(name, why)),
                Ok(Translation { text: None, .. }) => {
                    moved.notes.push(format!("policy {name:?} is left out: it has no statement about S3 requests"));
                }
                Ok(Translation { text, notes }) => {
                    moved.notes.extend(notes.iter().map(|note| format!("policy {name:?} {note}")));
                    let document = text.map(Value::String);
                    moved.provision.policies.push(PolicyEntry { name: name.to_owned(), document, document_file: None });
                }
            }
        }
        failed
    }

    /// The reasons why a user would not have the same permissions in Holdfast.
    fn differences(&self, user: &str, failed: &BTreeMap<&str, String>) -> BTreeSet<String> {
        let is_member = |group: &MinioGroup| group.members.iter().flatten().any(|member| member == user);
        let groups: Vec<&String> =
            self.groups.iter().filter(|(_, group)| is_member(group)).map(|(name, _)| name).collect();
        let policies =
            names(self.of_users.get(user)).chain(groups.iter().flat_map(|group| names(self.of_group(group))));
        let untranslated =
            policies.filter_map(|name| Some(format!("policy {name:?} cannot be translated: {}", failed.get(name)?)));
        let lost = groups.iter().filter(|group| identity::name(group).is_err() && self.of_group(group).is_some());
        untranslated.chain(lost.map(|group| format!("its group {group:?} is left out"))).collect()
    }

    fn account(
        &self,
        moved: &mut ConvertedExport,
        secrets: &str,
        id: &str,
        account: &Account,
        from_directory: &BTreeMap<Dn, String>,
    ) {
        let (parent, mut enabled) = (&account.parent, account.status == MinioStatus::Enabled);
        let about = format!("access key {id:?} of {parent:?}");
        let in_directory = directory::owner(account).and_then(|dn| from_directory.get(&dn));
        let user = match self.users.contains_key(parent) {
            true if identity::principal_name(parent).is_ok() => parent.clone(),
            true => return moved.problems.push(format!("{about} is left out: its user is left out")),
            false if let Some(user) = in_directory => user.clone(),
            false if self.is_of_root(account) => {
                let root = moved.add_root(self);
                moved.notes.push(format!("{about} goes to the user {root}, which has all S3 permissions"));
                root
            }
            false => {
                let why = match self.root_user {
                    Some(_) => "its user is not in the export, and is not MinIO's root user",
                    None => {
                        "its user is not in the export. If that is MinIO's root user, name it with --minio-root-user"
                    }
                };
                return moved.problems.push(format!("{about} is left out: {why}"));
            }
        };
        let translate = if in_directory.is_some() { translate_for_directory } else { translate };
        let translated = match account.lacks_own_policy() {
            true => Some(Err("it is not in the export".to_owned())),
            false => account.own_policy().map(translate),
        };
        let policy = match translated {
            None => None,
            Some(Ok(Translation { text, notes })) => {
                moved.notes.extend(notes.iter().map(|note| format!("the policy of {about} {note}")));
                Some(text.unwrap_or_else(|| whole_policy("Deny")))
            }
            Some(Err(why)) => {
                moved.problems.push(format!("{about} is disabled: its policy cannot be translated: {why}"));
                enabled = false;
                // Enabling the key must not give it all permissions of its user.
                Some(whole_policy("Deny"))
            }
        };
        // The Unix epoch means that the key never expires.
        let expires = account.expiration.clone().filter(|at| !at.starts_with("1970-") && !at.starts_with("0001-"));
        let (enabled, policy) = ((!enabled).then_some(false), policy.map(Value::String));
        moved.add_key(secrets, KeyEntry { enabled, expires, policy, ..key_entry(&user, id) }, &account.secret_key);
    }

    /// Whether the key is of the root user that the operator has named, and nothing in the export contradicts that.
    fn is_of_root(&self, account: &Account) -> bool {
        let parent = &account.parent;
        let is_local = account.claims.iter().flatten().all(|(name, _)| USUAL_CLAIMS.contains(&name.as_str()));
        let is_member = self.groups.values().any(|group| group.members.iter().flatten().any(|member| member == parent));
        let is_ordinary = is_member || self.of_users.contains_key(parent);

        self.root_user.as_ref() == Some(parent) && is_local && !is_ordinary
    }
}

impl Account {
    fn claim(&self, name: &str) -> Option<&str> {
        self.claims.as_ref()?.get(name)?.as_str()
    }

    /// Whether the claims say that a policy restricts the key, although the export has none.
    fn lacks_own_policy(&self) -> bool {
        self.claim("sa-policy") == Some("embedded-policy") && self.session_policy.is_none()
    }

    /// MinIO treats a policy without a version and statements as no policy.
    fn own_policy(&self) -> Option<&Value> {
        let is_blank =
            |policy: &Value| policy["Statement"].is_null() && policy["Version"].as_str().is_none_or(str::is_empty);
        self.session_policy.as_ref().filter(|policy| !policy.is_null() && !(policy.is_object() && is_blank(policy)))
    }
}

impl ConvertedExport {
    /// Adds the user for the keys of MinIO's root user, unless it has been added. Returns its name, which is unique.
    fn add_root(&mut self, export: &Export) -> String {
        let is_from_directory =
            |name: &String| self.provision.users.iter().any(|it| it.name == *name && it.ldap.is_some());
        let is_free = |name: &String| {
            !export.users.contains_key(name) && !export.policies.contains_key(name) && !is_from_directory(name)
        };
        let name = (0..).map(|count| ROOT.to_owned() + &"_".repeat(count)).find(is_free).unwrap_or_default();
        if !self.provision.users.iter().any(|user| user.name == name) {
            let document = Some(Value::String(whole_policy("Allow")));
            self.provision.policies.push(PolicyEntry { name: name.clone(), document, document_file: None });
            let policies = Some([name.clone()].into());
            self.provision.users.push(UserEntry {
                name: name.clone(),
                ldap: None,
                enabled: Some(true),
                policies,
                tenant: None,
            });
        }
        name
    }

    fn add_key(&mut self, folder: &str, entry: KeyEntry, secret: &str) {
        let id = &entry.access_key;
        if let Err(error) = key::check_credentials(id, secret) {
            return self.problems.push(format!("access key {id:?} is left out: {error}"));
        }
        let file = PathBuf::from(folder).join(utf8_percent_encode(id, IN_FILE_NAME).to_string());
        self.secrets.push((file.clone(), secret::protected(secret, "secret_key")));
        self.provision.keys.push(KeyEntry { secret_key_file: Some(file), ..entry });
    }
}

fn key_entry(user: &str, id: &str) -> KeyEntry {
    KeyEntry { user: user.to_owned(), access_key: id.to_owned(), ..KeyEntry::default() }
}

/// A policy that allows or denies all of S3.
pub fn whole_policy(effect: &str) -> String {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": effect, "Action": "s3:*", "Resource": "*" }] })
        .to_string()
}

/// A policy that grants nothing. In MinIO, the creator of a bucket keeps no access to it once its policies are gone.
pub fn no_owner_access() -> String {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Deny", "Action": OWNER_ACCESS, "Resource": "*" }] })
        .to_string()
}

fn names(mapping: Option<&Mapping>) -> impl Iterator<Item = &str> {
    mapping.into_iter().flat_map(|mapping| mapping.policy.split(',')).map(str::trim).filter(|name| !name.is_empty())
}
