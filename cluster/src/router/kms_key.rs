//! Limits when a write may bring a data key that a KMS has wrapped.
//!
//! A version of a key in the KMS is reported as unused a fixed time after gateways have stopped wrapping with it. So a
//! write outlasts its usual deadline only while this gateway would wrap its data key with the same version again.

use std::time::Duration;

use futures::future::BoxFuture;
use holdfast_wire::encryption::Encryption;
use holdfast_wire::request::Write;
use tokio::time::{Instant, timeout};

use super::Router;
use super::core::RouterCore;

/// A key is confirmed when it has less time than this left.
const CONFIRM_AHEAD: Duration = Duration::from_millis(250);

/// The gateway's view of the KMS.
pub trait KmsVersions: Send + Sync {
    /// Whether a new data key would get the master key and the version that `seal` has. False if that is unknown.
    fn is_newest<'a>(&'a self, seal: &'a Encryption) -> BoxFuture<'a, bool>;
}

/// A write's data key, and the time by which each of its attempts must end.
pub(super) struct KmsKeyLease<'a> {
    pub seal: &'a Encryption,
    pub expires: Instant,
}

impl KmsKeyLease<'_> {
    pub fn is_expiring(&self, now: Instant) -> bool {
        self.expires < now + CONFIRM_AHEAD
    }

    /// Grants the time of a new write, if the version is still the newest.
    pub async fn extend(&mut self, core: &RouterCore) {
        let Some(versions) = core.kms_versions.get() else { return };
        let expires = core.deadline();
        if timeout(core.options.attempt, versions.is_newest(self.seal)).await == Ok(true) {
            self.expires = expires;
        }
    }
}

/// The data key that a write stores, if a KMS has wrapped it. A rewrap has several, and is not covered.
pub(super) fn kms_key_of(write: &Write) -> Option<&Encryption> {
    write.seal().filter(|seal| seal.is_wrapped_by_kms())
}

impl Router {
    /// Lets writes with a key from the KMS wait for busy disks like any other. Only the first call has an effect.
    pub fn confirm_kms_keys_with(&self, versions: Box<dyn KmsVersions>) {
        self.core.kms_versions.get_or_init(|| versions);
    }
}
