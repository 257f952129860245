//! Deliberate bugs that prove that the tests can find bugs. They exist only with the `planted-faults` feature, which is
//! off by default; without it, every check is a constant `false`.

use std::sync::LazyLock;

/// A planted bug. Each has occurred in a comparable storage system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// A vote is acknowledged before it is on disk.
    VoteUnsynced,
    /// The response to a heartbeat waits for the follower's pending syncs.
    HeartbeatWaits,
    /// A candidate waits only 300 ms for a vote.
    VoteTimesOut,
    /// A member campaigns, and supports other campaigns, while its vote is being synced.
    CampaignInterrupted,
    /// A process takes its own stall for a peer's silence.
    StallCounted,
    /// An append with entries is answered at once, like a heartbeat.
    EntriesAsHeartbeat,
    /// An empty append is answered at once although its preceding entry is not synced.
    HeartbeatUnsynced,
    /// An empty append is answered by what was synced for another leader.
    HeartbeatOtherLeader,
    /// The ballot of a leader for which the member has not voted counts before it is synced.
    LeaderUnsynced,
    /// A leader's heartbeat succeeds after a vote for a later candidate.
    HeartbeatDeposed,
    /// A leader that no quorum answers goes on proposing.
    ProposesWithoutLease,
    /// Entries are acknowledged before they are on disk.
    EntriesUnsynced,
    /// A blob's name is not synced.
    NameUnsynced,
    /// A group of blobs is renamed before it is synced.
    RenamedUnsynced,
    /// A group of blobs does not sync the last of its directories.
    DirectorySkipped,
    /// A write is acknowledged when the leader alone has it.
    OneReplica,
    /// A blob's bytes are not synced.
    BlobUnsynced,
    /// A leader serves reads without confirming that it is still the leader.
    LeaseUnchecked,
    /// The applied index is persisted separately from the data that it covers.
    AppliedApart,
    /// Log entries are purged without recording the purge.
    PurgeUnmarked,
    /// A log that is corrupt in the middle is truncated there, as if its tail were torn.
    CorruptAsTorn,
    /// Listings are served without a freshness check.
    StaleList,
    /// A cached record is used without checking for a newer one.
    CacheUnchecked,
    /// Writes begin at once, however long the backlog of their disks is.
    AdmitsEverything,
    /// A node that is much slower than its peers does not report it, and keeps its leaderships.
    SlowNodeUnnoticed,
    /// Garbage collection removes a blob that an upload in progress will reference.
    CollectsUploads,
    /// A shard accepts keys that belong to another shard.
    RangeUnchecked,
    /// A repeated request is applied again.
    AppliedTwice,
    /// An upload that waits for five seconds is sent again, and its files stay.
    ResendsUploads,
    /// A shard serves reads of keys that were split off.
    MovedRead,
    /// A shard that was split serves a listing of its whole former range.
    GapListed,
    /// The halves of a split shard lack the last changes before the split.
    MirrorLags,
    /// A child shard does not know which requests its parent has applied.
    IdsForgotten,
    /// A late split replaces a new shard that the node has already.
    BornTwice,
    /// A node starts a child shard empty while its replica of the parent still has the rows.
    BornEmpty,
    /// A shard takes back a range that was split off.
    RangeWidened,
    /// Both halves get the whole of a shard's share of a quota.
    ShareDoubled,
    /// The trailer of a chunked body is accepted although its signature is wrong.
    TrailerUnsigned,
    /// A failed sync is treated as successful.
    SyncRetried,
    /// Cached data is served without validating it against the object's record.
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
    /// An object that a client deleted during a migration is ingested anyway.
    DropForgotten,
    /// An ingested version supersedes a client's write.
    BroughtNewest,
    /// An empty node ignores the calls of cluster members and bootstraps a second cluster.
    Deaf,
    /// A node runs with a blobs directory whose marker is foreign, older or newer than that of its data directory.
    MarkerIgnored,
    /// A change is stored in another batch than the write that made it.
    ChangeApart,
    /// A cursor passes changes that the target has not confirmed.
    AdvanceEarly,
    /// The cursors of a child shard start at the split instead of at the parent's cursors.
    ChildCursorAhead,
    /// A change is sent although an earlier one of its key is parked.
    ParkedOvertaken,
    /// A sender judges changes by rules that are older than the shard's.
    StaleRules,
    /// Changes are dropped at the limit without a gap being recorded.
    GapUntold,
    /// A bucket may use a target that the operator has not opened to it.
    TargetUnchecked,
    /// A standby applies a request although it has seen a later state of the key.
    LateReplica,
    /// A removal is replicated before the key's newest version.
    RemovalFirst,
    /// A site takes versions, and goes on writing, whatever era its partner has.
    EraUnchecked,
    /// A version counts as replicated although no pass has covered it.
    CompletedEarly,
    /// A restored or salvaged bucket goes on replicating, and its standby does not notice the new cluster.
    SalvageReplicated,
    /// An entry that references, codes or decodes a blob writes no pending row.
    PendingDropped,
    /// A comparison with the disk skips the blobs for which the repair queue has no room.
    CursorSkips,
    /// A member's report leaves out the missing blobs that are not in memory.
    ParkedUnreported,
    /// A blob is coded when only a majority of the voters has confirmed its copy.
    CodedOnMajority,
    /// A fragment counts where a copy is called for.
    FragmentCounts,
    /// What a member reported before the last change of seats or codes counts.
    OldWord,
    /// A member writes a fragment without a read index.
    EncodedStale,
    /// A file counts while it is being replaced.
    ClaimIgnored,
    /// Two voters get the same seat.
    SeatDoubled,
    /// A voter of a coded shard leaves without a successor.
    FewerVoters,
    /// A fragment replaces the copy before it is synced.
    FragmentUnsynced,
    /// The missing bytes of the last stripe are not zeros when parity is computed.
    PaddingDirty,
    /// Parity blocks are zeros, and are not tested.
    ParityZero,
    /// The halves of a split shard forget which blobs are coded.
    KLostInSplit,
    /// A write is committed as coded when only a majority of the voters has its fragment.
    PutOnMajority,
    /// An ordinary write counts the fragments of an upload as copies, and nobody restores copies.
    FallbackSkipped,
    /// A coded write is admitted and applied whatever has happened to the seats, the voters or a planned split.
    SeatsUnchecked,
    /// A primary that was rolled back overwrites and removes what its standby has beyond it.
    PartnerAheadIgnored,
    /// A lifecycle rule expires a version that has not been replicated yet.
    ExpiresUnsent,
    /// A standby derives the time at which a version became noncurrent, instead of receiving it.
    NoncurrentTimeDerived,
    /// The new home of a shard is chosen without regard to zones.
    ZonesIgnored,
    /// The new home of a shard is chosen without regard to machines.
    MachinesIgnored,
    /// The new home of a shard is chosen without regard to free space.
    SpaceIgnored,
    /// The status reports a lost object as one that is being fetched.
    LostAsFetching,
    /// A standby site adopts a snapshot although it has a later one.
    OlderSnapshot,
    /// A standby site takes a recreated bucket for the one that it has.
    RecreationMissed,
    /// A fenced site rejoins with its own identities.
    RejoinKeepsKeys,
    /// A standby site lets its replicated identities and bucket settings be changed.
    StandbyChanges,
    /// An object is sent to a standby site without waiting for the settings that preceded it.
    ObjectOvertakes,
    /// A gateway of a standby site authorizes reads with its cached rules.
    StandbyCached,
    /// The handover test trusts the voters' repair queues, and has no file read.
    HandoverUnread,
    /// A copy is reduced to a fragment however long ago the other voters verified their files.
    ReducedUnchecked,
    /// A history's removed objects are purged like those of a bucket without one.
    HistoryEvicted,
    /// A history does not keep a version that is deleted by its ID, or the source of a rename.
    RemovalUnkept,
    /// The child of a split shard gets no recorded changes.
    HistoryLostInSplit,
    /// A rewind follows every change of a key after the time, not only the first.
    LaterChangeRewound,
    /// The changes that a primary site sends lack the buckets that it has deleted.
    RemovalLost,
    /// A shard leaves a backlog out of the feeds in which replication has work.
    BacklogOmitted,
    /// The child of a split lacks the role that a planned switch has given to the site.
    TermLostInSplit,
    /// An empty node replaces the member that has its name although a group needs that member for its quorum.
    JoinUnchecked,
    /// A data directory that was rolled back votes, and no replica reports that it has diverged.
    RollbackUnnoticed,
    /// A restored or salvaged group continues right after its stored log index, so version IDs repeat.
    VersionIdsRepeated,
    /// A restored or salvaged shard keeps the contents of a bucket that root has deleted.
    DeletedBucketKept,
    /// A salvage keeps a deleted object whose bytes are lost.
    DeletedWithoutBytes,
    /// A node that has missed a split does not look for the files of the new shard under the old one.
    UnknownParentIgnored,
    /// After a split, the parent keeps its links to the files of the child as if they were uploads in flight.
    SplitLinksKept,
    /// The hold of a backup lasts until it expires, although the backup has released it.
    HoldUnreleased,
    /// The watchdog ignores the disk of the log and the index.
    HungDiskUnnoticed,
    /// A running node repairs only the vanished files that are asked for, and does not look for others.
    VanishedUnnoticed,
    /// A node refuses the blob disk that it had before its replacement, instead of serving its files.
    FormerDiskRefused,
    /// A log acknowledges writes into removed files, and a node that starts without them votes as before.
    LogLossUnnoticed,
    /// The verification of a blob reads the page cache instead of the device.
    CacheVerified,
    /// A restored or salvaged cluster starts without a pause of expiry.
    RestoreExpires,
    /// A command is dated by the slowest known clock while the time is in doubt.
    DoubtfulTimeUsed,
    /// Every node has a vote on the time, instead of every machine.
    ClocksByDisk,
    /// A history does not notice that the time has gone backwards.
    SetbackUnnoticed,
    /// A quota never refuses a delete, however many changes it adds to a history.
    DeletesUnlimited,
    /// A rewind or an undelete restores an object that cannot be read, or that expires at once.
    RewindUnchecked,
    /// `remove --lose-data` succeeds while groups still need the vote of the node.
    DepartureUnawaited,
    /// A bucket is demoted without a rehearsal of the promotion of its standby.
    WayBackUntried,
    /// The preview of resumed replication leaves out what the restored backlog would destroy.
    BacklogUnpreviewed,
    /// A backup's read of a blob fails at a bad block, although other copies are intact.
    BadBlockFinal,
}

