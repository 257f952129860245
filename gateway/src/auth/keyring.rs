//! Looks up access keys in the gateway's cached copy of the identities, which is refreshed continuously.
//!
//! The copy is checked against the root group every half second, and also (at most ten times a second) when a key is
//! not found in it. A revoked key stops working within a second while the root group is reachable. If the copy could
//! not be refreshed for [`STALE_AFTER`], only the root key has access and everybody else gets a 503. That is therefore
//! the longest time for which a revoked key can work.
//!
//! A fenced site does not learn of revocations, so only the root key and its local identities work there.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use holdfast_cluster::router::{RouteError, Router};
use holdfast_cluster::worker::{Activity, Next, Worker};
use holdfast_gateway_iam::records;
use holdfast_gateway_protocol::error::slow_down;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::ClusterId;
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::seam::Clock;
use holdfast_wire::site::SiteLink;
use parking_lot::Mutex;
use s3s::auth::{S3Auth, SecretKey};
use s3s::{S3Error, S3ErrorCode, S3Result};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use super::directory::{Fingerprint, IdentityDirectory, KEYS};
use super::keys::RootKey;
use super::session::{SessionClaims, SessionIssuer, is_session_key};
use crate::call::CallerIdentity;

/// The interval at which the copy is refreshed.
pub const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);
/// If the copy is older than this, only the root key has access.
pub const STALE_AFTER: Duration = Duration::from_secs(15);
/// The minimum interval between refreshes that are triggered by unknown keys.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The longest time for which such a refresh may delay a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The identities if they have changed, and the link to another site.
pub type IdentityPoll = (Option<Identities>, Option<SiteLink>);

/// The source of identities.
#[async_trait::async_trait]
pub trait IdentitySource: Send + Sync + 'static {
    /// `known` and `site` are what the caller has. After a rollback of the root group, changed identities can have the
    /// same version as `known`, or a lower one.
    async fn poll(&self, known: &Identities, site: Option<&SiteLink>) -> Result<IdentityPoll, RouteError>;

    /// The cluster that the identities belong to.
    fn cluster(&self) -> Option<ClusterId> {
        None
    }
}

#[async_trait::async_trait]
impl IdentitySource for Router {
    async fn poll(&self, known: &Identities, site: Option<&SiteLink>) -> Result<IdentityPoll, RouteError> {
        let read = self.identities_and_site().await?;
        let newer = (read.identities.stamp() != known.stamp()).then_some(read.identities);
        let link = read.site;
        // A cached bucket policy may still grant something to the removed name, which somebody else can now take.
        let has_removals = newer.as_ref().is_some_and(|newer| records::any_removed_since(newer, known));
        if has_removals || link.as_ref().map(|link| link.changed) != site.map(|link| link.changed) {
            self.forget_buckets();
        }
        Ok((newer, link))
    }

    fn cluster(&self) -> Option<ClusterId> {
        Router::cluster(self)
    }
}

/// The access keys of all identities.
pub struct Keyring {
    root: RootKey,
    sessions: SessionIssuer,
    clock: Arc<dyn Clock>,
    source: Option<Arc<dyn IdentitySource>>,
    directory: ArcSwap<IdentityDirectory>,
    /// It is stored last, so the directory and the cached buckets are at least as new.
    site: ArcSwapOption<SiteLink>,
    /// When the copy was last confirmed.
    confirmed: Mutex<Option<Instant>>,
    refreshing: tokio::sync::Mutex<()>,
    /// The queue of the requests that need a refresh. Only the first waits for `refreshing`, so a flood of unknown keys
    /// cannot delay the worker that notices revocations, and its requests do not all wake at once.
    requesting: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Keyring(version {})", self.directory.load().version)
    }
}

