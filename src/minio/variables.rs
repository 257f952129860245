//! The environment, and the `MINIO_*` variables that are refused or ignored.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use super::error::MinioError;
use super::webhooks;

/// Prefixes of variables whose feature is missing, and what to do instead. Ignoring them would silently drop events,
/// encryption or access rules.
const REFUSED: [(&str, &str); 10] = [
    ("MINIO_NOTIFY_WEBHOOK_CLIENT_", "it sends no client certificate, so use MINIO_NOTIFY_WEBHOOK_AUTH_TOKEN"),
    ("MINIO_NOTIFY_", "use MINIO_NOTIFY_WEBHOOK_*, or add a Redis, NATS or Kafka target with `holdfast remote add`"),
    ("MINIO_IDENTITY_LDAP_", "it has no LDAP client; use OIDC with HOLDFAST_OIDC_ISSUER"),
    ("MINIO_IDENTITY_", "for OIDC, set HOLDFAST_OIDC_ISSUER"),
    ("MINIO_KMS_SECRET_KEY", "for SSE-S3 and SSE-KMS, set HOLDFAST_ENCRYPTION_KEYS, which also takes NAME:KEY"),
    ("MINIO_KMS_", "it has no KES client; for Vault or OpenBao, set HOLDFAST_KMS_URL (docs/encryption.md)"),
    ("MINIO_AUDIT_", "for an audit log, set HOLDFAST_AUDIT_LOG"),
    ("MINIO_POLICY_PLUGIN_", "use its own users and policies"),
    ("MINIO_CONFIG_ENV_FILE", "pass the variables in that file as environment variables"),
    ("MINIO_DISTRIBUTED_MODE_ENABLED", "remove it to run one node, or install a Holdfast cluster"),
];

/// MinIO rejects the root key if this is off. Ignoring it would leave a key valid that the operator believes disabled.
const ROOT_ACCESS: &str = "MINIO_API_ROOT_ACCESS";

/// The variables that are set and not empty. It remembers which were read, so that the others can be reported.
pub struct Variables {
    values: BTreeMap<String, String>,
    read: RefCell<BTreeSet<String>>,
}

impl Variables {
    pub fn of(environment: impl IntoIterator<Item = (OsString, OsString)>) -> Result<Self, MinioError> {
        let mut values = BTreeMap::new();
        for (name, value) in environment {
            match (name.into_string(), value.into_string()) {
                (Ok(name), Ok(value)) if !value.is_empty() => drop(values.insert(name, value)),
                // Skipping it could replace the credentials with the default ones.
                (Ok(name), Err(_)) if name.starts_with("MINIO_") => return Err(MinioError::NotText(name)),
                _ => {}
            }
        }
        Ok(Self { values, read: RefCell::default() })
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.read.borrow_mut().insert(name.to_owned());
        self.values.get(name).map(String::as_str)
    }

    /// The first of these variables that is set, and its value.
    pub fn first(&self, names: &[&'static str]) -> Option<(&'static str, &str)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    /// Whether a variable switches its feature off.
    pub fn is_off(&self, name: &str) -> bool {
        self.get(name).is_some_and(is_off)
    }

    /// Whether a variable switches its feature on. Fails if the value means neither on nor off.
    pub fn switch(&self, name: &str) -> Result<bool, MinioError> {
        match self.get(name) {
            Some(value) if is_on(value) => Ok(true),
            Some(value) if !is_off(value) => {
                Err(MinioError::Value { name: name.to_owned(), expected: "on or off", found: value.to_owned() })
            }
            Some(_) | None => Ok(false),
        }
    }

    pub fn all(&self) -> impl Iterator<Item = (String, String)> {
        self.values.clone().into_iter()
    }

    /// Fails if a variable asks for a feature that Holdfast does not have.
    pub fn check(&self) -> Result<(), MinioError> {
        for (name, _) in self.values.iter().filter(|(name, value)| !is_off(value) && !webhooks::is_supported(name)) {
            if let Some((_, advice)) = REFUSED.iter().find(|(prefix, _)| name.starts_with(prefix)) {
                return Err(MinioError::Variable { variable: name.clone(), advice });
            }
        }
        if self.is_off(ROOT_ACCESS) {
            let advice = "it cannot disable the root key, so remove the variable and set a long random password";
            return Err(MinioError::Variable { variable: ROOT_ACCESS.to_owned(), advice });
        }
        Ok(())
    }

    /// The `MINIO_*` variables that were not read. An environment file that is shared with an application has its own.
    pub fn unread(&self) -> Vec<String> {
        let read = self.read.borrow();
        self.values.keys().filter(|name| name.starts_with("MINIO_") && !read.contains(*name)).cloned().collect()
    }
}

fn is_on(value: &str) -> bool {
    ["on", "true", "yes", "enabled", "1"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

fn is_off(value: &str) -> bool {
    ["off", "false", "no", "disabled", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
