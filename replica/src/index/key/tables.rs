//! The tables of the index and their stable IDs.

/// A table of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Table {
    /// The group's applied position and state hash.
    Applied = 0x01,
    /// The newest Raft membership.
    Membership = 0x02,
    /// The shard's hash range and epoch.
    Shard = 0x03,
    /// The state of the root group.
    Root = 0x04,
    Buckets = 0x05,
    /// Tombstones of removed buckets.
    Gone = 0x06,
    /// Usage counters by bucket.
    Usage = 0x07,
    /// Applied requests by log index, for deduplication.
    Requests = 0x08,
    /// Users, groups, roles, policies and access keys, while they are few enough for one record.
    Identities = 0x09,
    /// The shard's share of each bucket's quota.
    Allowances = 0x0a,
    /// The number and size of retained deleted objects.
    Kept = 0x0b,
    /// The shard's planned split.
    Split = 0x0c,
    /// The shard's parent and its latest child.
    Lineage = 0x0d,
    /// The root group's record of shard splits.
    Splits = 0x0e,
    /// The format version that the group's rows require.
    Format = 0x0f,
    /// The current version of each object.
    Objects = 0x10,
    /// Noncurrent versions and delete markers.
    Versions = 0x11,
    /// Open uploads in listing order.
    Uploads = 0x12,
    /// Open uploads by id.
    UploadIds = 0x13,
    /// Parts of open uploads.
    Parts = 0x14,
    /// Completed uploads by id.
    Finished = 0x15,
    /// Completed uploads by time.
    FinishedAt = 0x16,
    /// Which row of [`Table::Versions`] is a key's `null` version.
    Nulls = 0x17,
    /// Reference counts of blobs.
    Blobs = 0x20,
    /// Blobs without references, by time.
    Trash = 0x21,
    /// Deleted objects that are retained for undelete, or by a history.
    Deleted = 0x22,
    /// Retained objects by deletion time.
    DeletedAt = 0x23,
    /// The shard's seats and the counters of its coded blobs.
    Coding = 0x24,
    /// Scheduled lifecycle checks by time.
    Expiry = 0x30,
    /// Reindexing progress of buckets whose lifecycle rules have changed.
    Reindex = 0x31,
    /// Whether expiry is paused.
    ExpirySwitch = 0x32,
    /// Object data that is stored inline in the index.
    Bodies = 0x40,
    /// Remotes, which are other S3 stores.
    Remotes = 0x50,
    /// The latest migration of each bucket.
    Migrations = 0x51,
    /// The migration state of each key in a bucket that is being migrated.
    KeyStates = 0x52,
    /// The switch of erasure coding.
    Erasure = 0x53,
    /// The link to another site.
    Site = 0x54,
    /// The identities, one in each row, once they have outgrown [`Table::Identities`].
    IdentityRows = 0x55,
    /// What a site with format 5 stores besides its link.
    SiteProgress = 0x56,
    /// The pages of buckets that a standby site has received and not adopted yet.
    SiteStage = 0x57,
    /// The highest era of the deleted buckets of each name.
    RetiredEras = 0x5f,
    /// The changes of buckets that have a feed.
    Changes = 0x60,
    /// The extent and size of each feed.
    Feeds = 0x61,
    /// The readers of each feed.
    Cursors = 0x62,
    /// Changes that a reader's cursor has passed although they are not delivered.
    Parked = 0x63,
    /// The latest state of each key that a standby has been sent.
    Marks = 0x64,
    /// Marks, and a standby's staged uploads, by the time at which they expire.
    MarksAt = 0x65,
    /// The progress of each replicated bucket.
    Replications = 0x66,
    /// Where and when new leaders have continued the changes of each primary bucket.
    Resumptions = 0x67,
    /// The role that planned switches have given to all members of the site.
    SiteTerm = 0x68,
    /// The shard's present run of changes to paired buckets, followed by the earlier ones.
    Timeline = 0x69,
    /// The positions that the shards of other sites are known to have had.
    Witnessed = 0x6a,
    /// The window, horizon and counters of each bucket's history.
    Histories = 0x70,
    /// The changes of current objects, and the removed objects, of buckets that have a history, by time.
    History = 0x71,
    /// The newest change of each key in [`Table::History`].
    LastChanges = 0x72,
    /// Running totals of the writes and deletes of buckets that have a history, by time.
    Activity = 0x73,
    /// The setbacks of the clock that each bucket's history has seen.
    Setbacks = 0x74,
    /// The time since which histories record ACLs and tags, if any of them is older.
    AccessSince = 0x75,
}

impl Table {
    const ALL: &[Self] = &[
        Self::Applied,
        Self::Membership,
        Self::Shard,
        Self::Root,
        Self::Buckets,
        Self::Gone,
        Self::Usage,
        Self::Requests,
        Self::Identities,
        Self::Allowances,
        Self::Kept,
        Self::Split,
        Self::Lineage,
        Self::Splits,
        Self::Format,
        Self::Objects,
        Self::Versions,
        Self::Uploads,
        Self::UploadIds,
        Self::Parts,
        Self::Finished,
        Self::FinishedAt,
        Self::Nulls,
        Self::Blobs,
        Self::Trash,
        Self::Deleted,
        Self::DeletedAt,
        Self::Coding,
        Self::Expiry,
        Self::Reindex,
        Self::ExpirySwitch,
        Self::Bodies,
        Self::Remotes,
        Self::Migrations,
        Self::KeyStates,
        Self::Erasure,
        Self::Site,
        Self::IdentityRows,
        Self::SiteProgress,
        Self::SiteStage,
        Self::RetiredEras,
        Self::Changes,
        Self::Feeds,
        Self::Cursors,
        Self::Parked,
        Self::Marks,
        Self::MarksAt,
        Self::Replications,
        Self::Resumptions,
        Self::SiteTerm,
        Self::Timeline,
        Self::Witnessed,
        Self::Histories,
        Self::History,
        Self::LastChanges,
        Self::Activity,
        Self::Setbacks,
        Self::AccessSince,
    ];

    /// The table of a key without group and generation.
    pub fn of(suffix: &[u8]) -> Option<Self> {
        let id = suffix.first()?;
        Self::ALL.iter().copied().find(|table| *table as u8 == *id)
    }
}
