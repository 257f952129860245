//! Records every removal of an access key, and recognizes such a key when a provision file declares it.
//!
//! A key is known by its ID together with its secret, so the ID can be used again with a new secret. A secret that was
//! replaced is recorded too, but counts as revoked only while its key does not exist. The keys that a file has
//! declared are recorded in advance, so their removal counts even if release 0.2.0 has made it.

use std::collections::BTreeMap;

use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::revoked_keys::{self, DeclaredKey, RevokedKeys};
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange};
use sha2::{Digest, Sha256};

use super::context::Admin;
use super::error::AdminError;

/// Stands for a secret that could not be decrypted. Its fingerprint matches the ID with any secret.
const UNKNOWN_SECRET: &[u8] = b"";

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

        let mut by_user: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (id, key) in removed {
            let secret = self.stored_secret(now, id);
            let revoked = declared(id, secret.as_deref().unwrap_or(UNKNOWN_SECRET), key);
            if !revoked_keys::is_declared(now, &key.user, &revoked) {
                by_user.entry(key.user.as_str()).or_default().push(revoked.fingerprint);
            }
        }
        for (user, replaced) in self.replaced_secrets(now, changes) {
            by_user.entry(user).or_default().push(replaced);
        }
        by_user.into_iter().filter_map(|(user, revoked)| revoked_keys::remember(now, user, &revoked)).collect()
    }

    /// The user and the old fingerprint of each key that gets another secret, unless a file has declared the old one.
    fn replaced_secrets<'a>(&self, now: &'a Identities, changes: &[IdentityChange]) -> Vec<(&'a str, String)> {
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
            is_unrecorded.then(|| (key.user.as_str(), replaced_fingerprint(id, &old)))
        });
        replaced.collect()
    }

    /// Whether storing this key would undo a revocation. It would not if an operator has created it again.
    pub fn would_revive(&self, now: &Identities, revoked: &RevokedKeys, user: &str, id: &str, secret: &str) -> bool {
        let secret = secret.as_bytes();
        let created_ms = now.keys.get(id).map(|key| key.created_ms);
        let was_revoked = revoked.outlived_its_key(&fingerprint(id, secret), created_ms)
            || [secret, UNKNOWN_SECRET].iter().any(|secret| revoked.covers(user, &fingerprint(id, secret)));
        let was_replaced = revoked.covers(user, &replaced_fingerprint(id, secret));
        if now.keys.contains_key(id) {
            was_revoked && self.stored_secret(now, id).as_deref() != Some(secret)
        } else {
            // A full record must not keep an operator from replacing the secret of a key that exists.
            was_revoked || was_replaced || revoked.is_incomplete(user)
        }
    }

    fn stored_secret(&self, now: &Identities, id: &str) -> Option<Vec<u8>> {
        self.seal.open(&records::context_of(now, id), &now.keys.get(id)?.sealed).ok()
    }
}

fn declared(id: &str, secret: &[u8], key: &AccessKey) -> DeclaredKey {
    DeclaredKey { fingerprint: fingerprint(id, secret), created_ms: key.created_ms }
}

/// It does not depend on the cluster secret, so both sites of a pair compute the same.
fn fingerprint(id: &str, secret: &[u8]) -> String {
    let digest = Sha256::digest([id.as_bytes(), b"/".as_slice(), secret].concat());
    hex::encode(digest).chars().take(10).collect()
}

fn replaced_fingerprint(id: &str, secret: &[u8]) -> String {
    format!("~{}", fingerprint(id, secret))
}
