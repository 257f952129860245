//! The transitions of a pair of sites, all of which the root group decides.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    AccessSettings, CrossReference, MembersReport, PATTERNS_MAX, PagedAdoption, SettingsVersion, SiteBucket,
    SiteCheckState, SiteJobLease, SitePeer, SiteScope, StagedPage,
};
use crate::id::{BucketId, BucketName, ClusterId};
use crate::identity::IdentityChange;
use crate::replication::{Era, SiteRole};

/// A change to the [link](super::SiteLink). The members change in the same log entry, and the response is the link once
/// every shard has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteChange {
    /// Makes the cluster a standby that waits for its primary. If it has a link, only the remote and key are replaced.
    Accept {
        remote: String,
        key: String,
    },
    /// Makes the cluster the primary of a waiting standby, and pairs its buckets.
    Start {
        remote: String,
        key: String,
        scope: SiteScope,
        standby: SitePeer,
    },
    /// Replaces a primary's scope, and pairs or unpairs buckets accordingly.
    SetScope(SiteScope),
    /// Lets a fenced site create the buckets that match this pattern, until it takes the primary's scope.
    ExcludeHere(String),
    /// Removes the link, and the links of all members.
    Stop {
        /// Whether an operator allows a site that takes no writes to take them from now on.
        force: bool,
    },
    /// Replaces the previous revision of the job's lease.
    Save(SiteJobLease),
    /// Replaces the previous revision of a primary's check.
    SaveCheck(Box<SiteCheckState>),
    /// The other site has described itself to this primary, which is fenced if it was superseded or rolled back.
    Meet {
        report: SitePeer,
        /// The version that is about to be sent.
        offer: Option<SettingsVersion>,
    },
    Confirm(SiteConfirmation),
    /// A primary had this version at this time, in Unix milliseconds. A later era fences this site.
    Hear {
        from: ClusterId,
        version: SettingsVersion,
        read_ms: u64,
    },
    /// Takes a snapshot. It includes [`Hear`](Self::Hear), so the link shows whether it has fenced the site instead.
    Adopt(Box<SiteAdoption>),
    /// Pauses writes and freezes the settings, in a new version.
    BeginDemote,
    /// Takes writes again, if this demotion is still under way.
    CancelDemote {
        until_ms: u64,
    },
    /// Makes the site a standby, if this demotion is still under way. The caller has seen all backlogs empty.
    EndDemote {
        until_ms: u64,
    },
    /// Grants `era` to the partner. Only a standby does so, and it can then no longer promote itself from its old era.
    Grant {
        to: ClusterId,
        era: Era,
    },
    /// Makes a standby or a fenced site the primary, if its era is still `from`.
    Promote {
        from: Era,
        to: Era,
        /// Whether the partner has granted the era, in which case both sides are equal.
        granted: bool,
    },
    /// Stops a standby from taking anything, so that it can be compared with a new primary.
    Fence,
    /// Replaces the encrypted form of secret keys. Every site may do so, because it is not replicated.
    Reseal {
        /// The version of the identities on which the change is based.
        expect: u64,
        /// Access key IDs with their new [`sealed`](crate::identity::AccessKey::sealed) secrets.
        sealed: Vec<(String, Vec<u8>)>,
    },
    /// Changes nothing, but waits for the shards, which an interrupted change may not have reached.
    Sync,
    /// Ends the [holds](super::SiteLink::held) that are older than the times up to which these buckets are complete.
    Release {
        from: ClusterId,
        complete_ms: BTreeMap<BucketName, u64>,
    },
    /// Stores a page for a later [`AdoptPages`](Self::AdoptPages). This and the following changes require format 5.
    Stage(Box<StagedPage>),
    /// Like [`Adopt`](Self::Adopt), for a transfer in pages.
    AdoptPages(Box<PagedAdoption>),
    /// Sets [`awaits_copies`](super::SiteProgress::awaits_copies).
    AwaitCopies,
    /// Records the [partners](SiteConfirmation::partners) of a staged page, ahead of its confirmation.
    SetCopies {
        standby: ClusterId,
        partners: Vec<(BucketId, BucketId)>,
    },
    /// Like [`Confirm`](Self::Confirm), for a transfer in pages.
    ConfirmPages {
        confirmation: SiteConfirmation,
        /// Whether the transfer began with [`AwaitCopies`](Self::AwaitCopies).
        was_awaited: bool,
    },
    /// The standby of this era has heard this time, in Unix milliseconds. A primary that never stored it is fenced.
    Recall {
        era: Era,
        heard_ms: u64,
    },
    /// Stores a report before it is sent. Its members were read at this root log index.
    Vouch {
        report: MembersReport,
        index: u64,
    },
    /// Like [`Hear`](Self::Hear), with a report for all members.
    HearReport {
        from: ClusterId,
        report: MembersReport,
    },
    /// The cluster `standby` has heard the report of this time. `None` says that gaps were recorded for what it has lost.
    ConfirmReport {
        standby: ClusterId,
        era: Era,
        time_ms: Option<u64>,
    },
    /// An operator ends the [holds](super::SiteLink::held) of these buckets, or else all. Requires format 6.
    EndHolds(Option<BTreeSet<BucketName>>),
}

