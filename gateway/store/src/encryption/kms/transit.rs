//! The operations of the transit engine, the meaning of its errors, and its health.
//!
//! Only the probe sets the health, so a key that fails cannot make the KMS look unavailable.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_wire::encryption::BucketKey;
use holdfast_wire::seam::{Net, Scheduler};
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::client::{Data, VaultClient, VaultError};
use super::config::{KmsConfig, KmsFiles, KmsSecret};
use super::lockout::SignInTurns;
use super::login::Login;
use super::session::Session;
use super::status::{KmsCounts, KmsStatus};
use crate::breaker::CircuitBreaker;
use crate::encryption::{DecryptError, KEY_LEN, KeyProviderError, WrappingKey, key_name};

/// The interval between probes of a healthy KMS.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between probes while they or other requests fail.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between probes when the token is about to expire.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of concurrent requests for keys.
const REQUESTS_MAX: usize = 32;
/// The derivation context, which is "holdfast" in base64. Keys with `derived=true` require one, and others ignore it.
/// Stored bucket keys depend on its value.
const CONTEXT: (&str, &str) = ("context", "aG9sZGZhc3Q=");

#[derive(Deserialize)]
struct Generated {
    ciphertext: String,
    key_version: u32,
}

#[derive(Deserialize)]
struct Decrypted {
    plaintext: KmsSecret,
}

#[derive(Default)]
struct TransitState {
    error: Option<String>,
    token_expires: Option<Instant>,
    /// A key with which the next probe checks that the engine is mounted. Policies allow no path without a key.
    check_mount_with: Option<String>,
    counts: KmsCounts,
}

/// One transit engine.
pub struct Transit {
    session: Session,
    mount: String,
    breaker: CircuitBreaker,
    requests: Semaphore,
    failed: Notify,
    state: Mutex<TransitState>,
}

impl Transit {
    /// `known_key` is the name of any key that the token should be allowed to use.
    pub fn new(
        config: &KmsConfig,
        known_key: Option<String>,
        net: Arc<dyn Net>,
        scheduler: Scheduler,
        files: KmsFiles,
    ) -> Self {
        Self {
            session: Session::new(VaultClient::new(config, net, scheduler), Login::new(config, files)),
            mount: config.mount.trim_matches('/').to_owned(),
            breaker: CircuitBreaker::default(),
            requests: Semaphore::new(REQUESTS_MAX),
            failed: Notify::new(),
            state: Mutex::new(TransitState { check_mount_with: known_key, ..TransitState::default() }),
        }
    }

    pub fn take_turns(&self, turns: Arc<dyn SignInTurns>) {
        self.session.login.lockout.share(turns);
    }

    /// Generates a 256-bit bucket key under the newest version of a key. The plaintext in the response is discarded,
    /// because only [`decrypt`](Self::decrypt) proves that readers will get it too.
    pub async fn generate(&self, name: &str) -> Result<BucketKey, KeyProviderError> {
        let Generated { ciphertext, key_version } = self.call("datakey/plaintext", name, &[CONTEXT]).await?;
        Ok(BucketKey { master: name.to_owned(), version: key_version, ciphertext })
    }

    pub async fn decrypt(&self, key: &BucketKey) -> Result<Arc<WrappingKey>, KeyProviderError> {
        let fields = [CONTEXT, ("ciphertext", key.ciphertext.as_str())];
        let Decrypted { plaintext } = self.call("decrypt", &key.master, &fields).await?;
        let bytes = Zeroizing::new(STANDARD.decode(plaintext.expose()).map_err(|_| DecryptError)?);
        let bytes = <&[u8; KEY_LEN]>::try_from(bytes.as_slice()).map_err(|_| DecryptError)?;
        Ok(Arc::new(WrappingKey::new(bytes)))
    }

