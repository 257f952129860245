//! The key provider of a cluster that has a KMS.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_wire::encryption::{Encryption, KmsChoice, KmsMaster, KmsSeal, Salt, SealedBy};
use holdfast_wire::seam::{Net, Random, Scheduler};
use tokio::time::Instant;

use super::bucket_keys::BucketKeys;
use super::config::{KmsConfig, KmsFiles};
use super::lockout::SignInTurns;
use super::status::KmsStatus;
use super::transit::{PROBE_INTERVAL, Transit};
use crate::encryption::{Binding, DataKey, DecryptError, KeyProvider, KeyProviderError, KeyRing, key_name};

/// The keys of the KMS and, optionally, of the key ring. A key ID always means a KMS key. The ring unwraps the data
/// keys that it wrapped earlier, and serves SSE-S3 unless that has a KMS key.
pub struct KmsKeys {
    config: KmsConfig,
    ring: Option<Arc<KeyRing>>,
    transit: Arc<Transit>,
    bucket_keys: BucketKeys,
}

impl KmsKeys {
    /// Creates the provider without contacting the KMS. `net` must supply TLS if the URL starts with `https://`.
    /// The caller must also poll [`run`](Self::run).
    pub fn new(
        config: KmsConfig,
        ring: Option<Arc<KeyRing>>,
        net: Arc<dyn Net>,
        scheduler: Scheduler,
        files: KmsFiles,
    ) -> Self {
        let configured = [&config.default_key, &config.sse_s3_key].into_iter().flatten();
        let configured: Vec<_> = configured.filter_map(|id| key_name(id).ok()).map(str::to_owned).collect();
        let transit = Arc::new(Transit::new(&config, configured.first().cloned(), net, scheduler, files));
        let bucket_keys = BucketKeys::new(transit.clone(), config.cache_ttl, configured);
        Self { config, ring, transit, bucket_keys }
    }

    /// The worker that signs in, renews the token, probes the KMS and drops expired keys.
    pub fn worker(self: Arc<Self>) -> impl Worker {
        KmsWorker(self)
    }

    /// Coordinates AppRole sign-ins with other processes. Call it once, before the first use.
    pub fn take_turns(&self, turns: Arc<dyn SignInTurns>) {
        self.transit.take_turns(turns);
    }

    pub fn config(&self) -> &KmsConfig {
        &self.config
    }

    /// Records that the cluster lists this gateway and its cache TTL from now to `until`. While it is not listed, it
    /// asks the KMS every second for the keys with which it writes.
    pub fn listed_until(&self, until: Instant) {
        self.bucket_keys.listing.lock().extend(Instant::now(), until);
    }

    /// Returns the current state without contacting the KMS.
    pub fn status(&self) -> KmsStatus {
        KmsStatus { cached_keys: self.bucket_keys.cached(), ..self.transit.status() }
    }

    /// The key ring, if it is what wraps new data keys for this method.
    fn ring_for(&self, kms: Option<&KmsChoice>) -> Option<&KeyRing> {
        self.ring.as_deref().filter(|_| kms.is_none() && self.config.sse_s3_key.is_none())
    }

    fn kms_key_name<'a>(&'a self, kms: Option<&'a KmsChoice>) -> Result<&'a str, KeyProviderError> {
        let id = match kms {
            Some(choice) => choice.key_id.as_ref().or(self.config.default_key.as_ref()),
            None => self.config.sse_s3_key.as_ref(),
        };
        key_name(id.ok_or(KeyProviderError::NoDefaultKey)?)
    }

    async fn unwrap_with_ring(&self, name: &str, seal: &Encryption) -> Result<DataKey, KeyProviderError> {
        match self.ring.as_deref() {
            Some(ring) => KeyProvider::unwrap(ring, seal).await,
            None => Err(KeyProviderError::NotInRing(name.to_owned())),
        }
    }
}

#[async_trait]
impl KeyProvider for KmsKeys {
    fn master_name(&self, kms: Option<&KmsChoice>) -> Result<String, KeyProviderError> {
        match self.ring_for(kms) {
            Some(ring) => ring.master_name(None),
            None => self.kms_key_name(kms).map(str::to_owned),
        }
    }

    async fn wrap(
        &self,
        kms: Option<&KmsChoice>,
        key: &DataKey,
        salt: Salt,
        random: &dyn Random,
    ) -> Result<Encryption, KeyProviderError> {
        if let Some(ring) = self.ring_for(kms) {
            return Ok(ring.seal(key, salt, random));
        }
        let name = self.kms_key_name(kms)?;
        let (stored, wrapping) = self.bucket_keys.for_writing(name).await?;
        let wrapped = key.wrap_bound(&wrapping, Binding::new(name, kms).as_bytes(), random);
        let by = match kms {
            Some(choice) => {
                SealedBy::Kms(Box::new(KmsSeal { choice: choice.clone(), master: KmsMaster::Transit(stored) }))
            }
            None => SealedBy::Transit(Box::new(stored)),
        };
        Ok(Encryption { by, wrapped, salt })
    }

    async fn unwrap(&self, seal: &Encryption) -> Result<DataKey, KeyProviderError> {
        let stored = match &seal.by {
            SealedBy::Customer => return Err(DecryptError.into()),
            SealedBy::Ring(name) => return self.unwrap_with_ring(name, seal).await,
            SealedBy::Transit(stored) => &**stored,
            SealedBy::Kms(kms) => match &kms.master {
                KmsMaster::Ring(name) => return self.unwrap_with_ring(name, seal).await,
                KmsMaster::Transit(stored) => stored,
            },
        };
        let wrapping = self.bucket_keys.for_reading(stored).await?;
        let binding = Binding::new(&stored.master, seal.by.kms());
        Ok(DataKey::unwrap_bound(&seal.wrapped, &wrapping, binding.as_bytes())?)
    }

    fn staleness(&self) -> Duration {
        self.config.cache_ttl
    }

    fn known_for(&self, name: &str, version: u32) -> Duration {
        self.bucket_keys.known_for(name, version)
    }
}

impl fmt::Debug for KmsKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KmsKeys").field("config", &self.config).field("ring", &self.ring).finish_non_exhaustive()
    }
}

struct KmsWorker(Arc<KmsKeys>);

impl Worker for KmsWorker {
    const NAME: &'static str = "kms";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(PROBE_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        let delay = self.0.transit.probe().await;
        if let Some(error) = self.0.transit.status().error {
            activity.failed(error);
        }
        self.0.bucket_keys.drop_expired();
        Next::After(delay)
    }

    async fn wait(&mut self) {
        self.0.transit.until_request_fails().await;
    }
}
