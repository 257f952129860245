//! Users of a MinIO: what `mc admin cluster iam export` writes, as a `provision.toml`. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use holdfast_gateway::policy::Policy;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::edit;
use super::provision::{GroupEntry, KeyEntry, PolicyEntry, Provision, UserEntry};

/// Who gets the access keys of MinIO's root user here.
const ROOT: &str = "minio-root";
/// Claims that every access key has.
const USUAL_CLAIMS: [&str; 4] = ["accessKey", "exp", "parent", "sa-policy"];

/// The files of an export, as they are.
#[derive(Debug, Default)]
pub struct Export {
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    policies: BTreeMap<String, Value>,
    accounts: BTreeMap<String, Account>,
    of_users: BTreeMap<String, Mapping>,
    of_groups: BTreeMap<String, Mapping>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    secret_key: String,
    #[serde(default)]
    status: Status,
}

#[derive(Debug, Deserialize)]
struct Group {
    members: Option<Vec<String>>,
    #[serde(default)]
    status: Status,
}

/// Any other word is refused: taken for `enabled`, it would let in somebody who was shut out.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    #[default]
    #[serde(alias = "on", alias = "")]
    Enabled,
    #[serde(alias = "off")]
    Disabled,
}

/// Names with commas between them.
#[derive(Debug, Deserialize)]
struct Mapping {
    #[serde(default)]
    policy: String,
}

/// An access key beside that which a user has by its name.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Account {
    parent: String,
    secret_key: String,
    #[serde(default)]
    status: Status,
    claims: Option<Map<String, Value>>,
    session_policy: Option<Value>,
    expiration: Option<String>,
}

/// What an export becomes.
#[derive(Debug, Default)]
pub struct Moved {
    /// The file; secrets are in files of their own.
    pub provision: Provision,
    /// Those files, beside it, with what they hold.
    pub secrets: Vec<(PathBuf, String)>,
    /// What is left for people to look at, a sentence each.
    pub notes: Vec<String>,
}

impl Export {
    /// Reads the export's files; `read` gives one by its name, if it is there.
    ///
    /// # Errors
    /// Which file is none of an export, and why.
    pub fn read(read: impl Fn(&str) -> Result<Option<Vec<u8>>, String>) -> Result<Self, String> {
        fn file<T: DeserializeOwned + Default>(name: &str, text: Option<Vec<u8>>) -> Result<T, String> {
            let Some(text) = text else { return Ok(T::default()) };
            let parsed: Option<T> = serde_json::from_slice(&text).map_err(|error| format!("{name}: {error}"))?;
            Ok(parsed.unwrap_or_default())
        }
        let users =
            read("users.json")?.ok_or("there is no users.json: name the folder with the files of the export")?;
        Ok(Self {
            users: file("users.json", Some(users))?,
            groups: file("groups.json", read("groups.json")?)?,
            policies: file("policies.json", read("policies.json")?)?,
            accounts: file("svcaccts.json", read("svcaccts.json")?)?,
            of_users: file("user_mappings.json", read("user_mappings.json")?)?,
            of_groups: file("group_mappings.json", read("group_mappings.json")?)?,
        })
    }

