//! Authentication and authorization.
//!
//! [`keyring`] identifies the owner of a key, [`required`] lists the permissions that a request needs, and [`access`]
//! evaluates both against the [policies](holdfast_gateway_iam::policy).

pub mod access;
pub mod authorize;
#[cfg(test)]
mod denial_tests;
pub mod directory;
pub mod facts;
pub mod key_use;
pub mod keyring;
pub mod keys;
pub mod required;
pub mod reserved_name;
pub mod rights;
pub mod root_signature;
pub mod session;
pub mod sign;
pub(crate) mod slashes;
pub(crate) mod superseded;
mod tenants;
mod upload;

pub use self::access::{AccessChecker, FeedGrant, StandingAccess, StandingCaller};
pub use self::authorize::{BucketLookup, BucketSource, ObjectAccessRecord, RecordUnavailable};
pub use self::keyring::{IdentityPoll, IdentitySource, Keyring, SecretProvider};
pub use self::keys::{KeyError, RootKey};
pub use self::rights::{Requester, Rights};
pub use self::sign::KeyringSigner;