impl PlantedBug {
    /// Every bug, by its name.
    pub const ALL: [(&'static str, Self); 130] = [
        ("vote-unsynced", Self::VoteUnsynced),
        ("heartbeat-waits", Self::HeartbeatWaits),
        ("vote-times-out", Self::VoteTimesOut),
        ("campaign-interrupted", Self::CampaignInterrupted),
        ("stall-counted", Self::StallCounted),
        ("entries-as-heartbeat", Self::EntriesAsHeartbeat),
        ("heartbeat-unsynced", Self::HeartbeatUnsynced),
        ("heartbeat-other-leader", Self::HeartbeatOtherLeader),
        ("leader-unsynced", Self::LeaderUnsynced),
        ("heartbeat-deposed", Self::HeartbeatDeposed),
        ("proposes-without-lease", Self::ProposesWithoutLease),
        ("entries-unsynced", Self::EntriesUnsynced),
        ("name-unsynced", Self::NameUnsynced),
        ("renamed-unsynced", Self::RenamedUnsynced),
        ("directory-skipped", Self::DirectorySkipped),
        ("one-replica", Self::OneReplica),
        ("blob-unsynced", Self::BlobUnsynced),
        ("lease-unchecked", Self::LeaseUnchecked),
        ("applied-apart", Self::AppliedApart),
        ("purge-unmarked", Self::PurgeUnmarked),
        ("corrupt-as-torn", Self::CorruptAsTorn),
        ("stale-list", Self::StaleList),
        ("cache-unchecked", Self::CacheUnchecked),
        ("admits-everything", Self::AdmitsEverything),
        ("slow-node-unnoticed", Self::SlowNodeUnnoticed),
        ("collects-uploads", Self::CollectsUploads),
        ("range-unchecked", Self::RangeUnchecked),
        ("applied-twice", Self::AppliedTwice),
        ("resends-uploads", Self::ResendsUploads),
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
        ("marker-ignored", Self::MarkerIgnored),
        ("change-apart", Self::ChangeApart),
        ("advance-early", Self::AdvanceEarly),
        ("child-cursor-ahead", Self::ChildCursorAhead),
        ("parked-overtaken", Self::ParkedOvertaken),
        ("stale-rules", Self::StaleRules),
        ("gap-untold", Self::GapUntold),
        ("target-unchecked", Self::TargetUnchecked),
        ("late-replica", Self::LateReplica),
        ("removal-first", Self::RemovalFirst),
        ("era-unchecked", Self::EraUnchecked),
        ("completed-early", Self::CompletedEarly),
        ("salvage-replicated", Self::SalvageReplicated),
        ("pending-dropped", Self::PendingDropped),
        ("cursor-skips", Self::CursorSkips),
        ("parked-unreported", Self::ParkedUnreported),
        ("coded-on-majority", Self::CodedOnMajority),
        ("fragment-counts", Self::FragmentCounts),
        ("old-word", Self::OldWord),
        ("encoded-stale", Self::EncodedStale),
        ("claim-ignored", Self::ClaimIgnored),
        ("seat-doubled", Self::SeatDoubled),
        ("fewer-voters", Self::FewerVoters),
        ("fragment-unsynced", Self::FragmentUnsynced),
        ("padding-dirty", Self::PaddingDirty),
        ("parity-zero", Self::ParityZero),
        ("k-lost-in-split", Self::KLostInSplit),
        ("put-on-majority", Self::PutOnMajority),
        ("fallback-skipped", Self::FallbackSkipped),
        ("seats-unchecked", Self::SeatsUnchecked),
        ("partner-ahead-ignored", Self::PartnerAheadIgnored),
        ("expires-unsent", Self::ExpiresUnsent),
        ("noncurrent-time-derived", Self::NoncurrentTimeDerived),
        ("zones-ignored", Self::ZonesIgnored),
        ("machines-ignored", Self::MachinesIgnored),
        ("space-ignored", Self::SpaceIgnored),
        ("lost-as-fetching", Self::LostAsFetching),
        ("older-snapshot", Self::OlderSnapshot),
        ("recreation-missed", Self::RecreationMissed),
        ("rejoin-keeps-keys", Self::RejoinKeepsKeys),
        ("standby-changes", Self::StandbyChanges),
        ("object-overtakes", Self::ObjectOvertakes),
        ("standby-cached", Self::StandbyCached),
        ("handover-unread", Self::HandoverUnread),
        ("reduced-unchecked", Self::ReducedUnchecked),
        ("history-evicted", Self::HistoryEvicted),
        ("removal-unkept", Self::RemovalUnkept),
        ("history-lost-in-split", Self::HistoryLostInSplit),
        ("later-change-rewound", Self::LaterChangeRewound),
        ("removal-lost", Self::RemovalLost),
        ("backlog-omitted", Self::BacklogOmitted),
        ("term-lost-in-split", Self::TermLostInSplit),
        ("join-unchecked", Self::JoinUnchecked),
        ("rollback-unnoticed", Self::RollbackUnnoticed),
        ("version-ids-repeated", Self::VersionIdsRepeated),
        ("deleted-bucket-kept", Self::DeletedBucketKept),
        ("deleted-without-bytes", Self::DeletedWithoutBytes),
        ("unknown-parent-ignored", Self::UnknownParentIgnored),
        ("split-links-kept", Self::SplitLinksKept),
        ("hold-unreleased", Self::HoldUnreleased),
        ("hung-disk-unnoticed", Self::HungDiskUnnoticed),
        ("vanished-unnoticed", Self::VanishedUnnoticed),
        ("former-disk-refused", Self::FormerDiskRefused),
        ("log-loss-unnoticed", Self::LogLossUnnoticed),
        ("cache-verified", Self::CacheVerified),
        ("restore-expires", Self::RestoreExpires),
        ("doubtful-time-used", Self::DoubtfulTimeUsed),
        ("clocks-by-disk", Self::ClocksByDisk),
        ("setback-unnoticed", Self::SetbackUnnoticed),
        ("deletes-unlimited", Self::DeletesUnlimited),
        ("rewind-unchecked", Self::RewindUnchecked),
        ("departure-unawaited", Self::DepartureUnawaited),
        ("way-back-untried", Self::WayBackUntried),
        ("backlog-unpreviewed", Self::BacklogUnpreviewed),
        ("bad-block-final", Self::BadBlockFinal),
    ];

    /// Whether the bug is enabled in this process. `HOLDFAST_PLANTED` is a comma-separated list of bug names.
    #[inline]
    pub fn is_planted(self) -> bool {
        static PLANTED: LazyLock<Vec<PlantedBug>> = LazyLock::new(|| {
            let names = std::env::var("HOLDFAST_PLANTED").unwrap_or_default();
            let is_named = |name: &str| names.split(',').any(|other| other == name);
            PlantedBug::ALL.into_iter().filter(|(name, _)| is_named(name)).map(|(_, bug)| bug).collect()
        });

        cfg!(feature = "planted-faults") && PLANTED.contains(&self)
    }
}