    /// The same users with the same keys, groups and policies; secrets go into the folder `secrets`.
    pub fn moved(&self, secrets: &str) -> Moved {
        let mut moved = Moved::default();
        self.policies_in_use(&mut moved);
        let kept: BTreeSet<_> = moved.provision.policies.iter().map(|policy| policy.name.clone()).collect();
        let attached = |mappings: &BTreeMap<String, Mapping>, name: &str| {
            let named = mappings.get(name).map_or("", |mapping| &mapping.policy);
            Some(split(named).filter(|policy| kept.contains(*policy)).map(str::to_owned).collect::<BTreeSet<_>>())
        };
        for (name, user) in &self.users {
            if edit::name(name).is_err() {
                moved.notes.push(format!("user {name:?} is left out: no user here can be called so"));
                continue;
            }
            let (enabled, policies) = (Some(user.status != Status::Disabled), attached(&self.of_users, name));
            moved.provision.users.push(UserEntry { name: name.clone(), enabled, policies });
            moved.key(secrets, name, name, &user.secret_key, None, None);
        }
        for (name, group) in &self.groups {
            if edit::name(name).is_err() {
                moved.notes.push(format!("group {name:?} is left out: no group here can be called so"));
                continue;
            }
            let members = group.members.iter().flatten().filter(|member| self.users.contains_key(*member));
            let members = members.filter(|member| edit::name(member).is_ok()).cloned().collect();
            // Groups are not switched off here: one without policies gives nothing.
            let off = group.status == Status::Disabled;
            let policies = if off { Some(BTreeSet::new()) } else { attached(&self.of_groups, name) };
            moved.provision.groups.push(GroupEntry { name: name.clone(), members: Some(members), policies });
        }
        for (id, account) in &self.accounts {
            self.account(&mut moved, secrets, id, account);
        }
        moved
    }

    /// Policies that somebody has, without what means nothing here.
    fn policies_in_use(&self, moved: &mut Moved) {
        let mappings = self.of_users.values().chain(self.of_groups.values());
        let named: BTreeSet<_> = mappings.flat_map(|mapping| split(&mapping.policy)).collect();
        for name in named {
            let Some(document) = self.policies.get(name) else {
                moved.notes.push(format!("policy {name:?} is not in the export: whoever has it has less here"));
                continue;
            };
            let (document, dropped) = without_foreign_actions(document);
            if document["Statement"].as_array().is_some_and(Vec::is_empty) {
                moved.notes.push(format!("policy {name:?} is left out: it is about a MinIO alone"));
                continue;
            }
            if !dropped.is_empty() {
                moved.notes.push(format!("policy {name:?} is without {}, which do not exist here", dropped.join(", ")));
            }
            let text = serde_json::to_string_pretty(&document).expect("JSON can be written");
            let wrong = match (edit::name(name), Policy::new_identity(&text)) {
                (Err(error), _) => error.to_string(),
                (_, Err(error)) => error.to_string(),
                (Ok(_), Ok(_)) => {
                    let document = Some(Value::String(text));
                    moved.provision.policies.push(PolicyEntry { name: name.to_owned(), document, document_file: None });
                    continue;
                }
            };
            moved.notes.push(format!("policy {name:?} is left out: {wrong}"));
        }
    }

    fn account(&self, moved: &mut Moved, secrets: &str, id: &str, account: &Account) {
        let Account { parent, secret_key, status, claims, session_policy, expiration } = account;
        let mut leave_out = |why: &str| moved.notes.push(format!("access key {id:?} of {parent:?} is left out: {why}"));
        let claims = claims.iter().flatten();
        if session_policy.as_ref().is_some_and(|policy| !policy.is_null()) {
            return leave_out("it has a policy of its own. Give it a user with that policy");
        }
        let is_user = self.users.contains_key(parent);
        if !is_user && claims.into_iter().any(|(name, _)| !USUAL_CLAIMS.contains(&name.as_str())) {
            return leave_out("its user is of an identity provider or a directory");
        }
        if is_user && edit::name(parent).is_err() {
            return leave_out("its user is left out");
        }
        let user = if is_user { parent.as_str() } else { ROOT };
        if !is_user && !moved.provision.users.iter().any(|user| user.name == ROOT) {
            let all = json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Allow", "Action": "s3:*", "Resource": "*" }] });
            let (document, name) = (Some(Value::String(all.to_string())), ROOT.to_owned());
            moved.provision.policies.push(PolicyEntry { name: name.clone(), document, document_file: None });
            let policies = Some([name.clone()].into());
            moved.provision.users.push(UserEntry { name, enabled: Some(true), policies });
            moved.notes.push(format!("user {ROOT} gets the access keys of MinIO's root user: they may do everything"));
        }
        // The beginning of time stands for no end.
        let expires = expiration.clone().filter(|at| !at.starts_with("1970-") && !at.starts_with("0001-"));
        moved.key(secrets, user, id, secret_key, (*status == Status::Disabled).then_some(false), expires);
    }
}

