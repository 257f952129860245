//! Obtains tokens from a file, or by an AppRole or Kubernetes login.

use std::path::Path;
use std::time::Duration;

use holdfast_wire::backoff::Backoff;
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::Instant;

use super::client::{VaultClient, VaultError};
use super::config::{KmsAuth, KmsConfig, KmsFiles, KmsSecret};

/// The delays between logins, until one of their tokens is verified.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// The `auth` field of a response.
#[derive(Deserialize)]
pub struct Auth<T> {
    pub auth: T,
}

#[derive(Deserialize)]
struct IssuedToken {
    client_token: KmsSecret,
}

/// Limits the rate of logins, each of which makes the server store a lease.
struct LoginThrottle {
    /// The error to return instead of logging in, and until when.
    blocked: Option<(VaultError, Instant)>,
    backoff: Backoff,
}

impl LoginThrottle {
    const NONE: Self = Self { blocked: None, backoff: BACKOFF };
}

/// The configured source of tokens.
pub struct Login {
    auth: KmsAuth,
    mount: Option<String>,
    files: KmsFiles,
    throttle: Mutex<LoginThrottle>,
}

impl Login {
    pub fn new(config: &KmsConfig, files: KmsFiles) -> Self {
        Self {
            auth: config.auth.clone(),
            mount: config.auth_mount.clone(),
            files,
            throttle: Mutex::new(LoginThrottle::NONE),
        }
    }

    pub fn is_token_file(&self) -> bool {
        matches!(self.auth, KmsAuth::TokenFile(_))
    }

    /// Logs in, or reads the token file.
    pub async fn token(&self, client: &VaultClient) -> Result<KmsSecret, VaultError> {
        match &self.auth {
            KmsAuth::TokenFile(path) => self.read(path),
            KmsAuth::AppRole { role_id, secret_id } => {
                self.log_in(client, "approle", [("role_id", role_id.trim()), ("secret_id", secret_id.expose())]).await
            }
            KmsAuth::Kubernetes { role, token_file } => {
                let jwt = self.read(token_file)?;
                self.log_in(client, "kubernetes", [("role", role.as_str()), ("jwt", jwt.expose())]).await
            }
        }
    }

    /// Records that the server accepted the latest token, so that the next login needs no delay.
    pub fn verified(&self) {
        *self.throttle.lock() = LoginThrottle::NONE;
    }

    fn read(&self, path: &Path) -> Result<KmsSecret, VaultError> {
        let token = KmsSecret::from((self.files)(path).map_err(VaultError::Login)?);
        match token.expose().is_empty() {
            true => Err(VaultError::Login(format!("{} is empty", path.display()))),
            false => Ok(token),
        }
    }

    /// The second field is the secret one.
    async fn log_in(
        &self,
        client: &VaultClient,
        default_mount: &str,
        fields: [(&str, &str); 2],
    ) -> Result<KmsSecret, VaultError> {
        let blocked = self.throttle.lock().blocked.clone();
        if let Some((error, _)) = blocked.filter(|(_, until)| Instant::now() < *until) {
            return Err(error);
        }
        let path = format!("auth/{}/login", self.mount.as_deref().unwrap_or(default_mount).trim_matches('/'));
        let result = client.post::<Auth<IssuedToken>>(&path, None, &fields).await;
        // The delay does not grow during an outage, so that recovery is quick.
        let outage = result.as_ref().is_err_and(|error| {
            error.status().is_none_or(|status| status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS)
        });
        let result = result.map(|response| response.auth.client_token).map_err(|error| match error.status() {
            // Some releases of Vault quote an invalid secret ID.
            Some(_) => VaultError::Login(error.to_string().replace(fields[1].1, "[redacted]")),
            None => error,
        });
        let error = result.as_ref().err().cloned().unwrap_or(VaultError::TokenRejected);
        let mut throttle = self.throttle.lock();
        if outage {
            throttle.backoff = BACKOFF;
        }
        throttle.blocked = Some((error, Instant::now() + throttle.backoff.next_delay()));
        result
    }
}