impl SiteChange {
    /// Whether it leaves most bucket records as they are, in a site that is [paged](super::SiteProgress::is_paged).
    pub fn is_small(&self) -> bool {
        match self {
            Self::AdoptPages(paged) => paged.transfer.base.is_some(),
            Self::Promote { granted, .. } => *granted,
            Self::BeginDemote | Self::CancelDemote { .. } | Self::EndDemote { .. } | Self::Grant { .. } => true,
            Self::Sync | Self::SetCopies { .. } | Self::ConfirmPages { .. } => true,
            other => other.is_routine(),
        }
    }

    /// Whether the job makes it regularly. It changes no bucket, unless it fences the site.
    pub fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Save(_)
                | Self::SaveCheck(_)
                | Self::Meet { .. }
                | Self::Hear { .. }
                | Self::Release { .. }
                | Self::Stage(_)
                | Self::AwaitCopies
                | Self::Recall { .. }
                | Self::Vouch { .. }
                | Self::HearReport { .. }
                | Self::ConfirmReport { .. }
        )
    }
}

/// A standby's confirmation of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteConfirmation {
    pub standby: ClusterId,
    pub version: SettingsVersion,
    /// See [`SiteSnapshot::read_ms`](super::SiteSnapshot::read_ms).
    pub read_ms: u64,
    /// The members whose copies are new, each with the ID of its copy.
    pub partners: Vec<(BucketId, BucketId)>,
}

/// The differences between a [snapshot](super::SiteSnapshot) and a standby's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteAdoption {
    pub from: ClusterId,
    pub version: SettingsVersion,
    pub read_ms: u64,
    /// Whether an operator has seen what a fenced site loses, and makes it the standby of `from`.
    pub rejoin: bool,
    /// The link's [`changed`](super::SiteLink::changed) and the version of the identities that were compared.
    pub expect: (u64, u64),
    pub scope: SiteScope,
    pub identities: Vec<IdentityChange>,
    /// See [`SiteLink::skipped_keys`](super::SiteLink::skipped_keys).
    pub skipped_keys: BTreeSet<String>,
    /// The buckets that the standby lacks, or has in another form.
    pub buckets: Vec<SiteBucket>,
    /// The standby's members that the snapshot lacks.
    pub missing: Vec<BucketId>,
    /// The standby's own buckets that lose grants. Only gateways interpret policies, so a plan has none.
    pub erasures: Vec<GrantErasure>,
    /// See [`SiteLink::held`](super::SiteLink::held).
    pub held: BTreeMap<BucketName, u64>,
}

/// The access settings of a bucket that is not replicated, without what a later holder of a name would inherit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantErasure {
    pub bucket: BucketId,
    /// The revision from which `access` is derived; `None` to replace any.
    pub expect: Option<u64>,
    pub access: AccessSettings,
}

/// The reason why the root group rejects a change that concerns a pair of sites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SiteRefusal {
    /// A connected process is too old to read the record.
    #[error("{0}")]
    TooEarly(String),
    #[error("this cluster is not paired with another site")]
    NotPaired,
    #[error("this cluster is already paired with another site; run `holdfast site stop` first")]
    Paired,
    #[error("this is not possible while the site's role is {0}")]
    Role(SiteRole),
    #[error("this site is still waiting for its primary, where `holdfast site start` begins the replication")]
    Waiting,
    /// A replicated identity or setting would change at a site with this role.
    #[error("{}", match .0 {
        SiteRole::Demoting => "this site is handing over to the other site, so its settings are frozen; try again shortly",
        SiteRole::Fenced => "this site is fenced, so replicated buckets and identities cannot be created or changed \
                             until an operator runs `holdfast site demote` or `holdfast site promote`",
        _ => "this site is a standby, so replicated buckets and identities can only be created or changed at the \
              primary site",
    })]
    Follows(SiteRole),
    #[error(transparent)]
    Crosses(CrossReference),
    #[error(
        "the other cluster is not waiting for a primary; run `holdfast site stop` and `holdfast site accept` there"
    )]
    NotWaiting,
    #[error("the remote leads to this cluster itself")]
    SameCluster,
    #[error("this site is paired with another cluster")]
    OtherPartner,
    #[error("the site key {0:?} must be an access key of a user that is local to this site")]
    KeyNotLocal(String),
    #[error("a site can have at most {PATTERNS_MAX} patterns of each kind, of 1 to 128 characters each")]
    BadPatterns,
    #[error("era {0} is over: the site was promoted or demoted in the meantime")]
    EraOver(Era),
    #[error("the site or one of its buckets has used all of its eras")]
    NoEraLeft,
    #[error("the standby already has a later version of the settings")]
    Outdated,
    /// A concurrent change came first. Read the settings again and retry.
    #[error("the site's settings were changed concurrently; try again")]
    Moved,
    #[error("the demotion has timed out or was cancelled, and the site takes writes again")]
    DemotionOver,
    #[error("the other site has not confirmed the final settings")]
    Unconfirmed,
    #[error("the other site has no complete copy of the bucket {0:?} yet")]
    Incomplete(String),
    #[error("the bucket {0:?} is being created or deleted; try again")]
    Busy(String),
    #[error(
        "the bucket cannot be deleted before the other site has caught up with it; wait, or run `holdfast site exclude` \
         for it first"
    )]
    Undelivered,
    #[error("the standby does not have the version on which the changes are based")]
    UnknownBase,
    #[error("some buckets are held; `holdfast site status` names them, and `holdfast site release` opens them")]
    Held,
    #[error("the bucket {0:?} is not held")]
    NotHeld(String),
}
