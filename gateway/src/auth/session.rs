//! Keys of sessions: nothing is stored. The secret half is derived from the public half, and everything else (whose session
//! it is, what it is limited to, until when) travels sealed in the session token, which only this cluster can make.
//!
//! ```text
//! access key   "ASIA", 13 characters of base 32 (65 random bits), and 3 that tell under which secret it was made
//! secret       base64 of HMAC-SHA256 under a derived key over the access key, 40 characters
//! token        base64url of the sealed claims (postcard), with the access key as context
//! ```
//! Roles are looked up at each use: when one is changed or removed, its sessions change at once.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seal::Seal;
use holdfast_wire::seam::Random;
use http::StatusCode;
use s3s::{S3Error, S3ErrorCode, S3Result};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use super::directory::Directory;
use super::keys::Secret;
use crate::call::Who;
use crate::error::custom;
use crate::policy::Policy;

/// What the public halves of session keys begin with.
pub const PREFIX: &str = crate::guard::credentials::SESSION_PREFIX;

/// What a token says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The role.
    pub role: String,
    /// What the session calls itself.
    pub session: String,
    /// What it is limited to: IAM's JSON.
    pub policy: Option<String>,
    /// Until when, Unix milliseconds.
    pub expires_ms: u64,
}

/// A session's key.
pub struct SessionKey {
    /// Public half.
    pub access_key: String,
    /// Secret half.
    pub secret: Secret,
    /// Token.
    pub token: String,
}

/// Makes and reads session keys.
pub struct Sessions {
    seal: Seal,
    /// Keys that secret halves are derived under: of the cluster's secret and, while that is changed, of the other one.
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

/// The end of an access key that begins with `start`, if it is made under `key`.
fn mark(key: &[u8], start: &str) -> String {
    letters(&hmac(key, start)[..3])
}

impl Sessions {
    /// Under the cluster's secret.
    pub fn new(secret: &ClusterSecret) -> Self {
        Self { seal: Seal::new(secret, "session tokens"), secrets: secret.derive("session secrets").collect() }
    }

    /// Whether `access_key` is a session's.
    pub fn is_one(&self, access_key: &str) -> bool {
        access_key.len() == 20 && access_key.starts_with(PREFIX)
    }

    /// The secret half of a session's key.
    pub fn secret(&self, access_key: &str) -> Secret {
        let made_under = |key: &&[u8; 32]| {
            let at = PREFIX.len() + RANDOM;
            access_key.split_at_checked(at).is_some_and(|(start, end)| end == mark(*key, start))
        };
        // Keys of before there were marks are the first one's.
        let key = self.secrets.iter().find(made_under).unwrap_or(&self.secrets[0]);
        let mut text = STANDARD.encode(hmac(key, access_key));
        text.truncate(40);
        Secret::new(text)
    }

    /// A new key for what `claims` say.
    pub fn issue(&self, random: &dyn Random, claims: &Claims) -> SessionKey {
        let mut bytes = [0; RANDOM];
        random.fill(&mut bytes);
        let start = format!("{PREFIX}{}", letters(&bytes));
        let access_key = format!("{start}{}", mark(&self.secrets[0], &start));
        let plain = postcard::to_stdvec(claims).expect("claims are always encodable");
        let token = URL_SAFE_NO_PAD.encode(self.seal.seal(random, access_key.as_bytes(), &plain));
        SessionKey { secret: self.secret(&access_key), access_key, token }
    }

    /// What the token says that came with a key.
    pub fn claims(&self, access_key: &str, token: &str) -> Option<Claims> {
        let sealed = URL_SAFE_NO_PAD.decode(token).ok()?;
        postcard::from_bytes(&self.seal.open(access_key.as_bytes(), &sealed).ok()?).ok()
    }

    /// Whose session a verified key is.
    pub fn identify(&self, access_key: &str, token: Option<&str>, directory: &Directory, now_ms: u64) -> S3Result<Who> {
        let token = token.ok_or_else(|| S3Error::new(S3ErrorCode::InvalidAccessKeyId))?;
        let claims = self.claims(access_key, token).ok_or_else(invalid_token)?;
        if now_ms >= claims.expires_ms {
            return Err(custom("ExpiredToken", StatusCode::BAD_REQUEST, "The provided token has expired."));
        }
        let role = directory.roles.get(&claims.role).ok_or_else(|| S3Error::new(S3ErrorCode::AccessDenied))?;
        let limits = match &claims.policy {
            None => Vec::new(),
            Some(text) => vec![("session".to_owned(), Arc::new(Policy::identity(text).map_err(|_| invalid_token())?))],
        };
        Ok(Who::Session {
            role: claims.role.into(),
            session: claims.session.into(),
            access_key: access_key.into(),
            policies: role.policies.clone(),
            limits: Arc::new(limits),
        })
    }
}

/// 400 `InvalidToken`.
pub fn invalid_token() -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidToken, crate::guard::credentials::invalid_token().message)
}
