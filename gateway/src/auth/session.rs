//! Stateless session credentials. The secret key is derived from the access key ID. Everything else (the role, the
//! session policy, the expiry) is encrypted in the session token, which only this cluster can create.
//!
//! ```text
//! access key   "ASIA", 13 characters of base 32 (65 random bits), and 3 that tell under which secret it was made
//! secret       base64 of HMAC-SHA256 under a derived key over the access key, 40 characters
//! token        base64url of the sealed claims and provenance (postcard), with the access key as context
//! ```
//! Roles are looked up on every use: changing a role affects its sessions immediately, and removing it ends them
//! permanently.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use holdfast_gateway_iam::policy::Policy;
use holdfast_gateway_protocol::error::custom;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::Random;
use http::StatusCode;
use s3s::{S3Error, S3ErrorCode, S3Result};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use super::directory::IdentityDirectory;
use crate::call::{CallerIdentity, Provenance};

/// The prefix of the access key IDs of sessions.
pub const PREFIX: &str = crate::guard::credentials::SESSION_PREFIX;

/// The contents of a session token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionClaims {
    /// Empty for the session of a directory user, which an older release therefore refuses.
    pub role: String,
    /// The session name, or the [mark](holdfast_gateway_iam::ldap::LdapUser::session_mark) of a directory user.
    pub session: String,
    /// The session policy as IAM JSON.
    pub policy: Option<String>,
    /// The expiry time in Unix milliseconds.
    pub expires_ms: u64,
    /// Follows the claims in the token, where older releases do not look.
    #[serde(skip)]
    pub provenance: Provenance,
}

/// The longest session that a role can allow.
pub const SESSION_MAX_MS: u64 = 12 * 3_600_000;
/// A session that was issued further in the future comes from a wrong clock, and would outlive its limit.
const ISSUER_AHEAD_MAX_MS: u64 = 15 * 60_000;

/// Whether `access_key` has the format of a session key. No other key may have that format.
pub fn is_session_key(access_key: &str) -> bool {
    access_key.len() == 20 && access_key.starts_with(PREFIX)
}

/// Temporary credentials for a session.
pub struct SessionKey {
    pub access_key: String,
    pub secret: SigningSecret,
    pub token: String,
}

/// Issues and verifies session keys.
pub struct SessionIssuer {
    seal: Seal,
    /// The keys from which secret keys are derived: one for the cluster secret and, during a rotation, one for the
    /// other secret.
    secrets: Vec<[u8; 32]>,
}

const LETTERS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const RANDOM: usize = 13;

fn letters(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| LETTERS[usize::from(byte % 32)] as char).collect()
}

fn hmac(key: &[u8], text: &str) -> [u8; 32] {
    let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().into()
}

/// The suffix of an access key that begins with `start` and is issued under `key`.
fn mark(key: &[u8], start: &str) -> String {
    letters(&hmac(key, start)[..3])
}

impl SessionIssuer {
    /// Derives the keys from the cluster secret.
    pub fn new(secret: &ClusterSecret) -> Self {
        Self { seal: Seal::new(secret, "session tokens"), secrets: secret.derive("session secrets").collect() }
    }

    /// Derives the secret key of a session.
    pub fn secret(&self, access_key: &str) -> SigningSecret {
        let made_under = |key: &&[u8; 32]| {
            let at = PREFIX.len() + RANDOM;
            access_key.split_at_checked(at).is_some_and(|(start, end)| end == mark(*key, start))
        };
        // Keys that were issued before suffixes were introduced use the first secret.
        let key = self.secrets.iter().find(made_under).unwrap_or(&self.secrets[0]);
        let mut text = STANDARD.encode(hmac(key, access_key));
        text.truncate(40);
        SigningSecret::new(text)
    }

    /// Issues new credentials for `claims`.
    pub fn issue(&self, random: &dyn Random, claims: &SessionClaims) -> SessionKey {
        let mut bytes = [0; RANDOM];
        random.fill(&mut bytes);
        let start = format!("{PREFIX}{}", letters(&bytes));
        let access_key = format!("{start}{}", mark(&self.secrets[0], &start));
        let plain = postcard::to_vec(&(claims, &claims.provenance)).expect("claims are always encodable");
        let token = URL_SAFE_NO_PAD.encode(self.seal.seal(random, access_key.as_bytes(), &plain));
        SessionKey { secret: self.secret(&access_key), access_key, token }
    }

