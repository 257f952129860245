//! The reasons why a MinIO command line or directory is refused.

use std::io;
use std::path::PathBuf;

use holdfast_wire::id::BucketNameError;

use crate::config::ConfigError;
use crate::data_dir::lock::{LockError, MIGRATION_GUIDE};
use crate::resource::remote::target::TargetSpecError;

const INSTALLATION_GUIDE: &str = concat!(env!("CARGO_PKG_REPOSITORY"), "/blob/main/docs/install-kubernetes.md");

/// Each message is one line that names the argument, variable or directory.
#[derive(Debug, thiserror::Error)]
pub enum MinioError {
    #[error("{0}: the value is not valid UTF-8")]
    NotText(String),
    #[error(
        "{0} is not supported by Holdfast's drop-in replacement for MinIO (`minio --help` lists what is); for a full \
         installation, see {INSTALLATION_GUIDE}"
    )]
    Unsupported(String),
    #[error("{0} requires a value")]
    NoValue(String),
    #[error(
        "{0}: several drives and distributed mode are not supported; use one directory, or install a Holdfast \
         cluster: {INSTALLATION_GUIDE}"
    )]
    Distributed(String),
    #[error("{variable} is not supported by Holdfast; {advice}")]
    Variable { variable: String, advice: &'static str },
    #[error("{name}: expected {expected}, found {found:?}")]
    Value { name: String, expected: &'static str, found: String },
    #[error("MINIO_DEFAULT_BUCKETS: {found:?}: {error}")]
    Bucket { found: String, error: BucketNameError },
    #[error("{enable} is on, but {endpoint} is not set")]
    NoEndpoint { enable: String, endpoint: String },
    #[error("{variable}: {error}")]
    Webhook { variable: String, error: TargetSpecError },
    #[error("{set} is set, but {missing} is not; set both")]
    HalfPair { set: String, missing: &'static str },
    #[error("{name}: {rule}")]
    Credential { name: String, rule: &'static str },
    #[error("{name}: cannot read {}: {error}", path.display())]
    CredentialFile { name: String, path: PathBuf, error: io::Error },
    #[error(
        "data directory {}: it was started with other credentials than minioadmin before; set MINIO_ROOT_USER and \
         MINIO_ROOT_PASSWORD",
        .0.display()
    )]
    CredentialsRemoved(PathBuf),
    #[error(
        "data directory {}: the folder {folder:?} is not empty, and Holdfast does not serve plain files or MinIO's \
         data; start with an empty volume, and upload the files or migrate them from a running MinIO: \
         {MIGRATION_GUIDE}",
        path.display()
    )]
    ForeignFolder { path: PathBuf, folder: String },
    #[error(
        "data directory {0}: it is the data directory of a Holdfast node; run `holdfast server` on it, or move its \
         contents into {0}/.holdfast",
        path.display()
    )]
    ServerData { path: PathBuf },
    #[error(
        "data directory {}: it holds both Holdfast's data (.holdfast) and MinIO's (.minio.sys); move .holdfast into an \
         empty volume and start there, then migrate any objects from a running MinIO: {MIGRATION_GUIDE}",
        path.display()
    )]
    MixedData { path: PathBuf },
    #[error("{}: {error}", path.display())]
    State { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Directory(#[from] LockError),
    #[error(transparent)]
    Config(#[from] ConfigError),
}
