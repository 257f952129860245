//! Sign-in with the password of an LDAP directory, and the rounds that keep its users up to date. Both only write
//! [records](holdfast_gateway_iam::ldap), from which every gateway decides alone, so no S3 request waits for the
//! directory.
//!
//! ```text
//!  sign_in ─┬─▶ lookup ─▶ directory (client)      what the directory says
//!  round ───┴─▶ admission ─▶ the identities       what follows from it
//! ```

mod active_directory;
mod admission;
mod attempts;
mod check;
mod client;
mod config;
mod directory;
mod enroll;
mod filter;
mod generalized_time;
mod group_survey;
mod lookup;
mod membership;
mod person;
mod round;
mod sign_in;
mod survey;
mod worker;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_cluster::router::{IdentityChangeError, RouteError, Router};
use holdfast_gateway_iam::ldap::{self, LdapRound};
use holdfast_wire::identity::{Identities, IdentityChange};
use holdfast_wire::site::SITE_USER;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::admission::IdentityView;
use self::attempts::Attempts;
pub use self::check::{CheckedEntry, LdapCheck};
pub use self::client::{LdapClient, PasswordReader};
pub use self::config::{LdapConfig, LdapSecurity, LdapServer, ServiceAccount};
pub use self::directory::{Entry, LdapConnection, LdapDirectory, LdapError, Search, SearchOutcome, SearchScope};
pub use self::enroll::{EnrollError, LdapSubject};
pub use self::filter::{GroupFilter, UserFilter};
use self::lookup::Lookup;
pub use self::lookup::probe;
pub use self::round::{RoundError, RoundReport};
pub use self::sign_in::{LdapLogin, SignInError};
use crate::audit::{AuditRecord, Auditor};
use crate::auth::Keyring;
use crate::call::ANONYMOUS;

/// How many sign-ins of one gateway use the directory at once.
const SIGN_INS_MAX: usize = 16;

/// Computes changes from the current identities. It is called again after a concurrent change.
pub type IdentityDecision<'a> = dyn Fn(&Identities) -> Vec<IdentityChange> + Send + Sync + 'a;

/// Changes the cluster's identities.
#[async_trait::async_trait]
pub trait IdentityWriter: Send + Sync + 'static {
    async fn change(&self, decide: &IdentityDecision<'_>) -> Result<(), RouteError>;
}

#[async_trait::async_trait]
impl IdentityWriter for Router {
    async fn change(&self, decide: &IdentityDecision<'_>) -> Result<(), RouteError> {
        match self.change_identities(move |now| Ok::<_, Infallible>(decide(now))).await {
            Ok(_) => Ok(()),
            Err(IdentityChangeError::Refused(refusal)) => Err(RouteError::Root(refusal)),
            Err(error) => Err(RouteError::SlowDown(error.to_string())),
        }
    }
}

/// What a gateway needs to use a directory.
pub struct LdapSettings {
    pub config: LdapConfig,
    pub directory: Arc<dyn LdapDirectory>,
    /// Whether a user may have this name.
    pub is_user_name: fn(&str) -> bool,
}

/// One gateway's use of the directory.
pub struct LdapService {
    settings: LdapSettings,
    keyring: Arc<Keyring>,
    writer: Arc<dyn IdentityWriter>,
    audit: Auditor,
    attempts: Attempts,
    sign_ins: Semaphore,
    accepted: AtomicU64,
    refused: AtomicU64,
    failed: AtomicU64,
}

/// The figures for metrics.
#[derive(Clone, Debug, Default)]
pub struct LdapStatus {
    /// Sign-ins at this gateway that succeeded.
    pub accepted: u64,
    pub refused: u64,
    /// Sign-ins that could not be decided.
    pub failed: u64,
    /// Whether the cluster's last round had no error, and is recent.
    pub is_synchronized: bool,
    /// See [`LdapRound::completed_ms`].
    pub completed_ms: Option<u64>,
    /// See [`ldap::valid_until_ms`].
    pub valid_until_ms: Option<u64>,
}

