//! The contents of the [records](RecordName), which hold facts about identities for which format 2 has no field.
//!
//! Records are stored among the policies, so they change atomically with the identities, and older releases replicate
//! them as policies that are attached to nobody. A key's policy and an inline policy are stored as they are. Any other
//! value is the `Id` of a policy that denies everything.
//!
//! A record that cannot be decoded never counts as absent, and never widens access:
//!
//! | record | effect |
//! |---|---|
//! | `KeyPolicy`, `Inline` | The key, or whoever has the policy, has no access. |
//! | `Removed` | The name has no canonical ID and no access. The record is never overwritten. |
//! | `Ended` | The user or role has no access, until it is removed and created again. |
//! | `Accepted` | No finding is accepted. |
//! | `Original` | `mc` shows the enforced policy, and cannot attach it to directory users. |
//! | `Details` | The user or role has no access. Only the root key can use the IAM API on the entity. |
//! | `RevokedKeys` | Provisioning sets no secret of the user's keys. The record is never overwritten. |
//! | `LdapUser` | The user has no access, and its entry cannot get another user. |
//! | `LdapGroup` | The directory users in the group have no access. |
//! | `LdapGroupIndex` | The group is suspended, and the next round looks for its entry by the DN. |
//! | `LdapValid` | The deadline has passed. |
//! | `LdapRound` | The last round has failed, and the next is due. |

pub mod details;
pub mod inline;
pub mod ldap;
pub mod revoked_keys;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use holdfast_wire::identity::{Identities, IdentityChange, RecordName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use self::details::Details;

/// A record exists, but cannot be decoded. It holds the stored name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the identity record {0:?} cannot be read; run `holdfast policy check`")]
pub struct UnreadableRecord(String);

/// The name under which the policy of an access key is stored.
pub fn key_policy_name(access_key: &str) -> String {
    RecordName::KeyPolicy(access_key).to_string()
}

/// The policy of an access key, if it has one.
pub fn key_policy<'a>(identities: &'a Identities, access_key: &str) -> Option<&'a str> {
    identities.record(RecordName::KeyPolicy(access_key))
}

/// The change that sets or removes the policy of an access key, unless there is nothing to change. The secret must be
/// sealed for the matching [context](seal_context) in the same step.
pub fn set_key_policy(identities: &Identities, access_key: &str, policy: Option<&str>) -> Option<IdentityChange> {
    let change = || RecordName::KeyPolicy(access_key).set(policy.map(str::to_owned));
    (key_policy(identities, access_key) != policy).then(change)
}

/// The context with which the secret of an access key is encrypted. A key with a policy has its own context, so it
/// cannot be decrypted, and does not work, in an older release that would ignore the policy, or if the policy is lost.
pub fn seal_context(access_key: &str, has_policy: bool) -> Vec<u8> {
    if has_policy { key_policy_name(access_key) } else { access_key.to_owned() }.into_bytes()
}

/// The context of an access key of `user`. The keys of directory users have their own, so that an older release, which
/// would not notice that the user has left, cannot use them.
pub fn context_for(identities: &Identities, access_key: &str, user: &str, has_policy: bool) -> Vec<u8> {
    let prefix = if ldap::is_directory_user(identities, user) { "holdfast,ldap-user," } else { "" };
    [prefix.as_bytes(), &seal_context(access_key, has_policy)].concat()
}

/// The context of a stored access key.
pub fn context_of(identities: &Identities, access_key: &str) -> Vec<u8> {
    let user = identities.keys.get(access_key).map_or("", |key| &key.user);
    context_for(identities, access_key, user, key_policy(identities, access_key).is_some())
}

/// The changes that record the removal of `name`, which is a user or `role/ROLE`. The previous incarnation may be a
/// version of another cluster, and so higher than this one's.
pub fn mark_removed(identities: &Identities, name: &str) -> Vec<IdentityChange> {
    let version = identities.version;
    let end_sessions = IdentityChange::end_sessions(name, version);
    // Any new number could be that of an earlier holder, so the name stays unusable.
    let Ok(last) = incarnation(identities, name) else { return vec![end_sessions] };

    let next = last.map_or(version, |last| version.max(last.saturating_add(1)));
    let has_own_version = next != version || identities.record(RecordName::Ended(name)).is_some();
    let removed = write_text(RecordName::Removed(name), &next.to_string());
    [removed].into_iter().chain(has_own_version.then_some(end_sessions)).collect()
}

fn incarnation(identities: &Identities, name: &str) -> Result<Option<u64>, UnreadableRecord> {
    read_json(identities, RecordName::Removed(name))
}

/// The last version of this cluster's identities that contained the previous holder of `name`.
pub fn removed_at(identities: &Identities, name: &str) -> Result<Option<u64>, UnreadableRecord> {
    Ok(read_json(identities, RecordName::Ended(name))?.or(incarnation(identities, name)?))
}

/// Whether a user or role was removed since `before`.
pub fn any_removed_since(identities: &Identities, before: &Identities) -> bool {
    let mut changed = identities.policies.differences(&before.policies);
    changed.any(|it| matches!(RecordName::parse(it.name), Some(RecordName::Removed(_) | RecordName::Ended(_))))
}

