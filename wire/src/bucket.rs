//! Bucket records. The root group owns them, and every shard has a copy.

use serde::{Deserialize, Serialize};

use crate::configuration::{Configuration, Document, Versioning};
use crate::id::{BucketId, BucketName};
use crate::placement::Placement;

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AckMode {
    /// After commit and apply: fsynced on a majority (the default).
    #[default]
    Majority,
    /// Once it is on disk in the leader's log. Writes that were not yet replicated are lost if the leader is.
    Leader,
    /// When every voter has it.
    All,
}

/// How fresh a read is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadMode {
    /// Linearizable (the default).
    #[default]
    Strong,
    /// Whatever the replica has applied.
    Eventual,
    /// At least as new as the `x-holdfast-seq` the client sends back; strong without one.
    Session,
}

impl AckMode {
    /// The bucket tag that sets the mode. The request header has the same name with an `x-` prefix and `-` for `.`.
    pub const TAG: &str = "holdfast.ack";

    /// `majority`, `leader` or `all`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "majority" => Some(Self::Majority),
            "leader" => Some(Self::Leader),
            "all" => Some(Self::All),
            _ => None,
        }
    }

    /// The inverse of [`parse`](Self::parse).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Leader => "leader",
            Self::All => "all",
        }
    }
}

impl ReadMode {
    /// The bucket tag that sets it.
    pub const TAG: &str = "holdfast.read";

    /// `strong`, `eventual` or `session`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "strong" => Some(Self::Strong),
            "eventual" => Some(Self::Eventual),
            "session" => Some(Self::Session),
            _ => None,
        }
    }

    /// The inverse of [`parse`](Self::parse).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Strong => "strong",
            Self::Eventual => "eventual",
            Self::Session => "session",
        }
    }
}

/// A bucket's lifecycle state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketState {
    /// Recorded in the root group but not yet in every shard, and invisible to clients.
    Creating,
    Active,
    /// Frozen while each shard is checked for emptiness. Reads continue; writes are rejected.
    Deleting,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// Immutable identity; objects are stored under it.
    pub id: BucketId,
    pub name: BucketName,
    /// The access key ID of the owner.
    pub owner: String,
    /// The creation time, in Unix milliseconds.
    pub created_ms: u64,
    /// Incremented on every change to this record.
    pub revision: u64,
    pub state: BucketState,
    /// Which part of a key is hashed for placement. Fixed at creation.
    pub placement: Placement,
    /// Tags, in the order they were set.
    pub tags: Vec<(String, String)>,
    pub configuration: Configuration,
}

impl Bucket {
    /// The tag, `true` or `false`, that states whether clients rely on RenameObject. It overrides what is known.
    pub const RENAMES_TAG: &str = "holdfast.renames";

    /// The value of [`RENAMES_TAG`](Self::RENAMES_TAG), if the bucket has it.
    pub fn states_renames(&self) -> Option<bool> {
        self.tag(Self::RENAMES_TAG)?.parse().ok()
    }

    /// The value of one tag.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags.iter().find(|(tag, _)| tag == name).map(|(_, value)| value.as_str())
    }

    /// Whether its objects have versions.
    pub fn versioning(&self) -> Versioning {
        self.configuration.versioning
    }

    /// Returns one of the bucket's configuration documents. Its relations are not among them.
    pub fn document(&self, kind: Document) -> Option<&str> {
        self.configuration.documents.get(&kind).map(String::as_str)
    }

    /// A copy without tags and lifecycle rules, and with only these documents.
    pub fn outline(&self, kept: &[Document]) -> Self {
        let Configuration { versioning, lock, quota, relations, .. } = &self.configuration;
        let configuration = Configuration {
            versioning: *versioning,
            lock: *lock,
            lifecycle: None,
            quota: *quota,
            documents: kept.iter().filter_map(|kind| Some((*kind, self.document(*kind)?.to_owned()))).collect(),
            relations: relations.clone(),
        };
        Self { name: self.name.clone(), owner: self.owner.clone(), tags: Vec::new(), configuration, ..*self }
    }

    /// Whether its objects are in a remote store.
    pub fn is_remote(&self) -> bool {
        self.configuration.relations.remote.is_some()
    }

    /// The acknowledgement mode that the bucket's tags select.
    pub fn ack(&self) -> AckMode {
        self.tag(AckMode::TAG).and_then(AckMode::parse).unwrap_or_default()
    }

    /// The read mode that the bucket's tags select.
    pub fn read(&self) -> ReadMode {
        self.tag(ReadMode::TAG).and_then(ReadMode::parse).unwrap_or_default()
    }
}
