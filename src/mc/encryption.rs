//! The encryption of bodies that contain secrets. Its password is the caller's secret key.
//!
//! ```text
//! salt (32) │ algorithm (1) │ nonce (8) │ fragment │ … │ last fragment
//!
//! fragment:         up to 16,384 bytes, then a tag (16)
//! its nonce:        nonce │ its number, counted from 1 (4, little-endian)
//! associated data:  0x80 for the last fragment, otherwise 0 │ the tag of an empty message with the number 0
//! ```

use std::num::NonZeroU32;
use std::sync::Arc;

use argon2::{Argon2, Params, Version};
use bytes::Bytes;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_wire::seam::Random;
use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::pbkdf2;
use tokio::sync::Mutex;

const SALT: usize = 32;
const HEADER: usize = SALT + 1 + 8;
const FRAGMENT: usize = 16 << 10;
const TAG: usize = 16;

/// The only algorithm that all clients can read.
const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
const PBKDF2_AES: u8 = 2;

const ARGON2_KIB: u32 = 64 << 10;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(8192).unwrap();

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CipherError {
    #[error("The request body cannot be decrypted with the root secret key")]
    Undecryptable,
    #[error("The server failed to derive or apply an encryption key")]
    Internal,
}

/// Encrypts and decrypts one body at a time on a blocking thread, because deriving its key takes 64 MiB.
pub struct BodyCipher {
    secret: SigningSecret,
    random: Arc<dyn Random>,
    turn: Arc<Mutex<()>>,
}

impl BodyCipher {
    pub fn new(secret: SigningSecret, random: Arc<dyn Random>) -> Self {
        Self { secret, random, turn: Arc::default() }
    }

    pub async fn decrypt(&self, body: Bytes) -> Result<Vec<u8>, CipherError> {
        self.in_turn(move |secret| decrypt(secret, &body)).await
    }

    pub async fn encrypt(&self, plain: Vec<u8>) -> Result<Vec<u8>, CipherError> {
        let mut header = [0; HEADER];
        self.random.fill(&mut header);
        header[SALT] = ARGON2_AES;
        self.in_turn(move |secret| encrypt(secret, &header, &plain)).await
    }

    async fn in_turn(
        &self,
        work: impl FnOnce(&[u8]) -> Result<Vec<u8>, CipherError> + Send + 'static,
    ) -> Result<Vec<u8>, CipherError> {
        let (secret, turn) = (self.secret.clone(), self.turn.clone().lock_owned().await);
        let working = tokio::task::spawn_blocking(move || {
            // The thread holds the lock, because it continues if the client disconnects.
            let _turn = turn;
            work(secret.expose().as_bytes())
        });
        working.await.map_err(|_| CipherError::Internal)?
    }
}

pub fn encrypt(secret: &[u8], header: &[u8; HEADER], plain: &[u8]) -> Result<Vec<u8>, CipherError> {
    let (stream, mut body) = (Stream::new(secret, header)?, header.to_vec());
    let count = plain.len().div_ceil(FRAGMENT).max(1);
    for index in 0..count {
        let mut fragment = plain[index * FRAGMENT..plain.len().min((index + 1) * FRAGMENT)].to_vec();
        let (nonce, aad) = stream.fragment(index + 1, count)?;
        stream.key.seal_in_place_append_tag(nonce, aad, &mut fragment).map_err(|_| CipherError::Internal)?;
        body.append(&mut fragment);
    }
    Ok(body)
}

pub fn decrypt(secret: &[u8], body: &[u8]) -> Result<Vec<u8>, CipherError> {
    let split = body.split_first_chunk().filter(|(_, fragments)| fragments.len() >= TAG);
    let (header, fragments) = split.ok_or(CipherError::Undecryptable)?;
    let (stream, fragments) = (Stream::new(secret, header)?, fragments.chunks(FRAGMENT + TAG));
    let (count, mut plain) = (fragments.len(), Vec::new());
    for (index, fragment) in fragments.enumerate() {
        let ((nonce, aad), mut fragment) = (stream.fragment(index + 1, count)?, fragment.to_vec());
        let opened = stream.key.open_in_place(nonce, aad, &mut fragment).map_err(|_| CipherError::Undecryptable)?;
        plain.extend_from_slice(opened);
    }
    Ok(plain)
}

/// The key of one body.
struct Stream<'a> {
    key: LessSafeKey,
    header: &'a [u8; HEADER],
    first_tag: Vec<u8>,
}

