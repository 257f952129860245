//! The secret of an access key.

use std::fmt;

use s3s::auth::SecretKey;

/// A secret: never printed, wiped from memory when dropped.
#[derive(Clone)]
pub struct SigningSecret(SecretKey);

impl SigningSecret {
    /// Wraps a secret.
    pub fn new(text: impl Into<Box<str>>) -> Self {
        Self(SecretKey::from(text.into()))
    }

    /// The secret in the form that the signature check takes.
    pub fn key(&self) -> SecretKey {
        self.0.clone()
    }

    /// The plaintext secret, for code that must compute with it or store it.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }
}

impl fmt::Debug for SigningSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}
