//! The environment, and the `MINIO_*` variables that are refused or ignored.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;

use super::error::MinioError;

/// Prefixes of variables whose feature is missing, and what to do instead. Ignoring them would silently drop events,
/// encryption or access rules.
const REFUSED: [(&str, &str); 8] = [
    ("MINIO_NOTIFY_", "it has no bucket notifications, so remove the variable"),
    ("MINIO_IDENTITY_LDAP_", "it has no LDAP client; use OIDC with HOLDFAST_OIDC_ISSUER"),
    ("MINIO_IDENTITY_", "for OIDC, set HOLDFAST_OIDC_ISSUER"),
    ("MINIO_KMS_", "for server-side encryption (SSE-S3), set HOLDFAST_ENCRYPTION_KEYS"),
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

    pub fn all(&self) -> impl Iterator<Item = (String, String)> {
        self.values.clone().into_iter()
    }

    /// Fails if a variable asks for a feature that Holdfast does not have.
    pub fn check(&self) -> Result<(), MinioError> {
        for (name, _) in self.values.iter().filter(|(_, value)| !is_off(value)) {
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

fn is_off(value: &str) -> bool {
    ["off", "false", "no", "disabled", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
}
