//! The bucket keys with which a gateway writes and reads.
//!
//! Readers need one KMS request per bucket key and TTL, so a gateway keeps writing with the same bucket key for a long
//! time. Within every TTL, the KMS must confirm three things: it still generates keys under this master key, the master
//! key has not been rotated, and it still decrypts the bucket key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::encryption::BucketKey;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::cache::KeyCache;
use super::listing::Listing;
use super::transit::Transit;
use crate::encryption::{KeyProviderError, WrappingKey};

/// How long a gateway writes with one bucket key.
pub const LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// How many data keys one bucket key wraps. NIST SP 800-38D, section 8.3, allows 2^32 with random nonces.
const WRAPS_MAX: u64 = 1 << 30;
/// The number of master keys for which bucket keys are kept for writing.
const WRITING_MAX: usize = 4096;
/// The number of bucket keys that are cached for reading.
const READING_MAX: usize = 16384;

/// Clients can send any key ID, so this many names that have never worked are tried at a time.
const TRIALS: usize = 4;
/// The number of such names that may wait for a trial.
const TRIALS_WAITING: usize = 128;
/// The pause after a failed trial. With [`TRIALS`], it limits the requests for unknown keys to 40 per second.
const TRIAL_PAUSE: Duration = Duration::from_millis(100);

/// The encrypted bucket key with which a gateway currently writes under one master key.
struct Current {
    stored: BucketKey,
    created: Instant,
    wraps: AtomicU64,
}

#[derive(Clone)]
struct WritingKey {
    current: Arc<Current>,
    key: Arc<WrappingKey>,
    /// The start of the request in which the KMS confirmed that the master key has no later version.
    confirmed: Instant,
}

/// The bucket keys of one gateway.
pub struct BucketKeys {
    writing: KeyCache<String, WritingKey>,
    source: Arc<KeySource>,
    pub listing: Mutex<Listing>,
}

/// The part of [`BucketKeys`] that loading a key for writing needs.
struct KeySource {
    transit: Arc<Transit>,
    reading: KeyCache<BucketKey, Arc<WrappingKey>>,
    /// These contain no plaintext, so they outlive the TTL.
    current: Cache<String, Arc<Current>>,
    /// The names of the default keys, which need no trial.
    configured: Vec<String>,
    trials: Semaphore,
    waiting: Semaphore,
}

impl BucketKeys {
    pub fn new(transit: Arc<Transit>, ttl: Duration, configured: Vec<String>) -> Self {
        let source = KeySource {
            transit,
            reading: KeyCache::new(READING_MAX, ttl),
            current: Cache::new(WRITING_MAX),
            configured,
            trials: Semaphore::new(TRIALS),
            waiting: Semaphore::new(TRIALS_WAITING),
        };
        Self { writing: KeyCache::new(WRITING_MAX, ttl), source: Arc::new(source), listing: Mutex::default() }
    }

    /// Returns the bucket key for one new data key under the master key `name`, encrypted and in plaintext.
    pub async fn for_writing(&self, name: &str) -> Result<(BucketKey, Arc<WrappingKey>), KeyProviderError> {
        let lookup = || self.writing.get(name, || self.source.clone().load(name.to_owned()));
        let mut found = lookup().value().await?;
        if !self.listing.lock().covers(found.confirmed, Instant::now()) {
            self.writing.remove(&found.current.stored.master);
            found = lookup().value().await?;
            if !self.listing.lock().covers(found.confirmed, Instant::now()) {
                let reason = "it responds too slowly for a gateway that has not reported its key settings yet";
                return Err(KeyProviderError::Unavailable(reason.to_owned()));
            }
        }
        let WritingKey { current, key, .. } = found;
        if current.wraps.fetch_add(1, Ordering::Relaxed) >= WRAPS_MAX {
            self.writing.remove(&current.stored.master);
        }
        Ok((current.stored.clone(), key))
    }

    pub async fn for_reading(&self, stored: &BucketKey) -> Result<Arc<WrappingKey>, KeyProviderError> {
        let lookup = self.source.reading.get(stored, || {
            let (transit, stored) = (self.source.transit.clone(), stored.clone());
            async move { transit.decrypt(&stored).await }
        });
        lookup.value().await
    }

    /// A lower bound on the time since the master key `name` reached `version`.
    pub fn known_for(&self, name: &str, version: u32) -> Duration {
        let current = self.source.current.get(name).filter(|current| current.stored.version >= version);
        current.map_or(Duration::ZERO, |current| current.created.elapsed())
    }

    pub fn drop_expired(&self) {
        self.writing.drop_expired();
        self.source.reading.drop_expired();
    }

    /// The number of bucket keys that are cached for reading.
    pub fn cached(&self) -> usize {
        self.source.reading.cached()
    }
}

impl KeySource {
    async fn load(self: Arc<Self>, name: String) -> Result<WritingKey, KeyProviderError> {
        let (current, confirmed) = (self.current.get(&name), Instant::now());
        let fresh = match current.is_some() || self.configured.contains(&name) {
            true => self.transit.generate(&name).await?,
            false => self.try_new_name(&name).await?,
        };
        let reusable = current.filter(|current| {
            current.stored.version >= fresh.version
                && current.created.elapsed() < LIFETIME
                && current.wraps.load(Ordering::Relaxed) < WRAPS_MAX
        });
        // Decryption fails if the master key was deleted and created again, although name and version are the same.
        if let Some(current) = reusable
            && let Ok(key) = self.decrypt(&current.stored).await
        {
            return Ok(WritingKey { current, key, confirmed });
        }
        let key = self.decrypt(&fresh).await?;
        let current = Arc::new(Current { stored: fresh, created: Instant::now(), wraps: AtomicU64::new(0) });
        self.current.insert(name, current.clone());
        Ok(WritingKey { current, key, confirmed })
    }

    async fn try_new_name(&self, name: &str) -> Result<BucketKey, KeyProviderError> {
        let Ok(_waiting) = self.waiting.try_acquire() else {
            return Err(KeyProviderError::Unavailable("too many requests name unknown keys".to_owned()));
        };
        let _trial = self.trials.acquire().await;
        let generated = self.transit.generate(name).await;
        if generated.is_err() {
            sleep(TRIAL_PAUSE).await;
        }
        generated
    }

    /// Decrypts a bucket key with a new request, whose result also serves readers.
    async fn decrypt(&self, stored: &BucketKey) -> Result<Arc<WrappingKey>, KeyProviderError> {
        let started = Instant::now();
        let key = self.transit.decrypt(stored).await?;
        self.reading.insert(stored.clone(), key.clone(), started);
        Ok(key)
    }
}
