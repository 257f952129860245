//! Records every removal of an access key, and recognizes such a key when a provision file declares it.
//!
//! A key is known by its ID together with its secret, so the ID can be used again with a new secret. A secret that was
//! replaced is recorded too, but counts as revoked only while its key does not exist. The keys that a file has
//! declared are recorded in advance, so their removal counts even if release 0.2.0 has made it.
//!
//! Users can remove any number of their own keys, so a generated secret ends with a *mark* of its user, by which it is
//! recognized once that user's record is full.
//!
//! The DNs of a removed directory user are recorded in the same way, because they may pass to another person.

use std::collections::BTreeMap;

use holdfast_gateway_iam::ldap::{self, Dn};
use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::revoked_keys::{self, DeclaredKey, RemovedKey, RevokedKeys};
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange};
use sha2::{Digest, Sha256};

use super::context::Admin;
use super::error::AdminError;

/// Stands for a secret that could not be decrypted. Its fingerprint matches the ID with any secret.
const UNKNOWN_SECRET: &[u8] = b"";
/// The number of hexadecimal digits in a fingerprint, and so in a mark.
const FINGERPRINT_LEN: usize = 10;

impl Admin {
    /// Records the keys that a provision file declares, given as pairs of an ID and a secret, if they exist with that
    /// secret.
    pub async fn record_declared(&self, keys: &[(&str, &str)]) -> Result<(), AdminError> {
        if keys.is_empty() {
            return Ok(());
        }

        let decide = |now: &Identities| {
            let mut by_user: BTreeMap<&str, Vec<DeclaredKey>> = BTreeMap::new();
            for &(id, secret) in keys {
                if let Some(key) = now.keys.get(id)
                    && self.stored_secret(now, id).as_deref() == Some(secret.as_bytes())
                {
                    by_user.entry(key.user.as_str()).or_default().push(declared(id, secret.as_bytes(), key));
                }
            }
            Ok(by_user.into_iter().filter_map(|(user, keys)| revoked_keys::declare(now, user, &keys)).collect())
        };
        self.change_identities(decide).await.map(drop)
    }

    /// The changes that record the keys which `changes` remove, directly or with their users, and the secrets which
    /// they replace.
    pub(super) fn record_revocations(&self, now: &Identities, changes: &[IdentityChange]) -> Vec<IdentityChange> {
        let mut removed: BTreeMap<&String, &AccessKey> = BTreeMap::new();
        for change in changes {
            match change {
                IdentityChange::Key(id, None) => removed.extend(now.keys.get(id).map(|key| (id, key))),
                IdentityChange::User(name, None) => removed.extend(now.keys_of(name)),
                _ => {}
            }
        }

        let mut by_user: BTreeMap<&str, Vec<RemovedKey>> = BTreeMap::new();
        for (id, key) in removed {
            let stored = self.stored_secret(now, id);
            let secret = stored.as_deref().unwrap_or(UNKNOWN_SECRET);
            let revoked = declared(id, secret, key);
            if !revoked_keys::is_declared(now, &key.user, &revoked) {
                let lost = RemovedKey { fingerprint: revoked.fingerprint, is_generated: has_mark(&key.user, secret) };
                by_user.entry(key.user.as_str()).or_default().push(lost);
            }
        }
        for (user, replaced) in self.replaced_secrets(now, changes) {
            by_user.entry(user).or_default().push(replaced);
        }
        for (user, link) in removed_links(now, changes) {
            by_user.entry(user).or_default().push(link);
        }
        by_user.into_iter().filter_map(|(user, revoked)| revoked_keys::remember(now, user, &revoked)).collect()
    }

