//! Encrypts blocks that leave this process, and gives them opaque names.
//!
//! ```text
//! cluster's secret ──derive──▶ key ──HMAC(body)─────────▶ body's key ──AES-256-GCM─▶ nonce 12 | ciphertext | tag 16
//!                                └───HMAC(body, number)─▶ name
//! ```
//! The body and block number are authenticated too, so the data of one block cannot be decrypted as another.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seam::Random;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

use super::body::Block;
use super::name::BlockName;

const PURPOSE: &str = "cached blocks";
const TAG: usize = 16;

/// Encrypts and decrypts blocks.
pub struct BlockCipher {
    key: hmac::Key,
    random: Arc<dyn Random>,
}

impl BlockCipher {
    /// Uses the cluster secret, or a random key if there is none.
    pub fn new(secret: Option<&ClusterSecret>, random: Arc<dyn Random>) -> Self {
        let drawn = || {
            let mut key = [0; 32];
            random.fill(&mut key);
            key
        };
        let key = secret.and_then(|secret| secret.derive(PURPOSE).next()).unwrap_or_else(drawn);
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, &key), random }
    }

    /// The block's name in external tiers.
    pub fn name(&self, block: Block) -> BlockName {
        BlockName(self.derive(b"name", &context(block)))
    }

    /// Encrypts a block for an external tier.
    pub fn seal(&self, block: Block, plain: &[u8]) -> Vec<u8> {
        let mut nonce = [0; NONCE_LEN];
        self.random.fill(&mut nonce);
        let mut sealed = Vec::with_capacity(NONCE_LEN + plain.len() + TAG);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plain);
        let (nonce, aad) = (Nonce::assume_unique_for_key(nonce), Aad::from(context(block)));
        let tag = self.cipher(block).seal_in_place_separate_tag(nonce, aad, &mut sealed[NONCE_LEN..]);
        sealed.extend_from_slice(tag.expect("a block is within the AES-GCM length limit").as_ref());
        sealed
    }

    /// Decrypts a block; `None` if it is corrupt, forged or a different block.
    pub fn open(&self, block: Block, mut sealed: Vec<u8>) -> Option<Bytes> {
        let (nonce, ciphertext) = sealed.split_at_mut_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let opened = self.cipher(block).open_in_place(nonce, Aad::from(context(block)), ciphertext);
        let (len, range) = (opened.ok()?.len(), block.range());
        (len as u64 == range.end - range.start).then(|| Bytes::from(sealed).slice(NONCE_LEN..NONCE_LEN + len))
    }

    fn cipher(&self, block: Block) -> LessSafeKey {
        let key = self.derive(b"key", block.body.id());
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).expect("the key is 32 bytes long"))
    }

    fn derive(&self, label: &[u8], of: &[u8]) -> [u8; 32] {
        let mut derived = hmac::Context::with_key(&self.key);
        derived.update(label);
        derived.update(of);
        derived.sign().as_ref().try_into().expect("SHA-256 gives 32 bytes")
    }
}

/// The authenticated context: body ID and block number.
fn context(block: Block) -> [u8; 40] {
    let mut context = [0; 40];
    context[..32].copy_from_slice(block.body.id());
    context[32..].copy_from_slice(&block.number.to_be_bytes());
    context
}

#[cfg(test)]
mod tests {
    use holdfast_wire::seam::OsRandom;

    use super::*;
    use crate::cache::body::BLOCK;
    use crate::cache::body::tests::body;

    fn sealer(secret: Option<&str>) -> BlockCipher {
        BlockCipher::new(secret.map(ClusterSecret::new).as_ref(), Arc::new(OsRandom))
    }

    #[test]
    fn only_the_same_block_of_the_same_cluster_opens() {
        let (ours, block) = (sealer(Some("ours")), body("a", BLOCK + 5).block_at(BLOCK));
        let sealed = ours.seal(block, b"plain");
        assert_eq!(ours.open(block, sealed.clone()).unwrap(), "plain");
        assert_eq!(sealer(Some("ours")).open(block, sealed.clone()).unwrap(), "plain", "after a restart");
        assert_eq!(sealer(Some("ours")).name(block), ours.name(block));
        assert!(!sealed.windows(5).any(|part| part == b"plain"));
        let others = [Block { number: 0, ..block }, body("b", BLOCK + 5).block_at(BLOCK)];
        for other in others {
            assert_eq!(ours.open(other, sealed.clone()), None);
            assert_ne!(ours.name(other), ours.name(block));
        }
        for other in [sealer(Some("theirs")), sealer(None)] {
            assert_eq!(other.open(block, sealed.clone()), None);
            assert_ne!(other.name(block), ours.name(block));
        }
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert_eq!(ours.open(block, damaged), None, "{at}");
            assert_eq!(ours.open(block, sealed[..at].to_vec()), None, "{at}");
        }
        assert_eq!(ours.open(block, ours.seal(block, b"of another length")), None);
    }
}
