//! Settings of the KMS. Token files and the CA bundle are read later, by the process that uses them.

use std::time::Duration;

use holdfast_gateway_store::encryption::key_name;
use holdfast_gateway_store::encryption::kms::{KmsAuth, KmsConfig};

use super::console::is_local;
use super::key::KEYS;
use super::{ConfigError, ConfigReader, WebAddress, required};

/// Where Kubernetes mounts the token of a pod's service account.
const SERVICE_ACCOUNT_TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";
const CACHE_TTL_MIN: Duration = Duration::from_secs(1);
const CACHE_TTL_MAX: Duration = Duration::from_secs(3600);

/// The KMS, or `None` if no `kms-*` setting is set.
pub(super) fn config(from: &ConfigReader<'_>) -> Result<Option<KmsConfig>, ConfigError> {
    let Some((name, found)) = from.set("kms-url") else {
        // Otherwise the key ring would serve the requests that the operator meant for the KMS.
        let mut dependents = KEYS.iter().filter(|key| key.name.starts_with("kms-"));
        return dependents.try_for_each(|key| from.needs(key.name, &["kms-url"])).map(|()| None);
    };
    let is_usable = |url: &WebAddress| url.path == "/" && (url.is_secure() || is_local(url.host()));
    let Some(url) = WebAddress::parse(found).filter(is_usable) else {
        let expected = "an https URL without a path or a user name (http only for loopback)";
        // The text before `@` may be a password.
        return Err(ConfigError::Url { name, expected, found: found.rsplit('@').next().unwrap_or(found).to_owned() });
    };
    if let Some((name, _)) = from.set("kms-ca").filter(|_| !url.is_secure()) {
        return Err(ConfigError::Needs { name, needed: "an https URL in kms-url".to_owned() });
    }
    Ok(Some(KmsConfig {
        url: url.origin,
        mount: vault_path(from, "kms-mount")?.unwrap_or_default(),
        namespace: vault_path(from, "kms-namespace")?,
        auth: auth(from)?,
        auth_mount: vault_path(from, "kms-auth-mount")?,
        default_key: key(from, "kms-default-key")?,
        sse_s3_key: key(from, "kms-sse-s3-key")?,
        cache_ttl: cache_ttl(from)?,
    }))
}

fn auth(from: &ConfigReader<'_>) -> Result<KmsAuth, ConfigError> {
    let mut methods = ["kms-token-file", "kms-role-id", "kms-kubernetes-role"].iter().filter_map(|key| from.set(key));
    if let (Some((one, _)), Some((other, _))) = (methods.next(), methods.next()) {
        return Err(ConfigError::Twice { one, other });
    }
    from.needs("kms-secret-id", &["kms-role-id"])?;
    from.needs("kms-kubernetes-token-file", &["kms-kubernetes-role"])?;
    from.needs("kms-auth-mount", &["kms-role-id", "kms-kubernetes-role"])?;
    from.needs("kms-url", &["kms-token-file", "kms-role-id", "kms-kubernetes-role"])?;
    if let Some(path) = from.path("kms-token-file") {
        return Ok(KmsAuth::TokenFile(path));
    }
    if let Some((_, role)) = from.set("kms-kubernetes-role") {
        let token_file = from.path("kms-kubernetes-token-file").unwrap_or_else(|| SERVICE_ACCOUNT_TOKEN.into());
        return Ok(KmsAuth::Kubernetes { role: role.to_owned(), token_file });
    }
    let missing = || required("kms-secret-id", "AppRole signs in with a role ID and a secret ID");
    let secret_id = from.secret("kms-secret-id", 1, 1024)?.ok_or_else(missing)?;
    Ok(KmsAuth::AppRole {
        role_id: from.text("kms-role-id"),
        secret_id: secret_id.reveal().to_owned().into(),
        secret_id_file: from.file_of("kms-secret-id"),
    })
}

/// A mount path or a namespace, without surrounding slashes. It becomes part of a URL or a header.
fn vault_path(from: &ConfigReader<'_>, key: &str) -> Result<Option<String>, ConfigError> {
    let Some((name, found)) = from.set(key) else { return Ok(None) };
    let path = found.trim_matches('/');
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if path.split('/').all(|segment| !matches!(segment, "" | "." | "..") && segment.bytes().all(is_legal)) {
        return Ok(Some(path.to_owned()));
    }
    let expected = "a path of letters, digits, '.', '_', '-' and '/'";
    Err(ConfigError::Choice { name, expected, found: found.to_owned() })
}

