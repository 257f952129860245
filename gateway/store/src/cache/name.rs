//! The name under which a cache tier stores a block.

use std::fmt;

/// The opaque name of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BlockName(pub [u8; 32]);

/// 64 hexadecimal digits.
impl fmt::Display for BlockName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}
