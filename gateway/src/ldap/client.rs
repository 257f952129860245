//! The directory over the network, with the library ldap3.
//!
//! ldap3 would open its own sockets, so it gets one end of a socket pair, and a task relays the other to a connection of
//! our network and TLS. It panics on some malformed responses, so each operation runs in a task of its own.

use std::collections::HashMap;
use std::fmt::Display;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::seam::{Connection, Net};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapResult, Scope, SearchEntry, SearchOptions, StdStream};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::config::{LdapConfig, LdapSecurity, LdapServer, ServiceAccount};
use super::directory::{Entry, LdapConnection, LdapDirectory, LdapError, Search, SearchOutcome, SearchScope};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const OPERATION_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server that has failed is tried last, so that sign-ins do not each wait for its timeout.
const DEMOTION_MIN: Duration = Duration::from_secs(30);
/// The same in rounds. A server that accepts a bind but fails to search would otherwise get every round.
const DEMOTION_ROUNDS: u32 = 3;
/// The pause before a rejected password of the service account is sent again. It doubles with each rejection.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The extended request StartTLS with message ID 1 (RFC 4511, 4.14.1).
const START_TLS: &[u8] = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037";
const START_TLS_RESPONSE_MAX: usize = 4096;

/// Result codes (RFC 4511, appendix A).
const SUCCESS: u32 = 0;
const TIME_LIMIT_EXCEEDED: u32 = 3;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const ADMIN_LIMIT_EXCEEDED: u32 = 11;
const NO_SUCH_OBJECT: u32 = 32;
const INVALID_CREDENTIALS: u32 = 49;
const BUSY: u32 = 51;
const UNAVAILABLE: u32 = 52;

/// Reads the service account's password from its file. `None` if the file is unusable at the moment.
pub type PasswordReader = Arc<dyn Fn() -> Option<SigningSecret> + Send + Sync>;

/// Connects to the servers of a directory.
#[derive(Clone)]
pub struct LdapClient {
    servers: Vec<LdapServer>,
    /// It has the password that was read last.
    account: Arc<Mutex<Option<ServiceAccount>>>,
    password_reader: Option<PasswordReader>,
    net: Arc<dyn Net>,
    /// `None` if no CA is known.
    tls: Option<Arc<dyn TlsClient>>,
    /// When each server last failed, by address.
    failed: Arc<Mutex<HashMap<String, Instant>>>,
    demotion: Duration,
    /// The servers that have rejected the service account's password, by address.
    rejected: Arc<Mutex<HashMap<String, Rejection>>>,
}

/// Anybody can start a sign-in, so sending a rejected password each time would soon lock the service account.
struct Rejection {
    result: String,
    tried: Instant,
    pause: Duration,
}

struct ServerConnection {
    client: LdapClient,
    server: LdapServer,
    ldap: Ldap,
    _relay: AbortOnDropHandle<()>,
}

impl LdapClient {
    pub fn new(config: &LdapConfig, net: Arc<dyn Net>, tls: Option<Arc<dyn TlsClient>>) -> Self {
        Self {
            servers: config.servers.clone(),
            account: Arc::new(Mutex::new(config.account.clone())),
            password_reader: None,
            net,
            tls,
            failed: Arc::default(),
            demotion: DEMOTION_MIN.max(config.sync_interval * DEMOTION_ROUNDS),
            rejected: Arc::default(),
        }
    }

    /// Makes it read the password again before each connection.
    pub fn with_password_reader(self, reader: PasswordReader) -> Self {
        Self { password_reader: Some(reader), ..self }
    }

    /// The service account with its current password. A new password ends the pauses that the old one has caused.
    fn current_account(&self) -> Option<ServiceAccount> {
        let mut guard = self.account.lock();
        let account = guard.as_mut()?;

        if let Some(password) = self.password_reader.as_ref().and_then(|read| read())
            && password.expose() != account.password.expose()
        {
            tracing::info!("reloaded the rotated password of ldap-bind-dn");
            account.password = password;
            self.rejected.lock().clear();
        }
        Some(account.clone())
    }

    fn has_failed(&self, server: &LdapServer) -> bool {
        self.failed.lock().get(&server.address).is_some_and(|at| at.elapsed() < self.demotion)
    }

    /// Records a failure, and describes it.
    fn fail(&self, server: &LdapServer, why: impl Display) -> String {
        self.failed.lock().insert(server.address.clone(), Instant::now());
        format!("{server}: {why}")
    }

