//! The versions that distinguish a release from its neighbours in a shared cluster or data directory. They are a
//! parameter of the program, so that upgrades can be tested before a next release exists.

use holdfast_replica::node::format::FORMAT;
use holdfast_wire::handshake::VERSION;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// `MAJOR.MINOR.PATCH`
    pub version: &'static str,
    /// The newest peer protocol version. The previous one is also supported.
    pub protocol: u8,
    /// The format version of new data directories. Older formats are also readable.
    pub format: u32,
}

impl Release {
    /// The release of this binary.
    pub const CURRENT: Self = Self { version: env!("CARGO_PKG_VERSION"), protocol: VERSION, format: FORMAT };
}
