//! Sign-in with a name and a password.
//!
//! The password is tried last, and only for a person who would get access, so the others' accounts cannot be locked
//! through a gateway. Every refusal before that looks like a wrong password; the audit log has the reason.

use std::sync::atomic::Ordering;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_iam::policy::Caller;
use http::StatusCode;
use tokio::time::{Instant, sleep_until, timeout};

use super::LdapService;
use super::admission::{Admission, AdmissionError, IdentityView};
use super::directory::LdapError;
use super::membership::Memberships;
use super::person::Person;
use crate::audit::{self, AuditRecord};
use crate::auth::session::{SESSION_MAX_MS, SessionClaims};
use crate::call::{ClientOrigin, Provenance};

const NAME_BYTES_MAX: usize = 256;
const PASSWORD_BYTES_MAX: usize = 1024;
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(25);

/// An attempt to sign in. It has no `Debug`, so that it cannot be logged.
#[derive(Clone, Copy)]
pub struct LdapLogin<'a> {
    pub name: &'a str,
    pub password: &'a str,
    pub origin: ClientOrigin,
    pub request_id: &'a str,
}

/// What a client learns of a failed sign-in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignInError {
    #[error("The user name or password is incorrect, the account has no access, or it had too many failed sign-ins")]
    Denied,
    #[error("There were too many failed sign-ins from this address. Try again in a minute")]
    Throttled,
    #[error("Directory passwords are accepted only over HTTPS (see the setting ldap-passwords-over)")]
    Insecure,
    #[error("The directory or the cluster is unavailable. Try again later")]
    Unavailable,
    #[error("This site is not the primary, and has no current record of this user. Sign in at the primary site")]
    Standby,
}

impl SignInError {
    pub fn status(self) -> StatusCode {
        match self {
            Self::Denied | Self::Insecure | Self::Standby => StatusCode::FORBIDDEN,
            Self::Throttled => StatusCode::TOO_MANY_REQUESTS,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// What an operator learns of it.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the connection does not use TLS")]
    Insecure,
    #[error("too many sign-ins from this address have failed")]
    AddressLimit,
    #[error("too many sign-ins to this account have failed, so the password was not tried")]
    AccountLimit,
    #[error("the name or the password is empty, too long or has a control character")]
    Malformed,
    #[error("no entry matches the name")]
    Unknown,
    #[error("the directory rejected the password")]
    Password,
    #[error("the sign-in timed out")]
    Timeout,
    #[error(transparent)]
    Admission(#[from] AdmissionError),
    #[error(transparent)]
    Directory(#[from] LdapError),
    #[error("the identities are unavailable: {0}")]
    Cluster(#[from] RouteError),
}

impl Failure {
    fn public(&self) -> SignInError {
        match self {
            Self::Insecure => SignInError::Insecure,
            Self::AddressLimit => SignInError::Throttled,
            Self::Timeout | Self::Cluster(_) => SignInError::Unavailable,
            Self::Directory(error) if error.is_outage() => SignInError::Unavailable,
            Self::Admission(AdmissionError::Standby) => SignInError::Standby,
            Self::AccountLimit
            | Self::Malformed
            | Self::Unknown
            | Self::Password
            | Self::Admission(_)
            | Self::Directory(_) => SignInError::Denied,
        }
    }
}

impl LdapService {
    /// Checks a password, and returns the claims of a session that `lasts` this long, or 12 hours if that is less.
    pub async fn sign_in(&self, login: LdapLogin<'_>, lasts: Duration) -> Result<SessionClaims, SignInError> {
        // The typed name is never recorded, because people type passwords into the wrong field.
        let (started, mut entry) = (Instant::now(), String::new());
        let outcome = timeout(SIGN_IN_TIMEOUT, self.authenticate(login, &mut entry)).await;
        let record = |why| AuditRecord {
            source: Some(login.origin.address),
            request_id: login.request_id,
            ..self.audit_record("SignIn", &entry, why)
        };
        let failure = match outcome.unwrap_or(Err(Failure::Timeout)) {
            Ok(Admission { name, link, .. }) => {
                self.accepted.fetch_add(1, Ordering::Relaxed);
                self.audit(&AuditRecord { who: &Caller::User(&name).arn().unwrap_or_default(), ..record(None) });
                let issued_ms = self.keyring.now_ms();
                return Ok(SessionClaims {
                    role: String::new(),
                    session: link.session_mark(),
                    policy: None,
                    expires_ms: issued_ms + SESSION_MAX_MS.min(lasts.as_secs().saturating_mul(1000)),
                    provenance: Provenance { user: Some(name), ..self.keyring.directory().provenance(issued_ms, None) },
                });
            }
            Err(failure) => failure,
        };
        let error = failure.public();
        let (counter, result) = match error {
            SignInError::Unavailable => (&self.failed, audit::result(error.status())),
            _ => (&self.refused, audit::result(StatusCode::FORBIDDEN)),
        };
        counter.fetch_add(1, Ordering::Relaxed);
        let status = error.status().as_u16();
        self.audit(&AuditRecord { who: "unknown", result, status, ..record(Some(failure.to_string())) });
        // Failures end at a whole second, so that their duration does not show how far they got.
        sleep_until(started + Duration::from_secs(started.elapsed().as_secs() + 1)).await;
        Err(error)
    }

    /// Whether a client's connection is safe enough for a password.
    pub fn accepts_passwords_from(&self, origin: ClientOrigin) -> bool {
        origin.secure || origin.address.is_loopback() || self.config().passwords_over_http
    }

    /// `entry` receives the DN of the person, once that is known.
    async fn authenticate(&self, login: LdapLogin<'_>, entry: &mut String) -> Result<Admission, Failure> {
        let address = login.origin.address;
        if !self.accepts_passwords_from(login.origin) {
            return Err(Failure::Insecure);
        }
        let _slot = self.sign_ins.acquire().await;
        if !self.attempts.admits(address) {
            return Err(Failure::AddressLimit);
        }
        let verified = self.verify(login, entry).await;
        if verified.as_ref().is_err_and(|failure| failure.public() == SignInError::Denied) {
            self.attempts.count_failure(address);
        }
        let (person, memberships) = verified?;
        let admit = |view: &IdentityView| view.admit(&person, &memberships, |name| self.is_new_name(name));
        Ok(self.store(admit, login.request_id).await??)
    }

    async fn verify(&self, login: LdapLogin<'_>, entry: &mut String) -> Result<(Person, Memberships), Failure> {
        let LdapLogin { name, password, .. } = login;
        // A server may take a bind without a password for an anonymous one and report success, and may end a password
        // at a NUL.
        let has_password = (1..=PASSWORD_BYTES_MAX).contains(&password.len()) && !password.contains('\0');
        if !has_password || name.trim().is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
            return Err(Failure::Malformed);
        }
        let view = self.view().await?;
        let lookup = self.lookup().await?;
        let person = lookup.named(name).await?.ok_or(Failure::Unknown)?;
        entry.clone_from(&person.spelled_dn);
        let memberships = lookup.memberships(&view, &person).await?;
        view.admit(&person, &memberships, |name| self.is_new_name(name))?;
        let attempt = self.attempts.begin(&person.id).await.ok_or(Failure::AccountLimit)?;
        if !lookup.accepts(&person, password).await? {
            return Err(Failure::Password);
        }
        attempt.succeed();
        Ok((person, memberships))
    }
}
