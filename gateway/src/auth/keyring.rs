//! Whose key is it? The gateway's copy of root's identities, refreshed all the time.
//!
//! A copy is confirmed at root every half second, and once more (at most ten times a second) when a key is not in it. What
//! is revoked stops working within a second while root answers; a copy that could not be confirmed for [`STALE_AFTER`]
//! lets only the root key in, and answers everybody else 503. So that is the longest that a revoked key can work.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use holdfast_cluster::router::{RouteError, Router};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::Identities;
use holdfast_wire::seal::Seal;
use holdfast_wire::seam::Clock;
use parking_lot::Mutex;
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Error, S3ErrorCode, S3Result};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use super::directory::{Fingerprint, IdentityDirectory, KEYS};
use super::keys::RootKey;
use super::records;
use super::session::{SessionClaims, SessionIssuer};
use crate::call::CallerIdentity;
use crate::error::slow_down;

/// Between two confirmations of the copy.
pub const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);
/// A copy that is older than this lets only the root key in.
pub const STALE_AFTER: Duration = Duration::from_secs(15);
/// Between two questions about keys that are not in the copy.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long such a question may hold up a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Where identities come from.
#[async_trait::async_trait]
pub trait IdentitySource: Send + Sync + 'static {
    /// The identities, if there are newer ones than `known`.
    async fn newer(&self, known: u64) -> Result<Option<Identities>, RouteError>;

    /// The cluster that they belong to.
    fn cluster(&self) -> Option<ClusterId> {
        None
    }
}

#[async_trait::async_trait]
impl IdentitySource for Router {
    async fn newer(&self, known: u64) -> Result<Option<Identities>, RouteError> {
        let newer = self.identities(known).await?;
        // A cached bucket policy may still grant something to the removed name, which somebody else can now take.
        if newer.as_ref().is_some_and(|newer| records::any_removed_since(newer, known)) {
            self.forget_buckets();
        }
        Ok(newer)
    }

    fn cluster(&self) -> Option<ClusterId> {
        Router::cluster(self)
    }
}

/// Everybody's keys.
pub struct Keyring {
    root: RootKey,
    seal: Seal,
    sessions: SessionIssuer,
    clock: Arc<dyn Clock>,
    source: Option<Arc<dyn IdentitySource>>,
    directory: ArcSwap<IdentityDirectory>,
    /// When the copy was last confirmed.
    confirmed: Mutex<Option<Instant>>,
    refreshing: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keyring(version {})", self.directory.load().version)
    }
}

/// Why a key is not let in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyLookupError {
    /// Unknown, disabled or expired: all the same to whoever tries.
    Invalid,
    /// The copy is too old to say.
    Stale,
}

impl From<KeyLookupError> for S3Error {
    fn from(reason: KeyLookupError) -> Self {
        match reason {
            KeyLookupError::Invalid => S3Error::with_message(
                S3ErrorCode::InvalidAccessKeyId,
                "The AWS Access Key Id you provided does not exist in our records.",
            ),
            KeyLookupError::Stale => slow_down(),
        }
    }
}

impl Keyring {
    /// The root key, and whoever `source` knows; secrets are opened with the cluster's.
    pub fn new(
        root: RootKey,
        secret: &ClusterSecret,
        clock: Arc<dyn Clock>,
        source: Option<Arc<dyn IdentitySource>>,
    ) -> Self {
        Self {
            root,
            seal: Seal::new(secret, KEYS),
            sessions: SessionIssuer::new(secret),
            clock,
            source,
            directory: ArcSwap::default(),
            confirmed: Mutex::new(None),
            refreshing: tokio::sync::Mutex::new(()),
        }
    }

    /// Keeps the copy fresh. Runs until dropped.
    pub async fn watch(self: Arc<Self>) {
        loop {
            self.refresh().await;
            sleep(CONFIRM_INTERVAL).await;
        }
    }

    /// Asks root once whether there is anything newer.
    pub async fn refresh(&self) {
        self.confirm(Instant::now()).await;
    }

    /// Asks root whether there is anything newer, unless somebody has since `moment`.
    async fn confirm(&self, moment: Instant) {
        let Some(source) = &self.source else { return };
        let _one_at_a_time = self.refreshing.lock().await;
        if self.confirmed.lock().is_some_and(|confirmed| confirmed > moment) {
            return;
        }
        let asked = Instant::now();
        match source.newer(self.directory.load().version).await {
            Ok(newer) => {
                if let Some(identities) = newer {
                    let directory = IdentityDirectory {
                        cluster: source.cluster(),
                        ..IdentityDirectory::new(&identities, &self.seal, &self.root)
                    };
                    tracing::debug!(
                        version = directory.version,
                        keys = directory.keys.len(),
                        "loaded updated identities"
                    );
                    self.directory.store(Arc::new(directory));
                }
                *self.confirmed.lock() = Some(asked);
            }
            Err(error) => tracing::debug!(%error, "failed to refresh the cached identities"),
        }
    }

    /// The copy as it is.
    pub fn directory(&self) -> Arc<IdentityDirectory> {
        self.directory.load_full()
    }

