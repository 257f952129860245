//! Console sessions. Nothing is stored on the server: an encrypted cookie holds the access key ID and the expiry, never
//! a secret key. The cookie is valid only with a header whose hash it contains, because other services on the same host
//! receive the cookie too.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use holdfast_gateway::auth::directory::Fingerprint;
use holdfast_gateway::auth::facts::CallerContext;
use holdfast_gateway::auth::sign::SigningIdentity;
use holdfast_gateway::auth::{Keyring, session as sts};
use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::sts::StsError;
use holdfast_gateway::sts::federated_user::FederatedUser;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::seam::Random;
use http::{HeaderMap, StatusCode, header};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::reply::ConsoleError;
use crate::config::Secret;

/// The header that the page sends with every request.
pub const HEADER: &str = "x-holdfast-console";
const COOKIE: &[u8] = b"cookie";
/// Session lifetime for users.
pub const USER: Duration = Duration::from_secs(12 * 3600);
/// Session lifetime for the root key and for roles, whose sessions cannot be revoked.
const OTHERS: Duration = Duration::from_secs(3600);
/// Maximum length of a name in the cookie, in characters.
const NAME_MAX: usize = 128;

/// How the user signed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInMethod {
    /// With an access key.
    Key,
    /// Through the identity provider, under this name.
    Provider(String),
    /// As this user of the proxy. Every request must name the same user, because the proxy's session may have changed.
    Proxy(String),
    /// With a directory password.
    Ldap,
}

/// The content of the cookie.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CookieClaims {
    access_key: String,
    /// Session token, for temporary credentials.
    token: Option<String>,
    /// Fingerprint of the encrypted key at sign-in. Re-encrypting the key ends all its sessions.
    mark: Option<Fingerprint>,
    /// The hash of the header's value.
    proof: Fingerprint,
    until_ms: u64,
    via: SignInMethod,
}

impl CookieClaims {
    fn session(self, who: CallerIdentity) -> Session {
        let Self { access_key, token, mark, proof, until_ms, via } = self;
        Session { who, until_ms, proof, via, access_key, token, mark }
    }
}

/// The session of a signed-in user.
#[derive(Clone, Debug)]
pub struct Session {
    pub who: CallerIdentity,
    /// Expiry, in Unix milliseconds.
    pub until_ms: u64,
    /// Hash of the header value; identifies the session.
    pub proof: Fingerprint,
    pub via: SignInMethod,
    access_key: String,
    token: Option<String>,
    mark: Option<Fingerprint>,
}

impl Session {
    /// The credentials that sign the session's requests.
    pub fn with(&self) -> SigningIdentity<'_> {
        SigningIdentity { access_key: &self.access_key, token: self.token.as_deref() }
    }
}

/// Credentials entered in the sign-in form.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    access_key: String,
    secret_key: String,
    /// Session token, for temporary credentials.
    #[serde(default)]
    session_token: Option<String>,
}

/// A new session, with the values to send to the browser.
pub struct NewSession {
    pub session: Session,
    /// The cookie's value.
    pub cookie: String,
    /// The header's value.
    pub header: String,
}

/// Creates and verifies sessions.
pub struct ConsoleSessions {
    keyring: Arc<Keyring>,
    seal: Seal,
    random: Arc<dyn Random>,
    proxy_secret: Option<Secret>,
}

impl ConsoleSessions {
    /// Sessions are for keys in `keyring`; `seal` encrypts the cookies.
    pub fn new(keyring: Arc<Keyring>, seal: Seal, random: Arc<dyn Random>, proxy_secret: Option<Secret>) -> Self {
        Self { keyring, seal, random, proxy_secret }
    }

    /// Signs in with a key. Returns `None` if the key is unknown or the secret is wrong.
    pub async fn begin(&self, given: Credentials) -> Result<Option<NewSession>, ConsoleError> {
        let Credentials { access_key, secret_key, session_token } = given;
        let token = session_token.filter(|token| !token.is_empty());
        if !self.keyring.knows(&access_key, &secret_key).await.map_err(|_| ConsoleError::busy())? {
            return Ok(None);
        }
        Ok(self.open(access_key, token, SignInMethod::Key).await)
    }

