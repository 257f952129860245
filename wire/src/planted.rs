//! Deliberate bugs, for tests that prove that tests find bugs. Without the feature `planted-faults`, which no default
//! build has, there are none: every question is answered with a constant no.

/// A bug. Each is one that a store of this kind has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A vote is acknowledged before it is on disk.
    VoteUnsynced,
    /// Entries are acknowledged before they are on disk.
    EntriesUnsynced,
    /// A blob's name is not synced.
    NameUnsynced,
    /// A write is acknowledged when the leader alone has it.
    OneReplica,
    /// A blob's bytes are not synced.
    BlobUnsynced,
    /// A leader reads without asking whether it still leads.
    LeaseUnchecked,
    /// How far the index is gets there apart from what it holds.
    AppliedApart,
    /// Purged entries go without a word that they did.
    PurgeUnmarked,
    /// A log that is damaged in its middle is cut there, like one whose end is torn.
    CorruptAsTorn,
    /// Listings are answered without becoming fresh.
    StaleList,
    /// A remembered record is used without a look at which is newer.
    CacheUnchecked,
    /// The collector removes what an upload under way will name.
    CollectsUploads,
    /// A shard takes keys that another shard has.
    RangeUnchecked,
    /// A repeated request is applied again.
    AppliedTwice,
    /// A shard answers reads of keys that it has given away.
    MovedRead,
    /// A shard that was split answers a listing of its whole former range.
    GapListed,
    /// The halves of a shard lack what changed last before the split.
    MirrorLags,
    /// A new shard does not know the requests that its parent has carried out.
    IdsForgotten,
    /// A late split replaces a new shard that the node has already.
    BornTwice,
    /// A node begins a new shard empty while its parent there still has the rows.
    BornEmpty,
    /// A shard takes back a range that it has given away.
    RangeWidened,
    /// Both halves get the whole of a shard's share of a quota.
    ShareDoubled,
    /// What follows a body in chunks counts although its signature is wrong.
    TrailerUnsigned,
    /// A sync that failed is taken for done.
    SyncRetried,
    /// What the cache has of a key is served whatever its record says.
    StaleBlock,
    /// A learner becomes a voter while it lacks blobs.
    VoteEarly,
    /// A leaving node runs the handover test only for the shard that it has, not for those split off it.
    ParentOnly,
    /// `drained` and `remove` count votes and skip the handover test.
    VotesOnly,
    /// `ack=all` waits for only a majority of the blob's copies.
    AllIsMajority,
    /// A parent shard's file is deleted before the child shard has its link.
    OrphanEarly,
    /// Holders that were counted before a voter change still count after it.
    HoldersStale,
    /// A blob that misses the new voters does not reset the barrier.
    BarrierStays,
    /// A report from before the barrier counts.
    OldHeartbeat,
    /// Voters that stay are not asked before a voter change.
    NewcomersOnly,
    /// A leaving node learns of splits from the shard map, which lags.
    MapTrusted,
    /// The handover test confirms the shard's range before the voters have reported.
    RangeFirst,
    /// A node deletes its copies although it has become a member again.
    ReturnUnnoticed,
    /// What a client deletes in a moving bucket is brought all the same.
    DropForgotten,
    /// A version that is brought covers what a client has written.
    BroughtNewest,
    /// An empty node ignores the calls of cluster members and bootstraps a second cluster.
    Deaf,
}

impl Fault {
    /// Every bug, by its name.
    pub const ALL: [(&'static str, Self); 40] = [
        ("vote-unsynced", Self::VoteUnsynced),
        ("entries-unsynced", Self::EntriesUnsynced),
        ("name-unsynced", Self::NameUnsynced),
        ("one-replica", Self::OneReplica),
        ("blob-unsynced", Self::BlobUnsynced),
        ("lease-unchecked", Self::LeaseUnchecked),
        ("applied-apart", Self::AppliedApart),
        ("purge-unmarked", Self::PurgeUnmarked),
        ("corrupt-as-torn", Self::CorruptAsTorn),
        ("stale-list", Self::StaleList),
        ("cache-unchecked", Self::CacheUnchecked),
        ("collects-uploads", Self::CollectsUploads),
        ("range-unchecked", Self::RangeUnchecked),
        ("applied-twice", Self::AppliedTwice),
        ("moved-read", Self::MovedRead),
        ("gap-listed", Self::GapListed),
        ("mirror-lags", Self::MirrorLags),
        ("ids-forgotten", Self::IdsForgotten),
        ("born-twice", Self::BornTwice),
        ("born-empty", Self::BornEmpty),
        ("range-widened", Self::RangeWidened),
        ("share-doubled", Self::ShareDoubled),
        ("trailer-unsigned", Self::TrailerUnsigned),
        ("sync-retried", Self::SyncRetried),
        ("stale-block", Self::StaleBlock),
        ("vote-early", Self::VoteEarly),
        ("parent-only", Self::ParentOnly),
        ("votes-only", Self::VotesOnly),
        ("all-is-majority", Self::AllIsMajority),
        ("orphan-early", Self::OrphanEarly),
        ("holders-stale", Self::HoldersStale),
        ("barrier-stays", Self::BarrierStays),
        ("old-heartbeat", Self::OldHeartbeat),
        ("newcomers-only", Self::NewcomersOnly),
        ("map-trusted", Self::MapTrusted),
        ("range-first", Self::RangeFirst),
        ("return-unnoticed", Self::ReturnUnnoticed),
        ("drop-forgotten", Self::DropForgotten),
        ("brought-newest", Self::BroughtNewest),
        ("deaf", Self::Deaf),
    ];

    /// Whether this process has the bug: `HOLDFAST_PLANTED` names it, alone or in a list with commas.
    #[inline]
    pub fn is_planted(self) -> bool {
        cfg!(feature = "planted-faults")
            && std::env::var("HOLDFAST_PLANTED")
                .is_ok_and(|names| names.split(',').any(|name| Self::ALL.contains(&(name, self))))
    }
}
