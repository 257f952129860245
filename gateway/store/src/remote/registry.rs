//! The gateway's copy of the root group's list of remotes. It is refreshed only while remotes are in use.
//!
//! Stores and the targets of events are kept apart, so that neither can be used as the other.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::GroupId;
use holdfast_wire::remote;
use holdfast_wire::remote::Remote;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::shared::RemoteShared;
use super::sign::RemoteSecret;
use super::store::RemoteStore;
use crate::RemoteError;

/// How long the copy is used without a refresh.
const CACHE_TTL: Duration = Duration::from_millis(500);
/// A copy that could not be refreshed for this long is no longer used, because its credentials may have been revoked.
const STALE_AFTER: Duration = Duration::from_secs(15);
/// How long a refresh may delay a request while the copy is still usable.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(250);

/// The source of the list.
#[async_trait::async_trait]
pub trait RemotesSource: Send + Sync + 'static {
    /// Returns the list if its version is newer than `known`.
    async fn newer(&self, known: u64) -> Result<Option<remote::Remotes>, RouteError>;

    /// A number that is known without a request, and that changes soon after the list does; `None` if there is none.
    fn progress(&self) -> Option<u64> {
        None
    }
}

#[async_trait::async_trait]
impl RemotesSource for Router {
    async fn newer(&self, known: u64) -> Result<Option<remote::Remotes>, RouteError> {
        self.remotes(known).await
    }

    /// The highest index of the root group that a heartbeat has reported as applied.
    fn progress(&self) -> Option<u64> {
        let view = self.membership().view();
        view.nodes().filter_map(|node| Some(node.status(GroupId::ROOT)?.applied)).max()
    }
}

pub struct RemoteRegistry {
    source: Arc<dyn RemotesSource>,
    seal: Seal,
    shared: Arc<RemoteShared>,
    known: Mutex<RegistrySnapshot>,
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct RegistrySnapshot {
    version: u64,
    confirmed: Option<Instant>,
    /// The [progress](RemotesSource::progress) of the source before the copy was last confirmed.
    progress: Option<u64>,
    stores: HashMap<String, (Remote, Result<Arc<RemoteStore>, RemoteError>)>,
    targets: Arc<BTreeMap<String, Remote>>,
}

impl RegistrySnapshot {
    fn is_empty(&self) -> bool {
        self.stores.is_empty() && self.targets.is_empty()
    }
}

impl RemoteRegistry {
    /// The cluster's `secret` decrypts the remotes' credentials.
    pub fn new(source: Arc<dyn RemotesSource>, secret: &ClusterSecret, shared: Arc<RemoteShared>) -> Self {
        Self {
            source,
            seal: Seal::new(secret, remote::KEYS),
            shared,
            known: Mutex::default(),
            refreshing: tokio::sync::Mutex::default(),
        }
    }

    pub async fn store(&self, name: &str) -> Result<Arc<RemoteStore>, RemoteError> {
        let store = |known: &RegistrySnapshot| known.stores.get(name).map(|(_, store)| store.clone());
        self.find(store).await?.unwrap_or(Err(RemoteError::Unknown))
    }

    /// Queries the root group, so that the next lookup sees every change that was made before this call.
    pub async fn confirm(&self) {
        self.refresh(Instant::now(), true).await;
    }

    /// Returns all targets of events, or `None` if `name` is not among them. The pointer changes only with the list.
    pub async fn targets_including(&self, name: &str) -> Result<Option<Arc<BTreeMap<String, Remote>>>, RemoteError> {
        self.find(|known| known.targets.contains_key(name).then(|| known.targets.clone())).await
    }

    /// Waits until there is a remote of any kind. It queries the root group only after that has applied an entry.
    pub async fn until_any(&self) {
        loop {
            let progress = self.source.progress();
            if progress.is_none() || progress != self.known.lock().progress {
                self.refresh(Instant::now(), true).await;
            }
            if !self.known.lock().is_empty() {
                return;
            }
            sleep(CACHE_TTL).await;
        }
    }

    /// The key that decrypts the secrets of remotes.
    pub fn seal(&self) -> &Seal {
        &self.seal
    }

    pub fn shared(&self) -> &RemoteShared {
        &self.shared
    }

