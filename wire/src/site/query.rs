//! Reads of a root group with format 5 that select buckets, so that their cost does not depend on the others.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    BucketTransfer, ChangePage, PageStart, SiteBucket, SiteProgress, SiteSettings, StageMark, abridge, abridge_from,
};
use crate::id::{BucketId, BucketName};
use crate::replication::{ReplicationProgress, SiteId};

pub const KEY_EXAMPLES: usize = 10;
/// The maximum number of buckets in a page of [`SiteQuery::Overview`].
pub const OVERVIEW_BUCKETS: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteQuery {
    /// No bucket.
    Link,
    /// At a primary, a page of its members.
    Page(PageStart),
    /// At a standby, the buckets that are not members, and the members that a transfer would detach. They have only
    /// their access settings.
    Affected {
        stage: Option<StageMark>,
        /// Whether the transfer names every member of the primary.
        has_all: bool,
        /// The names in its last page, each with the origin of its bucket unless that was removed.
        origins: BTreeMap<BucketName, Option<SiteId>>,
    },
    /// These buckets, without their documents.
    Named(BTreeSet<BucketName>),
    /// The buckets that are not members, and the members that [`SiteProgress::recovery`] alone does not describe, with
    /// their progress. Of their documents they have only the replication rules.
    Overview {
        /// The ID with which the page begins.
        first: BucketId,
        /// More members to select. A page needs only the lowest [`OVERVIEW_BUCKETS`] from `first` on, and one more.
        also: BTreeSet<BucketId>,
        /// Also selects the members whose round has begun after this root log index.
        after_index: u64,
        /// How many of the other members to add.
        samples: u32,
    },
    /// Up to [`KEY_EXAMPLES`] members for each default encryption, with only that document.
    Encrypted,
    /// No bucket. Of its holds, the link has only that of this bucket, if there is one.
    Hold(BucketName),
    /// No bucket. The link's holds are [abridged](abridge_from) from this position.
    HoldsFrom(u64),
}

impl SiteQuery {
    /// The holds that the link in the response has, out of all that are `held`.
    pub fn select_holds(&self, held: &BTreeMap<BucketName, u64>) -> BTreeMap<BucketName, u64> {
        match self {
            Self::Hold(name) => held.get(name).map(|time_ms| (name.clone(), *time_ms)).into_iter().collect(),
            Self::HoldsFrom(position) => abridge_from(held, *position),
            _ => abridge(held),
        }
    }

    /// Selects what the adoption of a transfer with these buckets in its last page has to be planned for.
    pub fn affected_by(transfer: &BucketTransfer, last: &[SiteBucket]) -> Self {
        let removed = transfer.removed.iter().map(|name| (name.clone(), None));
        let present = last.iter().map(|bucket| (bucket.name.clone(), Some(bucket.member.origin)));
        Self::Affected {
            stage: transfer.stage,
            has_all: transfer.base.is_none(),
            origins: removed.chain(present).collect(),
        }
    }
}

/// The response to a [`SiteQuery`], at one log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteReading {
    /// It has the selected buckets, and the link with the [selected holds](SiteQuery::select_holds).
    pub settings: SiteSettings,
    pub progress: SiteProgress,
    /// The root log index.
    pub index: u64,
    /// The number of members.
    pub members: u64,
    /// The sum of the [digests](SiteBucket::digest_of) of all members.
    pub digest: u64,
    /// For [`SiteQuery::Page`], unless the replica does not know the changes after its cursor.
    pub page: Option<ChangePage>,
    /// For [`SiteQuery::Affected`], the staged buckets that have the names of selected ones, unless the stage is gone.
    pub staged: Option<Vec<SiteBucket>>,
    /// For [`SiteQuery::Overview`].
    pub replications: Vec<ReplicationProgress>,
    /// For [`SiteQuery::Overview`], the `first` of the next page; `None` at the end.
    pub next: Option<BucketId>,
}
