//! Records every removal of an access key, and recognizes such a key when a provision file declares it.
//!
//! A key is known by its ID together with its secret, so the ID can be used again with a new secret. A secret that was
//! replaced is recorded too, but counts as revoked only while its key does not exist.

use std::collections::BTreeMap;

use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::revoked_keys::{self, RevokedKeys};
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange};
use sha2::{Digest, Sha256};

use super::context::Admin;

/// Stands for a secret that could not be decrypted. Its fingerprint matches the ID with any secret.
const UNKNOWN_SECRET: &[u8] = b"";

impl Admin {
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

        let mut by_user: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (id, key) in removed {
            let secret = self.stored_secret(now, id);
            let revoked = fingerprint(id, secret.as_deref().unwrap_or(UNKNOWN_SECRET));
            by_user.entry(key.user.as_str()).or_default().push(revoked);
        }
        for (user, replaced) in self.replaced_secrets(now, changes) {
            by_user.entry(user).or_default().push(replaced);
        }
        by_user.into_iter().filter_map(|(user, revoked)| revoked_keys::remember(now, user, &revoked)).collect()
    }

    /// The user and the old fingerprint of each key that gets another secret.
    fn replaced_secrets<'a>(&self, now: &'a Identities, changes: &[IdentityChange]) -> Vec<(&'a str, String)> {
        let mut resealed: BTreeMap<&str, &'a str> = BTreeMap::new();
        for change in changes {
            if let IdentityChange::Key(id, Some(next)) = change
                && let Some(key) = now.keys.get(id).filter(|key| key.sealed != next.sealed)
            {
                resealed.insert(id.as_str(), key.user.as_str());
            }
        }
        if resealed.is_empty() {
            return Vec::new();
        }

        // The root group refuses invalid changes too.
        let Ok(after) = now.change(changes.to_vec()) else { return Vec::new() };
        let replaced = resealed.into_iter().filter_map(|(id, user)| {
            let old = self.stored_secret(now, id)?;
            (self.stored_secret(&after, id).as_ref() != Some(&old)).then(|| (user, replaced_fingerprint(id, &old)))
        });
        replaced.collect()
    }

    /// Whether storing this key would undo a revocation. It would not if an operator has created it again.
    pub fn would_revive(&self, now: &Identities, revoked: &RevokedKeys, user: &str, id: &str, secret: &str) -> bool {
        let secret = secret.as_bytes();
        let was_revoked = [secret, UNKNOWN_SECRET].iter().any(|secret| revoked.covers(user, &fingerprint(id, secret)));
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

/// It does not depend on the cluster secret, so both sites of a pair compute the same.
fn fingerprint(id: &str, secret: &[u8]) -> String {
    let digest = Sha256::digest([id.as_bytes(), b"/".as_slice(), secret].concat());
    hex::encode(digest).chars().take(10).collect()
}

fn replaced_fingerprint(id: &str, secret: &[u8]) -> String {
    format!("~{}", fingerprint(id, secret))
}
