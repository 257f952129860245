//! Remembers the access keys that were removed, so that provisioning does not create them again.
//!
//! Each user name has one record with the fingerprints of its keys, oldest first. It outlives the user.

use std::collections::BTreeSet;

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordName};

use super::{read_text, write_text};

/// The number of keys that are remembered for one name. It limits what users can store by rotating their own keys.
const REMEMBERED_MAX: usize = 1000;
/// So many of the oldest are never forgotten, so that rotations cannot displace a provisioned key.
const PERMANENT: usize = REMEMBERED_MAX / 2;

/// The change that adds to the revoked keys of `user`. An unreadable record stays, and goes on covering every key.
pub fn remember(identities: &Identities, user: &str, fingerprints: &[String]) -> Option<IdentityChange> {
    let record = RecordName::RevokedKeys(user);
    let stored = read_text(identities, record).ok()?.unwrap_or_default();

    let mut all: Vec<&str> = stored.split_whitespace().collect();
    let added: Vec<&str> = fingerprints.iter().map(String::as_str).filter(|new| !all.contains(new)).collect();
    all.extend(added);

    if all.len() > REMEMBERED_MAX {
        let forgotten = all.len() - REMEMBERED_MAX;
        all.drain(PERMANENT..PERMANENT + forgotten);
    }
    Some(write_text(record, &all.join(" ")))
}

/// The revoked keys of all users, because a file may give a key to another user than the one who has lost it.
#[derive(Debug, Default)]
pub struct RevokedKeys {
    fingerprints: BTreeSet<String>,
    /// The users whose records cannot be read.
    unreadable: BTreeSet<String>,
}

impl RevokedKeys {
    pub fn of(identities: &Identities) -> Self {
        let mut revoked = Self::default();
        for (record, _) in identities.records_with_prefix(RecordName::Details { kind: EntityKind::User, name: "" }) {
            let RecordName::RevokedKeys(user) = record else { continue };
            if let Ok(Some(text)) = read_text(identities, record) {
                revoked.fingerprints.extend(text.split_whitespace().map(str::to_owned));
            } else {
                revoked.unreadable.insert(user.to_owned());
            }
        }
        revoked
    }

    /// Whether a key with this fingerprint, which is meant for `user`, may have been revoked.
    pub fn covers(&self, user: &str, fingerprint: &str) -> bool {
        self.fingerprints.contains(fingerprint) || self.unreadable.contains(user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_revoking(before: &Identities, fingerprints: &[String]) -> Identities {
        before.change(Vec::from_iter(remember(before, "ann", fingerprints))).unwrap()
    }

    #[test]
    fn the_oldest_and_the_newest_keys_are_remembered() {
        let fingerprints: Vec<String> = (0..REMEMBERED_MAX).map(|number| number.to_string()).collect();
        let full = after_revoking(&Identities::default(), &fingerprints);
        let rotated: Vec<String> = (0..REMEMBERED_MAX).map(|number| format!("new{number}")).collect();
        let repeated = after_revoking(&full, &["0".to_owned()]);
        let revoked = RevokedKeys::of(&after_revoking(&repeated, &rotated));

        assert_eq!(
            ["0", "499", "500", "new499", "new500", "new999"].map(|fingerprint| revoked.covers("bob", fingerprint)),
            [true, true, false, false, true, true]
        );
    }

    #[test]
    fn an_unreadable_record_covers_every_key_of_its_user() {
        let damage = RecordName::RevokedKeys("ann").set(Some("{".to_owned()));
        let damaged = Identities::default().change(vec![damage]).unwrap();
        let revoked = RevokedKeys::of(&after_revoking(&damaged, &["new".to_owned()]));

        assert_eq!(["ann", "bob"].map(|user| revoked.covers(user, "other")), [true, false]);
    }
}
