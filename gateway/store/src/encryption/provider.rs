//! The source of the master keys that wrap data keys for SSE-S3 and SSE-KMS.

use std::fmt::Debug;
use std::time::Duration;

use async_trait::async_trait;
use holdfast_wire::encryption::{Encryption, KmsChoice, Salt};
use holdfast_wire::seam::Random;

use super::key::{DataKey, DecryptError};

/// The reason why a data key cannot be wrapped or unwrapped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyProviderError {
    #[error("{0:?} is not a valid key ID")]
    InvalidKeyId(String),
    /// The request names no key, and the cluster has none for this method.
    #[error("no default key is configured")]
    NoDefaultKey,
    #[error("the key {0:?} is not in the key ring")]
    NotInRing(String),
    #[error("the KMS has no key {0:?}")]
    NotInKms(String),
    /// The KMS is working, and refuses to use this key or this version of it.
    #[error("the KMS refuses to use the key {key:?}: {reason}")]
    Disabled { key: String, reason: String },
    /// The KMS is down, sealed or not configured, or signing in failed. A retry may succeed.
    #[error("the KMS is unavailable: {0}")]
    Unavailable(String),
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
}

impl KeyProviderError {
    /// The reason of [`Disabled`](Self::Disabled) for a key that is switched off in the documented way.
    pub const DENIED_BY_POLICY: &str = "the policy of the gateway's KMS token denies it";
}

/// Wraps and unwraps the data keys of objects. The calls are asynchronous, so a provider can be a network service.
/// Wherever a [`KmsChoice`] is optional, `None` means SSE-S3.
#[async_trait]
pub trait KeyProvider: Debug + Send + Sync {
    /// The name of the master key that [`wrap`](Self::wrap) uses. It does not check that the key exists.
    fn master_name(&self, kms: Option<&KmsChoice>) -> Result<String, KeyProviderError>;

    /// Wraps a data key with the newest version of that key, and never with another key.
    async fn wrap(
        &self,
        kms: Option<&KmsChoice>,
        key: &DataKey,
        salt: Salt,
        random: &dyn Random,
    ) -> Result<Encryption, KeyProviderError>;

    /// Unwraps the data key of an SSE-S3 or SSE-KMS object.
    async fn unwrap(&self, seal: &Encryption) -> Result<DataKey, KeyProviderError>;

    /// The longest time for which this process goes on using a key after it was rotated or disabled.
    fn staleness(&self) -> Duration {
        Duration::ZERO
    }

    /// A lower bound on the time since the KMS key `name` reached `version`.
    fn known_for(&self, _name: &str, _version: u32) -> Duration {
        Duration::ZERO
    }
}
