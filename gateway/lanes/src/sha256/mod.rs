//! The constants and encodings of SHA-256.
//!
//! A stream moves between lanes and the code for one stream at any byte. `ring` cannot be that code, because it does
//! not expose its state. `sha2` does, but is slow without SHA instructions, so `rounds` also serves a lone stream.

#[cfg(target_arch = "x86_64")]
pub mod rounds;

use crate::stream::{Algorithm, Block};

#[derive(Clone, Copy, Debug)]
pub struct Sha256;

impl Algorithm for Sha256 {
    type State = [u32; 8];
    type Digest = [u8; 32];

    const INITIAL: [u32; 8] =
        [0x6a09_e667, 0xbb67_ae85, 0x3c6e_f372, 0xa54f_f53a, 0x510e_527f, 0x9b05_688c, 0x1f83_d9ab, 0x5be0_cd19];

    /// Uses SHA instructions if the processor has them.
    fn compress_alone(state: &mut [u32; 8], blocks: &[Block]) {
        sha2::block_api::compress256(state, blocks);
    }

    fn encode_len(bits: u64) -> [u8; 8] {
        bits.to_be_bytes()
    }

    fn encode_digest(state: [u32; 8]) -> [u8; 32] {
        let mut digest = [0; 32];
        digest.copy_from_slice(state.map(u32::to_be_bytes).as_flattened());
        digest
    }
}
