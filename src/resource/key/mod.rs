//! Access keys: their secrets, and the optional policy that limits a key to a part of its user's permissions.

pub mod command;
mod model;
pub mod own;
pub mod routes;

use holdfast_cluster::router::RouteError;
use holdfast_gateway::auth::session;
use holdfast_gateway_iam::policy::{Policy, PolicyKind};
use holdfast_gateway_iam::{ldap, records};
use holdfast_wire::identity::{AccessKey, EntityKind, Identities, IdentityChange, IdentityRefusal};
use holdfast_wire::request::RootRefusal;
use holdfast_wire::site::SiteChange;
use serde_json::Value;

pub use self::model::{CreateKeyRequest, CreatedKey, KeySpec};
use crate::admin::{Admin, AdminError, InvalidInput, MAX_ATTEMPTS, marked_secret};
use crate::resource::policy::document;
use crate::resource::site;
use crate::text::is_invisible;
use crate::text::timestamp;

#[derive(Debug, thiserror::Error)]
enum AccessKeyError {
    #[error(
        "an access key ID must have 3 to 128 characters, without spaces or any of ,=/; and must not be ASIA followed \
         by 16 characters; a secret access key must have 8 to 1024 characters"
    )]
    Credentials,
    #[error("the secret of key {0:?} cannot be decrypted with this cluster's secret: create the key again")]
    Undecryptable(String),
}

/// The values to set on an access key. `None` keeps what is stored.
#[derive(Clone, Copy, Default)]
pub struct KeyUpdate<'a> {
    /// The owner. A new key needs one.
    pub user: Option<&'a str>,
    /// The secret. A new key needs one.
    pub secret: Option<&'a str>,
    /// Whether the key works.
    pub enabled: Option<bool>,
    /// The expiry, as [`timestamp::parse`] reads it.
    pub expires: Option<&'a str>,
    /// The key's own policy; `Some(None)` removes it.
    pub policy: Option<Option<&'a Value>>,
}

/// Validates an access key ID and its secret. The rules are loose, so that clients can keep the credentials of other
/// stores, but the ID cannot contain the separators of a signature.
pub fn check_credentials(access: &str, secret: &str) -> Result<(), AdminError> {
    let legal =
        |c: char| !c.is_control() && !c.is_whitespace() && !is_invisible(c) && !matches!(c, ',' | '=' | '/' | ';');
    let public = (3..=128).contains(&access.len()) && access.chars().all(legal) && !session::is_session_key(access);
    let hidden = (8..=1024).contains(&secret.len()) && !secret.chars().any(char::is_control);
    if public && hidden { Ok(()) } else { Err(AdminError::invalid(AccessKeyError::Credentials)) }
}

