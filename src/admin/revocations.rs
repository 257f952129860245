//! Records every removal of an access key, and recognizes such a key when a provision file declares it.
//!
//! A key is known by its ID together with its secret, so the ID can be used again with a new secret.

use std::collections::BTreeMap;

use holdfast_gateway_iam::records;
use holdfast_gateway_iam::records::revoked_keys::{self, RevokedKeys};
use holdfast_wire::identity::{AccessKey, Identities, IdentityChange};
use sha2::{Digest, Sha256};

use super::context::Admin;

/// Stands for a secret that could not be decrypted. Its fingerprint matches the ID with any secret.
const UNKNOWN_SECRET: &[u8] = b"";

impl Admin {
    /// The changes that record the keys which `changes` remove, directly or with their users.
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
        by_user.into_iter().filter_map(|(user, revoked)| revoked_keys::remember(now, user, &revoked)).collect()
    }

    /// Whether storing this key would undo a revocation. It would not if an operator has created it again.
    pub fn would_revive(&self, now: &Identities, revoked: &RevokedKeys, user: &str, id: &str, secret: &str) -> bool {
        let secret = secret.as_bytes();
        let was_revoked = [secret, UNKNOWN_SECRET].iter().any(|secret| revoked.covers(user, &fingerprint(id, secret)));
        was_revoked && self.stored_secret(now, id).as_deref() != Some(secret)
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
