//! Remotes that receive the events of bucket notifications.

use std::time::Duration;

use futures::future::join_all;
use holdfast_gateway_iam::policy::principal::ACCOUNT;
use holdfast_gateway_sync::feed::targets::{SigningSecret, TargetConfig, TargetConfigError, TargetInput};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::FeedSettings;
use holdfast_wire::feed::target::TargetKind;
use holdfast_wire::remote::{Remote, RemoteSetting, Remotes};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LEAST_BUSY, remote_access};
use crate::admin::{Admin, AdminError};

/// The maximum length of a name, which is that of an SQS queue.
const NAME_MAX: usize = 80;

/// The settings and secrets of a notification target. Exactly one of `webhook`, `redis`, `nats` and `kafka` is
/// required.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TargetSpec {
    /// `http://HOST/PATH` or `https://HOST/PATH`. The path is stored as a secret.
    pub webhook: Option<String>,
    /// `redis://HOST:PORT/DATABASE`, or `rediss://` for TLS.
    pub redis: Option<String>,
    /// `nats://HOST:PORT,HOST:PORT`, or `tls://` for TLS.
    pub nats: Option<String>,
    /// `kafka://HOST:PORT,HOST:PORT`, or `kafkas://` for TLS.
    pub kafka: Option<String>,
    /// The buckets that may use the target: names separated by commas, in which `*` stands for any text.
    #[serde(rename = "for")]
    pub buckets: String,
    /// The Redis stream, NATS subject or Kafka topic.
    pub topic: Option<String>,
    /// The JSON format of events: `aws` (the default) or `minio`.
    pub format: Option<String>,
    /// The maximum number of records in one webhook request. The default is 1.
    pub batch: Option<u32>,
    /// Whether writes are refused, instead of events being lost, when the backlog reaches its limit.
    pub strict: bool,
    /// A webhook's bearer token, or a NATS token.
    pub token: Option<String>,
    pub user: Option<String>,
    pub password: Option<String>,
    /// The content of a NATS credentials file, or a user's NKey seed.
    // Older servers refuse it, so it is sent only if it is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// Kafka's SASL mechanism: `plain` (the default), `scram-sha-256` or `scram-sha-512`.
    pub sasl: Option<String>,
    /// A webhook's signing secret (`whsec_…`), or two during a rotation. Without any, the webhook keeps its current
    /// secrets, or gets a generated one.
    #[serde(deserialize_with = "crate::text::secret::list")]
    pub signing_secrets: Vec<String>,
    /// The CA bundle (PEM) for verifying the target. The default is the system's.
    pub ca: Option<String>,
}

/// The result of adding a target.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct TargetAdded {
    /// The ARN by which a bucket's notification configuration refers to the target.
    pub arn: String,
    /// The signing secret, if this request has generated it. It cannot be read again.
    pub signing_secret: Option<String>,
    /// The reasons why a Redis may forget events that it has confirmed, or why that is unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The settings of a target, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TargetView {
    /// `webhook`, `redis`, `nats` or `kafka`.
    pub kind: String,
    /// The ARN by which a bucket's notification configuration refers to the target.
    pub arn: String,
    /// The buckets that may use the target.
    #[serde(rename = "for")]
    pub buckets: String,
    pub topic: Option<String>,
    pub format: String,
    /// The maximum number of records in one request, if the target is a webhook.
    pub batch: Option<u32>,
    pub strict: bool,
    /// `ok`, or the reason why the target must be added again, as after a restore.
    pub state: String,
}