    /// The root key.
    pub fn root(&self) -> &RootKey {
        &self.root
    }

    /// The keys of sessions.
    pub fn sessions(&self) -> &SessionIssuer {
        &self.sessions
    }

    /// Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.unix_millis()
    }

    fn age(&self) -> Option<Duration> {
        self.confirmed.lock().map(|confirmed| confirmed.elapsed())
    }

    /// The copy, if it is fresh enough, with `access_key` in it, if root knows it.
    async fn copy_for(&self, access_key: &str) -> Result<Arc<IdentityDirectory>, KeyLookupError> {
        // What does not work is asked about whether it is known or not: the time tells strangers nothing of which it is, and a
        // key that was enabled a moment ago works, too.
        let works = |directory: &IdentityDirectory| {
            directory.keys.get(access_key).is_some_and(|key| self.works(key.enabled, key.expires_ms))
        };
        let mut directory = self.directory();
        let (age, arrived) = (self.age(), Instant::now());
        let missing = !works(&directory) && !self.sessions.is_one(access_key);
        if missing || age.is_none_or(|age| age > STALE_AFTER) {
            let asking = async {
                // A key that was made a moment ago is waited for; strangers' keys cost root no more questions than this.
                sleep(RETRY_DELAY.saturating_sub(age.unwrap_or(RETRY_DELAY))).await;
                self.confirm(arrived).await;
            };
            // Elapsed or refreshed: what is there then is looked at.
            let _ = tokio::time::timeout(REQUEST_TIMEOUT, asking).await;
            directory = self.directory();
        }
        match self.age() {
            Some(age) if age <= STALE_AFTER => Ok(directory),
            _ if self.source.is_none() => Ok(directory),
            _ => Err(KeyLookupError::Stale),
        }
    }

    /// Who a verified access key is. `token`: the session token that came with it.
    pub async fn identify(&self, access_key: &str, token: Option<&str>) -> S3Result<CallerIdentity> {
        if self.root.is(access_key) {
            no_token(token)?;
            return Ok(CallerIdentity::Root { access_key: access_key.into() });
        }
        let directory = self.copy_for(access_key).await?;
        if self.sessions.is_one(access_key) {
            let identified = self.sessions.identify(access_key, token, &directory, self.now_ms());
            let is_newer = |claims: SessionClaims| claims.provenance.version > directory.version;
            // The session may be of a role or user that another gateway has learned of first.
            if identified.is_err()
                && token.and_then(|token| self.sessions.claims(access_key, token)).is_some_and(is_newer)
            {
                let _ = tokio::time::timeout(REQUEST_TIMEOUT, self.refresh()).await;
                return self.sessions.identify(access_key, token, &self.directory(), self.now_ms());
            }
            return identified;
        }
        no_token(token)?;
        let key = directory.keys.get(access_key).filter(|key| self.works(key.enabled, key.expires_ms));
        Ok(key.ok_or(KeyLookupError::Invalid)?.who.clone())
    }

    /// Whether `secret` is that of a key that works. An unknown key and a wrong secret look alike.
    pub async fn knows(self: &Arc<Self>, access_key: &str, secret: &str) -> S3Result<bool> {
        match SecretProvider(self.clone()).get_secret_key(access_key).await {
            // Hashes are compared: that takes no time that depends on where the two differ.
            Ok(known) => Ok(Sha256::digest(known.expose()) == Sha256::digest(secret)),
            Err(error) if *error.code() == S3ErrorCode::InvalidAccessKeyId => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// What changes when a user's key is sealed anew; the root key and sessions have no such thing.
    pub fn mark(&self, access_key: &str) -> Option<Fingerprint> {
        self.directory.load().keys.get(access_key).map(|key| key.mark)
    }

    /// When a user's key stops working, Unix milliseconds.
    pub fn expires_ms(&self, access_key: &str) -> Option<u64> {
        self.directory.load().keys.get(access_key)?.expires_ms
    }

    fn works(&self, enabled: bool, expires_ms: Option<u64>) -> bool {
        enabled && expires_ms.is_none_or(|at| self.now_ms() < at)
    }
}

fn no_token(token: Option<&str>) -> S3Result<()> {
    match token {
        None => Ok(()),
        Some(_) => Err(super::session::invalid_token()),
    }
}

/// Hands a key's secret to the signature check.
#[derive(Clone, Debug)]
pub struct SecretProvider(pub Arc<Keyring>);

#[async_trait::async_trait]
impl S3Auth for SecretProvider {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        let ring = &self.0;
        // Cloned for known and unknown keys alike.
        let root = ring.root.secret_key().key();
        if ring.root.is(access_key) {
            return Ok(root);
        }
        let directory = ring.copy_for(access_key).await?;
        if ring.sessions.is_one(access_key) {
            return Ok(ring.sessions.secret(access_key).key());
        }
        let found = directory.keys.get(access_key);
        let secret = found.map_or(root, |key| key.secret.key());
        match found {
            Some(key) if ring.works(key.enabled, key.expires_ms) => Ok(secret),
            _ => Err(KeyLookupError::Invalid.into()),
        }
    }
}

#[cfg(test)]
mod tests;
