//! The `[[remotes]]` of a provision file: other S3 stores, and targets of notifications.

use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::error::ProvisionError;
use crate::resource::remote::RemoteSpec;
use crate::resource::remote::target::TargetSpec;
use crate::text::{self, ReadFile, TextFileError, pem, secret};

/// An S3 store that can hold buckets (`endpoint`), or a target of notifications (`webhook`, `redis`, `nats` or
/// `kafka`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoteEntry {
    pub name: String,
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    pub endpoint: Option<String>,
    /// The region for signing requests. The default is `us-east-1`.
    pub region: Option<String>,
    /// The access key ID for the remote.
    pub access_key: Option<String>,
    /// The secret access key.
    pub secret_key: Option<String>,
    /// A file with that value, relative to the provision file.
    pub secret_key_file: Option<PathBuf>,
    /// The session token of temporary credentials.
    pub session_token: Option<String>,
    /// The CA bundle (PEM) for verifying the remote.
    pub ca: Option<String>,
    /// A file with that value, relative to the provision file.
    pub ca_file: Option<PathBuf>,
    /// The URL of the ops listener, if the remote is a Holdfast cluster. It reports the remote's load.
    pub ops: Option<String>,
    // Older servers refuse the remaining fields, so they are sent only if they are set.
    /// `http://HOST/PATH` or `https://HOST/PATH`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<String>,
    /// `redis://HOST:PORT/DATABASE`, or `rediss://` for TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redis: Option<String>,
    /// `nats://HOST:PORT,HOST:PORT`, or `tls://` for TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nats: Option<String>,
    /// `kafka://HOST:PORT,HOST:PORT`, or `kafkas://` for TLS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka: Option<String>,
    /// The buckets that may use the target: names separated by commas, in which `*` stands for any text. For a store,
    /// they may replicate to it, and `photos=photos-dr` names the destination; if it is omitted, the list is kept.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub buckets: Option<String>,
    /// The Redis stream, NATS subject or Kafka topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The JSON format of events: `aws` (the default) or `minio`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// The maximum number of records in one webhook request. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch: Option<u32>,
    /// Whether writes are refused, instead of changes being dropped, when the backlog reaches its limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strict: Option<bool>,
    /// A webhook's bearer token, or a NATS token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// A file with that value, relative to the provision file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// A file with that value, relative to the provision file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// The content of a NATS credentials file, or a user's NKey seed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
    /// A file with that value, relative to the provision file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials_file: Option<PathBuf>,
    /// Kafka's SASL mechanism: `plain` (the default), `scram-sha-256` or `scram-sha-512`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sasl: Option<String>,
    /// A webhook's signing secret (`whsec_…`), or two during a rotation. Without any, the webhook keeps its current
    /// secrets, or gets a generated one.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "secret::list")]
    pub signing_secrets: Vec<String>,
    /// Files with those values, relative to the provision file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signing_secret_files: Vec<PathBuf>,
}

/// What an entry describes.
pub enum RemoteKind {
    Store(RemoteSpec),
    Target(TargetSpec),
}

impl RemoteEntry {
    /// Replaces the names of files with their contents. `beside` resolves relative names.
    pub(super) fn read_files(
        &mut self,
        beside: impl Fn(&Path) -> PathBuf,
        read: ReadFile<'_>,
    ) -> Result<(), TextFileError> {
        let secret = |file: PathBuf, name: &str| secret::required(&beside(&file), name, read);
        for (name, value, file) in [
            ("secret_key", &mut self.secret_key, &mut self.secret_key_file),
            ("token", &mut self.token, &mut self.token_file),
            ("password", &mut self.password, &mut self.password_file),
        ] {
            if let Some(file) = file.take() {
                *value = Some(secret(file, name)?);
            }
        }
        for file in std::mem::take(&mut self.signing_secret_files) {
            self.signing_secrets.push(secret(file, "signing_secret")?);
        }
        if let Some(file) = self.credentials_file.take() {
            self.credentials = Some(text::read(&beside(&file), read)?);
        }
        if let Some(file) = self.ca_file.take() {
            self.ca = Some(pem::certificates(&beside(&file), read)?);
        }
        Ok(())
    }