    async fn open_as_service(&self, server: &LdapServer) -> io::Result<ServerConnection> {
        let account = self.current_account();
        self.check_pause(server)?;
        let connection = self.open(server).await?;
        let Some(account) = account else { return Ok(connection) };
        let result = connection.bind(&account.name, account.password.expose(), CONNECT_TIMEOUT).await?;
        if result.rc == SUCCESS {
            self.rejected.lock().remove(&server.address);
            return Ok(connection);
        }
        if result.rc == INVALID_CREDENTIALS {
            let first = Rejection { result: result.to_string(), tried: Instant::now(), pause: PAUSE_MIN };
            self.rejected.lock().entry(server.address.clone()).or_insert(first);
        }
        Err(io::Error::other(format!("it rejected ldap-bind-dn or its password: {result}")))
    }

    /// After a rejection, lets one caller through at the end of each pause.
    fn check_pause(&self, server: &LdapServer) -> io::Result<()> {
        let mut rejected = self.rejected.lock();
        let Some(Rejection { result, tried, pause }) = rejected.get_mut(&server.address) else { return Ok(()) };
        if tried.elapsed() < *pause {
            return Err(io::Error::other(format!(
                "it rejected ldap-bind-dn or its password: {result}; to avoid locking the account, this gateway waits {} s \
                 between attempts, or until it gets another password",
                pause.as_secs()
            )));
        }
        (*tried, *pause) = (Instant::now(), PAUSE_MAX.min(*pause * 2));
        Ok(())
    }

    async fn open(&self, server: &LdapServer) -> io::Result<ServerConnection> {
        let mut remote =
            timeout(CONNECT_TIMEOUT, self.dial(server)).await.map_err(|_| timed_out(CONNECT_TIMEOUT))??;
        let (theirs, ours) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let mut ours = tokio::net::UnixStream::from_std(ours)?;
        let settings = LdapConnSettings::new().set_std_stream(StdStream::Unix(theirs));
        let (driver, ldap) = LdapConnAsync::with_settings(settings, "ldapi:///").await.map_err(io::Error::other)?;
        let relay = tokio::spawn(async move {
            // The end of either is reported to the operations that wait.
            tokio::select! {
                _ = driver.drive() => {}
                _ = copy_bidirectional(&mut ours, &mut remote) => {}
            }
        });
        Ok(ServerConnection {
            client: self.clone(),
            server: server.clone(),
            ldap,
            _relay: AbortOnDropHandle::new(relay),
        })
    }

    async fn dial(&self, server: &LdapServer) -> io::Result<Box<dyn Connection>> {
        let mut stream = self.net.connect(&server.address).await?;
        match server.security {
            LdapSecurity::Plain => return Ok(stream),
            LdapSecurity::StartTls => start_tls(&mut *stream).await?,
            LdapSecurity::Tls => {}
        }
        let tls = self.tls.as_ref().ok_or_else(|| io::Error::other("no system CA bundle was found; set ldap-ca"))?;
        tls.upgrade(&server.address, stream).await
    }
}

#[async_trait::async_trait]
impl LdapDirectory for LdapClient {
    async fn connect(&self) -> Result<Box<dyn LdapConnection>, LdapError> {
        let (failed, others): (Vec<_>, Vec<_>) = self.servers.iter().partition(|server| self.has_failed(server));
        let mut failures = Vec::new();
        for server in others.into_iter().chain(failed) {
            match self.open_as_service(server).await {
                Ok(connection) => return Ok(Box::new(connection)),
                Err(error) => failures.push(self.fail(server, error)),
            }
        }
        Err(LdapError::Unavailable(failures.join("; ")))
    }
}

impl ServerConnection {
    async fn bind(&self, name: &str, password: &str, within: Duration) -> io::Result<LdapResult> {
        let (mut ldap, name, password) = (self.ldap.clone(), name.to_owned(), password.to_owned());
        isolated(within, async move { ldap.simple_bind(&name, &password).await }).await
    }

    fn unavailable(&self, why: impl Display) -> LdapError {
        LdapError::Unavailable(self.client.fail(&self.server, why))
    }
}