    /// The user and the old fingerprint of each key that gets another secret, unless a file has declared the old one.
    fn replaced_secrets<'a>(&self, now: &'a Identities, changes: &[IdentityChange]) -> Vec<(&'a str, RemovedKey)> {
        let mut resealed: BTreeMap<&str, &'a AccessKey> = BTreeMap::new();
        for change in changes {
            if let IdentityChange::Key(id, Some(next)) = change
                && let Some(key) = now.keys.get(id).filter(|key| key.sealed != next.sealed)
            {
                resealed.insert(id.as_str(), key);
            }
        }
        if resealed.is_empty() {
            return Vec::new();
        }

        // The root group refuses invalid changes too.
        let Ok(after) = now.change(changes.to_vec()) else { return Vec::new() };
        let replaced = resealed.into_iter().filter_map(|(id, key)| {
            let old = self.stored_secret(now, id)?;
            let is_replaced = self.stored_secret(&after, id).as_ref() != Some(&old);
            let is_unrecorded = is_replaced && !revoked_keys::is_declared(now, &key.user, &declared(id, &old, key));
            let lost =
                RemovedKey { fingerprint: replaced_fingerprint(id, &old), is_generated: has_mark(&key.user, &old) };
            is_unrecorded.then_some((key.user.as_str(), lost))
        });
        replaced.collect()
    }

    /// Whether storing this key would undo a revocation. It would not if an operator has created it again.
    pub fn would_revive(&self, now: &Identities, revoked: &RevokedKeys, user: &str, id: &str, secret: &str) -> bool {
        let secret = secret.as_bytes();
        let created_ms = now.keys.get(id).map(|key| key.created_ms);
        let was_revoked = revoked.outlived_its_key(&fingerprint(id, secret), created_ms)
            || [secret, UNKNOWN_SECRET].iter().any(|secret| revoked.covers(user, &fingerprint(id, secret)))
            || revoked.incomplete().any(|owner| has_mark(owner, secret));
        let was_replaced = revoked.covers(user, &replaced_fingerprint(id, secret));
        if now.keys.contains_key(id) {
            was_revoked && self.stored_secret(now, id).as_deref() != Some(secret)
        } else {
            was_revoked || was_replaced
        }
    }

    fn stored_secret(&self, now: &Identities, id: &str) -> Option<Vec<u8>> {
        self.seal.open(&records::context_of(now, id), &now.keys.get(id)?.sealed).ok()
    }
}

/// The user and the fingerprint of each DN of the directory users that `changes` remove.
fn removed_links<'a>(now: &Identities, changes: &'a [IdentityChange]) -> Vec<(&'a str, RemovedKey)> {
    let mut removed = Vec::new();
    for change in changes {
        let IdentityChange::User(name, None) = change else { continue };
        let Ok(Some(link)) = ldap::user(now, name) else { continue };
        for dn in link.declared_dn().into_iter().chain([&link.dn]) {
            removed.push((name.as_str(), RemovedKey { fingerprint: link_fingerprint(name, dn), is_generated: false }));
        }
    }
    removed
}

/// Whether linking `user` to `dn` would undo its removal. It would not if an operator has declared it again.
pub fn would_relink(now: &Identities, revoked: &RevokedKeys, user: &str, dn: &Dn) -> bool {
    let is_declared = matches!(ldap::user(now, user), Ok(Some(link)) if link.declared_dn() == Some(dn));
    !is_declared && revoked.covers(user, &link_fingerprint(user, dn))
}

fn link_fingerprint(user: &str, dn: &Dn) -> String {
    format!("={}", fingerprint(user, dn.as_str().as_bytes()))
}

fn declared(id: &str, secret: &[u8], key: &AccessKey) -> DeclaredKey {
    DeclaredKey { fingerprint: fingerprint(id, secret), created_ms: key.created_ms }
}

/// It does not depend on the cluster secret, so both sites of a pair compute the same.
fn fingerprint(id: &str, secret: &[u8]) -> String {
    let digest = Sha256::digest([id.as_bytes(), b"/".as_slice(), secret].concat());
    hex::encode(digest).chars().take(FINGERPRINT_LEN).collect()
}

fn replaced_fingerprint(id: &str, secret: &[u8]) -> String {
    format!("~{}", fingerprint(id, secret))
}

/// The secret for a key of `user` that consists of `random` and the user's mark.
pub fn marked_secret(user: &str, random: &str) -> String {
    format!("{random}{}", fingerprint(user, random.as_bytes()))
}

fn has_mark(user: &str, secret: &[u8]) -> bool {
    let (random, mark) = secret.split_at(secret.len().saturating_sub(FINGERPRINT_LEN));
    mark == fingerprint(user, random).as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_secret_has_the_mark_of_its_user_only() {
        let secret = marked_secret("ann", "random");
        assert_eq!(["ann", "bob"].map(|user| has_mark(user, secret.as_bytes())), [true, false]);

        for chosen in [b"chosen-by-an-operator".as_slice(), b"short".as_slice(), UNKNOWN_SECRET] {
            assert!(!has_mark("ann", chosen));
        }
    }
}
