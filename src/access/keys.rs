//! Access keys: their secrets, and the optional policy that limits a key to a part of its user's rights.

use holdfast_gateway::auth::records;
use holdfast_gateway::policy::{Policy, PolicyKind};
use holdfast_wire::identity::{AccessKey, EntityKind, Identities, IdentityChange};
use serde_json::Value;

use super::edit::{self, CreateKeyRequest, KeySpec};
use super::provision::ProvisionFileError;
use super::view::CreatedKey;
use super::{Access, AccessError};

/// The values to set on an access key. `None` keeps what is stored.
#[derive(Clone, Copy, Default)]
pub struct KeyUpdate<'a> {
    /// The owner. A new key needs one.
    pub user: Option<&'a str>,
    /// The secret. A new key needs one.
    pub secret: Option<&'a str>,
    /// Whether the key works.
    pub enabled: Option<bool>,
    /// The expiry, as [`edit::moment`] reads it.
    pub expires: Option<&'a str>,
    /// The key's own policy; `Some(None)` removes it.
    pub policy: Option<Option<&'a Value>>,
}

impl Access {
    /// Creates a key, and generates the halves that are not given.
    pub async fn create_key(&self, wish: &CreateKeyRequest) -> Result<CreatedKey, AccessError> {
        let letters = |letters: &[u8], count: usize| {
            let mut bytes = vec![0; count];
            self.seams.random.fill(&mut bytes);
            bytes.iter().map(|byte| letters[usize::from(*byte) % letters.len()] as char).collect::<String>()
        };
        let public = || format!("AKIA{}", letters(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", 16));
        let hidden = || letters(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", 40);
        let access_key = wish.access_key.clone().unwrap_or_else(public);
        let secret_key = wish.secret_key.clone().unwrap_or_else(hidden);
        let update = KeyUpdate {
            user: Some(&wish.user),
            secret: Some(&secret_key),
            enabled: None,
            expires: wish.expires.as_deref(),
            policy: Some(wish.policy.as_ref()),
        };
        edit::key_halves(&access_key, &secret_key)?;
        self.change(|now| {
            if now.keys.contains_key(&access_key) || self.root() == Some(&access_key) {
                return Err(AccessError::Exists { kind: EntityKind::Key, name: access_key.clone() });
            }
            if !now.users.contains_key(&wish.user) {
                return Err(AccessError::NoSuch { kind: EntityKind::User, name: wish.user.clone() });
            }
            self.key_changes(now, &access_key, update)
        })
        .await?;
        Ok(CreatedKey { access_key, secret_key })
    }

    /// Changes an existing key.
    pub async fn set_key(&self, id: &str, wish: &KeySpec) -> Result<bool, AccessError> {
        let policy = match (&wish.policy, wish.remove_policy) {
            (Some(_), true) => {
                return Err(ProvisionFileError::Body("give `policy` or `remove_policy`, not both".to_owned()).into());
            }
            (None, false) => None,
            (policy, _) => Some(policy.as_ref()),
        };
        let update =
            KeyUpdate { enabled: wish.enabled, expires: wish.expires.as_deref(), policy, ..KeyUpdate::default() };
        self.change(|now| self.key_changes(now, id, update)).await
    }

    /// The changes that create or update a key; none if it is as wanted.
    pub fn key_changes(
        &self,
        now: &Identities,
        id: &str,
        update: KeyUpdate<'_>,
    ) -> Result<Vec<IdentityChange>, AccessError> {
        let (known, now_ms) = (now.keys.get(id), self.seams.clock.unix_millis());
        let missing = || AccessError::NoSuch { kind: EntityKind::Key, name: id.to_owned() };
        let user = update.user.or(known.map(|key| key.user.as_str())).ok_or_else(missing)?;
        let stored_policy = known.and(records::key_policy(now, id));
        let policy = update.policy.map_or(stored_policy.map(str::to_owned), |policy| policy.map(edit::document));
        if let Some(text) = policy.as_deref().filter(|text| Some(*text) != stored_policy) {
            // Applying a provision.toml, such a node would seal the secret again and use the key without its policy.
            if let Some(node) = self.cluster.older_node() {
                return Err(AccessError::OlderNode(node));
            }
            Policy::parse_replacing(text, PolicyKind::Identity, "", stored_policy)
                .map_err(|error| AccessError::Policy { name: id.to_owned(), error })?;
        }
        let stored_secret = known.and_then(|key| self.seal.open(&records::context_of(now, id), &key.sealed).ok());
        let secret = update.secret.map(str::as_bytes).or(stored_secret.as_deref());
        let unchanged = secret == stored_secret.as_deref() && policy.is_some() == stored_policy.is_some();
        let sealed = match (known.filter(|_| unchanged), secret) {
            (Some(key), _) => key.sealed.clone(),
            (None, Some(secret)) => {
                self.seal.seal(&*self.seams.random, &records::seal_context(id, policy.is_some()), secret)
            }
            (None, None) => return Err(AccessError::Sealed(id.to_owned())),
        };
        let next = AccessKey {
            user: user.to_owned(),
            sealed,
            enabled: update.enabled.or(known.map(|key| key.enabled)).unwrap_or(true),
            expires_ms: match update.expires {
                Some(text) => edit::moment(text, now_ms)?,
                None => known.and_then(|key| key.expires_ms),
            },
            created_ms: known.map_or(now_ms, |key| key.created_ms),
        };
        let key = (known != Some(&next)).then(|| IdentityChange::Key(id.to_owned(), Some(next)));
        Ok(key.into_iter().chain(records::set_key_policy(now, id, policy.as_deref())).collect())
    }

    /// Seals all keys under the cluster's secret that are sealed under the one before; says whether there were any.
    pub async fn renew_keys(&self) -> Result<bool, AccessError> {
        self.reseal(|context, key| self.seal.renew(&*self.seams.random, context, &key.sealed)).await
    }

    /// Seals a user's keys anew: whoever is signed in to the console with one of them no longer is. S3 clients notice nothing.
    pub async fn sign_out(&self, user: &str) -> Result<bool, AccessError> {
        self.reseal(|context, key| {
            let secret = self.seal.open(context, &key.sealed).ok().filter(|_| key.user == user)?;
            Some(self.seal.seal(&*self.seams.random, context, &secret))
        })
        .await
    }

    async fn reseal(&self, sealed: impl Fn(&[u8], &AccessKey) -> Option<Vec<u8>>) -> Result<bool, AccessError> {
        self.change(|now| {
            let again = |(id, key): (&String, &AccessKey)| {
                let sealed = sealed(&records::context_of(now, id), key)?;
                Some(IdentityChange::Key(id.clone(), Some(AccessKey { sealed, ..key.clone() })))
            };
            Ok(now.keys.iter().filter_map(again).collect())
        })
        .await
    }
}

/// The changes that remove a key with its policy.
pub fn remove(now: &Identities, id: &str) -> Vec<IdentityChange> {
    [IdentityChange::Key(id.to_owned(), None)].into_iter().chain(records::set_key_policy(now, id, None)).collect()
}