/// The name of the key, however its ID is spelled.
fn key(from: &ConfigReader<'_>, setting: &str) -> Result<Option<String>, ConfigError> {
    let Some((name, found)) = from.set(setting) else { return Ok(None) };
    let invalid = |_| ConfigError::Choice { name, expected: "the name or ARN of a key", found: found.to_owned() };
    key_name(found).map(|key| Some(key.to_owned())).map_err(invalid)
}

fn cache_ttl(from: &ConfigReader<'_>) -> Result<Duration, ConfigError> {
    let ttl = from.duration("kms-cache-ttl").ok().filter(|ttl| (CACHE_TTL_MIN..=CACHE_TTL_MAX).contains(ttl));
    ttl.ok_or_else(|| {
        let (name, found) = from.set("kms-cache-ttl").unwrap_or_default();
        ConfigError::Choice { name, expected: "a duration from 1s to 1h", found: found.to_owned() }
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::settings;

    const URL: (&str, &str) = ("URL", "https://vault.example:8200/");
    const TOKEN: (&str, &str) = ("TOKEN_FILE", "/run/token");

    /// Reads variables whose names lack the prefix `HOLDFAST_KMS_`.
    fn configured(variables: &[(&str, &str)]) -> Result<Option<KmsConfig>, ConfigError> {
        let read = |_: &Path| Ok(None);
        let variables = variables.iter().map(|(name, value)| (format!("HOLDFAST_KMS_{name}"), (*value).to_owned()));
        config(&ConfigReader { layer: &settings([], variables, &read)?, read: &read })
    }

    #[test]
    fn each_sign_in_method_is_read_with_its_defaults() {
        assert_eq!(configured(&[]).unwrap(), None);
        let kms = configured(&[URL, TOKEN, ("DEFAULT_KEY", "alias/main")]).unwrap().unwrap();
        assert_eq!((&*kms.url, &*kms.mount, kms.cache_ttl.as_secs()), ("https://vault.example:8200", "transit", 60));
        assert_eq!((kms.auth, kms.default_key.as_deref()), (KmsAuth::TokenFile("/run/token".into()), Some("main")));

        let kms = configured(&[URL, ("KUBERNETES_ROLE", "s3"), ("AUTH_MOUNT", "/k8s/east/")]).unwrap().unwrap();
        assert_eq!(kms.auth, KmsAuth::Kubernetes { role: "s3".to_owned(), token_file: SERVICE_ACCOUNT_TOKEN.into() });
        assert_eq!(kms.auth_mount.as_deref(), Some("k8s/east"));

        let approle = [("URL", "http://127.0.0.1:8200"), ("ROLE_ID", "r"), ("SECRET_ID", "hunter2")];
        let kms = configured(&approle).unwrap().unwrap();
        assert_eq!(
            kms.auth,
            KmsAuth::AppRole { role_id: "r".to_owned(), secret_id: "hunter2".to_owned().into(), secret_id_file: None }
        );
        assert!(!format!("{kms:?}").contains("hunter2"));
    }

    #[test]
    fn incomplete_and_contradictory_settings_are_named() {
        let refused = |variables: &[(&str, &str)], expected: &str| {
            let error = configured(variables).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        };
        refused(&[("SSE_S3_KEY", "main")], "HOLDFAST_KMS_SSE_S3_KEY requires kms-url");
        refused(&[URL], "HOLDFAST_KMS_URL requires kms-token-file or kms-role-id or kms-kubernetes-role");
        refused(&[URL, TOKEN, ("ROLE_ID", "r")], "both HOLDFAST_KMS_TOKEN_FILE and HOLDFAST_KMS_ROLE_ID");
        refused(&[URL, ("ROLE_ID", "r")], "kms_secret_id is required");
        refused(&[URL, TOKEN, ("SECRET_ID", "hunter2")], "HOLDFAST_KMS_SECRET_ID requires kms-role-id");
        refused(&[URL, TOKEN, ("AUTH_MOUNT", "a")], "HOLDFAST_KMS_AUTH_MOUNT requires");
        refused(&[("URL", "http://localhost:8200"), TOKEN, ("CA", "/ca.pem")], "requires an https URL");
        for url in ["http://vault.example", "https://vault.example/v1", "https://ann:hunter2@vault.example"] {
            refused(&[("URL", url), TOKEN], "HOLDFAST_KMS_URL: expected an https URL");
        }
        for (name, value) in [("MOUNT", "a/../sys"), ("DEFAULT_KEY", "a/b"), ("CACHE_TTL", "0"), ("CACHE_TTL", "2h")] {
            refused(&[URL, TOKEN, (name, value)], &format!("HOLDFAST_KMS_{name}: expected"));
        }
    }
}
