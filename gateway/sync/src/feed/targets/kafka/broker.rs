//! One broker: its authenticated connection, and when it may next be asked.

use std::sync::Arc;
use std::time::Duration;

use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::seam::{Net, Random};
use tokio::time::{Instant, sleep_until, timeout};

use super::codec::Malformed;
use super::connection::BrokerConnection;
use super::messages::{Api, METADATA_VERSION, Metadata, PRODUCE_VERSIONS, Produced, Versions};
use super::sasl::Login;
use crate::feed::targets::{CONNECT_TIMEOUT, TargetError};

/// A connection that was unused for longer is not reused, because a firewall may have dropped it silently.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// For this long after a failure to connect, requests fail at once, so that they do not delay those to other brokers.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
/// The longest throttle time that is obeyed.
const THROTTLE_MAX: Duration = Duration::from_secs(600);

/// How to connect to the brokers of a cluster.
pub struct Dialer {
    /// Also with TLS, brokers are reached without the proxy for HTTPS.
    pub net: Arc<dyn Net>,
    pub tls: Option<Arc<dyn TlsClient>>,
    pub random: Arc<dyn Random>,
    pub login: Option<Login>,
}

/// Every method may be cancelled.
#[derive(Default)]
pub struct Broker {
    session: Option<Session>,
    /// Until when a quota forbids requests.
    throttled_until: Option<Instant>,
    /// The last failure to connect, and its time.
    failure: Option<(TargetError, Instant)>,
}

struct Session {
    connection: BrokerConnection,
    produce_version: i16,
    used: Instant,
    /// When the broker is about to end the authenticated session.
    expires: Option<Instant>,
}

impl Broker {
    /// Waits until a request can be sent. Returns whether the connection is an earlier one, which may have been closed.
    /// Fails at once if a quota forbids requests beyond the `deadline`.
    pub async fn prepare(&mut self, dialer: &Dialer, address: &str, deadline: Instant) -> Result<bool, TargetError> {
        match self.throttled_until.filter(|until| *until > Instant::now()) {
            Some(until) if until > deadline => return Err(throttled()),
            Some(until) => sleep_until(until).await,
            None => {}
        }
        if let Some(session) = &mut self.session
            && session.connection.settle().await
            && session.used.elapsed() < IDLE_TIMEOUT
            && session.expires.is_none_or(|expires| Instant::now() < expires)
        {
            return Ok(true);
        }
        self.session = None;
        if let Some((error, _)) = self.failure.as_ref().filter(|(_, at)| at.elapsed() < RECONNECT_DELAY) {
            return Err(error.clone());
        }
        let opened = timeout(CONNECT_TIMEOUT, dialer.open(address)).await;
        let opened = opened.unwrap_or_else(|_| Err(TargetError::connect_timeout()));
        self.session = Some(opened.inspect_err(|error| self.failure = Some((error.clone(), Instant::now())))?);
        Ok(false)
    }

    pub async fn metadata(&mut self, topic: &str) -> Result<Metadata, TargetError> {
        let response = self.call(Api::Metadata, METADATA_VERSION, &Metadata::request(topic)).await?;
        Ok(Metadata::decode(&response, topic)?)
    }

    /// A throttle time delays the next request, and changes nothing about this one.
    pub async fn produce(&mut self, topic: &str, request: &[u8]) -> Result<Produced, TargetError> {
        let version = self.session.as_ref().map_or(PRODUCE_VERSIONS.0, |session| session.produce_version);
        let produced = Produced::decode(&self.call(Api::Produce, version, request).await?, version, topic)?;
        self.throttled_until = Some(Instant::now() + produced.throttle.min(THROTTLE_MAX));
        Ok(produced)
    }

    async fn call(&mut self, api: Api, version: i16, request: &[u8]) -> Result<Vec<u8>, TargetError> {
        let session = self.session.as_mut().ok_or_else(|| TargetError::broken("it is not open"))?;
        session.used = Instant::now();
        let response = session.connection.call(api, version, request).await;
        response.inspect_err(|_| self.session = None)
    }
}

impl Dialer {
    async fn open(&self, address: &str) -> Result<Session, TargetError> {
        let mut stream = self.net.connect(address).await.map_err(TargetError::cannot_connect)?;
        if let Some(tls) = &self.tls {
            stream = tls.upgrade(address, stream).await.map_err(TargetError::cannot_connect)?;
        }
        let (mut connection, used) = (BrokerConnection::new(stream), Instant::now());
        let versions = match versions(&mut connection, 3).await? {
            Some(versions) => versions,
            None => versions(&mut connection, 0).await?.ok_or(Malformed)?,
        };
        let has_metadata = versions.choose(Api::Metadata, (METADATA_VERSION, METADATA_VERSION)).is_some();
        let Some(produce_version) = versions.choose(Api::Produce, PRODUCE_VERSIONS).filter(|_| has_metadata) else {
            return Err(TargetError::Unreachable("the broker lacks Metadata 4 or Produce 3 to 7".to_owned()));
        };
        let lifetime = match &self.login {
            Some(login) => login.authenticate(&mut connection, &versions, self.random.next_u128()).await?,
            None => None,
        };
        let expires = lifetime.and_then(|lifetime| used.checked_add(lifetime / 5 * 4));
        Ok(Session { connection, produce_version, used, expires })
    }
}

async fn versions(connection: &mut BrokerConnection, version: i16) -> Result<Option<Versions>, TargetError> {
    let response = connection.call(Api::Versions, version, &Versions::request(version)).await?;
    Ok(Versions::decode(&response, version)?)
}

fn throttled() -> TargetError {
    TargetError::Unreachable("a quota of the Kafka broker throttles this client".to_owned())
}
