//! Encrypts secrets at rest and in tokens with AES-256-GCM, using keys derived from the cluster secret.
//!
//! ```text
//! sealed   01 | nonce 12 | ciphertext | tag 16
//! ```
//! The context (an access key ID, for example) is authenticated as associated data, so a ciphertext cannot be decrypted
//! in another context. Nonces are random, which is safe for about four billion encryptions per key (NIST SP 800-38D,
//! 8.3).

use aes_gcm::aead::{Aead, KeyInit, Nonce, Payload};
use aes_gcm::{Aes256Gcm, Key};

use crate::handshake::ClusterSecret;
use crate::seam::Random;

const VERSION: u8 = 1;
const NONCE: usize = 12;

/// A key for one purpose.
#[derive(Clone)]
pub struct Seal {
    cipher: Aes256Gcm,
    /// Derived from the second secret that is accepted during rotation.
    other: Option<Aes256Gcm>,
}

/// The data is corrupt, or was not encrypted with this key and context.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot be decrypted with this cluster's secret")]
pub struct UnsealError;

impl Seal {
    /// The key for `purpose`, derived from the cluster's secret.
    pub fn new(secret: &ClusterSecret, purpose: &str) -> Self {
        let mut ciphers = secret.derive(purpose).map(|key| Aes256Gcm::new(&Key::<Aes256Gcm>::from(key)));
        Self { cipher: ciphers.next().expect("a secret has a key"), other: ciphers.next() }
    }

    /// Encrypts `plain` and binds it to `context`.
    pub fn seal(&self, random: &dyn Random, context: &[u8], plain: &[u8]) -> Vec<u8> {
        let mut nonce = [0; NONCE];
        random.fill(&mut nonce);
        let payload = Payload { msg: plain, aad: context };
        let sealed = self.cipher.encrypt(&Nonce::<Aes256Gcm>::from(nonce), payload);
        let sealed = sealed.expect("AES-GCM takes messages of up to 64 GiB");
        [&[VERSION], &nonce[..], &sealed].concat()
    }

    /// Decrypts data that was encrypted for `context`.
    pub fn open(&self, context: &[u8], sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
        open(&self.cipher, context, sealed).or_else(|_| open(self.other.as_ref().ok_or(UnsealError)?, context, sealed))
    }

    /// Re-encrypts data that was encrypted with the outgoing secret. Returns `None` for any other data.
    pub fn renew(&self, random: &dyn Random, context: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        if open(&self.cipher, context, sealed).is_ok() {
            return None;
        }
        Some(self.seal(random, context, &open(self.other.as_ref()?, context, sealed).ok()?))
    }
}

fn open(cipher: &Aes256Gcm, context: &[u8], sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
    let (version, rest) = sealed.split_first().ok_or(UnsealError)?;
    let (nonce, sealed) = rest.split_first_chunk::<NONCE>().ok_or(UnsealError)?;
    if *version != VERSION {
        return Err(UnsealError);
    }
    let payload = Payload { msg: sealed, aad: context };
    cipher.decrypt(&Nonce::<Aes256Gcm>::from(*nonce), payload).map_err(|_| UnsealError)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seam::OsRandom;

    #[test]
    fn only_the_same_secret_purpose_and_context_open_it() {
        let seal = |secret: &str, purpose| Seal::new(&ClusterSecret::new(secret), purpose);
        let ours = seal("secret", "keys");
        let sealed = ours.seal(&OsRandom, b"AK", b"plain");
        assert_eq!(ours.open(b"AK", &sealed).unwrap(), b"plain");
        assert_ne!(sealed, ours.seal(&OsRandom, b"AK", b"plain"), "nonces differ");
        assert!(!sealed.windows(5).any(|part| part == b"plain"));
        assert_eq!(ours.open(b"BK", &sealed), Err(UnsealError));
        assert_eq!(seal("other", "keys").open(b"AK", &sealed), Err(UnsealError));
        assert_eq!(seal("secret", "tokens").open(b"AK", &sealed), Err(UnsealError));
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert_eq!(ours.open(b"AK", &damaged), Err(UnsealError), "{at}");
        }
        for len in 0..sealed.len() {
            assert_eq!(ours.open(b"AK", &sealed[..len]), Err(UnsealError), "{len}");
        }
    }
}