    /// Maintains the token and updates the health. Returns the time until the next probe is due.
    pub async fn probe(&self) -> Duration {
        let result = self.check().await;
        // The probe ignores an open breaker, so that requests resume as soon as the server responds.
        if !matches!(result, Err(VaultError::Unreachable(_))) {
            self.breaker.reset();
        } else if let Some(permit) = self.breaker.attempt(Instant::now()) {
            permit.failed(Instant::now());
        }
        let mut state = self.state.lock();
        let error = result.as_ref().err().map(VaultError::to_string);
        match (&state.error, &error) {
            (None, Some(error)) => {
                tracing::warn!(%error, "the KMS is unavailable; requests that need it fail once cached keys expire");
            }
            (Some(_), None) => tracing::info!("the KMS is available again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        state.error = error;
        let Ok(lifetime) = result else { return RETRY_INTERVAL };
        state.token_expires = lifetime.and_then(|left| Instant::now().checked_add(left));
        lifetime.map_or(PROBE_INTERVAL, |left| (left / 3).clamp(SHORTEST_INTERVAL, PROBE_INTERVAL))
    }

    /// Resolves when a request has found the KMS unavailable, but not before [`RETRY_INTERVAL`] has passed.
    pub async fn until_request_fails(&self) {
        sleep(RETRY_INTERVAL).await;
        self.failed.notified().await;
    }

    /// The status, except for the size of the cache.
    pub fn status(&self) -> KmsStatus {
        let state = self.state.lock();
        KmsStatus {
            error: state.error.clone(),
            token_expires_in: state.token_expires.map(|at| at.saturating_duration_since(Instant::now())),
            cached_keys: 0,
            counts: KmsCounts { logins: self.session.logins(), renewals: self.session.renewals(), ..state.counts },
        }
    }

    /// Returns the remaining lifetime of the token.
    async fn check(&self) -> Result<Option<Duration>, VaultError> {
        let lifetime = self.session.maintain().await?;
        let key = self.state.lock().check_mount_with.clone();
        if let Some(key) = key {
            // A mounted engine rejects a request without a ciphertext with 400.
            let path = format!("{}/decrypt/{key}", self.mount);
            match self.session.post::<IgnoredAny>(&path, &[]).await {
                Err(error) if error.status().is_none_or(|status| status == StatusCode::NOT_FOUND) => return Err(error),
                Ok(_) | Err(_) => self.state.lock().check_mount_with = None,
            }
        }
        Ok(lifetime)
    }

    async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        name: &str,
        fields: &[(&str, &str)],
    ) -> Result<T, KeyProviderError> {
        // The name may come from a stored record, and becomes part of a URL.
        if key_name(name)? != name {
            return Err(KeyProviderError::InvalidKeyId(name.to_owned()));
        }
        let result = self.send::<Data<T>>(&format!("{}/{operation}/{name}", self.mount), fields).await;
        let mut state = self.state.lock();
        if result.as_ref().is_err_and(|error| error.status() == Some(StatusCode::NOT_FOUND)) {
            state.check_mount_with = Some(name.to_owned());
        }
        let result = result.map(|response| response.data).map_err(|error| key_error(name, &error));
        match &result {
            Ok(_) => state.counts.succeeded += 1,
            Err(KeyProviderError::Unavailable(_)) => {
                state.counts.failed += 1;
                self.failed.notify_one();
            }
            Err(_) => state.counts.refused += 1,
        }
        result
    }

    async fn send<T: DeserializeOwned>(&self, path: &str, fields: &[(&str, &str)]) -> Result<T, VaultError> {
        let _request = self.requests.acquire().await;
        let permit = self.breaker.attempt(Instant::now()).ok_or(VaultError::BreakerOpen)?;
        let result = self.session.post(path, fields).await;
        match &result {
            Err(VaultError::Unreachable(_)) => permit.failed(Instant::now()),
            Ok(_) | Err(_) => permit.worked(),
        }
        result
    }
}

/// Interprets the failure of a request for the key `name`.
///
/// |status|message|meaning|
/// |---|---|---|
/// |400|encryption key not found|The key does not exist.|
/// |400|… disallowed by policy (too old)|`min_decryption_version` excludes this version.|
/// |400|refusing to use soft-deleted key|The key is soft-deleted in OpenBao.|
/// |400|cipher: message authentication failed|The key was deleted and created again.|
/// |403|permission denied|The token is valid, and its policy denies this key.|
/// |404|no handler for route …|The engine is not mounted.|
/// |503|Vault is sealed|The server is sealed.|
fn key_error(name: &str, error: &VaultError) -> KeyProviderError {
    let VaultError::Response { status, message } = error else {
        return KeyProviderError::Unavailable(error.to_string());
    };
    let disabled = |reason: String| KeyProviderError::Disabled { key: name.to_owned(), reason };
    match status.as_u16() {
        400 if message.contains("key not found") => KeyProviderError::NotInKms(name.to_owned()),
        400 => disabled(message.clone()),
        403 => disabled(KeyProviderError::DENIED_BY_POLICY.to_owned()),
        _ => KeyProviderError::Unavailable(error.to_string()),
    }
}
