//! The identity provider: whose tokens count, for which audience, and its keys, fetched when they are needed and kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_wire::seam::Net;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use super::StsError;
use super::jwt::{self, KeySet, TokenError, TokenIdentity};
use crate::fetch;

/// Keys are used without a question for so long.
const CACHE_TTL: Duration = Duration::from_secs(600);
/// The same for keys in a file, which is cheap to read again.
const FILE_CACHE_TTL: Duration = Duration::from_secs(5);
/// Keys that cannot be fetched anew are used for so long.
const STALE_KEYS_TTL: Duration = Duration::from_secs(24 * 3600);
/// Between two fetches because of keys that are not there.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(5);

/// What is configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcConfig {
    /// `iss` of its tokens, as they have it: `https://…`.
    pub issuer: String,
    /// Accepted `aud`.
    pub audiences: Vec<String>,
    /// Where its keys are.
    pub jwks: Jwks,
}

/// Where a provider's keys are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Jwks {
    /// Where the issuer's discovery document says.
    Discovered,
    /// There.
    Url(String),
    /// In this file, which may be replaced at any time.
    File(PathBuf),
}

/// Reads a key set from a file.
pub type KeyFiles = Arc<dyn Fn(&Path) -> Result<KeySet, String> + Send + Sync>;

/// How providers are reached.
#[derive(Clone)]
pub struct OidcNets {
    /// Where their URLs are http.
    pub plain: Arc<dyn Net>,
    /// Where they are https: connections are TLS. `None`: no authorities are known.
    pub https: Option<Arc<dyn Net>>,
    /// Where their keys are in files.
    pub key_files: Option<KeyFiles>,
}

impl std::fmt::Debug for OidcNets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Nets").field("https", &self.https.is_some()).finish_non_exhaustive()
    }
}

/// A provider.
pub struct OidcProvider {
    config: OidcConfig,
    nets: OidcNets,
    kept: Mutex<Option<CachedKeySet>>,
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct CachedKeySet {
    keys: Arc<KeySet>,
    at: Instant,
    tried: Instant,
}

#[derive(Deserialize)]
struct Discovery<T> {
    issuer: String,
    #[serde(flatten)]
    wanted: T,
}

#[derive(Deserialize)]
struct JwksLocation {
    jwks_uri: String,
}

impl OidcProvider {
    /// The provider of `config`, reached through `nets`.
    pub fn new(config: OidcConfig, nets: OidcNets) -> Self {
        Self { config, nets, kept: Mutex::new(None), fetching: tokio::sync::Mutex::new(()) }
    }

    /// What policies call it: the issuer without its scheme.
    pub fn name(&self) -> &str {
        let issuer = &self.config.issuer;
        issuer.split_once("://").map_or(issuer.as_str(), |(_, rest)| rest).trim_end_matches('/')
    }

    /// The `iss` of its tokens.
    pub fn issuer(&self) -> &str {
        &self.config.issuer
    }

    /// Whom a token speaks of, if it is to be believed.
    pub async fn verify(&self, token: &str, now_ms: u64) -> Result<TokenIdentity, StsError> {
        let check = |keys: &KeySet| jwt::verify(token, keys, &self.config.issuer, &self.config.audiences, now_ms);
        let fresh_for = if matches!(self.config.jwks, Jwks::File(_)) { FILE_CACHE_TTL } else { CACHE_TTL };
        let mut kept = self.keys(fresh_for).await?;
        let mut verdict = check(&kept.keys);
        // Providers change keys: one that is not known may be new.
        if matches!(verdict, Err(TokenError::UnknownKey | TokenError::Signature)) && kept.tried.elapsed() >= RETRY_DELAY
        {
            kept = self.keys(Duration::ZERO).await?;
            verdict = check(&kept.keys);
        }
        verdict.map_err(|bad| match bad {
            TokenError::Expired => StsError::ExpiredToken,
            other => StsError::InvalidIdentityToken(other.to_string()),
        })
    }

    /// The keys, no older than `age` if they can be fetched.
    async fn keys(&self, age: Duration) -> Result<CachedKeySet, StsError> {
        let fresh = |kept: &CachedKeySet| kept.at.elapsed() < age;
        let known = self.kept.lock().clone();
        if let Some(kept) = known.filter(fresh) {
            return Ok(kept);
        }
        let began = Instant::now();
        let _one_at_a_time = self.fetching.lock().await;
        let known = self.kept.lock().clone();
        // Somebody else fetched them meanwhile.
        if let Some(kept) = known.clone().filter(|kept| kept.tried >= began || fresh(kept)) {
            return Ok(kept);
        }
        let now = Instant::now();
        let kept = match (self.fetch().await, known) {
            (Ok(keys), _) => CachedKeySet { keys: Arc::new(keys), at: now, tried: now },
            (Err(error), Some(old)) if old.at.elapsed() < STALE_KEYS_TTL => {
                tracing::warn!(error, "failed to refresh the identity provider's keys; using the cached keys");
                CachedKeySet { tried: now, ..old }
            }
            (Err(error), _) => return Err(StsError::IdpCommunication(error)),
        };
        *self.kept.lock() = Some(kept.clone());
        Ok(kept)
    }

    async fn fetch(&self) -> Result<KeySet, String> {
        let jwks = match &self.config.jwks {
            Jwks::File(path) => return self.nets.key_files.as_ref().ok_or("this process cannot read key files")?(path),
            Jwks::Url(url) => url.clone(),
            Jwks::Discovered => self.discover::<JwksLocation>().await?.jwks_uri,
        };
        KeySet::parse(&self.ask(&jwks, None).await?).ok_or_else(|| format!("{jwks} is not a valid JSON Web Key Set"))
    }

    /// A part of the issuer's discovery document.
    pub(super) async fn discover<T: DeserializeOwned>(&self) -> Result<T, String> {
        let url = format!("{}/.well-known/openid-configuration", self.config.issuer.trim_end_matches('/'));
        let found: Discovery<T> = serde_json::from_slice(&self.ask(&url, None).await?)
            .map_err(|error| format!("{url} is not a valid OpenID Connect discovery document: {error}"))?;
        if found.issuer != self.config.issuer {
            return Err(format!("{url} specifies a different issuer: {}", found.issuer));
        }
        Ok(found.wanted)
    }

    pub(super) async fn ask(&self, url: &str, form: Option<fetch::PostedForm>) -> Result<Bytes, String> {
        let net = |secure| match (secure, &self.nets.https) {
            (false, _) => Ok(self.nets.plain.clone()),
            (true, Some(net)) => Ok(net.clone()),
            (true, None) => Err("no CA certificates are configured: set oidc-ca".to_owned()),
        };
        let got = timeout(TIMEOUT, fetch::ask(url, form, net)).await;
        got.unwrap_or_else(|_| Err("the request timed out".to_owned())).map_err(|error| format!("{url}: {error}"))
    }
}
