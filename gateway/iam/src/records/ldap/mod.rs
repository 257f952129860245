//! What the identities record about an LDAP directory. A directory user is an ordinary user, and a mapped group an
//! ordinary group, each with [records](crate::records) whose `Id` is JSON:
//!
//! ```text
//! holdfast,ldap-user,NAME        an LdapUser
//! holdfast,ldap-user,ENTRY,NAME  finds the user by its entry's ID, or by its DN
//! holdfast,ldap-group,NAME       the DN of the group in the directory
//! holdfast,ldap-group,DN,NAME    finds the group by that DN
//! holdfast,ldap-valid            the time after which directory users are refused, unless a round renews it
//! holdfast,ldap-round            an LdapRound, which each site of a pair has for itself
//! ```

mod dn;
mod edit;
mod group;
mod round;
#[cfg(test)]
mod tests;
mod user;

use holdfast_wire::identity::{Identities, IdentityChange};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::dn::{Dn, DnError};
pub use self::edit::LdapEdit;
pub use self::group::{forget_group, group_dn, groups_at, mapped_groups_of, set_group};
pub use self::round::{LdapRound, round, set_round, set_valid_until, valid_until_ms};
pub use self::user::{
    LdapBlock, LdapLinkError, LdapState, LdapUser, block, declare_user, end_sessions, forget_user, pending_user_at,
    user, user_at, user_names, user_with_id,
};
use crate::records::{note, read_note};

fn read<T: DeserializeOwned>(now: &Identities, record: &str) -> Option<T> {
    serde_json::from_str(&read_note(now, record)?).ok()
}

/// The change that stores or removes a record, unless there is nothing to change.
fn write<T: Serialize>(now: &Identities, record: String, value: Option<&T>) -> Option<IdentityChange> {
    let Some(value) = value else {
        return now.policies.contains_key(&record).then_some(IdentityChange::Policy(record, None));
    };
    let text = serde_json::to_string(value).expect("records have only strings and numbers");
    (read_note(now, &record).as_ref() != Some(&text)).then(|| note(record, &text))
}

/// The start of the names of the records that find users or groups by `key`. Commas separate the parts of a name.
fn index_prefix(kind: &str, key: &str) -> String {
    format!("{kind}{},", key.replace('%', "%25").replace(',', "%2C"))
}

/// The names of the users or groups that have this key.
fn indexed(now: &Identities, kind: &str, key: &str) -> Vec<String> {
    let prefix = index_prefix(kind, key);
    now.policies.with_prefix(&prefix).map(|(record, _)| record[prefix.len()..].to_owned()).collect()
}

/// The changes that give a user or group another key.
fn reindex(now: &Identities, kind: &str, name: &str, old: Option<&str>, new: Option<&str>) -> Vec<IdentityChange> {
    let record = |key| format!("{}{name}", index_prefix(kind, key));
    let removed = old.filter(|_| old != new).and_then(|old| write::<()>(now, record(old), None));
    removed.into_iter().chain(new.and_then(|new| write(now, record(new), Some(&())))).collect()
}
