//! Finds stored objects and secrets that this process's gateway cannot decrypt, as after a restore with the wrong
//! secrets. A key's name proves nothing, so every check decrypts a stored record.
//!
//! [`objects`] and [`secrets`] try some records and keep their findings. [`sampler`] calls them at a limited rate, and
//! `holdfast encryption status` on request.

mod objects;
mod sampler;
mod secrets;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway::auth::directory;
use holdfast_gateway_store::encryption::KeyProvider;
use holdfast_wire::encryption::MasterKeyVersion;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::remote;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

pub use self::objects::{BucketScan, describe};
pub(super) use self::sampler::KeySampler;
use super::Cluster;
use super::status::Health;

/// How long a request for the status waits for the first sample.
const FIRST_SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

/// A gateway's keys, and what they have failed to decrypt.
pub struct KeyCheck {
    master_keys: Option<Arc<dyn KeyProvider>>,
    has_kms: bool,
    access_key_seal: Seal,
    remote_seal: Seal,
    findings: Mutex<Findings>,
    is_sampled: watch::Sender<bool>,
    /// Starts a round of the sampler.
    wake: Notify,
}

/// Each finding keeps the place of one example, where it is checked again.
#[derive(Default)]
struct Findings {
    /// Why each key fails, and the page that has shown it.
    master_keys: BTreeMap<MasterKeyVersion, (String, BucketScan)>,
    access_key: Option<String>,
    remotes: Vec<String>,
}

impl KeyCheck {
    pub fn new(master_keys: Option<Arc<dyn KeyProvider>>, has_kms: bool, secret: &ClusterSecret) -> Self {
        Self {
            master_keys,
            has_kms,
            access_key_seal: Seal::new(secret, directory::KEYS),
            remote_seal: Seal::new(secret, remote::KEYS),
            findings: Mutex::default(),
            is_sampled: watch::Sender::new(false),
            wake: Notify::new(),
        }
    }
}

impl Cluster {
    /// Includes the findings of this check in the status.
    pub fn with_key_check(self, check: Option<KeyCheck>) -> Self {
        Self { key_check: check.map(Arc::new), ..self }
    }

    /// Describes this process's findings, in the same words as any gateway with the same keys.
    pub fn undecryptable(&self) -> Vec<String> {
        let Some(check) = &self.key_check else { return Vec::new() };
        let findings = check.findings.lock();

        let objects = findings.master_keys.iter().map(|(key, (reason, _))| describe("objects", key, reason));
        let access_keys = findings.access_key.iter().map(|_| secrets::describe("access keys of users"));
        objects.chain(access_keys).chain(secrets::describe_remotes(&findings.remotes)).collect()
    }

    /// Waits for the first sample if the status would be `ok` without it, because scripts take the first `ok` for the end
    /// of a restore. Returns `false` if the sample is still outstanding.
    pub async fn await_key_check(&self) -> bool {
        let Some(check) = self.key_check.as_ref().filter(|check| !*check.is_sampled.borrow()) else { return true };
        if self.status().is_none_or(|status| status.health != Health::Ok) {
            return false;
        }

        check.wake.notify_one();
        let mut is_sampled = check.is_sampled.subscribe();
        timeout(FIRST_SAMPLE_TIMEOUT, is_sampled.wait_for(|is_sampled| *is_sampled)).await.is_ok()
    }
}
