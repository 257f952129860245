//! The gateway's token: its use, its renewal and its replacement.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::client::{Data, VaultClient, VaultError};
use super::config::KmsSecret;
use super::login::{Auth, Login};

struct Token {
    secret: KmsSecret,
    /// Half of the last renewal's duration in seconds. A token that has reached its maximum TTL is thus renewed a few
    /// more times, not at every probe.
    renew_below: AtomicU64,
    verified: AtomicBool,
    warned: AtomicBool,
}

impl Token {
    fn new(secret: KmsSecret) -> Self {
        Self { secret, renew_below: AtomicU64::new(u64::MAX), verified: false.into(), warned: false.into() }
    }

    fn warn_once(&self, error: &VaultError) {
        if !self.warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "failed to renew or replace the KMS token before it expires; will retry");
        }
    }
}

/// The response of `lookup-self`. Times are in seconds.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Lease {
    ttl: u64,
    /// Zero if the token never expires.
    creation_ttl: u64,
    renewable: bool,
}

#[derive(Deserialize)]
struct Renewal {
    lease_duration: u64,
}

/// An authenticated client.
pub struct Session {
    client: VaultClient,
    pub login: Login,
    token: Mutex<Option<Arc<Token>>>,
    /// Held during a login, so that concurrent requests share it.
    replacing: tokio::sync::Mutex<()>,
    logins: AtomicU64,
    renewals: AtomicU64,
}

impl Session {
    pub fn new(client: VaultClient, login: Login) -> Self {
        Self {
            client,
            login,
            token: Mutex::new(None),
            replacing: tokio::sync::Mutex::new(()),
            logins: AtomicU64::new(0),
            renewals: AtomicU64::new(0),
        }
    }

    /// Posts a request, and signs in first if necessary. An error with status 403 means that the token is valid and
    /// its policy denies the path.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, fields: &[(&str, &str)]) -> Result<T, VaultError> {
        let token = self.token().await?;
        match self.post_with(&token, path, fields).await {
            Err(VaultError::TokenRejected) => {}
            result => return result,
        }
        let token = self.replace(Some(&token)).await?;
        self.post_with(&token, path, fields).await
    }

    /// Checks the token, and renews or replaces it after half of its lifetime. Returns the lifetime that remains, or
    /// `None` if it is unlimited.
    pub async fn maintain(&self) -> Result<Option<Duration>, VaultError> {
        let (token, lease) = self.valid_token().await?;
        if lease.creation_ttl == 0 {
            return Ok(None);
        }
        let (mut left, half) = (lease.ttl, lease.creation_ttl / 2);
        if lease.renewable && left <= half.min(token.renew_below.load(Ordering::Relaxed)) {
            match self.renew(&token).await {
                Ok(renewed) => left = renewed,
                Err(error) => token.warn_once(&error),
            }
        }
        if left <= half && !self.login.is_token_file() {
            match self.replace(Some(&token)).await {
                Ok(new) => left = self.look_up(&new).await?.ttl,
                Err(error) => token.warn_once(&error),
            }
        }
        Ok(Some(Duration::from_secs(left)))
    }

    pub fn logins(&self) -> u64 {
        self.logins.load(Ordering::Relaxed)
    }

    pub fn renewals(&self) -> u64 {
        self.renewals.load(Ordering::Relaxed)
    }

    async fn post_with<T: DeserializeOwned>(
        &self,
        token: &Token,
        path: &str,
        fields: &[(&str, &str)],
    ) -> Result<T, VaultError> {
        let denied = match self.client.post(path, Some(&token.secret), fields).await {
            Err(error) if error.is_forbidden() => error,
            result => return result,
        };
        // Vault returns "permission denied" both for an invalid token and for a path that the policy denies.
        self.look_up(token).await?;
        Err(denied)
    }

    async fn valid_token(&self) -> Result<(Arc<Token>, Lease), VaultError> {
        let mut token = self.token().await?;
        if self.login.is_token_file() {
            // The old token stays in use while the file is being rewritten.
            let reloaded = self.replace(Some(&token)).await;
            token = reloaded.unwrap_or(token);
        }
        let lease = self.look_up(&token).await;
        if !matches!(lease, Err(VaultError::TokenRejected)) {
            return Ok((token, lease?));
        }
        let token = self.replace(Some(&token)).await?;
        let lease = self.look_up(&token).await?;
        Ok((token, lease))
    }

    async fn token(&self) -> Result<Arc<Token>, VaultError> {
        let current = self.token.lock().clone();
        match current {
            Some(token) => Ok(token),
            None => self.replace(None).await,
        }
    }

    /// Returns the successor of `old`, which is `old` itself if the token file has not changed.
    async fn replace(&self, old: Option<&Arc<Token>>) -> Result<Arc<Token>, VaultError> {
        let _replacing = self.replacing.lock().await;
        let current = self.token.lock().clone();
        if let Some(newer) = current.filter(|current| old.is_none_or(|old| !Arc::ptr_eq(old, current))) {
            return Ok(newer);
        }
        let secret = self.login.token(&self.client).await?;
        if let Some(same) = old.filter(|old| old.secret == secret) {
            return Ok(Arc::clone(same));
        }
        let token = Arc::new(Token::new(secret));
        *self.token.lock() = Some(token.clone());
        Ok(token)
    }

    async fn look_up(&self, token: &Token) -> Result<Lease, VaultError> {
        let response = self.client.get::<Data<Lease>>("auth/token/lookup-self", &token.secret).await;
        let lease = response.map_err(|error| if error.is_forbidden() { VaultError::TokenRejected } else { error })?;
        if !token.verified.swap(true, Ordering::Relaxed) {
            self.login.verified();
            self.logins.fetch_add(1, Ordering::Relaxed);
        }
        Ok(lease.data)
    }

    /// Returns the new lifetime in seconds.
    async fn renew(&self, token: &Token) -> Result<u64, VaultError> {
        let renewal: Auth<Renewal> = self.client.post("auth/token/renew-self", Some(&token.secret), &[]).await?;
        token.renew_below.store(renewal.auth.lease_duration / 2, Ordering::Relaxed);
        self.renewals.fetch_add(1, Ordering::Relaxed);
        Ok(renewal.auth.lease_duration)
    }
}
