//! Finds the entries of a provision file that would undo a revocation.

use std::borrow::Cow;

use holdfast_gateway_iam::ldap::Dn;
use holdfast_gateway_iam::records::revoked_keys::RevokedKeys;
use holdfast_wire::identity::Identities;

use super::{KeyEntry, Provision, UserEntry};
use crate::admin::{Admin, would_relink};

/// The entries that would undo a revocation, each with a note.
pub fn revoked_keys<'e>(admin: &Admin, now: &Identities, entries: &'e [KeyEntry]) -> Vec<(&'e KeyEntry, String)> {
    if entries.is_empty() {
        return Vec::new();
    }

    let revoked = RevokedKeys::of(now);
    let is_revoked = |entry: &&KeyEntry| {
        let secret = entry.secret_key.as_deref();
        secret.is_some_and(|secret| admin.would_revive(now, &revoked, &entry.user, &entry.access_key, secret))
    };
    let note = |KeyEntry { access_key, user, .. }: &KeyEntry| {
        if revoked.is_unreadable(user) {
            return format!(
                "key {access_key} may have been revoked, because the record of the removed keys of user {user} is \
                 unreadable; remove it from the file, or create it with `holdfast key create`"
            );
        }
        format!(
            "key {access_key} was revoked, and is not created again; remove it from the file, or give it a new secret"
        )
    };
    entries.iter().filter(is_revoked).map(|entry| (entry, note(entry))).collect()
}

/// The file without the directory users that were removed, and a note for each. Their DNs may belong to other people now.
pub fn without_removed_users<'e>(now: &Identities, spec: &'e Provision) -> (Cow<'e, Provision>, Vec<String>) {
    let mut remaining = Cow::Borrowed(spec);
    let mut notes = Vec::new();
    if spec.users.iter().all(|user| user.ldap.is_none()) {
        return (remaining, notes);
    }

    let revoked = RevokedKeys::of(now);
    for UserEntry { name, ldap, .. } in &spec.users {
        let dn = ldap.as_deref().and_then(|text| text.parse::<Dn>().ok());
        if dn.is_some_and(|dn| would_relink(now, &revoked, name, &dn)) {
            leave_out(remaining.to_mut(), name);
            notes.push(format!(
                "directory user {name} was removed, and its DN may belong to another person now, so its policies, keys \
                 and groups are skipped; remove it from the file, or create it with `holdfast user set {name} --ldap DN`"
            ));
        }
    }
    (remaining, notes)
}

fn leave_out(spec: &mut Provision, user: &str) {
    spec.users.retain(|entry| entry.name != user);
    spec.keys.retain(|entry| entry.user != user);
    for members in spec.groups.iter_mut().filter_map(|group| group.members.as_mut()) {
        members.remove(user);
    }
}
