//! The root key.

use holdfast_gateway_protocol::secret::SigningSecret;

/// The reason why the root key is rejected at startup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The access key is not valid in a credential scope.
    #[error("the root access key must be 3 to 128 characters long and contain no space, comma, equals sign or slash")]
    AccessKey,
    /// The secret is too short to resist guessing.
    #[error("the root secret key must be at least 8 characters long")]
    SecretKey,
}

/// The root key, which has every permission.
#[derive(Clone, Debug)]
pub struct RootKey {
    access_key: String,
    alias: Option<String>,
    secret_key: SigningSecret,
}

impl RootKey {
    /// Validates a key pair.
    pub fn new(access_key: impl Into<String>, secret_key: SigningSecret) -> Result<Self, KeyError> {
        let access_key = access_key.into();
        let legal = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b',' | b'=' | b'/' | b';');
        if !(3..=128).contains(&access_key.len()) || !access_key.bytes().all(legal) {
            return Err(KeyError::AccessKey);
        }
        Self::with_any_characters(access_key, secret_key)
    }

    /// Validates only the length of the secret, for access keys that were chosen for MinIO.
    pub fn with_any_characters(access_key: String, secret_key: SigningSecret) -> Result<Self, KeyError> {
        if secret_key.expose().len() < 8 {
            return Err(KeyError::SecretKey);
        }
        let alias = access_key.contains('/').then(|| access_key.replace('/', "%2F"));
        Ok(Self { access_key, alias, secret_key })
    }

    /// The access key ID.
    pub fn access_key(&self) -> &str {
        &self.access_key
    }

    /// The spelling without slashes, if the access key has any.
    pub fn alias(&self) -> Option<&str> {
        self.alias.as_deref()
    }

    /// The secret access key.
    pub fn secret_key(&self) -> &SigningSecret {
        &self.secret_key
    }

    /// Whether `access_key` is the root key. The time taken depends only on its length.
    pub fn is(&self, access_key: &str) -> bool {
        let is = |known: &str| same(known.as_bytes(), access_key.as_bytes());
        is(&self.access_key) || self.alias().is_some_and(is)
    }
}

/// Compares in constant time.
pub(super) fn same(one: &[u8], other: &[u8]) -> bool {
    let differing = one.iter().zip(other).fold(0, |sum, (a, b)| sum | std::hint::black_box(a ^ b));
    one.len() == other.len() && differing == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_printed() {
        let key = RootKey::new("AKIAHOLDFAST", SigningSecret::new("very-secret-words")).unwrap();
        assert!(!format!("{key:?}").contains("very"));
        assert_eq!(key.secret_key().expose(), "very-secret-words");
    }

    #[test]
    fn unusable_keys_are_refused() {
        for access_key in ["", "ab", "a b c", "a/b/c", "a,b=c", "schlüssel"] {
            assert_eq!(RootKey::new(access_key, SigningSecret::new("12345678")).unwrap_err(), KeyError::AccessKey);
        }
        assert_eq!(RootKey::new("access", SigningSecret::new("1234567")).unwrap_err(), KeyError::SecretKey);
    }
}
