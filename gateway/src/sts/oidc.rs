//! An OpenID Connect provider: its issuer, the accepted audiences, and its keys, which are fetched on demand and
//! cached.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_gateway_store::outbound::fetch;
use holdfast_wire::seam::Net;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};

use super::StsError;
use super::jwt::{self, KeySet, TokenError, TokenIdentity};

/// How long keys are cached before they are refreshed.
const CACHE_TTL: Duration = Duration::from_secs(600);
/// The same for keys in a file, which is cheap to read again.
const FILE_CACHE_TTL: Duration = Duration::from_secs(5);
/// How long cached keys are still used if they cannot be refreshed.
const STALE_KEYS_TTL: Duration = Duration::from_secs(24 * 3600);
/// The minimum interval between fetches that are triggered by unknown keys.
const RETRY_DELAY: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The configuration of an OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OidcConfig {
    /// The exact `iss` claim of its tokens: `https://…`.
    pub issuer: String,
    /// The accepted values of the `aud` claim.
    pub audiences: Vec<String>,
    pub jwks: Jwks,
}

impl OidcConfig {
    /// The provider's name in policies: the issuer without its scheme.
    pub fn name(&self) -> &str {
        self.issuer.split_once("://").map_or(self.issuer.as_str(), |(_, rest)| rest).trim_end_matches('/')
    }
}

/// The location of a provider's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Jwks {
    /// At the URL in the issuer's discovery document.
    Discovered,
    /// At this URL.
    Url(String),
    /// In this file, which may be replaced at any time.
    File(PathBuf),
}

/// Reads a key set from a file.
pub type KeyFiles = Arc<dyn Fn(&Path) -> Result<KeySet, String> + Send + Sync>;

/// The means of reaching providers.
#[derive(Clone)]
pub struct OidcNets {
    /// The network for HTTP URLs.
    pub plain: Arc<dyn Net>,
    /// The TLS network for HTTPS URLs; `None` if no CA certificates are configured.
    pub https: Option<Arc<dyn Net>>,
    /// The reader for keys in files.
    pub key_files: Option<KeyFiles>,
}

impl std::fmt::Debug for OidcNets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OidcNets").field("https", &self.https.is_some()).finish_non_exhaustive()
    }
}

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

    /// The provider's name in policies: the issuer without its scheme.
    pub fn name(&self) -> &str {
        self.config.name()
    }

    /// The `iss` of its tokens.
    pub fn issuer(&self) -> &str {
        &self.config.issuer
    }

    /// Verifies a token and returns its identity.
    pub async fn verify(&self, token: &str, now_ms: u64) -> Result<TokenIdentity, StsError> {
        let check = |keys: &KeySet| jwt::verify(token, keys, &self.config.issuer, &self.config.audiences, now_ms);
        let fresh_for = if matches!(self.config.jwks, Jwks::File(_)) { FILE_CACHE_TTL } else { CACHE_TTL };
        let mut kept = self.keys(fresh_for).await?;
        let mut verdict = check(&kept.keys);
        // Providers rotate keys, so an unknown key may be new.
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
        // Another request has fetched them in the meantime.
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
