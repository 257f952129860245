//! Publishes events to a NATS JetStream stream, which must already exist.
//!
//! ```text
//! ◀─ INFO                         TLS starts after it, or before it if the server has `handshake_first`
//! ─▶ CONNECT, SUB inbox.*, PING
//! ◀─ PONG, or -ERR
//! ─▶ HPUB subject inbox.N         for each event, with Nats-Msg-Id, so that the stream drops repeats
//! ◀─ MSG inbox.N                  the stream's acknowledgement, or HMSG with status 503 if there is no stream
//! ```

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::seam::{Net, Random};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::nkey::NatsCredentials;
use super::session::{LineStream, Protocol};
use super::{TargetConfig, TargetError};
use crate::feed::event::{Event, EventFormat, message};

/// A server that is silent for this long is taken to wait for a TLS handshake. It waits 2 s for that by default.
const INFO_EXPECTED: Duration = Duration::from_millis(250);
/// How long a server has to send `INFO` if it has not accepted the handshake either.
const INFO_TIMEOUT: Duration = Duration::from_millis(1500);

pub struct NatsProtocol {
    net: Arc<dyn Net>,
    tls: Option<Arc<dyn TlsClient>>,
    random: Arc<dyn Random>,
    /// The argument of `CONNECT`, which contains the credentials.
    options: Value,
    credentials: Option<NatsCredentials>,
    /// Whether the last connection began with TLS.
    tls_first: AtomicBool,
    subject: String,
    format: EventFormat,
}

pub struct NatsSession {
    stream: LineStream,
    /// The prefix of the subjects on which acknowledgements arrive.
    inbox: String,
    /// The number of messages that were published, which makes their reply subjects unique.
    published: u64,
    max_payload: usize,
}

/// The argument of `INFO`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ServerInfo {
    headers: bool,
    max_payload: usize,
    tls_required: bool,
    tls_available: bool,
    /// What a client with an NKey signs.
    nonce: String,
}

enum Incoming {
    Pong,
    Message { subject: String, headers: Vec<u8>, payload: Vec<u8> },
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Acknowledgement {
    Failed {
        error: StreamError,
    },
    /// It has an `error` if that cannot be read as a [`StreamError`], and is then no confirmation.
    Stored {
        stream: String,
        seq: u64,
        error: Option<IgnoredAny>,
    },
}

#[derive(Deserialize)]
struct StreamError {
    /// Like an HTTP status.
    code: u16,
    #[serde(default)]
    description: String,
}

impl NatsProtocol {
    /// `plain` is used unless there is `tls`.
    pub fn new(
        config: &TargetConfig,
        plain: Arc<dyn Net>,
        tls: Option<Arc<dyn TlsClient>>,
        random: Arc<dyn Random>,
    ) -> Self {
        let mut options = json!({
            "name": "holdfast",
            "lang": "rust",
            "version": env!("CARGO_PKG_VERSION"),
            "verbose": false,
            "pedantic": false,
            "tls_required": tls.is_some(),
            "headers": true,
            "no_responders": true,
        });
        let secrets = &config.secrets;
        for (name, secret) in [("user", &secrets.user), ("pass", &secrets.password), ("auth_token", &secrets.token)] {
            if let Some(secret) = secret {
                options[name] = json!(secret);
            }
        }
        let net = tls.as_ref().map_or(plain, |tls| tls.transport());
        let (credentials, tls_first) = (secrets.credentials.clone(), AtomicBool::new(false));
        Self { net, tls, random, options, credentials, tls_first, subject: config.topic(), format: config.format() }
    }

    async fn open_plain(&self, server: &str) -> Result<(LineStream, ServerInfo), TargetError> {
        let mut stream = LineStream::new(self.net.connect(server).await)?;
        let info = read_info(&mut stream).await.map_err(|error| match error {
            TargetError::Unreachable(reason) => unavailable(format!("{reason}; `handshake_first` needs a tls:// URL")),
            other => other,
        })?;
        if info.tls_required {
            Err(unavailable("the NATS server requires TLS; use a tls:// URL"))
        } else {
            Ok((stream, info))
        }
    }

    /// Nothing but its silence shows that a server expects the handshake first.
    async fn open_secure(&self, server: &str, tls: &dyn TlsClient) -> Result<(LineStream, ServerInfo), TargetError> {
        let mut stream = LineStream::new(self.net.connect(server).await)?;
        if self.tls_first.load(Ordering::Relaxed) || !stream.speaks_within(INFO_EXPECTED).await {
            let upgraded = LineStream::new(tls.upgrade(server, stream.into_inner()).await);
            self.tls_first.store(upgraded.is_ok(), Ordering::Relaxed);
            let failure = match upgraded {
                Ok(mut secure) => {
                    let info = read_info(&mut secure).await?;
                    return Ok((secure, info));
                }
                Err(failure) => failure,
            };
            // The server may only have been slow.
            stream = LineStream::new(self.net.connect(server).await)?;
            if !stream.speaks_within(INFO_TIMEOUT).await {
                return Err(failure);
            }
        }
        let info = read_info(&mut stream).await?;
        if !info.tls_required && !info.tls_available {
            return Err(unavailable("the NATS server does not offer TLS"));
        }
        Ok((LineStream::new(tls.upgrade(server, stream.into_inner()).await)?, info))
    }

