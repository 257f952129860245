//! Data for tests.

use bytes::Bytes;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::id::GroupId;

pub const GROUP: GroupId = GroupId(1);

pub fn bytes(len: usize, seed: u64) -> Bytes {
    let word = |n: u64| (n ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23).to_le_bytes();
    let mut all: Vec<u8> = (0..len.div_ceil(8) as u64).flat_map(word).collect();
    all.truncate(len);
    all.into()
}

pub fn kind(k: u8, seat: u8) -> FragmentKind {
    FragmentKind { k: CodeWidth(k), seat: Seat(seat) }
}