    /// Fails if the entry is incomplete, or mixes the settings of a store with those of a target.
    pub fn kind(&self) -> Result<RemoteKind, ProvisionError> {
        let Self { name, endpoint, region, access_key, secret_key, secret_key_file, session_token, ops, .. } =
            self.clone();
        let missing = |element| ProvisionError::Incomplete { what: "remote", name: self.name.clone(), element };
        let Self { ca, ca_file, buckets, strict, .. } = self.clone();
        let shared = Self { name, ca, ca_file, buckets, strict, ..Self::default() };
        let store =
            Self { endpoint, region, access_key, secret_key, secret_key_file, session_token, ops, ..shared.clone() };
        if store == *self {
            let incomplete = || ProvisionError::NoAddress(self.name.clone());
            return Ok(RemoteKind::Store(RemoteSpec {
                endpoint: store.endpoint.ok_or_else(incomplete)?,
                region: store.region,
                access_key: store.access_key.ok_or_else(incomplete)?,
                secret_key: store.secret_key.ok_or_else(|| missing("secret_key"))?,
                session_token: store.session_token,
                ca: store.ca,
                ops: store.ops,
                // As for a target, `for` without `strict` means that the store is not strict.
                strict: store.strict.or(store.buckets.as_ref().map(|_| false)),
                buckets: store.buckets,
            }));
        }
        if store != shared {
            return Err(ProvisionError::StoreAndTarget(self.name.clone()));
        }
        // The server reads no files, and must not store the target without the secrets in them.
        let files = [&self.token_file, &self.password_file, &self.credentials_file];
        if files.iter().any(|file| file.is_some()) || !self.signing_secret_files.is_empty() {
            return Err(ProvisionError::UnreadFiles(self.name.clone()));
        }
        let entry = self.clone();
        Ok(RemoteKind::Target(TargetSpec {
            webhook: entry.webhook,
            redis: entry.redis,
            nats: entry.nats,
            kafka: entry.kafka,
            buckets: entry.buckets.unwrap_or_default(),
            topic: entry.topic,
            format: entry.format,
            batch: entry.batch,
            strict: entry.strict.unwrap_or_default(),
            token: entry.token,
            user: entry.user,
            password: entry.password,
            credentials: entry.credentials,
            sasl: entry.sasl,
            signing_secrets: entry.signing_secrets,
            ca: entry.ca,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(text: &str) -> RemoteEntry {
        toml::from_str(&format!("name='r'\n{text}")).unwrap()
    }

    #[test]
    fn a_remote_is_either_a_store_or_a_target() {
        let (store, target) =
            ("endpoint='http://h'\naccess_key='A'\nsecret_key='S'\n", "webhook='http://h'\nfor='*'\n");
        assert!(matches!(entry(store).kind(), Ok(RemoteKind::Store(_))));
        assert!(matches!(entry(target).kind(), Ok(RemoteKind::Target(_))));
        let Ok(RemoteKind::Store(spec)) = entry(&format!("{store}for='a=b'")).kind() else { panic!("not a store") };
        assert_eq!((spec.buckets.as_deref(), spec.strict), (Some("a=b"), Some(false)));
        for (text, expected) in [
            (String::new(), "needs endpoint and access_key, or one of"),
            (format!("{store}batch=2"), "mixes the settings"),
            (format!("{target}region='eu'"), "mixes the settings"),
            (format!("{target}token_file='t'"), "reads no files"),
            (format!("{target}credentials_file='c'"), "reads no files"),
        ] {
            let error = entry(&text).kind().err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
        let sent = serde_json::to_value(entry(store)).unwrap();
        assert_eq!(sent.as_object().unwrap().len(), 10, "only the fields that older servers know: {sent}");
    }

    #[test]
    fn a_secret_without_brackets_is_not_quoted() {
        let error = toml::from_str::<RemoteEntry>("name='r'\nsigning_secrets='hunter2'").unwrap_err();
        assert_eq!(error.message(), "expected a list of secrets in brackets");
    }

    #[test]
    fn an_empty_file_does_not_remove_the_token() {
        let mut entry = entry("webhook='http://h'\ntoken_file='t'");
        let read = |_: &Path| Ok(Some(b"\n".to_vec()));
        let error = entry.read_files(|file| Path::new("/etc").join(file), &read).unwrap_err();
        assert_eq!(error.to_string(), "/etc/t: the file is empty");
    }

    #[test]
    fn the_secrets_of_a_target_are_read_from_files() {
        let mut entry = entry("webhook='http://h'\ntoken_file='t'\nsigning_secret_files=['new','old']");
        let read = |path: &Path| Ok(Some(format!("in {}\n", path.display()).into_bytes()));
        entry.read_files(|file| Path::new("/etc").join(file), &read).unwrap();
        let Ok(RemoteKind::Target(spec)) = entry.kind() else { panic!("it is not a target") };
        assert_eq!(spec.token.as_deref(), Some("in /etc/t"));
        assert_eq!(spec.signing_secrets, ["in /etc/new", "in /etc/old"]);
    }
}
