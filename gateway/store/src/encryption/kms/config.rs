//! The settings of the KMS client.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use zeroize::Zeroizing;

/// Reads a small text file that contains a token or a secret ID. The error is a message for the operator.
pub type KmsFiles = Arc<dyn Fn(&Path) -> Result<String, String> + Send + Sync>;

/// The location of the KMS, the credentials, and the default keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsConfig {
    /// The server's URL without `/v1`, such as `https://vault.example.com:8200`.
    pub url: String,
    /// The path of the transit engine, such as `transit`.
    pub mount: String,
    pub namespace: Option<String>,
    pub auth: KmsAuth,
    /// The path of the auth method below `auth/`; `None` means `approle` or `kubernetes`.
    pub auth_mount: Option<String>,
    /// The ID of the key for SSE-KMS requests that name none.
    pub default_key: Option<String>,
    /// The ID of the master key of SSE-S3; `None` leaves SSE-S3 to the key ring.
    pub sse_s3_key: Option<String>,
    /// How long a key is used without a new request to the KMS. It must be well above the duration of a request.
    pub cache_ttl: Duration,
}

/// How a gateway signs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KmsAuth {
    /// A file with a token. It is read again every few seconds, and whenever the token is rejected.
    TokenFile(PathBuf),
    AppRole {
        role_id: String,
        secret_id: KmsSecret,
        /// The file that `secret_id` came from. It is read again at every login.
        secret_id_file: Option<PathBuf>,
    },
    /// The file contains the service account's JWT, and is read at every login.
    Kubernetes { role: String, token_file: PathBuf },
}

/// A credential or a key. It is zeroed on drop and never printed.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub struct KmsSecret(Zeroizing<String>);

impl KmsSecret {
    /// The text without surrounding whitespace, such as the newline at the end of a file.
    pub(super) fn expose(&self) -> &str {
        self.0.trim()
    }
}

impl From<String> for KmsSecret {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl fmt::Debug for KmsSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KmsSecret(…)")
    }
}
