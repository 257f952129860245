//! A bucket's configuration apart from its tags, and changes to it. The root group owns it, and every shard has a copy.
//!
//! Settings that the state machine must interpret have their own types. Those that only gateways read are
//! [`Document`]s.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::feed::FeedChange;
use crate::history::HistoryChange;
use crate::lifecycle::Lifecycle;
use crate::lock::BucketLock;
use crate::relations::{Relations, UnreadableRelation};
use crate::usage::Quota;

/// A bucket's whole configuration. The default is that of a new bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredConfiguration", try_from = "StoredConfiguration")]
pub struct Configuration {
    /// Whether objects have versions.
    pub versioning: Versioning,
    /// Object Lock, which cannot be disabled once it is enabled.
    pub lock: Option<BucketLock>,
    pub lifecycle: Option<Lifecycle>,
    pub quota: Option<Quota>,
    /// Documents that only gateways read, as their handlers wrote them.
    pub documents: BTreeMap<Document, String>,
    pub relations: Box<Relations>,
}

/// A [`Configuration`] as it is stored and sent, with its relations among the documents.
#[derive(Serialize, Deserialize)]
struct StoredConfiguration {
    versioning: Versioning,
    lock: Option<BucketLock>,
    lifecycle: Option<Lifecycle>,
    quota: Option<Quota>,
    documents: BTreeMap<Document, String>,
}

impl From<Configuration> for StoredConfiguration {
    fn from(Configuration { versioning, lock, lifecycle, quota, mut documents, relations }: Configuration) -> Self {
        documents.extend(relations.documents());
        Self { versioning, lock, lifecycle, quota, documents }
    }
}

impl TryFrom<StoredConfiguration> for Configuration {
    type Error = UnreadableRelation;

    fn try_from(stored: StoredConfiguration) -> Result<Self, UnreadableRelation> {
        let StoredConfiguration { versioning, lock, lifecycle, quota, mut documents } = stored;
        let relations = Box::new(Relations::take_from(&mut documents)?);
        Ok(Self { versioning, lock, lifecycle, quota, documents, relations })
    }
}

/// The versioning state. A bucket never returns to `Off`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Versioning {
    /// Never enabled: a write replaces the object, a delete removes it.
    #[default]
    Off,
    /// Every write makes a version.
    Enabled,
    /// Writes replace the version `null`; versions made before stay.
    Suspended,
}

/// Kinds of documents. Seven of them are only the stored form of a bucket's [`Relations`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after the S3 operations")]
pub enum Document {
    Policy,
    Cors,
    Website,
    Encryption,
    PublicAccessBlock,
    OwnershipControls,
    Notification,
    Logging,
    Acl,
    /// The location of a remote bucket: [`RemoteBucket`](crate::remote::RemoteBucket).
    Remote,
    /// The source of a running or finished migration: [`MigrationOrigin`](crate::migration::MigrationOrigin).
    Origin,
    /// Why and for how long changes are recorded: [`FeedSettings`](crate::feed::FeedSettings).
    Feed,
    Replication,
    /// The bucket's part in replication: [`ReplicationLink`](crate::replication::ReplicationLink).
    Link,
    /// The [`Era`](crate::replication::Era) of a bucket that is or was paired.
    Era,
    /// The keys that replace those of a migration's source, as `OLD=NEW,…`. Requires format 3.
    KeyMap,
    /// The bucket's part in a pair of sites: [`SiteMember`](crate::site::SiteMember). Requires format 4.
    Site,
    /// Present once a client has stated that MFA delete is disabled. It is only returned. Requires format 5.
    MfaDelete,
    /// The IDs of the lifecycle rules that set `ExpiredObjectDeleteMarker` to false, as a JSON list. They are only
    /// returned. Requires format 5.
    KeptMarkers,
    /// The bucket's [`HistoryWindow`](crate::history::HistoryWindow). Requires format 5.
    History,
    /// Present once a client has sent RenameObject, which works only within a shard. Requires format 5.
    Renames,
    /// A member's [`TermStamp`](crate::site::TermStamp). Requires format 5.
    Term,
}

/// A change of one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketChange {
    /// Replaces the tags.
    Tags(Vec<(String, String)>),
    /// Enables or suspends versioning. Setting `Off`, or suspending on a bucket with Object Lock, is rejected.
    Versioning(Versioning),
    /// Sets Object Lock, which needs versioning enabled.
    Lock(BucketLock),
    /// Sets or removes the lifecycle rules.
    Lifecycle(Option<Lifecycle>),
    /// Sets or removes a document.
    Document(Document, Option<String>),
    /// Sets or removes the quota.
    Quota(Option<Quota>),
    /// Changes the feed settings.
    Feed(FeedChange),
    /// Gives the bucket to another owner, together with the ACL that names that owner. Requires format 4.
    Owner {
        /// The canonical ID.
        owner: String,
        /// The ACL document that the caller has read. The change is rejected if the bucket has another.
        acl_before: Option<String>,
        acl: Option<String>,
    },
    /// Like [`Lifecycle`](Self::Lifecycle), but rejected if the name now belongs to a bucket of another owner. Requires
    /// format 4.
    LifecycleOfOwner { owner: String, lifecycle: Option<Lifecycle> },
    /// Changes the window of the history. Requires format 5.
    History(HistoryChange),
}
