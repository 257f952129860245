//! Facts about identities for which format 2 has no field: the policy of an access key, the removal of a user or role,
//! the findings of `holdfast policy check` that an operator has accepted, and the originals of translated policies.
//!
//! ```text
//! holdfast,key,ACCESS-KEY     the key's policy
//! holdfast,removed,NAME       Id: the incarnation of the user NAME, or of role/NAME, which rises with each removal
//! holdfast,ended,NAME         Id: the version of this cluster's identities at that removal, unless it is the same number
//! holdfast,accepted           Id: fingerprints of findings, separated by spaces
//! holdfast,original,POLICY    Id: the MinIO policy that `mc admin` sent for POLICY, which may be a key's
//! holdfast,inline,KIND,NAME,POLICY   an inline policy, which is attached to its owner
//! holdfast,details,KIND,NAME         Id: the path, tags and other details that the IAM API has set
//! holdfast,ldap-…                    the links to an LDAP directory (see `ldap`)
//! ```
//! They are stored among the policies, under names with a comma, which no policy can have. So they change atomically
//! with the identities, and need no new data format: older releases replicate them as policies that are attached to
//! nobody. A pair of sites replicates each record with its subject, except `ended` and `ldap-round`, of which each has
//! its own.

pub mod details;
pub mod inline;
pub mod ldap;

use holdfast_wire::identity::{
    ENDED_RECORD, Identities, IdentityChange, KEY_RECORD, LDAP_USER_RECORD, ORIGINAL_RECORD, REMOVED_RECORD,
};
use serde_json::{Value, json};

const ACCEPTED: &str = "holdfast,accepted";

/// Whether an entry among the policies is one of these records.
pub fn is_record(name: &str) -> bool {
    name.contains(',')
}

/// The name under which the policy of an access key is stored.
pub fn key_policy_name(access_key: &str) -> String {
    format!("{KEY_RECORD}{access_key}")
}

/// The policy of an access key, if it has one.
pub fn key_policy<'a>(identities: &'a Identities, access_key: &str) -> Option<&'a str> {
    identities.policies.get(&key_policy_name(access_key)).map(String::as_str)
}

/// The access key whose policy is stored under `name`.
pub fn key_of(name: &str) -> Option<&str> {
    name.strip_prefix(KEY_RECORD)
}

/// The change that sets or removes the policy of an access key, unless there is nothing to change. The secret must be
/// sealed for the matching [context](seal_context) in the same step.
pub fn set_key_policy(identities: &Identities, access_key: &str, policy: Option<&str>) -> Option<IdentityChange> {
    let change = || IdentityChange::Policy(key_policy_name(access_key), policy.map(str::to_owned));
    (key_policy(identities, access_key) != policy).then(change)
}

/// The context with which the secret of an access key is encrypted. A key with a policy has its own context, so it
/// cannot be decrypted, and does not work, in an older release that would ignore the policy, or if the policy is lost.
pub fn seal_context(access_key: &str, has_policy: bool) -> Vec<u8> {
    if has_policy { format!("{KEY_RECORD}{access_key}") } else { access_key.to_owned() }.into_bytes()
}

/// The context of an access key of `user`. The keys of directory users have their own, so that an older release, which
/// would not notice that the user has left, cannot use them.
pub fn context_for(identities: &Identities, access_key: &str, user: &str, has_policy: bool) -> Vec<u8> {
    let prefix = ldap::user(identities, user).map_or("", |_| LDAP_USER_RECORD);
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
    let next = incarnation(identities, name).map_or(version, |last| version.max(last.saturating_add(1)));
    let has_own_version = next != version || read_number(identities, ENDED_RECORD, name).is_some();
    let ended = has_own_version.then(|| IdentityChange::end_sessions(name, version));
    [note(format!("{REMOVED_RECORD}{name}"), &next.to_string())].into_iter().chain(ended).collect()
}

fn incarnation(identities: &Identities, name: &str) -> Option<u64> {
    read_number(identities, REMOVED_RECORD, name)
}

/// The last version of this cluster's identities that contained the previous holder of `name`.
pub fn removed_at(identities: &Identities, name: &str) -> Option<u64> {
    read_number(identities, ENDED_RECORD, name).or_else(|| incarnation(identities, name))
}

