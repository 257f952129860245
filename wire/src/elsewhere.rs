//! Other S3 stores, and buckets whose objects are there, as root keeps them and gateways copy them.
//!
//! [`Remotes`] is one record. A bucket names its place in its document [`Document::Elsewhere`].

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::configuration::Document;
use crate::moving::Origin;

/// The most stores that a cluster knows.
pub const REMOTES_MAX: usize = 64;
/// What their secrets are [sealed](crate::seal) for.
pub const KEYS: &str = "keys of other stores";

/// Every other store that the cluster knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remotes {
    /// Root's log index of the newest change: the higher one is the newer one. 0: never changed.
    pub version: u64,
    /// Stores by name.
    pub stores: BTreeMap<String, Remote>,
}

/// Another S3 store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remote {
    /// `http://HOST:PORT` or `https://HOST:PORT`.
    pub endpoint: String,
    /// The region that signatures name.
    pub region: String,
    /// The public half of our key there.
    pub access_key: String,
    /// Its secret half, [sealed](crate::seal) for [`context`](Self::context). Empty after a restore: whoever restores says whether the
    /// new cluster may write there.
    pub sealed: Vec<u8>,
    /// What is set besides.
    pub settings: BTreeMap<Setting, String>,
}

/// What can be set of a store besides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Setting {
    /// The authorities that have signed its certificate, PEM; without them those of the system count.
    Ca,
    /// Where its ops port is, if it is a Holdfast: `http://HOST:PORT` or `https://HOST:PORT`.
    Ops,
}

impl Remote {
    /// What its secret is sealed with: whoever changes the endpoint needs the secret again, and so cannot have it sent to a server of their
    /// own.
    pub fn context(name: &str, endpoint: &str) -> Vec<u8> {
        format!("{name}\n{endpoint}").into_bytes()
    }
}

/// Why root does not change the stores so.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RemoteRefusal {
    /// Somebody else was faster: look again, decide again.
    #[error("the remotes have changed meanwhile")]
    Moved,
    /// No such store.
    #[error("there is no remote {0:?}")]
    NoSuch(String),
    /// A bucket is there.
    #[error("bucket {bucket:?} is there: delete or release it first")]
    InUse {
        /// One of them.
        bucket: String,
    },
    /// Something that is still connected could not read it.
    #[error("{0}")]
    TooEarly(String),
    /// No more of them.
    #[error("there can be no more than {REMOTES_MAX} remotes")]
    TooMany,
}

/// Where a bucket's objects are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Elsewhere {
    /// The store's name.
    pub remote: String,
    /// What the bucket is called there.
    pub bucket: String,
}

impl Elsewhere {
    /// Of a bucket; `None`: its objects are here.
    pub fn of(bucket: &Bucket) -> Option<Self> {
        let text = bucket.document(Document::Elsewhere)?;
        // Without a slash it names no store that there can be, so nothing is taken for being here.
        let (remote, bucket) = text.split_once('/').unwrap_or((text, ""));
        Some(Self { remote: remote.to_owned(), bucket: bucket.to_owned() })
    }

    /// The place in another store that a bucket depends on: its objects are there, or still come from there.
    pub fn needed_by(bucket: &Bucket) -> Option<Self> {
        Self::of(bucket)
            .or_else(|| Origin::of(bucket).filter(|origin| origin.stage.is_moving()).map(|origin| origin.at))
    }
}

/// As the document has it. Names of stores have no slash.
impl fmt::Display for Elsewhere {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.remote, self.bucket)
    }
}
