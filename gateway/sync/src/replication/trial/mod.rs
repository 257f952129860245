//! Tries what applications would do at a standby after a failover, and changes nothing.
//!
//! ```text
//! pick    chooses versions at the primary without listing all of them
//! sample  reads a part of each at both sites, decrypts it at the standby, and compares
//! keys    has the standby decrypt and encrypt with each master key that its records need
//! ```

mod keys;
mod pick;
mod sample;

pub(crate) use self::keys::KeyScan;
pub(crate) use self::sample::SampleOutcome;