/// The canonical id under which a user or `role/ROLE` owns buckets and objects and appears in ACLs. It is the name,
/// followed by `;` and a number if the name was used before. It is the same at both sites of a pair.
pub fn owner_id(identities: &Identities, name: &str) -> Result<String, UnreadableRecord> {
    Ok(incarnation(identities, name)?.map_or_else(|| name.to_owned(), |number| format!("{name};{number}")))
}

/// The fingerprints of the accepted findings.
pub fn accepted(identities: &Identities) -> Result<Vec<String>, UnreadableRecord> {
    let text = read_text(identities, RecordName::Accepted)?.unwrap_or_default();
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

/// The change that accepts these findings and no others, unless there is nothing to change.
pub fn accept(identities: &Identities, fingerprints: &[String]) -> Option<IdentityChange> {
    let is_stored = accepted(identities).is_ok_and(|stored| stored == fingerprints);
    (!is_stored).then(|| write_text(RecordName::Accepted, &fingerprints.join(" ")))
}

/// The document from which `policy` was translated. The policy may have been replaced since.
pub fn original(identities: &Identities, policy: &str) -> Result<Option<String>, UnreadableRecord> {
    read_text(identities, RecordName::Original(policy))
}

/// The changes that remove the originals of the policies that `changes` remove, unless they already concern them.
pub fn remove_originals(identities: &Identities, changes: &[IdentityChange]) -> Vec<IdentityChange> {
    let mut is_removed = BTreeMap::new();
    for change in changes {
        if let IdentityChange::Policy(name, text) = change {
            is_removed.insert(name.as_str(), text.is_none());
        }
    }

    let originals =
        is_removed.iter().filter(|(_, is_removed)| **is_removed).map(|(name, _)| RecordName::Original(name));
    let left = originals.filter(|original| !is_removed.contains_key(original.to_string().as_str()));
    left.filter_map(|original| remove(identities, original)).collect()
}

/// The change that stores the original of `policy`, unless there is nothing to change.
pub fn set_original(identities: &Identities, policy: &str, text: &str) -> Option<IdentityChange> {
    update_text(identities, RecordName::Original(policy), text)
}

/// The records that cannot be decoded. Those that are policies are not parsed here.
pub fn unreadable(identities: &Identities) -> impl Iterator<Item = RecordName<'_>> {
    identities.records().map(|(name, _)| name).filter(|&name| match name {
        RecordName::Removed(_) | RecordName::Ended(_) | RecordName::LdapValid => {
            read_json::<u64>(identities, name).is_err()
        }
        RecordName::Accepted | RecordName::Original(_) | RecordName::RevokedKeys(_) => {
            read_text(identities, name).is_err()
        }
        RecordName::Details { .. } => read_json::<Details>(identities, name).is_err(),
        RecordName::LdapUser(_) => read_json::<ldap::LdapUser>(identities, name).is_err(),
        RecordName::LdapGroup(_) => read_json::<ldap::Dn>(identities, name).is_err(),
        RecordName::LdapGroupIndex { .. } => read_json::<Option<ldap::LdapMapping>>(identities, name).is_err(),
        RecordName::LdapRound => read_json::<ldap::LdapRound>(identities, name).is_err(),
        RecordName::KeyPolicy(_)
        | RecordName::Inline { .. }
        | RecordName::LdapUserIndex { .. }
        | RecordName::TenantOf(_)
        | RecordName::TenantLimits(_)
        | RecordName::Unknown(_) => false,
    })
}

fn read_text(identities: &Identities, name: RecordName<'_>) -> Result<Option<String>, UnreadableRecord> {
    #[derive(Deserialize)]
    struct Envelope {
        #[serde(rename = "Id")]
        value: String,
    }

    let envelope = identities.record(name).map(|stored| decode::<Envelope>(name, stored)).transpose()?;
    Ok(envelope.map(|envelope| envelope.value))
}

fn read_json<T: DeserializeOwned>(
    identities: &Identities,
    name: RecordName<'_>,
) -> Result<Option<T>, UnreadableRecord> {
    read_text(identities, name)?.map(|text| decode(name, &text)).transpose()
}

fn decode<T: DeserializeOwned>(name: RecordName<'_>, json: &str) -> Result<T, UnreadableRecord> {
    serde_json::from_str(json).map_err(|_| UnreadableRecord(name.to_string()))
}

/// Stores a value in the form of a valid policy, so that older releases do not report it as unreadable.
fn write_text(name: RecordName<'_>, value: &str) -> IdentityChange {
    let document = json!({ "Id": value, "Statement": { "Effect": "Deny", "Action": "*", "Resource": "*" } });
    name.set(Some(document.to_string()))
}

/// The change that stores a value, unless it is stored. It replaces an unreadable record.
fn update_text(identities: &Identities, name: RecordName<'_>, value: &str) -> Option<IdentityChange> {
    let is_stored = read_text(identities, name).is_ok_and(|stored| stored.as_deref() == Some(value));
    (!is_stored).then(|| write_text(name, value))
}

fn update_json(identities: &Identities, name: RecordName<'_>, value: &impl Serialize) -> Option<IdentityChange> {
    update_text(identities, name, &serde_json::to_string(value).expect("records have only strings and numbers"))
}

/// The change that removes a record, if it exists.
fn remove(identities: &Identities, name: RecordName<'_>) -> Option<IdentityChange> {
    identities.record(name).map(|_| name.set(None))
}