    /// The current errors of the remotes that this gateway has used, sorted by name.
    pub fn errors(&self) -> Vec<(String, RemoteError)> {
        let known = self.known.lock();
        let failure = |(name, (_, store)): (&String, &(Remote, Result<Arc<RemoteStore>, RemoteError>))| match store {
            Ok(store) => Some((name.clone(), store.last_error()?)),
            Err(failure) => Some((name.clone(), failure.clone())),
        };
        let mut errors: Vec<_> = known.stores.iter().filter_map(failure).collect();
        errors.sort_by(|one, other| one.0.cmp(&other.0));
        errors
    }

    /// The number of answered and of failed requests to each remote that this gateway has used, by name.
    pub fn request_counts(&self) -> Vec<(String, [u64; 2])> {
        let known = self.known.lock();
        let count = |store: &Result<Arc<RemoteStore>, _>| store.as_ref().map_or([0; 2], |store| store.request_counts());
        known.stores.iter().map(|(name, (_, store))| (name.clone(), count(store))).collect()
    }

    fn age(&self) -> Option<Duration> {
        self.known.lock().confirmed.map(|confirmed| confirmed.elapsed())
    }

    /// Looks something up in a copy that is recent enough.
    async fn find<T>(&self, select: impl Fn(&RegistrySnapshot) -> Option<T>) -> Result<Option<T>, RemoteError> {
        let arrived = Instant::now();
        match self.age() {
            Some(age) if age <= CACHE_TTL => {}
            // If a refresh is already running or is slow, continue with the copy.
            Some(age) if age <= STALE_AFTER => drop(timeout(REFRESH_TIMEOUT, self.refresh(arrived, false)).await),
            _ => self.refresh(arrived, true).await,
        }
        if let Some(found) = self.look(&select)? {
            return Ok(Some(found));
        }
        // The remote may have been added a moment ago.
        self.refresh(arrived, true).await;
        self.look(&select)
    }

    fn look<T>(&self, select: impl Fn(&RegistrySnapshot) -> Option<T>) -> Result<Option<T>, RemoteError> {
        let known = self.known.lock();
        match known.confirmed {
            Some(confirmed) if confirmed.elapsed() <= STALE_AFTER => Ok(select(&known)),
            _ => Err(RemoteError::Unconfirmed),
        }
    }

    /// Queries the root group, unless that was done after `moment`. `wait` says whether to wait for a running refresh.
    async fn refresh(&self, moment: Instant, wait: bool) {
        let _one_at_a_time = match (self.refreshing.try_lock(), wait) {
            (Ok(guard), _) => guard,
            (Err(_), true) => self.refreshing.lock().await,
            (Err(_), false) => return,
        };
        let (version, confirmed) = {
            let known = self.known.lock();
            (known.version, known.confirmed)
        };
        if confirmed.is_some_and(|confirmed| confirmed > moment) {
            return;
        }
        let (asked, progress) = (Instant::now(), self.source.progress());
        match self.source.newer(version).await {
            Ok(newer) => {
                let mut known = self.known.lock();
                if let Some(newer) = newer {
                    self.adopt(&mut known, newer);
                }
                (known.confirmed, known.progress) = (Some(asked), progress);
            }
            Err(error) => tracing::debug!(%error, "failed to refresh the remotes; will retry"),
        }
    }

    /// Installs a newer list. Unchanged remotes keep their connections and state.
    fn adopt(&self, known: &mut RegistrySnapshot, newer: remote::Remotes) {
        let mut before = std::mem::take(&mut known.stores);
        let (stores, targets): (BTreeMap<_, _>, _) = newer.stores.into_iter().partition(|(_, it)| it.is_store());
        let stores = stores.into_iter().map(|(name, remote)| {
            let store = match before.remove(&name) {
                Some((same, store)) if same == remote => store,
                _ => self.open(&name, &remote).map(Arc::new),
            };
            (name, (remote, store))
        });
        (known.stores, known.targets, known.version) = (stores.collect(), Arc::new(targets), newer.version);
    }

    fn open(&self, name: &str, remote: &Remote) -> Result<RemoteStore, RemoteError> {
        let sealed = || {
            RemoteError::Unusable(
                "the remote has no credentials that this cluster can decrypt; add it again".to_owned(),
            )
        };
        let context = Remote::context(name, &remote.endpoint);
        let secret = self.seal.open(&context, &remote.sealed).map_err(|_| sealed())?;
        let secret = std::str::from_utf8(&secret).ok().and_then(RemoteSecret::parse).ok_or_else(sealed)?;
        RemoteStore::new(name, remote, secret, self.shared.clone())
    }
}
