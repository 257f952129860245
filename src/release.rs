//! The versions that distinguish a release from its neighbours in a shared cluster or data directory. They are a
//! parameter of the program, so that upgrades can be tested before a next release exists.

use holdfast_replica::node::format::{FORMAT, NEWEST};
use holdfast_wire::handshake::VERSION;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// `MAJOR.MINOR.PATCH`
    pub version: &'static str,
    /// The commit that the program was built from, if the build has recorded it.
    pub commit: Option<&'static str>,
    /// The newest peer protocol version. The previous one is also supported.
    pub protocol: u8,
    /// The format version of new data directories. Older formats are also readable.
    pub format: u32,
}

impl Release {
    /// The release of this library. Only the binary knows the commit, so that a new commit does not rebuild the library.
    pub const CURRENT: Self =
        Self { version: env!("CARGO_PKG_VERSION"), commit: None, protocol: VERSION, format: FORMAT };

    /// What `--version` prints after the program's name.
    pub fn describe(&self) -> String {
        let (commit, newest) = (self.commit.unwrap_or("unknown"), self.format.max(NEWEST));
        format!("{} (commit {commit}, data formats 1 to {newest})", self.version)
    }
}