    fn check_acknowledgement(&self, headers: &[u8], payload: &[u8]) -> Result<(), TargetError> {
        let subject = &self.subject;
        if headers.starts_with(b"NATS/1.0 503") {
            return Err(unavailable(format!("no JetStream stream listens on the subject {subject:?} (no responders)")));
        }
        match serde_json::from_slice(payload) {
            Ok(Acknowledgement::Stored { stream, seq, error: None }) if !stream.is_empty() && seq > 0 => Ok(()),
            Ok(Acknowledgement::Failed { error: StreamError { code, description } }) => {
                let reason = format!("JetStream responded with {code}: {description}");
                Err(if code == 400 { TargetError::Rejected(reason) } else { unavailable(reason) })
            }
            _ => Err(unavailable(format!("the responder on the subject {subject:?} is not a JetStream stream"))),
        }
    }
}

#[async_trait::async_trait]
impl Protocol for NatsProtocol {
    type Session = NatsSession;

    async fn connect(&self, server: &str) -> Result<NatsSession, TargetError> {
        let (mut stream, info) = match &self.tls {
            Some(tls) => self.open_secure(server, &**tls).await?,
            None => self.open_plain(server).await?,
        };
        if !info.headers {
            return Err(unavailable("the NATS server does not support headers; version 2.2 or later is needed"));
        }
        let mut options = self.options.clone();
        if let Some(credentials) = &self.credentials {
            if info.nonce.is_empty() {
                return Err(unavailable("the NATS server does not accept NKeys or credentials files"));
            }
            for (name, value) in credentials.answer(&info.nonce) {
                options[name] = value.into();
            }
        }
        let inbox = format!("_INBOX.{:032x}", self.random.next_u128());
        let greeting = format!("CONNECT {options}\r\nSUB {inbox}.* 1\r\nPING\r\n");
        stream.write(greeting.as_bytes()).await?;
        match receive(&mut stream).await? {
            Incoming::Pong => Ok(NatsSession { stream, inbox, published: 0, max_payload: info.max_payload }),
            Incoming::Message { .. } => Err(unexpected()),
        }
    }

    async fn publish(&self, session: &mut NatsSession, events: &[Event]) -> Result<(), TargetError> {
        let (mut requests, mut pending) = (Vec::new(), BTreeSet::new());
        for event in events {
            // A stream detects repeats across all its subjects, and two targets may send the same event to it.
            let headers = format!("NATS/1.0\r\nNats-Msg-Id: {}:{}\r\n\r\n", self.subject, event.id);
            let json = message(slice::from_ref(event), self.format);
            let (size, limit) = (headers.len() + json.len(), session.max_payload);
            if size > limit {
                return Err(TargetError::Rejected(format!("its {size} bytes exceed the max_payload of {limit}")));
            }
            session.published += 1;
            let reply = format!("{}.{}", session.inbox, session.published);
            let head = format!("HPUB {} {reply} {} {size}\r\n{headers}", self.subject, headers.len());
            for part in [head.as_bytes(), &json[..], b"\r\n"] {
                requests.extend_from_slice(part);
            }
            pending.insert(reply);
        }
        session.stream.write(&requests).await?;
        while !pending.is_empty() {
            if let Incoming::Message { subject, headers, payload } = receive(&mut session.stream).await?
                && pending.remove(&subject)
            {
                self.check_acknowledgement(&headers, &payload)?;
            }
        }
        Ok(())
    }
}

async fn read_info(stream: &mut LineStream) -> Result<ServerInfo, TargetError> {
    let line = stream.line().await?;
    line.strip_prefix(b"INFO ").and_then(|json| serde_json::from_slice(json).ok()).ok_or_else(unexpected)
}

/// Reads the next message or `PONG`, and answers the server's pings meanwhile.
async fn receive(stream: &mut LineStream) -> Result<Incoming, TargetError> {
    loop {
        let line = String::from_utf8(stream.line().await?).map_err(|_| unexpected())?;
        let words: Vec<_> = line.split_ascii_whitespace().collect();
        let (subject, header_size, size) = match words[..] {
            ["MSG", subject, _, .., size] => (subject, "0", size),
            ["HMSG", subject, _, .., header_size, size] => (subject, header_size, size),
            ["PONG"] => return Ok(Incoming::Pong),
            ["PING"] => {
                stream.write(b"PONG\r\n").await?;
                continue;
            }
            ["INFO" | "+OK", ..] => continue,
            ["-ERR", ..] => return Err(unavailable(format!("NATS responded with {}", words[1..].join(" ")))),
            _ => return Err(unexpected()),
        };
        let sizes = header_size.parse::<usize>().ok().zip(size.parse::<usize>().ok());
        let (header_size, size) = sizes.filter(|(header_size, size)| header_size <= size).ok_or_else(unexpected)?;
        let mut headers = stream.bytes(size).await?;
        let payload = headers.split_off(header_size);
        if !matches!(&stream.line().await?[..], b"\r\n" | b"\n") {
            return Err(unexpected());
        }
        return Ok(Incoming::Message { subject: subject.to_owned(), headers, payload });
    }
}

fn unavailable(reason: impl Into<String>) -> TargetError {
    TargetError::Unreachable(reason.into())
}

fn unexpected() -> TargetError {
    unavailable("the server's response is not that of NATS")
}