impl LdapService {
    pub fn new(settings: LdapSettings, keyring: Arc<Keyring>, writer: Arc<dyn IdentityWriter>, audit: Auditor) -> Self {
        Self {
            attempts: Attempts::new(settings.config.attempts),
            settings,
            keyring,
            writer,
            audit,
            sign_ins: Semaphore::new(SIGN_INS_MAX),
            accepted: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }
    }

    pub fn config(&self) -> &LdapConfig {
        &self.settings.config
    }

    /// See [`probe`].
    pub async fn probe(&self) -> Result<(), LdapError> {
        probe(&*self.settings.directory, self.config()).await
    }

    pub fn status(&self) -> LdapStatus {
        let view = self.cached_view();
        let LdapRound { completed_ms, error, .. } = ldap::round(&view.now).unwrap_or_default();
        let is_recent = |at: u64| view.now_ms.saturating_sub(at) <= 3 * self.interval_ms();
        LdapStatus {
            accepted: self.accepted.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            failed: self.failed.load(Ordering::Relaxed),
            is_synchronized: error.is_none() && completed_ms.is_some_and(is_recent),
            completed_ms,
            valid_until_ms: ldap::valid_until_ms(&view.now),
        }
    }

    fn interval_ms(&self) -> u64 {
        self.config().sync_interval.as_millis() as u64
    }

    async fn lookup(&self) -> Result<Lookup<'_>, LdapError> {
        if self.keyring.clock().doubt().is_some() {
            return Err(LdapError::TimeInDoubt);
        }
        Lookup::open(&*self.settings.directory, self.config(), self.keyring.now_ms()).await
    }

    /// Whether a person may bring this name. Anybody who can name an entry could otherwise take over what it stands for.
    fn is_new_name(&self, name: &str) -> bool {
        (self.settings.is_user_name)(name) && !self.keyring.root().is(name) && ![SITE_USER, ANONYMOUS].contains(&name)
    }

    fn cached_view(&self) -> IdentityView {
        IdentityView {
            site: self.keyring.site(),
            now: self.keyring.directory().identities().clone(),
            now_ms: self.keyring.now_ms(),
            stale_max_ms: self.config().stale_max.as_millis() as u64,
        }
    }

    async fn view(&self) -> Result<IdentityView, RouteError> {
        match self.keyring.confirm_now().await {
            true => Ok(self.cached_view()),
            false => Err(RouteError::SlowDown("the root group does not respond".to_owned())),
        }
    }

    /// Applies the changes that `decide` computes from the current identities, and returns what it has concluded.
    async fn change<T: Send>(
        &self,
        decide: impl Fn(&IdentityView) -> (Vec<IdentityChange>, T) + Send + Sync,
    ) -> Result<T, RouteError> {
        let concluded = Mutex::new(None);
        let changes = |now: &Identities| {
            let (changes, outcome) = decide(&IdentityView { now: now.clone(), ..self.cached_view() });
            *concluded.lock() = Some(outcome);
            changes
        };
        self.writer.change(&changes).await?;
        self.keyring.confirm_now().await;
        let outcome = concluded.lock().take();
        outcome.ok_or_else(|| RouteError::SlowDown("the identities were not read".to_owned()))
    }

    /// An audit record of a successful action of the gateway itself.
    fn audit_record<'a>(&self, what: &'a str, resource: &'a str, why: Option<String>) -> AuditRecord<'a> {
        AuditRecord {
            time_ms: self.keyring.now_ms(),
            interface: "ldap",
            who: "ldap",
            who_id: None,
            access_key: None,
            what,
            resource,
            result: "done",
            status: 200,
            code: None,
            why,
            needed: None,
            source: None,
            request_id: "",
        }
    }

    fn audit(&self, record: &AuditRecord<'_>) {
        self.audit.0.iter().for_each(|sink| sink.record(record));
    }
}

impl fmt::Debug for LdapService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LdapService").field(&self.config().servers).finish()
    }
}

#[cfg(test)]
pub(crate) mod tests;
