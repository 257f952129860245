//! Text that must not be printed.

use std::fmt;

use sha2::{Digest, Sha256};

/// A secret whose `Debug` output is redacted.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

/// The root user's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RootCredentials {
    pub access: String,
    pub secret: Secret,
}

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Exposes the secret. Never log the result.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Whether `given` is the secret. Hashes are compared, so the timing does not reveal where the two differ.
    pub fn is(&self, given: &[u8]) -> bool {
        Sha256::digest(self.0.as_bytes()) == Sha256::digest(given)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_knows_itself_and_does_not_show_itself() {
        let secret = Secret::new("open sesame");
        assert!(secret.is(b"open sesame") && !secret.is(b"open sesam") && !secret.is(b""));
        assert!(!format!("{secret:?}").contains("sesame"));
    }
}