#[async_trait::async_trait]
impl LdapConnection for ServerConnection {
    async fn search(&self, search: Search) -> Result<SearchOutcome, LdapError> {
        let base = search.base.clone();
        let found = isolated(OPERATION_TIMEOUT, run_search(self.ldap.clone(), search)).await;
        let (entries, result) = found.map_err(|error| self.unavailable(error))?;
        let Some(result) = result else { return Ok(SearchOutcome::Truncated(entries)) };
        match result.rc {
            SUCCESS => Ok(SearchOutcome::Complete(entries)),
            TIME_LIMIT_EXCEEDED | SIZE_LIMIT_EXCEEDED | ADMIN_LIMIT_EXCEEDED => Ok(SearchOutcome::Truncated(entries)),
            NO_SUCH_OBJECT => Ok(SearchOutcome::NoBase),
            BUSY | UNAVAILABLE => Err(self.unavailable(result)),
            _ => Err(LdapError::Refused { base, result: result.to_string() }),
        }
    }

    async fn accepts(&self, dn: &str, password: &str) -> Result<bool, LdapError> {
        let own = self.client.open(&self.server).await.map_err(|error| self.unavailable(error))?;
        let result = own.bind(dn, password, OPERATION_TIMEOUT).await.map_err(|error| self.unavailable(error))?;
        match result.rc {
            BUSY | UNAVAILABLE => Err(self.unavailable(result)),
            code => Ok(code == SUCCESS),
        }
    }
}

/// Returns no result if the server exceeds the limit. References to other servers are skipped, because Active Directory
/// adds some to every search of a domain.
async fn run_search(mut ldap: Ldap, search: Search) -> Result<(Vec<Entry>, Option<LdapResult>), ldap3::LdapError> {
    let Search { base, scope, filter, attributes, limit } = search;
    let scope = match scope {
        SearchScope::Base => Scope::Base,
        SearchScope::Children => Scope::OneLevel,
        SearchScope::Subtree => Scope::Subtree,
    };
    ldap.with_search_options(SearchOptions::new().sizelimit(limit.into()));
    let mut stream = ldap.streaming_search(base.as_str(), scope, &filter, attributes).await?;
    let mut entries = Vec::new();
    while let Some(item) = stream.next().await? {
        if item.is_ref() || item.is_intermediate() {
            continue;
        }
        if entries.len() == usize::from(limit) {
            return Ok((entries, None));
        }
        let SearchEntry { dn, attrs, bin_attrs } = SearchEntry::construct(item);
        let texts =
            attrs.into_iter().map(|(name, values)| (name, Vec::from_iter(values.into_iter().map(String::into_bytes))));
        let attributes = texts.chain(bin_attrs).map(|(name, values)| (name.to_ascii_lowercase(), values)).collect();
        entries.push(Entry { dn, attributes });
    }
    Ok((entries, Some(stream.finish().await)))
}

async fn isolated<T: Send + 'static>(
    within: Duration,
    operation: impl Future<Output = Result<T, ldap3::LdapError>> + Send + 'static,
) -> io::Result<T> {
    match timeout(within, AbortOnDropHandle::new(tokio::spawn(operation))).await {
        Ok(Ok(Ok(done))) => Ok(done),
        Ok(Ok(Err(error))) => {
            tracing::debug!(%error, "an LDAP operation failed");
            Err(io::Error::other("the connection ended without a valid response"))
        }
        Ok(Err(_)) => Err(io::Error::other("it sent a malformed response")),
        Err(_) => Err(timed_out(within)),
    }
}

fn timed_out(after: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("no response within {} s", after.as_secs()))
}

/// Requests TLS, and reads exactly the response, so that nothing sent in plain text can pass for protected data.
async fn start_tls(stream: &mut dyn Connection) -> io::Result<()> {
    stream.write_all(START_TLS).await?;
    stream.flush().await?;
    let mut response = Vec::new();
    while response.len() < START_TLS_RESPONSE_MAX {
        let closed = |_| io::Error::other("it closed the connection at StartTLS; if this is a TLS port, use ldaps://");
        response.push(stream.read_u8().await.map_err(closed)?);
        let Some((message, _)) = element(&response) else { continue };
        let code = element(message).and_then(|(_id, rest)| element(rest)).and_then(|(result, _)| element(result));
        if matches!(code, Some(([0], _))) {
            return Ok(());
        }
        break;
    }
    Err(io::Error::other("it refused StartTLS; give the server a certificate, or use ldaps://"))
}

/// The content of the first BER element and the bytes after it, if the element is complete.
fn element(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let [_tag, first, rest @ ..] = bytes else { return None };
    if *first < 0x80 {
        return rest.split_at_checked(usize::from(*first));
    }
    let (digits, rest) = rest.split_at_checked(usize::from(*first & 0x7f))?;
    let length =
        digits.iter().try_fold(0_usize, |sum, digit| sum.checked_mul(256)?.checked_add(usize::from(*digit)))?;
    rest.split_at_checked(length)
}
