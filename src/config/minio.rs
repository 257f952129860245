//! The settings that exist only when the program runs under the name `minio`. [`crate::minio`] reads them.

use std::path::PathBuf;

use holdfast_wire::id::BucketName;

use super::Secret;

/// The part of the configuration that exists only in this mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MinioConfig {
    /// The `DIR` of `minio server DIR`. The node's data is in a hidden folder inside it.
    pub directory: PathBuf,
    /// The directory in which the TLS certificate is looked up.
    pub certs: Option<PathBuf>,
    /// The origins that may use buckets without CORS rules.
    pub origins: Vec<String>,
    pub buckets: Vec<DefaultBucket>,
    pub webhooks: Vec<Webhook>,
    /// Whether no credentials were set, so that the default ones are used.
    pub credentials_unset: bool,
    /// A second S3 listener, on loopback, if the first has a specific address.
    pub loopback_listen: Option<String>,
    /// Warnings from the translation, to be logged once logging has started.
    pub warnings: Vec<String>,
}

/// A bucket to create at startup. An existing bucket keeps its policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultBucket {
    pub name: BucketName,
    /// The bucket policy, in JSON.
    pub policy: Option<String>,
}

impl DefaultBucket {
    pub fn private(name: BucketName) -> Self {
        Self { name, policy: None }
    }
}

/// An enabled webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Webhook {
    pub id: String,
    /// The URL, whose path may be a secret.
    pub endpoint: Secret,
    pub token: Option<Secret>,
}
