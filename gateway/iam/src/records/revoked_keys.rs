//! Remembers the access keys that provisioning must not create again. Nothing is ever forgotten.
//!
//! Each user name has one record, which outlives the user. It has two kinds of words:
//!
//! - `FINGERPRINT@CREATED`: a provision file has declared this secret for the key that was created at that time. It is
//!   revoked as soon as that key is gone, whoever has removed it. Only operators add such words.
//! - `FINGERPRINT`: any other key, or a link to the directory, that was removed. Users can add these by rotating their
//!   own keys, so a full record omits the secrets that were generated for its user. They carry a mark, and from then on
//!   all count as revoked.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::identity::{EntityKind, Identities, IdentityChange, RecordName};

use super::{read_text, write_text};

/// The number of undeclared keys with which a record is full.
const UNDECLARED_MAX: usize = 1000;

/// A secret that a provision file has declared for an existing key.
pub struct DeclaredKey {
    pub fingerprint: String,
    /// When the key was created, in Unix milliseconds. A later key with the same ID has another time.
    pub created_ms: u64,
}

/// A secret that no provision file has declared, and that its key has lost.
pub struct RemovedKey {
    pub fingerprint: String,
    /// Whether the secret carries the mark of the key's user.
    pub is_generated: bool,
}

impl DeclaredKey {
    fn word(&self) -> String {
        format!("{}@{}", self.fingerprint, self.created_ms)
    }
}

/// The change that adds to the declared keys of `user`, unless all are known.
pub fn declare(identities: &Identities, user: &str, keys: &[DeclaredKey]) -> Option<IdentityChange> {
    extend(identities, user, |_| keys.iter().map(DeclaredKey::word).collect())
}

/// The change that adds to the revoked keys of `user`.
pub fn remember(identities: &Identities, user: &str, keys: &[RemovedKey]) -> Option<IdentityChange> {
    extend(identities, user, |stored| {
        let has_room = !is_full(stored);
        keys.iter().filter(|key| has_room || !key.is_generated).map(|key| key.fingerprint.clone()).collect()
    })
}

fn is_full(record: &str) -> bool {
    undeclared(record).count() >= UNDECLARED_MAX
}

/// An unreadable record stays, and goes on covering every key.
fn extend(identities: &Identities, user: &str, words: impl FnOnce(&str) -> Vec<String>) -> Option<IdentityChange> {
    let record = RecordName::RevokedKeys(user);
    let stored = read_text(identities, record).ok()?.unwrap_or_default();
    let known: BTreeSet<&str> = stored.split_whitespace().collect();

    let added = words(&stored);
    let mut all = known.clone();
    all.extend(added.iter().map(String::as_str));
    (all != known).then(|| write_text(record, &Vec::from_iter(all).join(" ")))
}

fn undeclared(record: &str) -> impl Iterator<Item = &str> {
    record.split_whitespace().filter(|word| !word.contains('@'))
}

/// Whether a file has declared this secret for this key of `user`, so that its removal needs no further record.
pub fn is_declared(identities: &Identities, user: &str, key: &DeclaredKey) -> bool {
    let word = key.word();
    let stored = read_text(identities, RecordName::RevokedKeys(user)).ok().flatten().unwrap_or_default();
    stored.split_whitespace().any(|known| known == word)
}

/// The records of all users, because a file may give a key to another user than the one who has lost it.
#[derive(Debug, Default)]
pub struct RevokedKeys {
    fingerprints: BTreeSet<String>,
    /// For each declared fingerprint, the times at which its keys were created.
    declared: BTreeMap<String, BTreeSet<String>>,
    /// The users whose records are full.
    full: BTreeSet<String>,
    /// The users whose records cannot be read.
    unreadable: BTreeSet<String>,
}

