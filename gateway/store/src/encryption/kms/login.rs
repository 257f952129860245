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
use super::lockout::LockoutGuard;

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
    /// The latest content of the file with the secret ID.
    reloaded: Mutex<Option<KmsSecret>>,
    throttle: Mutex<LoginThrottle>,
    pub lockout: LockoutGuard,
}

impl Login {
    pub fn new(config: &KmsConfig, files: KmsFiles) -> Self {
        Self {
            auth: config.auth.clone(),
            mount: config.auth_mount.clone(),
            files,
            reloaded: Mutex::new(None),
            throttle: Mutex::new(LoginThrottle::NONE),
            lockout: LockoutGuard::new(config),
        }
    }

    pub fn is_token_file(&self) -> bool {
        matches!(self.auth, KmsAuth::TokenFile(_))
    }

    /// Logs in, or reads the token file.
    pub async fn token(&self, client: &VaultClient) -> Result<KmsSecret, VaultError> {
        match &self.auth {
            KmsAuth::TokenFile(path) => self.read(path),
            KmsAuth::AppRole { role_id, secret_id, secret_id_file } => {
                let (role_id, secret_id) = (role_id.trim(), self.secret_id(secret_id, secret_id_file.as_deref()));
                let login = async {
                    let credential = self.lockout.hash(role_id, secret_id.expose());
                    self.lockout.begin(credential).await?;
                    let fields = [("role_id", role_id), ("secret_id", secret_id.expose())];
                    self.lockout.end(credential, self.log_in(client, "approle", fields).await).await
                };
                self.throttled(login).await
            }
            KmsAuth::Kubernetes { role, token_file } => {
                let jwt = self.read(token_file)?;
                let fields = [("role", role.as_str()), ("jwt", jwt.expose())];
                self.throttled(self.log_in(client, "kubernetes", fields)).await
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

    /// The current secret ID. The previous one stays in use while the file is missing or empty, and a new one is tried
    /// without delay.
    fn secret_id(&self, initial: &KmsSecret, file: Option<&Path>) -> KmsSecret {
        let found = file.and_then(|path| self.read(path).ok());
        let mut reloaded = self.reloaded.lock();
        let current = reloaded.get_or_insert_with(|| initial.clone());
        if let Some(new) = found.filter(|new| new.expose() != current.expose()) {
            tracing::info!("the file with the KMS secret ID has changed; signing in with the new one");
            *current = new;
            *self.throttle.lock() = LoginThrottle::NONE;
        }
        current.clone()
    }

    async fn throttled(
        &self,
        login: impl Future<Output = Result<KmsSecret, VaultError>>,
    ) -> Result<KmsSecret, VaultError> {
        let blocked = self.throttle.lock().blocked.clone();
        if let Some((error, _)) = blocked.filter(|(_, until)| Instant::now() < *until) {
            return Err(error);
        }
        let result = login.await;
        // The delay does not grow during an outage, so that recovery is quick.
        let outage = result.as_ref().is_err_and(|error| match error {
            VaultError::Login(_) => false,
            error => error.status().is_none_or(|it| it.is_server_error() || it == StatusCode::TOO_MANY_REQUESTS),
        });
        let result = result.map_err(|error| match error.status() {
            Some(_) => VaultError::Login(error.to_string()),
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

    /// The second field is the secret one.
    async fn log_in(
        &self,
        client: &VaultClient,
        default_mount: &str,
        fields: [(&str, &str); 2],
    ) -> Result<KmsSecret, VaultError> {
        let path = format!("auth/{}/login", self.mount.as_deref().unwrap_or(default_mount).trim_matches('/'));
        match client.post::<Auth<IssuedToken>>(&path, None, &fields).await {
            Ok(response) => Ok(response.auth.client_token),
            // Some releases of Vault quote an invalid secret ID.
            Err(VaultError::Response { status, message }) => {
                Err(VaultError::Response { status, message: redacted(&message, fields[1].1) })
            }
            Err(error) => Err(error),
        }
    }
}

/// A secret ID such as `secret` is a word of the server's usual message too, which must stay recognizable.
fn redacted(message: &str, secret: &str) -> String {
    match message {
        "invalid role or secret ID" => message.to_owned(),
        _ => message.replace(secret, "[redacted]"),
    }
}
