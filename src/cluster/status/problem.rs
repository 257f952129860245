//! The kinds of problem that a status reports. A kind decides both the health and the severity of the alert, and
//! `src/process/metrics/alerts.rs` checks that it has such an alert.

use super::Health;

enum Impact {
    /// Writes or strong reads fail for some keys.
    Outage,
    /// Every group serves requests, but data is lost or in danger, or some requests are or will soon be refused.
    Critical,
    /// Something needs attention, but not at night.
    Warning,
    /// Advice, which leaves the health as it is.
    Notice,
}

/// Defines the kinds in one table, so that `ALL` cannot lack one.
macro_rules! kinds {
    ($($kind:ident: $impact:ident, $label:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ProblemKind {
            $($kind,)*
        }

        impl ProblemKind {
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// The label `kind` of `holdfast_cluster_problem`.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $label,)*
                }
            }

            fn impact(self) -> Impact {
                match self {
                    $(Self::$kind => Impact::$impact,)*
                }
            }
        }
    };
}

kinds! {
    Bootstrapping: Outage, "bootstrapping";
    NoLeader: Outage, "no_leader";
    NoQuorum: Outage, "no_quorum";
    ShardFull: Outage, "shard_full";
    TimeDisputed: Outage, "time_disputed";

    BacklogBlocksWrites: Critical, "backlog_blocks_writes";
    BucketFenced: Critical, "bucket_fenced";
    BucketsHeld: Critical, "buckets_held";
    DiskFull: Critical, "disk_full";
    DiskNearlyFull: Critical, "disk_nearly_full";
    Diverged: Critical, "diverged";
    EventsLost: Critical, "events_lost";
    KmsUnavailable: Critical, "kms_unavailable";
    LdapUsersRefused: Critical, "ldap_users_refused";
    LogOrIndexDamaged: Critical, "log_or_index_damaged";
    LogOrIndexVanished: Critical, "log_or_index_vanished";
    NoSpareFragment: Critical, "no_spare_fragment";
    ObjectsLost: Critical, "objects_lost";
    ObjectsUnreadable: Critical, "objects_unreadable";
    SiteFenced: Critical, "site_fenced";
    TwoPrimaryBuckets: Critical, "two_primary_buckets";
    TwoPrimarySites: Critical, "two_primary_sites";
    Undecryptable: Critical, "undecryptable";

    BacklogFilling: Warning, "backlog_filling";
    BlobsMissing: Warning, "blobs_missing";
    BlobsVanished: Warning, "blobs_vanished";
    BucketsUnpaired: Warning, "buckets_unpaired";
    ClockSkew: Warning, "clock_skew";
    ClocksDisagree: Warning, "clocks_disagree";
    CodingBlocked: Warning, "coding_blocked";
    CopiesShareZone: Warning, "copies_share_zone";
    DeletesDropped: Warning, "deletes_dropped";
    DestinationNeedsSecret: Warning, "destination_needs_secret";
    DiskFailed: Warning, "disk_failed";
    DiskFault: Warning, "disk_fault";
    EventsLagging: Warning, "events_lagging";
    EventsParked: Warning, "events_parked";
    FewCopies: Warning, "few_copies";
    KeysSkipped: Warning, "keys_skipped";
    LdapSyncFailing: Warning, "ldap_sync_failing";
    MixedVersions: Warning, "mixed_versions";
    NodeDown: Warning, "node_down";
    NodeNotReady: Warning, "node_not_ready";
    NodeSlow: Warning, "node_slow";
    ObjectsSkipped: Warning, "objects_skipped";
    Overloaded: Warning, "overloaded";
    RemoteFailing: Warning, "remote_failing";
    ReplicaBehind: Warning, "replica_behind";
    ReplicationDiffers: Warning, "replication_differs";
    ReplicationGap: Warning, "replication_gap";
    ReplicationLagging: Warning, "replication_lagging";
    ReplicationParked: Warning, "replication_parked";
    ReplicationSuspended: Warning, "replication_suspended";
    ReplicationUnknown: Warning, "replication_unknown";
    ResourceExhausted: Warning, "resource_exhausted";
    SiteSettingsLagging: Warning, "site_settings_lagging";
    SiteSilent: Warning, "site_silent";
    SiteUnknown: Warning, "site_unknown";
    StandbyFenced: Warning, "standby_fenced";
    StandbySilent: Warning, "standby_silent";
    TargetNeedsSecret: Warning, "target_needs_secret";
    VoterAbsent: Warning, "voter_absent";

    ExpiryPausing: Notice, "expiry_pausing";
    HistoryGrowing: Notice, "history_growing";
    ScrubSlow: Notice, "scrub_slow";
    TargetSettings: Notice, "target_settings";
}

impl ProblemKind {
    /// The best health that a cluster with this problem can have.
    pub fn health(self) -> Health {
        match self.impact() {
            Impact::Outage => Health::Unavailable,
            Impact::Critical | Impact::Warning => Health::Degraded,
            Impact::Notice => Health::Ok,
        }
    }

    /// The label `severity` of `holdfast_cluster_problem`, and of the kind's alert.
    pub fn severity(self) -> &'static str {
        match self.impact() {
            Impact::Outage | Impact::Critical => "critical",
            Impact::Warning => "warning",
            Impact::Notice => "info",
        }
    }
}