/// A mistake in the settings of a target.
#[derive(Debug, thiserror::Error)]
pub enum TargetSpecError {
    #[error("a target's name needs 1 to {NAME_MAX} letters, digits, hyphens, underscores and dots, with no dot first")]
    Name,
    #[error("this name is reserved for selecting the least busy cluster")]
    Reserved,
    #[error("give exactly one of webhook, redis, nats and kafka")]
    Address,
    #[error(transparent)]
    Config(#[from] TargetConfigError),
}

impl TargetSpec {
    /// Validates the name and the settings.
    pub fn parse(&self, name: &str) -> Result<TargetConfig, TargetSpecError> {
        // The name becomes part of an ARN and of the buckets' feed settings, which use colons and spaces.
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if !(1..=NAME_MAX).contains(&name.len()) || !name.bytes().all(legal) || name.starts_with('.') {
            return Err(TargetSpecError::Name);
        }
        if name == LEAST_BUSY {
            return Err(TargetSpecError::Reserved);
        }
        let Self { webhook, redis, nats, kafka, buckets, topic, format, batch, strict, .. } = self.clone();
        let Self { token, user, password, credentials, sasl, signing_secrets, ca, .. } = self.clone();
        let urls = [
            (TargetKind::Webhook, webhook),
            (TargetKind::Redis, redis),
            (TargetKind::Nats, nats),
            (TargetKind::Kafka, kafka),
        ];
        let mut given = urls.into_iter().filter_map(|(kind, url)| Some((kind, url?)));
        let (Some((kind, url)), None) = (given.next(), given.next()) else { return Err(TargetSpecError::Address) };
        let input = TargetInput {
            url,
            buckets,
            strict,
            topic,
            format,
            batch,
            sasl,
            ca,
            user,
            password,
            token,
            credentials,
            signing_secrets,
        };
        Ok(TargetConfig::parse(kind, &input)?)
    }
}

/// A change to a target.
pub struct TargetUpdate {
    /// The record to store.
    pub remote: Remote,
    /// Whether it differs from the stored one.
    pub changed: bool,
    /// The signing secret, if it is new.
    pub generated: Option<String>,
}

/// Validates a target without contacting it, and compares it with the one in `now`.
pub fn plan(admin: &Admin, name: &str, spec: &TargetSpec, now: &Remotes) -> Result<TargetUpdate, AdminError> {
    let invalid = |why: &dyn std::fmt::Display| AdminError::invalid(format!("remote {name:?}: {why}"));
    let (access, random) = (remote_access(admin)?, &*admin.seams.random);
    let known = now.stores.get(name).and_then(|remote| TargetConfig::unseal(name, remote, &access.seal).ok());
    let (mut spec, mut generated) = (spec.clone(), None);
    if spec.webhook.is_some() && spec.signing_secrets.is_empty() {
        let kept = known.iter().flat_map(TargetConfig::signing_secrets);
        spec.signing_secrets = kept.map(SigningSecret::expose).collect();
        generated = spec.signing_secrets.is_empty().then(|| SigningSecret::generate(random).expose());
        spec.signing_secrets.extend(generated.clone());
    }
    let config = spec.parse(name).map_err(|error| invalid(&error))?;
    // Creating the client checks the CA bundle, and does not connect.
    config.open(&access.common, &admin.seams).map_err(|error| invalid(&error))?;
    let remote = config.seal(name, &access.seal, random);
    Ok(TargetUpdate { remote, changed: known != Some(config), generated })
}

/// Adds or updates a target, and also returns whether it has changed. It is not contacted, as it may be deployed later.
pub async fn set(admin: &Admin, name: &str, spec: &TargetSpec) -> Result<(TargetAdded, bool), AdminError> {
    let generated = Mutex::new(None);
    let decide = |now: &Remotes| {
        let update = plan(admin, name, spec, now)?;
        *generated.lock() = update.generated;
        Ok(update.changed.then_some(Some(update.remote)))
    };
    let changed = super::change(admin, name, decide).await?;
    let (arn, signing_secret) = (arn(&admin.region, name), generated.into_inner());
    Ok((TargetAdded { arn, signing_secret, warnings: Vec::new() }, changed))
}

/// Asks a Redis whether it keeps the events that it has confirmed, and returns one sentence for each doubt.
pub async fn warnings(admin: &Admin, name: &str, config: &TargetConfig, within: Duration) -> Vec<String> {
    let access = admin.remote_access.as_ref().filter(|_| config.kind() == TargetKind::Redis);
    let Some(target) = access.and_then(|access| config.open(&access.common, &admin.seams).ok()) else {
        return Vec::new();
    };
    target.inspect(within).await.iter().map(|warning| format!("target {name} {warning}")).collect()
}

/// The [`warnings`] about all stored targets. One whose secrets a restore has cleared is not contacted.
pub async fn all_warnings(admin: &Admin, remotes: &Remotes, within: Duration) -> Vec<String> {
    let Some(access) = &admin.remote_access else { return Vec::new() };
    let mut asked = Vec::new();
    for (name, remote) in &remotes.stores {
        if let Ok(config) = TargetConfig::unseal(name, remote, &access.seal) {
            asked.push(async move { warnings(admin, name, &config, within).await });
        }
    }
    join_all(asked).await.concat()
}

/// Whether the bucket sends events to the remote `name`, but could not if that were replaced by `remote`.
pub fn is_excluded(bucket: &Bucket, name: &str, remote: &Remote) -> bool {
    is_used_by(bucket, name) && !remote.accepts_events_of(bucket.name.as_str())
}

/// Whether the bucket sends events to the remote `name`.
pub fn is_used_by(bucket: &Bucket, name: &str) -> bool {
    FeedSettings::of(bucket).is_some_and(|feed| feed.readers.contains_key(name))
}

fn arn(region: &str, name: &str) -> String {
    format!("arn:aws:sqs:{region}:{ACCOUNT}:{name}")
}

/// Returns `None` if the remote is a store.
pub fn view(admin: &Admin, name: &str, remote: &Remote) -> Option<TargetView> {
    let kind = remote.target_kind()?;
    let setting = |setting| remote.settings.get(&setting).cloned();
    let batch = setting(RemoteSetting::Batch).and_then(|batch| batch.parse().ok()).unwrap_or(1);
    let unusable =
        admin.remote_access.as_ref().and_then(|access| TargetConfig::unseal(name, remote, &access.seal).err());
    Some(TargetView {
        kind: kind.to_string(),
        arn: arn(&admin.region, name),
        buckets: setting(RemoteSetting::Buckets).unwrap_or_default(),
        topic: setting(RemoteSetting::Topic),
        format: setting(RemoteSetting::Format).unwrap_or_else(|| "aws".to_owned()),
        batch: (kind == TargetKind::Webhook).then_some(batch),
        strict: remote.is_strict(),
        state: unusable.map_or_else(|| "ok".to_owned(), |error| error.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn webhook() -> TargetSpec {
        TargetSpec { webhook: Some("http://127.0.0.1:1/s3".to_owned()), buckets: "*".to_owned(), ..Default::default() }
    }

    #[test]
    fn a_name_must_fit_into_an_arn() {
        for name in ["_", "PRIMARY", "team-a_1.fifo", &"a".repeat(NAME_MAX)] {
            assert!(webhook().parse(name).is_ok(), "{name}");
        }
        for name in ["", "..", "a b", "a:b", "a=b", "a/b", "é", &"a".repeat(NAME_MAX + 1)] {
            assert!(matches!(webhook().parse(name), Err(TargetSpecError::Name)), "{name}");
        }
        assert!(matches!(webhook().parse(LEAST_BUSY), Err(TargetSpecError::Reserved)));
    }

    #[test]
    fn a_secret_without_brackets_is_not_quoted() {
        let error = serde_json::from_str::<TargetSpec>(r#"{"signing_secrets": "hunter2"}"#).err().unwrap().to_string();
        assert!(error.contains("a list of secrets") && !error.contains("hunter2"), "{error}");
        assert!(serde_json::from_str::<TargetSpec>("{}").unwrap().signing_secrets.is_empty());
    }

    #[test]
    fn a_target_has_exactly_one_address() {
        let nats = Some("nats://127.0.0.1:1".to_owned());
        for spec in [TargetSpec { webhook: None, ..webhook() }, TargetSpec { nats: nats.clone(), ..webhook() }] {
            assert!(matches!(spec.parse("a"), Err(TargetSpecError::Address)));
        }
        let spec = TargetSpec { webhook: None, nats, topic: Some("s3".to_owned()), ..webhook() };
        assert_eq!(spec.parse("a").unwrap().kind(), TargetKind::Nats);
    }
}