    /// Decrypts the token that was sent with `access_key`.
    pub fn claims(&self, access_key: &str, token: &str) -> Option<SessionClaims> {
        let sealed = URL_SAFE_NO_PAD.decode(token).ok()?;
        let plain = self.seal.open(access_key.as_bytes(), &sealed).ok()?;
        let (claims, rest): (SessionClaims, _) = postcard::take_from_bytes(&plain).ok()?;
        let provenance = match rest {
            // An older release issued the token. Assume the earliest possible time, so that no revocation misses it.
            [] => Provenance { issued_ms: claims.expires_ms.saturating_sub(SESSION_MAX_MS), ..Provenance::default() },
            _ => postcard::from_bytes(rest).ok()?,
        };
        Some(SessionClaims { provenance, ..claims })
    }

    /// Identifies the session that a verified key belongs to.
    pub fn identify(
        &self,
        access_key: &str,
        token: Option<&str>,
        directory: &IdentityDirectory,
        now_ms: u64,
    ) -> S3Result<CallerIdentity> {
        let token = token.ok_or_else(|| S3Error::new(S3ErrorCode::InvalidAccessKeyId))?;
        let claims = self.claims(access_key, token).ok_or_else(invalid_token)?;
        if now_ms >= claims.expires_ms {
            return Err(custom("ExpiredToken", StatusCode::BAD_REQUEST, "The provided token has expired."));
        }
        if claims.provenance.issued_ms > now_ms.saturating_add(ISSUER_AHEAD_MAX_MS) {
            return Err(invalid_token());
        }
        let ended = || {
            S3Error::with_message(
                S3ErrorCode::AccessDenied,
                "The role or user of this session was removed or disabled.",
            )
        };
        let limits = match &claims.policy {
            None => Vec::new(),
            Some(text) => vec![("session".to_owned(), Arc::new(Policy::identity(text).map_err(|_| invalid_token())?))],
        };
        if claims.role.is_empty() {
            let is_kept = directory.keeps_user_session(&claims.session, &claims.provenance, now_ms);
            let name = claims.provenance.user.clone().filter(|_| is_kept).ok_or_else(ended)?;
            let session = Some(Arc::new(claims.provenance));
            return directory.compiler().named(&name, access_key, Arc::new(limits), session).ok_or_else(ended);
        }
        let role = directory.role_of_session(&claims.role, &claims.provenance, now_ms).ok_or_else(ended)?;
        Ok(CallerIdentity::Session {
            role: claims.role.into(),
            path: role.path.clone(),
            id: role.id.clone(),
            session: claims.session.into(),
            access_key: access_key.into(),
            policies: role.policies.clone(),
            limits: Arc::new(limits),
            provenance: Arc::new(claims.provenance),
        })
    }
}

/// 400 `InvalidToken`.
pub fn invalid_token() -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidToken, crate::guard::credentials::invalid_token().message)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::OsRandom;

    use super::*;

    /// The claims as release 0.1.0 reads and writes them.
    type Released = (String, String, Option<String>, u64);

    #[test]
    fn tokens_are_read_across_releases() {
        let sessions = SessionIssuer::new(&ClusterSecret::new("secret"));
        let released: Released = ("role".to_owned(), "name".to_owned(), None, SESSION_MAX_MS + 7);
        let sealed = sessions.seal.seal(&OsRandom, b"ASIA", &postcard::to_vec(&released).unwrap());
        let claims = sessions.claims("ASIA", &URL_SAFE_NO_PAD.encode(sealed)).unwrap();
        assert_eq!((&*claims.role, claims.provenance.issued_ms), ("role", 7), "the earliest time of issue");

        let provenance = Provenance { version: 3, user: Some("ann".to_owned()), ..Provenance::default() };
        let claims = SessionClaims { provenance, ..claims };
        let key = sessions.issue(&OsRandom, &claims);
        assert_eq!(sessions.claims(&key.access_key, &key.token), Some(claims));
        let plain = sessions.seal.open(key.access_key.as_bytes(), &URL_SAFE_NO_PAD.decode(&key.token).unwrap());
        assert_eq!(postcard::from_bytes::<Released>(&plain.unwrap()).unwrap(), released);
    }
}