    /// The sorted names of the roles whose trust policy accepts `person`.
    pub async fn roles(&self, person: &FederatedUser, context: &CallerContext<'_>) -> Vec<String> {
        // Include roles that were created a moment ago.
        self.keyring.refresh().await;
        let directory = self.keyring.directory();
        let fitting = directory.roles().filter(|(name, role)| person.fits(name, role, context));
        fitting.map(|(name, _)| name.clone()).collect()
    }

    /// The current version of all users, roles and policies.
    pub async fn identities_version(&self) -> u64 {
        self.keyring.refresh().await;
        self.keyring.directory().version
    }

    /// Starts a session for a role that trusts `person`. Its temporary key, which signs share links, lasts for the
    /// role's maximum session duration.
    pub async fn assume(&self, person: &FederatedUser, role: &str) -> Result<NewSession, ConsoleError> {
        let (directory, issued_ms) = (self.keyring.directory(), self.now_ms());
        let expires_ms =
            issued_ms + u64::from(directory.role(role).ok_or_else(ConsoleError::busy)?.session_max_s) * 1000;
        let provenance = directory.provenance(issued_ms, Some(person.identity.clone()));
        let claims = sts::SessionClaims {
            role: role.to_owned(),
            session: person.session_name(),
            policy: None,
            expires_ms,
            provenance,
        };
        let via = match person.identity.audience {
            Some(_) => SignInMethod::Provider(person.name.chars().take(NAME_MAX).collect()),
            None => SignInMethod::Proxy(person.identity.subject.clone()),
        };
        self.issue(&claims, via).await
    }

    /// Starts a session with a temporary key for `claims`.
    pub async fn issue(&self, claims: &sts::SessionClaims, via: SignInMethod) -> Result<NewSession, ConsoleError> {
        let key = self.keyring.sessions().issue(&*self.random, claims);
        self.open(key.access_key, Some(key.token), via).await.ok_or_else(ConsoleError::busy)
    }

    async fn open(&self, access_key: String, token: Option<String>, via: SignInMethod) -> Option<NewSession> {
        let who = self.keyring.identify(&access_key, token.as_deref()).await.ok()?;
        let mark = self.keyring.mark(&access_key);
        let lasts = if mark.is_some() || via == SignInMethod::Ldap { USER } else { OTHERS };
        let with = SigningIdentity { access_key: &access_key, token: token.as_deref() };
        let until_ms = self.key_ends_ms(with).min(self.now_ms() + lasts.as_millis() as u64);
        let mut header = [0; 32];
        self.random.fill(&mut header);
        let header = URL_SAFE_NO_PAD.encode(header);
        let claims = CookieClaims { access_key, token, mark, proof: Sha256::digest(&header).into(), until_ms, via };
        Some(NewSession { cookie: self.sealed(COOKIE, &claims), session: claims.session(who), header })
    }

    /// When a key expires, in Unix milliseconds; `u64::MAX` if it never does.
    pub fn key_ends_ms(&self, with: SigningIdentity<'_>) -> u64 {
        let of_user = self.keyring.expires_ms(with.access_key);
        self.of_role(with).map(|claims| claims.expires_ms).or(of_user).unwrap_or(u64::MAX)
    }

    /// The claims in the session token of a temporary key.
    pub fn of_role(&self, with: SigningIdentity<'_>) -> Option<sts::SessionClaims> {
        self.keyring.sessions().claims(with.access_key, with.token?)
    }

