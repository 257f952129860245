//! Publishes events to a NATS JetStream stream, which must already exist.
//!
//! ```text
//! ◀─ INFO                         in plain text; TLS starts after it
//! ─▶ CONNECT, SUB inbox.*, PING
//! ◀─ PONG, or -ERR
//! ─▶ HPUB subject inbox.N         for each event, with Nats-Msg-Id, so that the stream drops repeats
//! ◀─ MSG inbox.N                  the stream's acknowledgement, or HMSG with status 503 if there is no stream
//! ```

use std::collections::BTreeSet;
use std::slice;
use std::sync::Arc;

use holdfast_gateway_store::remote::TlsClient;
use holdfast_wire::seam::{Net, Random};
use serde::Deserialize;
use serde_json::json;

use super::session::{LineStream, Protocol};
use super::{TargetConfig, TargetError};
use crate::feed::event::{Event, EventFormat, message};

pub struct NatsProtocol {
    net: Arc<dyn Net>,
    tls: Option<Arc<dyn TlsClient>>,
    random: Arc<dyn Random>,
    /// The argument of `CONNECT`, which contains the credentials.
    options: String,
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
}

enum Incoming {
    Pong,
    Message { subject: String, headers: Vec<u8>, payload: Vec<u8> },
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Acknowledgement {
    Failed { error: StreamError },
    Stored { stream: String, seq: u64 },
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
        Self { net, tls, random, options: options.to_string(), subject: config.topic(), format: config.format() }
    }

    fn check_acknowledgement(&self, headers: &[u8], payload: &[u8]) -> Result<(), TargetError> {
        let subject = &self.subject;
        if headers.starts_with(b"NATS/1.0 503") {
            return Err(unavailable(format!("no JetStream stream listens on the subject {subject:?} (no responders)")));
        }
        match serde_json::from_slice(payload) {
            Ok(Acknowledgement::Stored { stream, seq }) if !stream.is_empty() && seq > 0 => Ok(()),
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
        let mut stream = LineStream::new(self.net.connect(server).await)?;
        let line = stream.line().await?;
        let info = line.strip_prefix(b"INFO ").and_then(|json| serde_json::from_slice(json).ok());
        let info: ServerInfo = info.ok_or_else(unexpected)?;
        if !info.headers {
            return Err(unavailable("the NATS server does not support headers; version 2.2 or later is needed"));
        }
        match &self.tls {
            None if info.tls_required => return Err(unavailable("the NATS server requires TLS; use a tls:// URL")),
            None => {}
            Some(tls) if info.tls_required || info.tls_available => {
                stream = LineStream::new(tls.upgrade(server, stream.into_inner()).await)?;
            }
            Some(_) => return Err(unavailable("the NATS server does not offer TLS")),
        }
        let inbox = format!("_INBOX.{:032x}", self.random.next_u128());
        let greeting = format!("CONNECT {}\r\nSUB {inbox}.* 1\r\nPING\r\n", self.options);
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
        stream.line().await?;
        return Ok(Incoming::Message { subject: subject.to_owned(), headers, payload });
    }
}

fn unavailable(reason: impl Into<String>) -> TargetError {
    TargetError::Unreachable(reason.into())
}

fn unexpected() -> TargetError {
    unavailable("the server's response is not that of NATS")
}
