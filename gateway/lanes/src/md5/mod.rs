//! The constants and encodings of MD5.

pub mod rounds;

use crate::stream::{Algorithm, Block};

#[derive(Clone, Copy, Debug)]
pub struct Md5;

impl Algorithm for Md5 {
    type State = [u32; 4];
    type Digest = [u8; 16];

    const INITIAL: [u32; 4] = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];

    /// Uses the assembly code of `fast-md5`, which is the fastest for one stream.
    #[inline(never)]
    fn compress_alone(state: &mut [u32; 4], blocks: &[Block]) {
        let mut registers = *state;
        for block in blocks {
            fast_md5::transform(&mut registers, block);
        }
        *state = registers;
    }

    fn encode_len(bits: u64) -> [u8; 8] {
        bits.to_le_bytes()
    }

    fn encode_digest(state: [u32; 4]) -> [u8; 16] {
        let mut digest = [0; 16];
        digest.copy_from_slice(state.map(u32::to_le_bytes).as_flattened());
        digest
    }
}
