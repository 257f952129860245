//! A target's validated settings: the one place that turns an operator's input into a [`Remote`], and back.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_gateway_store::remote::RemoteShared;
use holdfast_wire::encryption::secrets::Seal;
use holdfast_wire::feed::target::TargetKind;
use holdfast_wire::remote::{Remote, RemoteSetting};
use holdfast_wire::seam::{Random, Seams};

use super::Target;
use super::address::TargetAddress;
use super::error::{TargetConfigError, TargetError};
use super::kafka::{KafkaTarget, SaslMechanism};
use super::nats::NatsProtocol;
use super::redis::RedisProtocol;
use super::secrets::{SigningSecret, TargetSecrets};
use super::session::SessionPool;
use super::webhook::WebhookTarget;
use crate::feed::event::EventFormat;

/// The maximum number of records in one webhook request.
pub const BATCH_MAX: u32 = 100;
/// The maximum size of a topic in bytes, which is Kafka's.
const TOPIC_MAX: usize = 249;

/// A target as the operator describes it. An empty user, password or token counts as absent.
#[derive(Clone, Default)]
pub struct TargetInput {
    /// It may contain a user and password.
    pub url: String,
    /// The buckets that may use the target: names separated by commas, in which `*` stands for any text.
    pub buckets: String,
    pub strict: bool,
    /// The Redis stream, NATS subject or Kafka topic.
    pub topic: Option<String>,
    /// `aws` (the default) or `minio`.
    pub format: Option<String>,
    /// The maximum number of records in one webhook request. The default is 1.
    pub batch: Option<u32>,
    /// Kafka's SASL mechanism: `plain` (the default if there is a user), `scram-sha-256` or `scram-sha-512`.
    pub sasl: Option<String>,
    /// The CA bundle (PEM) for verifying the target. The default is the system's.
    pub ca: Option<String>,
    pub user: Option<String>,
    pub password: Option<String>,
    /// A webhook's bearer token, or a NATS token.
    pub token: Option<String>,
    /// The content of a NATS credentials file, or an NKey seed.
    pub credentials: Option<String>,
    /// Up to two `whsec_…` secrets. A webhook without any gets unsigned requests.
    pub signing_secrets: Vec<String>,
}

/// The settings and secrets of a target. Two are equal if storing one in place of the other would change nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TargetConfig {
    pub(super) address: TargetAddress,
    pub(super) secrets: TargetSecrets,
    /// Defaults are omitted.
    settings: BTreeMap<RemoteSetting, String>,
}

impl TargetConfig {
    /// Validates an operator's input without contacting the target. The CA bundle is checked by [`open`](Self::open).
    pub fn parse(kind: TargetKind, input: &TargetInput) -> Result<Self, TargetConfigError> {
        let (address, in_url) = TargetAddress::parse(kind, &input.url)?;
        let secrets = merge(in_url, input)?;
        secrets.check(kind)?;
        if input.ca.is_some() && !address.secure {
            return Err(TargetConfigError::CaWithoutTls);
        }
        let settings = [
            (RemoteSetting::Kind, Some(kind.to_string())),
            (RemoteSetting::Buckets, Some(buckets(&input.buckets)?)),
            (RemoteSetting::Strict, input.strict.then(|| "true".to_owned())),
            (RemoteSetting::Topic, topic(kind, input.topic.as_deref())?),
            (RemoteSetting::Format, format(input.format.as_deref())?),
            (RemoteSetting::Batch, batch(kind, input.batch)?),
            (RemoteSetting::Sasl, sasl(kind, input.sasl.as_deref(), &secrets)?),
            (RemoteSetting::Ca, input.ca.clone()),
        ];
        let settings = settings.into_iter().filter_map(|(setting, value)| Some((setting, value?))).collect();
        Ok(Self { address, secrets, settings })
    }

    /// Returns the record to store. As for stores, the secrets are bound to the name and the endpoint.
    pub fn seal(&self, name: &str, seal: &Seal, random: &dyn Random) -> Remote {
        let endpoint = self.address.to_string();
        let secrets = serde_json::to_vec(&self.secrets).expect("strings and bytes can be serialized");
        let sealed = seal.seal(random, &Remote::context(name, &endpoint), &secrets);
        Remote { endpoint, region: String::new(), access_key: String::new(), sealed, settings: self.settings.clone() }
    }

    /// The inverse of [`seal`](Self::seal).
    pub fn unseal(name: &str, remote: &Remote, seal: &Seal) -> Result<Self, TargetConfigError> {
        let kind = remote.target_kind().ok_or(TargetConfigError::NotTarget)?;
        let (address, _) = TargetAddress::parse(kind, &remote.endpoint)?;
        let secrets = seal.open(&Remote::context(name, &remote.endpoint), &remote.sealed).ok();
        let secrets = secrets.and_then(|json| serde_json::from_slice(&json).ok()).ok_or(TargetConfigError::Sealed)?;
        Ok(Self { address, secrets, settings: remote.settings.clone() })
    }

    /// Creates the client, which connects on first use.
    ///
    /// # Errors
    /// The target uses TLS, and there is no usable CA.
    pub fn open(&self, shared: &RemoteShared, seams: &Seams) -> Result<Arc<dyn Target>, TargetError> {
        let (nets, ca, secure) = (shared.nets(), self.setting(RemoteSetting::Ca), self.address.secure);
        let net = || if secure { nets.secure(ca).map_err(TargetError::Unconfigured) } else { Ok(nets.plain()) };
        let tls = || secure.then(|| nets.tls(ca)).transpose().map_err(TargetError::Unconfigured);
        let (servers, format) = (self.address.servers.clone(), self.format());
        let target: Arc<dyn Target> = match self.kind() {
            TargetKind::Webhook => Arc::new(WebhookTarget::new(self, net()?, seams)?),
            TargetKind::Redis => Arc::new(SessionPool::new(RedisProtocol::new(self, net()?), servers, format)),
            TargetKind::Nats => {
                let protocol = NatsProtocol::new(self, nets.plain(), tls()?, seams.random.clone());
                Arc::new(SessionPool::new(protocol, servers, format))
            }
            TargetKind::Kafka => Arc::new(KafkaTarget::new(self, nets.plain(), tls()?, seams)),
        };
        Ok(target)
    }

