//! Which other stores there are: the gateway's copy of root's record, confirmed while buckets elsewhere are used. Nobody else pays for it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::elsewhere::{self, Remote};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::seal::Seal;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::error::RemoteError;
use super::store::{RemoteShared, RemoteStore};
use crate::auth::SigningSecret;

/// A copy is used for so long without a question.
const CACHE_TTL: Duration = Duration::from_millis(500);
/// One that could not be confirmed for so long is used no more: its keys may have been taken back.
const STALE_AFTER: Duration = Duration::from_secs(15);
/// How long the question may hold a request up that has a copy to go on with.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(250);

/// Where the record comes from.
#[async_trait::async_trait]
pub trait RemotesSource: Send + Sync + 'static {
    /// The record, if there is a newer one than `known`.
    async fn newer(&self, known: u64) -> Result<Option<elsewhere::Remotes>, RouteError>;
}

#[async_trait::async_trait]
impl RemotesSource for Router {
    async fn newer(&self, known: u64) -> Result<Option<elsewhere::Remotes>, RouteError> {
        self.remotes(known).await
    }
}

/// The other stores.
pub struct RemoteRegistry {
    source: Arc<dyn RemotesSource>,
    seal: Seal,
    common: Arc<RemoteShared>,
    known: Mutex<RegistrySnapshot>,
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct RegistrySnapshot {
    version: u64,
    confirmed: Option<Instant>,
    stores: HashMap<String, (Remote, Result<Arc<RemoteStore>, RemoteError>)>,
}

impl RemoteRegistry {
    /// Those that `source` knows; their secrets are opened with the cluster's.
    pub fn new(source: Arc<dyn RemotesSource>, secret: &ClusterSecret, common: Arc<RemoteShared>) -> Self {
        Self {
            source,
            seal: Seal::new(secret, elsewhere::KEYS),
            common,
            known: Mutex::default(),
            refreshing: tokio::sync::Mutex::default(),
        }
    }

    /// The store of this name.
    pub async fn store(&self, name: &str) -> Result<Arc<RemoteStore>, RemoteError> {
        let arrived = Instant::now();
        match self.age() {
            Some(age) if age <= CACHE_TTL => {}
            // Somebody else asks already, or root takes its time: there is a copy to go on with.
            Some(age) if age <= STALE_AFTER => drop(timeout(REFRESH_TIMEOUT, self.refresh(arrived, false)).await),
            _ => self.refresh(arrived, true).await,
        }
        if let Some(store) = self.look(name)? {
            return store;
        }
        // It may have been made a moment ago.
        self.refresh(arrived, true).await;
        self.look(name)?.unwrap_or(Err(RemoteError::Unknown))
    }

    /// What is wrong with stores that this gateway has asked, by name.
    pub fn troubles(&self) -> Vec<(String, RemoteError)> {
        let known = self.known.lock();
        let trouble = |(name, (_, store)): (&String, &(Remote, Result<Arc<RemoteStore>, RemoteError>))| match store {
            Ok(store) => Some((name.clone(), store.trouble()?)),
            Err(trouble) => Some((name.clone(), trouble.clone())),
        };
        let mut troubles: Vec<_> = known.stores.iter().filter_map(trouble).collect();
        troubles.sort_by(|one, other| one.0.cmp(&other.0));
        troubles
    }

    fn age(&self) -> Option<Duration> {
        self.known.lock().confirmed.map(|confirmed| confirmed.elapsed())
    }

    fn look(&self, name: &str) -> Result<Option<Result<Arc<RemoteStore>, RemoteError>>, RemoteError> {
        let known = self.known.lock();
        match known.confirmed {
            Some(confirmed) if confirmed.elapsed() <= STALE_AFTER => {
                Ok(known.stores.get(name).map(|(_, store)| store.clone()))
            }
            _ => Err(RemoteError::Unconfirmed),
        }
    }

    /// Asks root whether there is anything newer, unless somebody has since `moment`; `wait`: also where somebody does now.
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
        let asked = Instant::now();
        match self.source.newer(version).await {
            Ok(newer) => {
                let mut known = self.known.lock();
                if let Some(newer) = newer {
                    self.adopt(&mut known, newer);
                }
                known.confirmed = Some(asked);
            }
            Err(error) => tracing::debug!(%error, "the remotes could not be confirmed"),
        }
    }

    /// Takes a newer record over. Stores that are as before keep their connections, and what is known of them.
    fn adopt(&self, known: &mut RegistrySnapshot, newer: elsewhere::Remotes) {
        let mut before = std::mem::take(&mut known.stores);
        let stores = newer.stores.into_iter().map(|(name, remote)| {
            let store = match before.remove(&name) {
                Some((same, store)) if same == remote => store,
                _ => self.open(&name, &remote).map(Arc::new),
            };
            (name, (remote, store))
        });
        (known.stores, known.version) = (stores.collect(), newer.version);
    }

    fn open(&self, name: &str, remote: &Remote) -> Result<RemoteStore, RemoteError> {
        let sealed = || RemoteError::Unusable("it has no key that opens here: add it again".to_owned());
        let context = Remote::context(name, &remote.endpoint);
        let secret = self.seal.open(&context, &remote.sealed).map_err(|_| sealed())?;
        let secret = SigningSecret::new(String::from_utf8(secret).map_err(|_| sealed())?);
        RemoteStore::new(name, remote, secret, self.common.clone())
    }
}