/// Whether a user or role was removed since `before`.
pub fn any_removed_since(identities: &Identities, before: &Identities) -> bool {
    let mut names = identities.policies.differences(&before.policies).map(|changed| changed.name);
    names.any(|name| name.starts_with(REMOVED_RECORD) || name.starts_with(ENDED_RECORD))
}

/// The canonical id under which a user or `role/ROLE` owns buckets and objects and appears in ACLs. It is the name,
/// followed by `;` and a number if the name was used before. It is the same at both sites of a pair.
pub fn owner_id(identities: &Identities, name: &str) -> String {
    incarnation(identities, name).map_or_else(|| name.to_owned(), |number| format!("{name};{number}"))
}

/// The fingerprints of the accepted findings.
pub fn accepted(identities: &Identities) -> Vec<String> {
    read_note(identities, ACCEPTED).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

/// The change that accepts these findings and no others.
pub fn accept(fingerprints: &[String]) -> IdentityChange {
    note(ACCEPTED.to_owned(), &fingerprints.join(" "))
}

/// The document from which `policy` was translated. The policy may have been replaced since.
pub fn original(identities: &Identities, policy: &str) -> Option<String> {
    read_note(identities, &format!("{ORIGINAL_RECORD}{policy}"))
}

/// The changes that remove the originals of the policies that `changes` remove, unless they already concern them.
pub fn remove_originals(identities: &Identities, changes: &[IdentityChange]) -> Vec<IdentityChange> {
    let mut is_removed = std::collections::BTreeMap::new();
    for change in changes {
        if let IdentityChange::Policy(name, text) = change {
            is_removed.insert(name.as_str(), text.is_none());
        }
    }
    let names =
        is_removed.iter().filter(|(_, is_removed)| **is_removed).map(|(name, _)| format!("{ORIGINAL_RECORD}{name}"));
    let left = names.filter(|name| identities.policies.contains_key(name) && !is_removed.contains_key(name.as_str()));
    left.map(|name| IdentityChange::Policy(name, None)).collect()
}

/// The change that stores the original of `policy`, unless there is nothing to change.
pub fn set_original(identities: &Identities, policy: &str, text: &str) -> Option<IdentityChange> {
    (original(identities, policy).as_deref() != Some(text)).then(|| note(format!("{ORIGINAL_RECORD}{policy}"), text))
}

/// A value in the form of a valid policy, so that older releases do not report it as unreadable.
fn note(name: String, value: &str) -> IdentityChange {
    let document = json!({ "Id": value, "Statement": { "Effect": "Deny", "Action": "*", "Resource": "*" } });
    IdentityChange::Policy(name, Some(document.to_string()))
}

fn read_note(identities: &Identities, name: &str) -> Option<String> {
    let document: Value = serde_json::from_str(identities.policies.get(name)?).ok()?;
    document["Id"].as_str().map(str::to_owned)
}

fn read_number(identities: &Identities, kind: &str, name: &str) -> Option<u64> {
    read_note(identities, &format!("{kind}{name}"))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removed(identities: &Identities, version: u64) -> Identities {
        let before = Identities { version, ..identities.clone() };
        before.change(mark_removed(&before, "ann")).unwrap()
    }

    #[test]
    fn a_single_cluster_stores_what_older_releases_store() {
        let twice = removed(&removed(&Identities::default(), 40), 50);
        assert_eq!(Vec::from_iter(twice.policies.keys()), ["holdfast,removed,ann"]);
        assert_eq!((owner_id(&twice, "ann"), removed_at(&twice, "ann")), ("ann;50".to_owned(), Some(50)));
    }

    #[test]
    fn an_owner_id_never_returns_in_a_cluster_with_a_shorter_log() {
        let adopted =
            removed(&Identities::default(), 900).change(vec![IdentityChange::end_sessions("ann", 7)]).unwrap();
        assert_eq!((owner_id(&adopted, "ann"), removed_at(&adopted, "ann")), ("ann;900".to_owned(), Some(7)));
        for (version, id) in [(20, "ann;901"), (900, "ann;901"), (2000, "ann;2000")] {
            let again = removed(&adopted, version);
            assert_eq!((owner_id(&again, "ann"), removed_at(&again, "ann")), (id.to_owned(), Some(version)));
        }
    }
}
