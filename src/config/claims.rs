//! Settings of `holdfast claims`, which come from its own flags.

use std::path::PathBuf;

use xxhash_rust::xxh3::xxh3_64;

/// The maximum length of the value of a Kubernetes label.
const LABEL_MAX: usize = 63;

#[derive(Clone, Debug)]
pub struct ClaimsConfig {
    /// The `provisioner` of the StorageClasses to serve.
    pub provisioner: String,
    /// The S3 endpoint for applications.
    pub bucket_host: String,
    pub bucket_port: u16,
    /// The namespaces to serve; all if it is empty.
    pub namespaces: Vec<String>,
    /// The URL of the Kubernetes API, without a path.
    pub kubernetes_url: String,
    /// The directory with the files `token` and `ca.crt`.
    pub service_account: PathBuf,
}

impl ClaimsConfig {
    /// The provisioner's name as the value of a label.
    pub fn label(&self) -> String {
        let label = self.provisioner.replace('/', "-");
        match label.len() <= LABEL_MAX {
            true => label,
            false => format!("{label:.46}-{:016x}", xxh3_64(label.as_bytes())),
        }
    }
}
