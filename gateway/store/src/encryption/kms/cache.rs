//! A bounded cache of keys that the KMS has recently allowed.
//!
//! ```text
//! request starts        half of the TTL                       TTL
//! ├── key is used ──────┼── key is used, and a use starts ────┼── callers wait for a new request
//!                           a refresh in the background
//! ```
//! A refusal removes a key at once. An outage neither removes it nor extends its life.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::encryption::KeyProviderError;

/// The deadline for loading a key, which can take several requests.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a failure is returned without a new request for that key.
const FAILURE_TTL: Duration = Duration::from_secs(1);
/// The maximum number of keys that are being loaded, and also of cached failures.
const LOADS_MAX: usize = 1024;

/// A value, and the start of the request that produced it.
type Loaded<V> = (V, Instant);
type Outcome<V> = Result<Loaded<V>, KeyProviderError>;
type Pending<V> = watch::Receiver<Option<Outcome<V>>>;

/// The cache. Its tasks do the loading, so a caller that is cancelled does not affect the others.
pub struct KeyCache<K, V> {
    ttl: Duration,
    entries: Arc<Entries<K, V>>,
    tasks: Mutex<JoinSet<()>>,
}

/// Failures are separate from keys, so that requests for unknown keys evict no key.
struct Entries<K, V> {
    keys: Cache<K, Loaded<V>>,
    failures: Cache<K, (KeyProviderError, Instant)>,
    loading: Mutex<HashMap<K, Pending<V>>>,
}

/// The result of [`KeyCache::get`].
pub enum Lookup<V> {
    Ready(Result<V, KeyProviderError>),
    Loading { pending: Pending<V>, ttl: Duration },
}

impl<K, V> KeyCache<K, V>
where
    K: Clone + Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    pub fn new(capacity: usize, ttl: Duration) -> Self {
        let entries =
            Entries { keys: Cache::new(capacity), failures: Cache::new(LOADS_MAX), loading: Mutex::default() };
        Self { ttl, entries: Arc::new(entries), tasks: Mutex::new(JoinSet::new()) }
    }

    /// Looks up a key. It calls `load` if the key is missing or due for a refresh, and is not being loaded already.
    pub fn get<Q, F>(&self, id: &Q, load: impl FnOnce() -> F) -> Lookup<V>
    where
        Q: Eq + Hash + ToOwned<Owned = K> + ?Sized,
        K: Borrow<Q>,
        F: Future<Output = Result<V, KeyProviderError>> + Send + 'static,
    {
        let younger = |age: Duration| {
            self.entries.keys.get(id).filter(|(_, started)| started.elapsed() < age).map(|(value, _)| value)
        };
        if let Some(value) = younger(self.ttl / 2) {
            return Lookup::Ready(Ok(value));
        }
        let mut loading = self.entries.loading.lock();
        // A load may have ended before the lock was taken.
        if let Some(value) = younger(self.ttl / 2) {
            return Lookup::Ready(Ok(value));
        }
        let failure = self.entries.failures.get(id).filter(|(_, at)| at.elapsed() < FAILURE_TTL);
        // The channel is closed if its task has panicked.
        let running = loading.get(id).filter(|pending| pending.has_changed().is_ok()).cloned();
        let pending = match (running, failure) {
            (Some(pending), _) => Ok(pending),
            (None, Some((error, _))) => Err(error),
            (None, None) if loading.len() >= LOADS_MAX => Err(unavailable("too many keys are being loaded")),
            (None, None) => {
                let pending = self.start(id.to_owned(), load());
                loading.insert(id.to_owned(), pending.clone());
                Ok(pending)
            }
        };
        match (younger(self.ttl), pending) {
            (Some(value), _) => Lookup::Ready(Ok(value)),
            (None, Ok(pending)) => Lookup::Loading { pending, ttl: self.ttl },
            (None, Err(error)) => Lookup::Ready(Err(error)),
        }
    }

    /// Adds a key that the KMS returned for a request that began at `started`.
    pub fn insert(&self, id: K, value: V, started: Instant) {
        self.entries.keys.insert(id, (value, started));
    }

    pub fn remove(&self, id: &K) {
        self.entries.keys.remove(id);
    }

    pub fn drop_expired(&self) {
        self.entries.keys.retain(|_, (_, started)| started.elapsed() < self.ttl);
    }

    pub fn cached(&self) -> usize {
        self.entries.keys.len()
    }

    fn start(&self, id: K, load: impl Future<Output = Result<V, KeyProviderError>> + Send + 'static) -> Pending<V> {
        let (sender, pending) = watch::channel(None);
        let entries = self.entries.clone();
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(async move {
            let started = Instant::now();
            let result = timeout(LOAD_TIMEOUT, load).await.unwrap_or_else(|_| Err(too_slow()));
            let outcome = result.map(|value| (value, started));
            let mut loading = entries.loading.lock();
            loading.remove(&id);
            match &outcome {
                Ok(loaded) => entries.keys.insert(id, loaded.clone()),
                Err(error) => {
                    if !matches!(error, KeyProviderError::Unavailable(_)) {
                        entries.keys.remove(&id);
                    }
                    entries.failures.insert(id, (error.clone(), Instant::now()));
                }
            }
            sender.send_replace(Some(outcome));
        });
        pending
    }
}

impl<V: Clone> Lookup<V> {
    pub async fn value(self) -> Result<V, KeyProviderError> {
        let (mut pending, ttl) = match self {
            Self::Ready(result) => return result,
            Self::Loading { pending, ttl } => (pending, ttl),
        };
        let outcome = pending.wait_for(Option::is_some).await.ok().and_then(|outcome| (*outcome).clone());
        let (value, started) = outcome.ok_or_else(|| unavailable("the request was aborted"))??;
        if started.elapsed() < ttl { Ok(value) } else { Err(too_slow()) }
    }
}

fn too_slow() -> KeyProviderError {
    unavailable("the server responds too slowly")
}

fn unavailable(reason: &str) -> KeyProviderError {
    KeyProviderError::Unavailable(reason.to_owned())
}
