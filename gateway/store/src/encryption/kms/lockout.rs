//! Keeps an outdated AppRole secret ID from locking its role. The rule is in [`holdfast_wire::encryption::sign_in`].

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use holdfast_wire::encryption::sign_in::{CredentialHash, REJECTION_HOLD};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::client::VaultError;
use super::config::KmsConfig;

const ADVICE: &str = "to avoid locking the role, it is sent at most once an hour. Check kms-role-id, or issue a new \
                      kms-secret-id";

/// Whether a process may send a secret ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignInTurn {
    /// No other process of the cluster is sending it, or knows that it is invalid.
    Granted,
    /// The server has recently rejected it.
    Rejected,
    /// The cluster did not respond, or runs an older release.
    Unknown,
}

/// What other processes, and earlier runs of this one, know about a secret ID.
#[async_trait]
pub trait SignInTurns: Send + Sync {
    /// Waits for this process's turn.
    async fn begin(&self, credential: CredentialHash) -> SignInTurn;
    /// Ends the turn. `rejected` means that the server called the secret ID invalid.
    async fn end(&self, credential: CredentialHash, rejected: bool);
}

/// Decides whether a secret ID may be sent.
pub struct LockoutGuard {
    /// The settings that select the role. Correcting any of them permits a new attempt.
    role: Sha256,
    turns: OnceLock<Arc<dyn SignInTurns>>,
    /// The last rejection that this process knows of. The voters forget it when they restart.
    rejection: Mutex<Option<(CredentialHash, Instant, VaultError)>>,
}

impl LockoutGuard {
    pub fn new(config: &KmsConfig) -> Self {
        let mut role = Sha256::new();
        for part in [Some(&config.url), config.namespace.as_ref(), config.auth_mount.as_ref()] {
            role.update(part.map_or("", String::as_str));
            role.update([0]);
        }
        Self { role, turns: OnceLock::new(), rejection: Mutex::new(None) }
    }

    /// Only the first call has an effect.
    pub fn share(&self, turns: Arc<dyn SignInTurns>) {
        self.turns.get_or_init(|| turns);
    }

    pub fn hash(&self, role_id: &str, secret_id: &str) -> CredentialHash {
        let digest = self.role.clone().chain_update(role_id).chain_update([0]).chain_update(secret_id).finalize();
        CredentialHash(digest.iter().take(8).fold(0, |hash, byte| (hash << 8) | u64::from(*byte)))
    }

    /// Succeeds if the secret ID may be sent. The caller must then call [`end`](Self::end).
    pub async fn begin(&self, credential: CredentialHash) -> Result<(), VaultError> {
        let known = self.rejection.lock().clone().filter(|(rejected, ..)| *rejected == credential);
        if let Some((_, _, error)) = known.as_ref().filter(|(_, at, _)| at.elapsed() < REJECTION_HOLD) {
            return Err(error.clone());
        }
        let turn = match self.turns.get() {
            Some(turns) => turns.begin(credential).await,
            None => SignInTurn::Unknown,
        };
        match (turn, known) {
            (SignInTurn::Granted, _) | (SignInTurn::Unknown, None) => Ok(()),
            // Without turns, the hourly attempts of many gateways would add up.
            (SignInTurn::Unknown, Some((_, _, error))) => Err(error),
            (SignInTurn::Rejected, _) => {
                let error = VaultError::Login(format!("the server recently rejected this role or secret ID; {ADVICE}"));
                *self.rejection.lock() = Some((credential, Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    /// Records the result of a sign-in, and adds advice to its error.
    pub async fn end<T>(&self, credential: CredentialHash, result: Result<T, VaultError>) -> Result<T, VaultError> {
        let rejected = result.as_ref().is_err_and(is_rejection);
        let result = result.map_err(|error| match error {
            error if rejected => VaultError::Login(format!("{error}; {ADVICE}")),
            error if error.is_forbidden() => VaultError::Login(format!(
                "{error}; either failed sign-ins have locked the role (docs/runbooks.md#holdfastkmsunavailable), or \
                 AppRole is not enabled at kms-auth-mount"
            )),
            error => error,
        });
        match &result {
            Ok(_) => *self.rejection.lock() = None,
            Err(error) if rejected => *self.rejection.lock() = Some((credential, Instant::now(), error.clone())),
            Err(_) => {}
        }
        if let Some(turns) = self.turns.get() {
            turns.end(credential, rejected).await;
        }
        result
    }
}

/// Whether the server counts this error towards a lockout. Its releases say "invalid role or secret ID", "invalid
/// secret id" or "invalid secret_id". Other refusals, such as that of one gateway's address, do not count.
fn is_rejection(error: &VaultError) -> bool {
    let VaultError::Response { status, message } = error else { return false };
    let message = message.to_ascii_lowercase();
    status.is_client_error() && ["invalid role or secret", "invalid secret"].iter().any(|words| message.contains(words))
}