impl Moved {
    fn key(
        &mut self,
        folder: &str,
        user: &str,
        id: &str,
        secret: &str,
        enabled: Option<bool>,
        expires: Option<String>,
    ) {
        if let Err(error) = edit::key_halves(id, secret) {
            return self.notes.push(format!("access key {id:?} is left out: {error}"));
        }
        let file = PathBuf::from(folder).join(id);
        self.secrets.push((file.clone(), secret.to_owned()));
        self.provision.keys.push(KeyEntry {
            user: user.to_owned(),
            access_key: id.to_owned(),
            secret_key: None,
            secret_key_file: Some(file),
            enabled,
            expires,
        });
    }
}

fn split(names: &str) -> impl Iterator<Item = &str> {
    names.split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// Whether an action means the same here. `admin:…` would be about this cluster.
fn is_known(action: &Value) -> bool {
    let of_s3 = |name: &str| name == "*" || name.split_once(':').is_some_and(|(of, _)| of.eq_ignore_ascii_case("s3"));
    if !action.as_str().is_some_and(of_s3) {
        return false;
    }
    let policy =
        json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Allow", "Action": action, "Resource": "*" }] });
    Policy::new_identity(&policy.to_string()).is_ok()
}

/// A policy without actions that only a MinIO knows, and which these were. A statement that is left without any is dropped.
fn without_foreign_actions(document: &Value) -> (Value, Vec<String>) {
    let (mut document, mut dropped) = (document.clone(), Vec::new());
    if let Some(statements) = document["Statement"].as_array_mut() {
        statements.retain_mut(|statement| {
            let Some(action) = statement.get_mut("Action") else { return true };
            let actions = match action.take() {
                Value::Array(actions) => actions,
                one => vec![one],
            };
            let (known, foreign): (Vec<_>, Vec<_>) = actions.into_iter().partition(is_known);
            dropped.extend(foreign.iter().map(|action| action.as_str().unwrap_or("?").to_owned()));
            let any = !known.is_empty();
            *action = Value::Array(known);
            any
        });
    }
    (document, dropped)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn export(name: &str) -> Result<Option<Vec<u8>>, String> {
        let text = match name {
            "users.json" => {
                r#"{"app1": {"secretKey": "foobar123", "status": "enabled"}, "app-2": {"secretKey": "12345678", "status": "disabled"},
                    "a b": {"secretKey": "12345678"}}"#
            }
            "groups.json" => {
                r#"{"devs": {"version": 1, "status": "enabled", "members": ["app1", "gone"], "updatedAt": "2024-04-23T21:34:43Z"},
                    "none": {"status": "disabled", "members": null}}"#
            }
            "policies.json" => {
                r#"{"readwrite": {"Version": "2012-10-17", "Statement": [
                        {"Effect": "Allow", "Action": ["admin:ServerInfo", "kms:*"]},
                        {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}]},
                    "unused": {"Version": "2012-10-17", "Statement": []},
                    "diagnostics": {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["admin:Profiling"]}]}}"#
            }
            "svcaccts.json" => {
                r#"{"KEY1": {"parent": "app1", "accessKey": "KEY1", "secretKey": "secret-of-key1", "groups": null, "status": "on",
                        "claims": {"accessKey": "KEY1", "parent": "app1", "sa-policy": "inherited-policy"}, "sessionPolicy": null,
                        "expiration": "1970-01-01T00:00:00Z"},
                    "KEY2": {"parent": "app1", "secretKey": "secret-of-key2", "status": "on", "sessionPolicy": {"Version": "2012-10-17"}},
                    "KEY3": {"parent": "minioadmin", "secretKey": "secret-of-key3", "status": "off", "expiration": "2030-01-01T00:00:00Z"},
                    "KEY4": {"parent": "uid=x,dc=io", "secretKey": "secret-of-key4", "claims": {"ldapUser": "x"}}}"#
            }
            "user_mappings.json" => r#"{"app1": {"version": 0, "policy": "readwrite,diagnostics", "updatedAt": "x"}}"#,
            "group_mappings.json" => r#"{"devs": {"version": 0, "policy": "readwrite, missing"}}"#,
            _ => return Ok(None),
        };
        Ok(Some(text.as_bytes().to_vec()))
    }

    #[test]
    fn users_keep_their_keys_groups_and_rights() {
        let moved = Export::read(export).unwrap().moved("secrets");
        let Provision { users, groups, keys, policies, .. } = &moved.provision;
        let names =
            |policies: &Option<BTreeSet<String>>| policies.iter().flatten().cloned().collect::<Vec<_>>().join(",");
        let users: Vec<_> = users.iter().map(|user| (&*user.name, user.enabled, names(&user.policies))).collect();
        let of = |name, enabled, policies: &str| (name, Some(enabled), policies.to_owned());
        assert_eq!(users, [of("app-2", false, ""), of("app1", true, "readwrite"), of(ROOT, true, ROOT)]);
        assert_eq!(
            (names(&groups[0].members), names(&groups[0].policies)),
            ("app1".to_owned(), "readwrite".to_owned())
        );
        let keys: Vec<_> =
            keys.iter().map(|key| (&*key.user, &*key.access_key, key.enabled, key.expires.as_deref())).collect();
        let expected = [
            ("app-2", "app-2", None, None),
            ("app1", "app1", None, None),
            ("app1", "KEY1", None, None),
            (ROOT, "KEY3", Some(false), Some("2030-01-01T00:00:00Z")),
        ];
        assert_eq!(keys, expected);
        assert_eq!(moved.secrets[2], (PathBuf::from("secrets/KEY1"), "secret-of-key1".to_owned()));
        assert!(policies[0].document.as_ref().unwrap().as_str().unwrap().contains("s3:*"));
        let notes = moved.notes.join("\n");
        for note in [
            "\"readwrite\" is without admin:ServerInfo, kms:*",
            "\"diagnostics\" is left out",
            "\"missing\" is not in the export",
            "\"a b\" is left out",
            "\"KEY2\" of \"app1\" is left out: it has a policy of its own",
            "\"KEY4\" of \"uid=x,dc=io\" is left out: its user is of an identity provider",
        ] {
            assert!(notes.contains(note), "{note} is not in:\n{notes}");
        }
    }

    #[test]
    fn the_file_that_is_written_is_the_one_that_is_read() {
        let moved = Export::read(export).unwrap().moved("secrets");
        let text = toml::to_string_pretty(&moved.provision).unwrap();
        let read = |path: &std::path::Path| {
            let secret = moved.secrets.iter().find(|(file, _)| path == std::path::Path::new("/p").join(file));
            Ok(match secret {
                Some((_, secret)) => Some(secret.clone().into_bytes()),
                None => Some(text.clone().into_bytes()),
            })
        };
        let again = Provision::load(std::path::Path::new("/p/provision.toml"), &read).unwrap();
        assert_eq!(again.users, moved.provision.users);
        assert_eq!(again.policies, moved.provision.policies);
        assert_eq!(again.keys[0].secret_key.as_deref(), Some("12345678"));
    }

    #[test]
    fn an_unknown_status_lets_nobody_in() {
        let users = br#"{"ann": {"secretKey": "12345678", "status": "Disabled"}}"#;
        let refused = Export::read(|name| Ok((name == "users.json").then(|| users.to_vec()))).unwrap_err();
        assert!(refused.contains("`Disabled`") && refused.contains("`disabled`"), "{refused}");
    }

    #[test]
    fn a_folder_without_users_is_no_export() {
        assert!(Export::read(|_| Ok(None)).unwrap_err().contains("users.json"));
        let broken = Export::read(|_| Ok(Some(b"[]".to_vec()))).unwrap_err();
        assert!(broken.starts_with("users.json: "), "{broken}");
    }
}
