//! Remotes (other S3 stores) and remote buckets. The root group owns the records, and gateways cache them.
//!
//! [`Remotes`] is a single record. A remote bucket's location is among its [`Relations`](crate::relations::Relations).

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::feed::target::matches;
use crate::format::{FEED_FORMAT, REMOTES_FORMAT};

/// Maximum number of remotes in a cluster.
pub const REMOTES_MAX: usize = 64;
/// The key derivation purpose for [encrypting](crate::encryption::secrets) the secret keys of remotes.
pub const KEYS: &str = "keys of other stores";

/// All configured remotes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remotes {
    /// The root log index of the latest change, so higher is newer; 0 if never changed.
    pub version: u64,
    /// Stores by name.
    pub stores: BTreeMap<String, Remote>,
}

/// The connection settings of a remote S3 store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    pub endpoint: String,
    /// The region to sign requests for.
    pub region: String,
    /// The access key ID for the remote.
    pub access_key: String,
    /// The secret key, [encrypted](crate::encryption::secrets) with [`context`](Self::context). It is empty after a restore, so that
    /// the operator decides whether the new cluster may write to the remote.
    pub sealed: Vec<u8>,
    pub settings: BTreeMap<RemoteSetting, String>,
}

/// An optional setting of a remote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RemoteSetting {
    /// The CA bundle (PEM) for verifying the remote's certificate. The default is the system's trust store.
    Ca,
    /// The ops endpoint, if the remote is a Holdfast cluster: `http://HOST:PORT` or `https://HOST:PORT`.
    Ops,
    /// The [protocol](crate::feed::target::TargetKind), if the remote is a target of events.
    Kind,
    /// The buckets that may use the target: names separated by commas, in which `*` stands for any text. For a
    /// store, they are the buckets that may [replicate to it](Remote::destination_of).
    Buckets,
    /// Present if writes are refused rather than changes dropped. All later settings are only for targets.
    Strict,
    /// The Redis stream, NATS subject or Kafka topic.
    Topic,
    /// The JSON dialect of events: `aws` (the default) or `minio`.
    Format,
    /// The maximum number of records in one webhook request. The default is 1.
    Batch,
    /// The SASL mechanism for Kafka.
    Sasl,
}

impl Remote {
    /// The associated data for encrypting the secret key. It includes the endpoint, so that changing the endpoint
    /// requires entering the secret again, and nobody can redirect it to their own server.
    pub fn context(name: &str, endpoint: &str) -> Vec<u8> {
        format!("{name}\n{endpoint}").into_bytes()
    }

    /// Whether `--for` gives the bucket with this name something that it does not give to every bucket.
    pub fn singles_out(&self, bucket: &str) -> bool {
        let entries = self.settings.get(&RemoteSetting::Buckets).map_or("", String::as_str).split(',');
        let patterns = entries.map(|entry| entry.split_once('=').map_or(entry, |(pattern, _)| pattern));
        let mut matching = patterns.filter(|pattern| matches(pattern, bucket));
        let is_selective = |pattern: &str| pattern.bytes().any(|byte| byte != b'*');
        // A store's first matching entry chooses the destination, while all entries of a target give the same.
        match matching.next() {
            Some(first) => is_selective(first) && (self.is_store() || matching.all(is_selective)),
            None => false,
        }
    }

    /// The oldest format version that has all of the remote's settings.
    pub fn format(&self) -> u8 {
        if self.settings.keys().any(|setting| *setting >= RemoteSetting::Kind) { FEED_FORMAT } else { REMOTES_FORMAT }
    }
}

/// The reason why the root group rejects a change to the remotes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RemoteRefusal {
    /// A concurrent change came first. Read the remotes again and retry.
    #[error("the remotes were changed concurrently; try again")]
    Moved,
    #[error("there is no remote {0:?}")]
    NoSuch(String),
    /// A bucket still uses the remote.
    #[error("bucket {bucket:?} still uses this remote; delete or release the bucket first")]
    InUse {
        /// One of the buckets that use it.
        bucket: String,
    },
    /// A connected process is too old to read the record.
    #[error("{0}")]
    TooEarly(String),
    #[error("a cluster can have at most {REMOTES_MAX} remotes")]
    TooMany,
    /// The change would take a target away from a bucket, or turn a store into a target or a target into a store.
    #[error("bucket {bucket:?} sends events to this remote; change its notification configuration first")]
    Notifies {
        /// One of the buckets that use it.
        bucket: String,
    },
    /// The change would take a bucket's destination or partner away.
    #[error("bucket {bucket:?} replicates with this remote; run `holdfast replicate stop {bucket}` first")]
    Replicates {
        /// One of the buckets that use it.
        bucket: String,
    },
    #[error("the other site of this cluster's pair is reached through this remote; run `holdfast site stop` first")]
    Site,
}

/// The location of a remote bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteBucket {
    /// The name of the remote.
    pub remote: String,
    /// The bucket's name on the remote.
    pub bucket: String,
}

impl RemoteBucket {
    /// Returns a bucket's remote location; `None` for a local bucket.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        bucket.configuration.relations.remote.clone()
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let (remote, bucket) = text.split_once('/')?;
        Some(Self { remote: remote.to_owned(), bucket: bucket.to_owned() })
    }
}

/// The format of the stored document. Remote names contain no slash.
impl fmt::Display for RemoteBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.remote, self.bucket)
    }
}