impl<'a> Stream<'a> {
    fn new(secret: &[u8], header: &'a [u8; HEADER]) -> Result<Self, CipherError> {
        let (salt, algorithm, mut key) = (&header[..SALT], header[SALT], [0; 32]);
        match algorithm {
            ARGON2_AES | ARGON2_CHACHA => Params::new(ARGON2_KIB, 1, 4, None)
                .map(|params| Argon2::new(argon2::Algorithm::Argon2id, Version::V0x13, params))
                .and_then(|argon2| argon2.hash_password_into(secret, salt, &mut key))
                .map_err(|_| CipherError::Internal)?,
            PBKDF2_AES => pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, PBKDF2_ROUNDS, salt, secret, &mut key),
            _ => return Err(CipherError::Undecryptable),
        }
        let cipher = if algorithm == ARGON2_CHACHA { &CHACHA20_POLY1305 } else { &AES_256_GCM };
        let key = LessSafeKey::new(UnboundKey::new(cipher, &key).map_err(|_| CipherError::Internal)?);
        let mut first_tag = Vec::new();
        key.seal_in_place_append_tag(nonce(header, 0)?, Aad::empty(), &mut first_tag)
            .map_err(|_| CipherError::Internal)?;
        Ok(Self { key, header, first_tag })
    }

    /// The nonce and the associated data of fragment `number` of `count`.
    fn fragment(&self, number: usize, count: usize) -> Result<(Nonce, Aad<Vec<u8>>), CipherError> {
        let flag: u8 = if number == count { 0x80 } else { 0 };
        Ok((nonce(self.header, number)?, Aad::from([&[flag][..], &self.first_tag].concat())))
    }
}

fn nonce(header: &[u8; HEADER], number: usize) -> Result<Nonce, CipherError> {
    let number = u32::try_from(number).map_err(|_| CipherError::Internal)?.to_le_bytes();
    Nonce::try_assume_unique_for_key(&[&header[SALT + 1..], &number].concat()).map_err(|_| CipherError::Internal)
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine};

    use super::*;

    const SECRET: &[u8] = b"rootsecret";
    const PLAIN: &[u8] = br#"{"secretKey":"annsecret1","status":"enabled"}"#;
    /// Bodies of `mc admin user add ALIAS ann annsecret1`, with and without AES instructions (`GODEBUG=cpu.aes=off`).
    const CAPTURED: [&str; 2] = [
        "VNpeY/h+sjXIw8IyliqfEeyw5x8h48XFk191o36OzWMAH+Joqyboov0Ejr9kJN2DV2oqs25bFh75Taowxi0HBIiko7SIkYyhHozLruxNEG8t\
         zGggSvo+J8mV9FWLkybFrcqTE5si",
        "uDIAnqXihZlQq1v3urp7+cR2gB+v+pyDpB53sRdLv1kBfJduhlOJrgUkM35idpmEzmhyksmcrR7iaK9pcNgqj80PdCaRUKxKigwGR6ACQ2dz\
         Z/uRWMcFKg+vXzJipjvBCIOf3gj8",
    ];

    #[test]
    fn bodies_of_mc_are_decrypted_and_reproduced() {
        for (text, algorithm) in CAPTURED.into_iter().zip([ARGON2_AES, ARGON2_CHACHA]) {
            let body = BASE64_STANDARD.decode(text).unwrap();
            assert_eq!(body[SALT], algorithm);
            assert_eq!(decrypt(SECRET, &body).unwrap(), PLAIN);
            assert_eq!(encrypt(SECRET, body.first_chunk().unwrap(), PLAIN).unwrap(), body);
        }
    }

    #[test]
    fn bodies_end_at_any_point_of_a_fragment() {
        for (length, fragments) in [(0, 1), (FRAGMENT, 1), (FRAGMENT + 1, 2), (2 * FRAGMENT, 2)] {
            let plain = vec![7; length];
            let body = encrypt(SECRET, &[PBKDF2_AES; HEADER], &plain).unwrap();
            assert_eq!(body.len(), HEADER + length + fragments * TAG);
            assert_eq!(decrypt(SECRET, &body).unwrap(), plain);
        }
    }

    #[test]
    fn changed_or_truncated_bodies_are_refused() {
        let body = encrypt(SECRET, &[PBKDF2_AES; HEADER], &[7; FRAGMENT + 1]).unwrap();
        assert_eq!(decrypt(b"another secret", &body), Err(CipherError::Undecryptable));
        for length in [0, HEADER, HEADER + FRAGMENT + TAG, body.len() - 1] {
            assert_eq!(decrypt(SECRET, &body[..length]), Err(CipherError::Undecryptable), "{length}");
        }
        for at in [0, SALT, SALT + 1, HEADER, body.len() - 1] {
            let mut changed = body.clone();
            changed[at] ^= 1;
            assert_eq!(decrypt(SECRET, &changed), Err(CipherError::Undecryptable), "{at}");
        }
    }
}