    pub fn kind(&self) -> TargetKind {
        self.address.kind
    }

    pub fn signing_secrets(&self) -> &[SigningSecret] {
        &self.secrets.signing
    }

    pub(super) fn format(&self) -> EventFormat {
        if self.setting(RemoteSetting::Format) == Some("minio") { EventFormat::Minio } else { EventFormat::Aws }
    }

    /// Empty for a webhook.
    pub(super) fn topic(&self) -> String {
        self.setting(RemoteSetting::Topic).unwrap_or_default().to_owned()
    }

    pub(super) fn setting(&self, setting: RemoteSetting) -> Option<&str> {
        self.settings.get(&setting).map(String::as_str)
    }
}

/// Adds the secrets that are given separately to those of the URL.
fn merge(in_url: TargetSecrets, input: &TargetInput) -> Result<TargetSecrets, TargetConfigError> {
    let either = |what, in_url: Option<String>, separate: &Option<String>| match (
        in_url,
        separate.clone().filter(|text| !text.is_empty()),
    ) {
        (Some(_), Some(_)) => Err(TargetConfigError::GivenTwice(what)),
        (in_url, separate) => Ok(in_url.or(separate)),
    };
    let mut secrets = TargetSecrets {
        path: in_url.path,
        user: either("user", in_url.user, &input.user)?,
        password: either("password", in_url.password, &input.password)?,
        token: either("token", in_url.token.clone(), &input.token)?,
        signing: input.signing_secrets.iter().map(|text| text.parse()).collect::<Result<_, _>>()?,
        credentials: input.credentials.as_deref().map(str::parse).transpose()?,
    };
    // In `nats://ann@host` with a separate password, the name is a user and not a token.
    if in_url.token.is_some() && secrets.password.is_some() && secrets.user.is_none() {
        secrets.user = secrets.token.take();
    }
    Ok(secrets)
}

fn buckets(text: &str) -> Result<String, TargetConfigError> {
    if text.trim().is_empty() {
        return Err(TargetConfigError::NoBuckets);
    }
    let legal = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'*');
    let patterns: Vec<_> = text.split(',').map(str::trim).collect();
    match patterns.iter().find(|pattern| pattern.is_empty() || !pattern.bytes().all(legal)) {
        Some(pattern) => Err(TargetConfigError::Buckets((*pattern).to_owned())),
        None => Ok(patterns.join(",")),
    }
}

fn topic(kind: TargetKind, topic: Option<&str>) -> Result<Option<String>, TargetConfigError> {
    let Some(topic) = topic else {
        return if kind == TargetKind::Webhook { Ok(None) } else { Err(TargetConfigError::NoTopic(kind)) };
    };
    let (valid, rule) = match kind {
        TargetKind::Webhook => return Err(TargetConfigError::NotApplicable { kind, setting: "a topic" }),
        _ if topic.is_empty() || topic.len() > TOPIC_MAX => (false, "it must have 1 to 249 bytes"),
        TargetKind::Redis => (!topic.contains(char::is_control), "a stream's name cannot contain control characters"),
        TargetKind::Nats => {
            let illegal = |letter: char| letter.is_whitespace() || letter.is_control() || matches!(letter, '*' | '>');
            let valid = !topic.contains(illegal) && topic.split('.').all(|token| !token.is_empty());
            (valid, "a NATS subject consists of words separated by dots, without spaces or wildcards")
        }
        TargetKind::Kafka => {
            let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
            let valid = topic.bytes().all(legal) && !matches!(topic, "." | "..");
            (valid, "a Kafka topic consists of letters, digits, dots, underscores and hyphens")
        }
    };
    let topic = topic.to_owned();
    if valid { Ok(Some(topic)) } else { Err(TargetConfigError::Topic { topic, rule }) }
}

fn format(format: Option<&str>) -> Result<Option<String>, TargetConfigError> {
    match format {
        None | Some("aws") => Ok(None),
        Some("minio") => Ok(Some("minio".to_owned())),
        Some(other) => Err(TargetConfigError::Format(other.to_owned())),
    }
}

fn batch(kind: TargetKind, batch: Option<u32>) -> Result<Option<String>, TargetConfigError> {
    match batch {
        Some(_) if kind != TargetKind::Webhook => {
            Err(TargetConfigError::NotApplicable { kind, setting: "a batch size" })
        }
        None | Some(1) => Ok(None),
        Some(batch @ 2..=BATCH_MAX) => Ok(Some(batch.to_string())),
        Some(_) => Err(TargetConfigError::Batch),
    }
}

fn sasl(kind: TargetKind, name: Option<&str>, secrets: &TargetSecrets) -> Result<Option<String>, TargetConfigError> {
    let Some(name) = name else { return Ok(None) };
    if kind != TargetKind::Kafka {
        return Err(TargetConfigError::NotApplicable { kind, setting: "a SASL mechanism" });
    }
    let mechanism = name.to_ascii_lowercase();
    let parsed = SaslMechanism::parse(&mechanism).ok_or_else(|| TargetConfigError::Sasl(name.to_owned()))?;
    if secrets.user.is_none() {
        return Err(TargetConfigError::IncompleteLogin);
    }
    Ok((parsed != SaslMechanism::default()).then_some(mechanism))
}