impl RevokedKeys {
    pub fn of(identities: &Identities) -> Self {
        let mut revoked = Self::default();
        for (record, _) in identities.records_with_prefix(RecordName::Details { kind: EntityKind::Role, name: "" }) {
            let RecordName::RevokedKeys(user) = record else { continue };
            let Ok(Some(text)) = read_text(identities, record) else {
                revoked.unreadable.insert(user.to_owned());
                continue;
            };
            if is_full(&text) {
                revoked.full.insert(user.to_owned());
            }

            revoked.fingerprints.extend(undeclared(&text).map(str::to_owned));
            for (fingerprint, created) in text.split_whitespace().filter_map(|word| word.split_once('@')) {
                revoked.declared.entry(fingerprint.to_owned()).or_default().insert(created.to_owned());
            }
        }
        revoked
    }

    /// Whether a key with this fingerprint, which is meant for `user`, may have been revoked.
    pub fn covers(&self, user: &str, fingerprint: &str) -> bool {
        self.fingerprints.contains(fingerprint) || self.unreadable.contains(user)
    }

    pub fn is_unreadable(&self, user: &str) -> bool {
        self.unreadable.contains(user)
    }

    /// The users whose records may lack a secret that was generated for them and then revoked.
    pub fn incomplete(&self) -> impl Iterator<Item = &str> {
        self.full.union(&self.unreadable).map(String::as_str)
    }

    /// Whether a file has declared this fingerprint for another key than the present one, which was created at
    /// `created_ms` if it exists.
    pub fn outlived_its_key(&self, fingerprint: &str, created_ms: Option<u64>) -> bool {
        let present = created_ms.map(|time| time.to_string());
        self.declared.get(fingerprint).is_some_and(|times| times.iter().any(|time| Some(time) != present.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_revoking(before: &Identities, fingerprints: &[String]) -> Identities {
        let generated = |fingerprint: &String| RemovedKey { fingerprint: fingerprint.clone(), is_generated: true };
        let keys: Vec<RemovedKey> = fingerprints.iter().map(generated).collect();
        before.change(Vec::from_iter(remember(before, "ann", &keys))).unwrap()
    }

    #[test]
    fn a_full_record_omits_only_generated_secrets_and_counts_as_incomplete() {
        let fingerprints: Vec<String> = (0..UNDECLARED_MAX).map(|number| number.to_string()).collect();
        let nearly_full = after_revoking(&Identities::default(), &fingerprints[1..]);
        assert_eq!(RevokedKeys::of(&nearly_full).incomplete().count(), 0);

        let full = after_revoking(&nearly_full, &fingerprints);
        let revoked = RevokedKeys::of(&full);
        assert!(fingerprints.iter().all(|fingerprint| revoked.covers("bob", fingerprint)));
        assert_eq!(Vec::from_iter(revoked.incomplete()), ["ann"]);

        let other =
            |is_generated| remember(&full, "ann", &[RemovedKey { fingerprint: "other".to_owned(), is_generated }]);
        assert_eq!(other(true), None);
        let with_chosen = full.change(Vec::from_iter(other(false))).unwrap();
        assert!(RevokedKeys::of(&with_chosen).covers("bob", "other"));
    }

    #[test]
    fn a_declared_secret_belongs_to_one_key_even_in_a_full_record() {
        let fingerprints: Vec<String> = (0..UNDECLARED_MAX).map(|number| number.to_string()).collect();
        let full = after_revoking(&Identities::default(), &fingerprints);
        let keys = [DeclaredKey { fingerprint: "declared".to_owned(), created_ms: 7 }];
        let declared = full.change(Vec::from_iter(declare(&full, "ann", &keys))).unwrap();
        assert_eq!(declare(&declared, "ann", &keys), None);

        let revoked = RevokedKeys::of(&declared);
        assert_eq!(
            [Some(7), Some(8), None].map(|time| revoked.outlived_its_key("declared", time)),
            [false, true, true]
        );
        assert!(!revoked.outlived_its_key("other", None));
    }

    #[test]
    fn an_unreadable_record_covers_every_key_of_its_user() {
        let damage = RecordName::RevokedKeys("ann").set(Some("{".to_owned()));
        let damaged = Identities::default().change(vec![damage]).unwrap();
        let revoked = RevokedKeys::of(&after_revoking(&damaged, &["new".to_owned()]));

        assert_eq!(["ann", "bob"].map(|user| revoked.covers(user, "other")), [true, false]);
    }
}
