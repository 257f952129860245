//! The source of the keys that wrap data keys for SSE-S3.

use std::fmt::Debug;

use async_trait::async_trait;
use holdfast_wire::sealed::{Encryption, Salt};
use holdfast_wire::seam::Random;

use super::key::{DataKey, DecryptError};
use super::keyring::KeyRing;

/// The reason why a data key cannot be wrapped or unwrapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyProviderError {
    #[error("the key is not in the key ring")]
    UnknownKey,
    #[error(transparent)]
    Decrypt(#[from] DecryptError),
}

/// Wraps and unwraps the data keys of objects. The calls are asynchronous, so a provider can be a network service.
#[async_trait]
pub trait KeyProvider: Debug + Send + Sync {
    /// Wraps a data key with the current key.
    async fn wrap(&self, key: &DataKey, salt: Salt, random: &dyn Random) -> Result<Encryption, KeyProviderError>;

    /// Unwraps a data key that was wrapped with the key `name`.
    async fn unwrap(&self, name: &str, seal: &Encryption) -> Result<DataKey, KeyProviderError>;
}

#[async_trait]
impl KeyProvider for KeyRing {
    async fn wrap(&self, key: &DataKey, salt: Salt, random: &dyn Random) -> Result<Encryption, KeyProviderError> {
        Ok(self.seal(key, salt, random))
    }

    async fn unwrap(&self, name: &str, seal: &Encryption) -> Result<DataKey, KeyProviderError> {
        Ok(self.open(name, seal).ok_or(KeyProviderError::UnknownKey)??)
    }
}
