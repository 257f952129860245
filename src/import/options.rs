//! What to import, and how.

use holdfast_gateway_store::KmsKeyMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportOptions {
    /// All buckets are imported if this is empty.
    pub buckets: Vec<String>,
    pub prefix: String,
    /// The number of objects that are copied at a time.
    pub jobs: usize,
    /// Whether to replace objects that clients have written locally.
    pub overwrite: bool,
    /// Whether objects that are encrypted in the source are stored without encryption.
    pub allow_unencrypted: bool,
    pub kms_keys: KmsKeyMap,
    pub dry_run: bool,
}