/// The reason why a key is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyLookupError {
    /// Unknown, disabled or expired. The caller cannot tell which.
    Invalid,
    /// The cached identities are too old to decide.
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
    /// Creates a keyring with the root key and the identities from `source`, whose secrets are decrypted with the
    /// cluster secret.
    pub fn new(
        root: RootKey,
        secret: &ClusterSecret,
        clock: Arc<dyn Clock>,
        source: Option<Arc<dyn IdentitySource>>,
    ) -> Self {
        let directory = IdentityDirectory::new(&Identities::default(), &Seal::new(secret, KEYS), &root);
        Self {
            root,
            sessions: SessionIssuer::new(secret),
            clock,
            source,
            directory: ArcSwap::from_pointee(directory),
            site: ArcSwapOption::empty(),
            confirmed: Mutex::new(None),
            refreshing: tokio::sync::Mutex::new(()),
            requesting: tokio::sync::Mutex::new(()),
        }
    }

    /// Derives session credentials from `secret` instead of the cluster secret.
    pub fn with_session_secret(self, secret: &ClusterSecret) -> Self {
        Self { sessions: SessionIssuer::new(secret), ..self }
    }

    /// The worker that keeps the copy fresh.
    pub fn worker(self: Arc<Self>) -> impl Worker {
        IdentityRefresher(self)
    }

    /// Queries the root group once for newer identities.
    pub async fn refresh(&self) {
        self.confirm(Instant::now()).await;
    }

    /// Like [`refresh`](Self::refresh), on behalf of a request. Returns whether the copy is current.
    pub async fn confirm_now(&self) -> bool {
        matches!(tokio::time::timeout(REQUEST_TIMEOUT, self.confirm(Instant::now())).await, Ok(None))
    }

    /// Queries the root group for newer identities, unless that has been done since `moment`. Returns the
    /// error of a failed query, after logging it.
    async fn confirm(&self, moment: Instant) -> Option<RouteError> {
        let source = self.source.as_ref()?;
        let _one_at_a_time = self.refreshing.lock().await;
        if self.is_confirmed_since(moment) {
            return None;
        }
        let (asked, known, site) = (Instant::now(), self.directory(), self.site());
        match source.poll(known.identities(), site.as_deref()).await {
            Ok((newer, site)) => {
                if let Some(identities) = newer {
                    let mut directory = known.updated(&identities);
                    directory.cluster = source.cluster();
                    tracing::debug!(
                        version = directory.version,
                        keys = identities.keys.len(),
                        "loaded updated identities"
                    );
                    self.directory.store(Arc::new(directory));
                }
                self.site.store(site.map(Arc::new));
                *self.confirmed.lock() = Some(asked);
                None
            }
            Err(error) => {
                tracing::debug!(%error, "failed to refresh the cached identities");
                Some(error)
            }
        }
    }

    /// The current copy, however old it is.
    pub fn directory(&self) -> Arc<IdentityDirectory> {
        self.directory.load_full()
    }

    /// The link to another site, as of the last refresh.
    pub fn site(&self) -> Option<Arc<SiteLink>> {
        self.site.load_full()
    }

    pub fn root(&self) -> &RootKey {
        &self.root
    }

    /// Issues and verifies session keys.
    pub fn sessions(&self) -> &SessionIssuer {
        &self.sessions
    }

    /// Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.unix_millis()
    }

    pub fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    fn is_confirmed_since(&self, moment: Instant) -> bool {
        self.confirmed.lock().is_some_and(|confirmed| confirmed > moment)
    }

    fn age(&self) -> Option<Duration> {
        self.confirmed.lock().map(|confirmed| confirmed.elapsed())
    }

    /// The copy, if it is fresh enough. It contains `access_key` if the root group knows that key.
    async fn copy_for(&self, access_key: &str) -> Result<Arc<IdentityDirectory>, KeyLookupError> {
        // Any invalid key triggers a refresh, whether it is known or not. The timing then does not reveal which keys
        // exist, and a key that was just enabled works too.
        let works = |directory: &IdentityDirectory| {
            directory.key(access_key).is_some_and(|key| key.works(self.clock.bounds().earliest_ms))
        };
        let mut directory = self.directory();
        let (age, arrived) = (self.age(), Instant::now());
        let missing = !works(&directory) && !is_session_key(access_key);
        if missing || age.is_none_or(|age| age > STALE_AFTER) {
            let asking = async {
                let _first = self.requesting.lock().await;
                if self.is_confirmed_since(arrived) {
                    return;
                }

                // Wait, so that a key that was just created works, while unknown keys cannot raise the load on the root
                // group.
                sleep(RETRY_DELAY.saturating_sub(self.age().unwrap_or(RETRY_DELAY))).await;
                self.confirm(arrived).await;
            };
            // Whether the refresh finishes or times out, the current copy is used.
            let _ = tokio::time::timeout(REQUEST_TIMEOUT, asking).await;
            directory = self.directory();
        }
        match self.age() {
            Some(age) if age <= STALE_AFTER => Ok(directory),
            _ if self.source.is_none() => Ok(directory),
            _ => Err(KeyLookupError::Stale),
        }
    }

    /// Identifies the owner of a verified access key. `token` is the session token that was sent with it.
    pub async fn identify(&self, access_key: &str, token: Option<&str>) -> S3Result<CallerIdentity> {
        let who = self.owner_of(access_key, token).await?;
        match self.site.load().as_deref() {
            Some(site) if site.role == SiteRole::Fenced && is_replicated(site, &who) => Err(S3Error::with_message(
                S3ErrorCode::AccessDenied,
                "This site is fenced, so it accepts only the root key and its local identities. Use the other site.",
            )),
            _ => Ok(who),
        }
    }

    async fn owner_of(&self, access_key: &str, token: Option<&str>) -> S3Result<CallerIdentity> {
        if self.root.is(access_key) {
            no_token(token)?;
            return Ok(CallerIdentity::Root { access_key: self.root.access_key().into() });
        }
        let directory = self.copy_for(access_key).await?;
        if is_session_key(access_key) {
            let identified = self.identify_session(access_key, token, &directory);
            let is_newer = |claims: SessionClaims| claims.provenance.version > directory.version;
            // The session may belong to a role or user that another gateway learned about first.
            if identified.is_err()
                && token.and_then(|token| self.sessions.claims(access_key, token)).is_some_and(is_newer)
            {
                let _ = tokio::time::timeout(REQUEST_TIMEOUT, self.refresh()).await;
                return self.identify_session(access_key, token, &self.directory());
            }
            return identified;
        }
        no_token(token)?;
        self.check_lifetime(|now_ms| {
            let key = directory.key(access_key).filter(|key| key.works(now_ms));
            Ok(key.ok_or(KeyLookupError::Invalid)?.who.clone())
        })
    }

    fn identify_session(
        &self,
        access_key: &str,
        token: Option<&str>,
        directory: &IdentityDirectory,
    ) -> S3Result<CallerIdentity> {
        self.check_lifetime(|now_ms| self.sessions.identify(access_key, token, directory, now_ms))
    }

    /// While the time is in doubt, credentials must be valid at the latest possible time, and a refusal is temporary.
    fn check_lifetime(&self, identify_at: impl FnOnce(u64) -> S3Result<CallerIdentity>) -> S3Result<CallerIdentity> {
        let time = self.clock.bounds();
        identify_at(time.latest_ms).map_err(|error| if time.earliest_ms < time.latest_ms { slow_down() } else { error })
    }

    /// Whether `secret` belongs to a valid key. An unknown key and a wrong secret are indistinguishable.
    pub async fn knows(self: &Arc<Self>, access_key: &str, secret: &str) -> S3Result<bool> {
        match SecretProvider(self.clone()).get_secret_key(access_key).await {
            // Compare hashes, so that the time taken does not depend on where the secrets differ.
            Ok(known) => Ok(Sha256::digest(known.expose()) == Sha256::digest(secret)),
            Err(error) if *error.code() == S3ErrorCode::InvalidAccessKeyId => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// A value that changes when a user's key is re-encrypted. `None` for the root key and for sessions.
    pub fn mark(&self, access_key: &str) -> Option<Fingerprint> {
        self.directory.load().key(access_key).map(|key| key.mark)
    }

    /// The expiry time of a user's key in Unix milliseconds.
    pub fn expires_ms(&self, access_key: &str) -> Option<u64> {
        self.directory.load().key(access_key)?.expires_ms
    }
}

/// Whether the other site can revoke the caller's access.
fn is_replicated(site: &SiteLink, who: &CallerIdentity) -> bool {
    match who {
        CallerIdentity::Anonymous | CallerIdentity::Root { .. } => false,
        CallerIdentity::User { name, .. } => !site.scope.is_local(name),
        CallerIdentity::Session { role, provenance, .. } => {
            let mut ancestors = provenance.user.iter().chain(&provenance.roles);
            !site.scope.is_local(role) || ancestors.any(|name| !site.scope.is_local(name))
        }
    }
}

fn no_token(token: Option<&str>) -> S3Result<()> {
    match token {
        None => Ok(()),
        Some(_) => Err(super::session::invalid_token()),
    }
}

/// Provides a key's secret to the signature check.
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
        if is_session_key(access_key) {
            return Ok(ring.sessions.secret(access_key).key());
        }
        let found = directory.key(access_key);
        let secret = found.as_ref().map_or(root, |key| key.secret.key());
        match found {
            Some(key) if key.works(ring.clock.bounds().earliest_ms) => Ok(secret),
            _ => Err(KeyLookupError::Invalid.into()),
        }
    }
}

struct IdentityRefresher(Arc<Keyring>);

impl Worker for IdentityRefresher {
    const NAME: &'static str = "identities";
    const RUNS_AT_START: bool = true;

    fn interval(&self) -> Option<Duration> {
        Some(CONFIRM_INTERVAL)
    }

    async fn work(&mut self, activity: &Activity) -> Next {
        if let Some(error) = self.0.confirm(Instant::now()).await {
            activity.failed(error);
        }
        // The grid would shorten this interval by a fifth.
        Next::After(CONFIRM_INTERVAL)
    }
}

#[cfg(test)]
mod tests;