    /// The user named by the proxy. Other clients can reach this port too, so the name is trusted only with the proxy's
    /// secret. Both names (`kube:admin`) and the secret may contain colons, so the pair is split by the secret's
    /// length.
    pub fn proxy_user(&self, headers: &HeaderMap) -> Option<String> {
        let secret = self.proxy_secret.as_ref()?;
        let basic = headers.get(header::AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
        let pair = String::from_utf8(STANDARD.decode(basic).ok()?).ok()?;
        let (user, password) = pair.split_at_checked(pair.len().checked_sub(secret.reveal().len())?)?;
        whole_name(user.strip_suffix(':').filter(|user| secret.is(password.as_bytes()) && !user.is_empty())?, headers)
    }

    /// The valid session in the request's cookie, if any.
    async fn find(&self, headers: &HeaderMap, name: &str) -> Option<Session> {
        let claims: CookieClaims = cookies(headers, name).find_map(|cookie| self.opened(COOKIE, cookie))?;
        let replaced =
            matches!(&claims.via, SignInMethod::Proxy(user) if self.proxy_user(headers).as_ref() != Some(user));
        if replaced || self.keyring.clock().bounds().latest_ms >= claims.until_ms {
            return None;
        }
        let with = SigningIdentity { access_key: &claims.access_key, token: claims.token.as_deref() };
        let who = self.identify(with, claims.mark).await?;
        Some(claims.session(who))
    }

    /// The user of a session with their current policies; `None` if the session or its key has been revoked.
    pub async fn current_user(&self, session: &Session) -> Option<CallerIdentity> {
        self.identify(session.with(), session.mark).await
    }

    async fn identify(&self, with: SigningIdentity<'_>, mark: Option<Fingerprint>) -> Option<CallerIdentity> {
        let who = self.keyring.identify(with.access_key, with.token).await.ok()?;
        (self.keyring.mark(with.access_key) == mark).then_some(who)
    }

    /// Authenticates a request from the page, which must carry both the cookie and the header.
    pub async fn calling(&self, headers: &HeaderMap, name: &str) -> Result<Session, ConsoleError> {
        let session = self.find(headers, name).await.ok_or_else(ConsoleError::nobody)?;
        let header = headers.get(HEADER).ok_or_else(ConsoleError::nobody)?;
        let proof: Fingerprint = Sha256::digest(header.as_bytes()).into();
        if proof == session.proof { Ok(session) } else { Err(ConsoleError::nobody()) }
    }

    /// Authenticates a request from a link, which carries a ticket instead of the header.
    pub async fn following(
        &self,
        headers: &HeaderMap,
        name: &str,
        proof: Fingerprint,
    ) -> Result<Session, ConsoleError> {
        let session = self.find(headers, name).await.filter(|session| session.proof == proof);
        session.ok_or_else(ConsoleError::nobody)
    }

    /// Encrypts and authenticates a value. `purpose` prevents one kind of value from being used as another.
    pub fn sealed(&self, purpose: &[u8], what: &impl Serialize) -> String {
        let plain = postcard::to_vec(what).expect("claims are always encodable");
        URL_SAFE_NO_PAD.encode(self.seal.seal(&*self.random, purpose, &plain))
    }

    /// Decrypts a value made by [`Self::sealed`].
    pub fn opened<T: for<'a> Deserialize<'a>>(&self, purpose: &[u8], text: &str) -> Option<T> {
        let sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        postcard::from_bytes(&self.seal.open(purpose, &sealed).ok()?).ok()
    }

    /// Fails while the time is in doubt, because a new session or link could outlive its limit.
    pub fn check_time(&self) -> Result<(), ConsoleError> {
        match self.keyring.clock().doubt() {
            Some(_) => Err(ConsoleError(StatusCode::SERVICE_UNAVAILABLE, StsError::TimeInDoubt.to_string())),
            None => Ok(()),
        }
    }

    /// Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.keyring.now_ms()
    }
}

/// OpenShift's oauth-proxy truncates a user name at its first `@`. The full name is in `X-Forwarded-Email`, with
/// `@cluster.local` appended to names that had no `@`. An address that does not begin with the user name comes from a
/// different kind of proxy and is ignored.
fn whole_name(user: &str, headers: &HeaderMap) -> Option<String> {
    let mut lines = headers.get_all("x-forwarded-email").iter();
    let email = match (lines.next(), lines.next()) {
        (None, _) => return Some(user.to_owned()),
        (Some(line), None) => std::str::from_utf8(line.as_bytes()).ok()?,
        (Some(_), Some(_)) => return None,
    };
    let was_cut = email.split_once('@').is_some_and(|(local, domain)| local == user && domain != "cluster.local");
    Some(if was_cut { email } else { user }.to_owned())
}

/// The cookie name includes the port, because browsers share cookies across ports and several consoles may run on one
/// machine.
pub fn cookie_name(host: &str) -> String {
    match host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
        Some((_, port)) => format!("holdfast-{port}"),
        None => "holdfast".to_owned(),
    }
}

fn cookies<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a str> {
    let all = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let pairs = all.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.filter(move |(found, _)| *found == name).map(|(_, value)| value)
}