/// A random access key ID and a secret of 40 characters, for a key of `user`.
pub fn generate(admin: &Admin, user: &str) -> CreatedKey {
    let letters = |letters: &[u8], count: usize| {
        let mut bytes = vec![0; count];
        admin.seams.random.fill(&mut bytes);
        bytes.iter().map(|byte| letters[usize::from(*byte) % letters.len()] as char).collect::<String>()
    };
    let access_key = format!("AKIA{}", letters(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", 16));
    let random = letters(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", 30);
    CreatedKey { access_key, secret_key: marked_secret(user, &random) }
}

/// Creates a key, and generates the ID and the secret if they are not given.
pub async fn create(admin: &Admin, spec: &CreateKeyRequest) -> Result<CreatedKey, AdminError> {
    let generated = generate(admin, &spec.user);
    let access_key = spec.access_key.clone().unwrap_or(generated.access_key);
    let secret_key = spec.secret_key.clone().unwrap_or(generated.secret_key);
    let update = KeyUpdate {
        user: Some(&spec.user),
        secret: Some(&secret_key),
        enabled: None,
        expires: spec.expires.as_deref(),
        policy: Some(spec.policy.as_ref()),
    };
    check_credentials(&access_key, &secret_key)?;
    admin
        .change_identities(|now| {
            if now.keys.contains_key(&access_key) || admin.root() == Some(&access_key) {
                return Err(AdminError::Exists { kind: EntityKind::Key, name: access_key.clone() });
            }
            if !now.users.contains_key(&spec.user) {
                return Err(AdminError::NoSuch { kind: EntityKind::User, name: spec.user.clone() });
            }
            changes(admin, now, &access_key, update)
        })
        .await?;
    Ok(CreatedKey { access_key, secret_key })
}

/// Changes an existing key.
pub async fn update(admin: &Admin, id: &str, spec: &KeySpec) -> Result<bool, AdminError> {
    let policy = match (&spec.policy, spec.remove_policy) {
        (Some(_), true) => {
            return Err(InvalidInput::Body("specify either `policy` or `remove_policy`, not both".to_owned()).into());
        }
        (None, false) => None,
        (policy, _) => Some(policy.as_ref()),
    };
    let update = KeyUpdate { enabled: spec.enabled, expires: spec.expires.as_deref(), policy, ..KeyUpdate::default() };
    admin.change_identities(|now| changes(admin, now, id, update)).await
}

/// The changes that create or update a key. There are none if it is already up to date.
pub fn changes(
    admin: &Admin,
    now: &Identities,
    id: &str,
    update: KeyUpdate<'_>,
) -> Result<Vec<IdentityChange>, AdminError> {
    let (known, now_ms) = (now.keys.get(id), admin.seams.clock.unix_millis());
    let missing = || AdminError::NoSuch { kind: EntityKind::Key, name: id.to_owned() };
    let user = update.user.or(known.map(|key| key.user.as_str())).ok_or_else(missing)?;
    let stored_policy = known.and(records::key_policy(now, id));
    let policy = update.policy.map_or(stored_policy.map(str::to_owned), |policy| policy.map(document::to_text));
    if let Some(text) = policy.as_deref().filter(|text| Some(*text) != stored_policy) {
        Policy::parse_replacing(text, PolicyKind::Identity, "", stored_policy)
            .map_err(|error| AdminError::Policy { name: id.to_owned(), error })?;
    }
    let stored_secret = known.and_then(|key| admin.seal.open(&records::context_of(now, id), &key.sealed).ok());
    let secret = update.secret.map(str::as_bytes).or(stored_secret.as_deref());
    let context = records::context_for(now, id, user, policy.is_some());
    let unchanged = secret == stored_secret.as_deref() && context == records::context_of(now, id);
    let sealed = match (known.filter(|_| unchanged), secret) {
        (Some(key), _) => key.sealed.clone(),
        (None, Some(secret)) => admin.seal.seal(&*admin.seams.random, &context, secret),
        (None, None) => return Err(AdminError::conflict(AccessKeyError::Undecryptable(id.to_owned()))),
    };
    let next = AccessKey {
        user: user.to_owned(),
        sealed,
        enabled: update.enabled.or(known.map(|key| key.enabled)).unwrap_or(true),
        expires_ms: match update.expires {
            Some(text) => match timestamp::parse(text, now_ms)? {
                Some(_) if admin.seams.clock.doubt().is_some() => return Err(AdminError::TimeInDoubt),
                expires_ms => expires_ms,
            },
            None => known.and_then(|key| key.expires_ms),
        },
        created_ms: known.map_or(now_ms, |key| key.created_ms),
    };
    let key = (known != Some(&next)).then(|| IdentityChange::Key(id.to_owned(), Some(next)));
    Ok(key.into_iter().chain(records::set_key_policy(now, id, policy.as_deref())).collect())
}

/// The changes that remove a key with its policy.
pub fn remove(now: &Identities, id: &str) -> Vec<IdentityChange> {
    [IdentityChange::Key(id.to_owned(), None)].into_iter().chain(records::set_key_policy(now, id, None)).collect()
}

/// Re-encrypts all keys that are still encrypted with the previous cluster secret. Returns whether there were any.
pub async fn reencrypt(admin: &Admin) -> Result<bool, AdminError> {
    reseal(admin, None, |context, key| admin.seal.renew(&*admin.seams.random, context, &key.sealed)).await
}

/// Ends a user's console sessions by re-encrypting the user's keys, which does not affect S3 clients. The sessions of
/// a directory user end too, including those from STS.
pub async fn sign_out(admin: &Admin, user: &str) -> Result<bool, AdminError> {
    let has_keys = reseal(admin, Some(user), |context, key| {
        let secret = admin.seal.open(context, &key.sealed).ok()?;
        Some(admin.seal.seal(&*admin.seams.random, context, &secret))
    })
    .await?;
    Ok(admin.change_identities(|now| Ok(Vec::from_iter(ldap::end_sessions(now, user)?))).await? || has_keys)
}

/// Replaces the encrypted secrets of one user, or of all, by those that `sealed` returns.
async fn reseal(
    admin: &Admin,
    user: Option<&str>,
    sealed: impl Fn(&[u8], &AccessKey) -> Option<Vec<u8>>,
) -> Result<bool, AdminError> {
    if site::link(admin).await?.is_some_and(|link| !link.takes_changes()) {
        return reseal_at_standby(admin, user, sealed).await;
    }
    admin
        .change_identities(|now| {
            let again = |(id, key): (&String, &AccessKey)| {
                let sealed = sealed(&records::context_of(now, id), key)?;
                Some(IdentityChange::Key(id.clone(), Some(AccessKey { sealed, ..key.clone() })))
            };
            Ok(keys_of(now, user).into_iter().filter_map(again).collect())
        })
        .await
}

/// A site that follows another cannot change replicated keys, but their encrypted form is its own.
async fn reseal_at_standby(
    admin: &Admin,
    user: Option<&str>,
    sealed: impl Fn(&[u8], &AccessKey) -> Option<Vec<u8>>,
) -> Result<bool, AdminError> {
    for _ in 0..MAX_ATTEMPTS {
        let now = admin.identities().await?;
        let again = |(id, key): (&String, &AccessKey)| Some((id.clone(), sealed(&records::context_of(&now, id), key)?));
        let keys: Vec<_> = keys_of(&now, user).into_iter().filter_map(again).collect();
        if keys.is_empty() {
            return Ok(false);
        }
        match admin.cluster.router().change_site(SiteChange::Reseal { expect: now.version, sealed: keys }).await {
            Err(RouteError::Root(RootRefusal::Identity(IdentityRefusal::Moved))) => {}
            changed => return changed.map(|_| true).map_err(site::route_failure),
        }
    }
    Err(AdminError::Contention)
}

fn keys_of<'a>(now: &'a Identities, user: Option<&str>) -> Vec<(&'a String, &'a AccessKey)> {
    user.map_or_else(|| now.keys.iter().collect(), |user| now.keys_of(user).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_look_like_a_sessions_are_refused() {
        assert!(check_credentials("AKIA0123456789ABCDEF", "0123456789abcdef").is_ok());
        assert!(check_credentials("app-1", "12345678").is_ok(), "as MinIO has them");
        for (access, secret) in [
            ("ASIA0123456789ABCDEF", "0123456789abcdef"),
            ("AK", "0123456789abcdef"),
            ("AKIA0123456789ABCDEF", "short"),
            ("AKIA/123456789ABCDEF", "0123456789abcdef"),
            ("AKIA 123456789ABCDEF", "0123456789abcdef"),
        ] {
            assert!(check_credentials(access, secret).is_err(), "{access} {secret}");
        }
    }
}
