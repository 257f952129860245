//! MinIO's features that Holdfast lacks. Ignoring one that is on would silently drop events, encryption or access rules.
//!
//! Only the variables that switch a feature on in MinIO prevent the start. Its other variables, which shared environment
//! files often keep, are named in a warning.

use super::error::MinioError;
use super::variables::Variables;

struct Feature {
    /// What its variables begin with.
    prefixes: &'static [&'static str],
    /// The rest of the names that switch it on, unless `ENABLE` is off. Each may be followed by `_ID`.
    switches: &'static [&'static str],
    advice: &'static str,
}

const ENABLE: &str = "ENABLE";

const FEATURES: [Feature; 12] = [
    Feature {
        prefixes: &["MINIO_NOTIFY_KAFKA_", "MINIO_NOTIFY_NATS_", "MINIO_NOTIFY_REDIS_"],
        switches: &[ENABLE],
        advice: "add the target with `holdfast remote add` instead",
    },
    Feature {
        prefixes: &[
            "MINIO_NOTIFY_AMQP_",
            "MINIO_NOTIFY_ELASTICSEARCH_",
            "MINIO_NOTIFY_MQTT_",
            "MINIO_NOTIFY_MYSQL_",
            "MINIO_NOTIFY_NSQ_",
            "MINIO_NOTIFY_POSTGRES_",
        ],
        switches: &[ENABLE],
        advice: "use MINIO_NOTIFY_WEBHOOK_*, or add a Redis, NATS or Kafka target with `holdfast remote add`",
    },
    Feature {
        prefixes: &["MINIO_IDENTITY_OPENID_"],
        switches: &[ENABLE, "CONFIG_URL", "CLIENT_ID", "CLIENT_SECRET", "JWKS_URL"],
        advice: "for OIDC, set HOLDFAST_OIDC_ISSUER",
    },
    Feature {
        prefixes: &["MINIO_IDENTITY_TLS_", "MINIO_IDENTITY_PLUGIN_"],
        switches: &[ENABLE, "URL"],
        advice: "clients need an access key, or an OIDC token with HOLDFAST_OIDC_ISSUER",
    },
    Feature {
        prefixes: &["MINIO_POLICY_PLUGIN_", "MINIO_POLICY_OPA_", "MINIO_IAM_OPA_"],
        switches: &[ENABLE, "URL"],
        advice: "use its own users and policies",
    },
    Feature {
        prefixes: &["MINIO_KMS_"],
        switches: &["SECRET_KEY", "MASTER_KEY"],
        advice: "for SSE-S3 and SSE-KMS, set HOLDFAST_ENCRYPTION_KEYS, which also takes NAME:KEY",
    },
    Feature {
        prefixes: &["MINIO_KMS_"],
        switches: &["KES_ENDPOINT", "SERVER", "VAULT_ENDPOINT"],
        advice: "it has no KES client; for Vault or OpenBao, set HOLDFAST_KMS_URL (docs/encryption.md)",
    },
    Feature {
        prefixes: &["MINIO_KMS_"],
        switches: &["AUTO_ENCRYPTION"],
        advice: "set HOLDFAST_ENCRYPTION_KEYS, and give each bucket a default with `mc encrypt set`",
    },
    Feature {
        prefixes: &["MINIO_AUDIT_WEBHOOK_", "MINIO_AUDIT_KAFKA_"],
        switches: &[ENABLE],
        advice: "for an audit log in a file, set HOLDFAST_AUDIT_LOG",
    },
    Feature {
        prefixes: &["MINIO_AUDIT_LOGGER_HTTP_"],
        switches: &["ENDPOINT"],
        advice: "for an audit log in a file, set HOLDFAST_AUDIT_LOG",
    },
    Feature {
        prefixes: &["MINIO_CONFIG_"],
        switches: &["ENV_FILE"],
        advice: "pass the variables in that file as environment variables",
    },
    Feature {
        prefixes: &["MINIO_DISTRIBUTED_"],
        switches: &["MODE_ENABLED"],
        advice: "remove it to run one node, or install a Holdfast cluster",
    },
];

/// MinIO rejects the root key if this is off. Ignoring it would leave a key valid that the operator believes disabled.
const ROOT_ACCESS: &str = "MINIO_API_ROOT_ACCESS";

/// Fails if a variable switches on a feature that Holdfast does not have.
pub fn check(variables: &Variables) -> Result<(), MinioError> {
    for (variable, _) in variables.all() {
        if let Some(feature) = FEATURES.iter().find(|feature| feature.is_switched_on_by(&variable, variables)) {
            return Err(MinioError::Variable { variable, advice: feature.advice });
        }
    }
    if variables.is_off(ROOT_ACCESS) {
        let advice = "it cannot disable the root key, so remove the variable and set a long random password";
        return Err(MinioError::Variable { variable: ROOT_ACCESS.to_owned(), advice });
    }
    Ok(())
}

impl Feature {
    fn is_switched_on_by(&self, variable: &str, variables: &Variables) -> bool {
        self.prefixes.iter().any(|prefix| {
            let ids = self.switches.iter().filter_map(|switch| variable.strip_prefix(prefix)?.strip_prefix(switch));
            ids.filter(|id| id.is_empty() || id.starts_with('_'))
                .any(|id| !variables.says_off(variable) && !variables.says_off(&format!("{prefix}{ENABLE}{id}")))
        })
    }
}
