//! The transfer of buckets between two sites that both have format 5.
//!
//! A primary sends the buckets that have changed since a version that the standby has, or else all of them, in pages.
//! A bucket that changes again meanwhile is in a later page too, so the pages add up to the state at the last one. The
//! standby stages the others and adopts them with the last, so it never has a state that the primary did not have.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{SettingsVersion, SiteAdoption, SiteBucket};
use crate::id::{BucketName, ClusterId};

/// The maximum number of buckets in a page.
pub const PAGE_BUCKETS: usize = 256;
/// A page ends with the bucket that brings it to this many bytes.
pub const PAGE_BYTES: usize = 1 << 20;

/// Where a page begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageStart {
    /// The first page of all members.
    All,
    /// The first page of the changes since `version`, or of all members if those are not known.
    Since {
        version: SettingsVersion,
        /// The names that are sent whether or not they have changed.
        also: BTreeSet<BucketName>,
    },
    Next(PageCursor),
}

/// A position in a transfer. It first walks all members by name, if it has to, and then the changes in their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageCursor {
    pub is_walking: bool,
    /// The root log index of the first change that may be unsent.
    pub index: u64,
    /// The last name of the walk, or of the change at `index`.
    pub after: Option<BucketName>,
}

/// What a page has besides its buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangePage {
    /// Whether it is a page of the walk.
    pub is_walking: bool,
    /// The names that no member has any more.
    pub removed: Vec<BucketName>,
    /// `None` if it is the last page.
    pub next: Option<PageCursor>,
}

/// Identifies the pages that a standby has staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageMark {
    /// A random number. Another transfer replaces the stage only once it has been idle for some seconds.
    pub transfer: u64,
    pub pages: u32,
}

/// A page that is not the last of its transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedPage {
    pub from: ClusterId,
    /// The stage with this page.
    pub mark: StageMark,
    pub buckets: Vec<SiteBucket>,
    pub removed: Vec<BucketName>,
}

/// Says how the last page and the earlier ones make up the primary's buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketTransfer {
    /// The version since which the other buckets are unchanged; `None` if there are no others.
    pub base: Option<SettingsVersion>,
    pub stage: Option<StageMark>,
    /// See [`ChangePage::removed`].
    pub removed: Vec<BucketName>,
}

/// The adoption of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PagedAdoption {
    /// Its buckets are those of the last page, and the root group decides the holds.
    pub adoption: SiteAdoption,
    pub transfer: BucketTransfer,
    /// See [`SiteSnapshot::behind`](super::SiteSnapshot::behind).
    pub behind: BTreeMap<BucketName, u64>,
    /// See [`SiteSettings::may_grant`](super::SiteSettings::may_grant).
    pub grants: bool,
}

/// Counts what a page has taken.
#[derive(Debug, Default)]
pub struct PageBudget {
    buckets: usize,
    bytes: usize,
}

impl PageBudget {
    pub fn is_spent(&self) -> bool {
        self.buckets >= PAGE_BUCKETS || self.bytes >= PAGE_BYTES
    }

    pub fn spend(&mut self, entry: &impl Serialize) {
        self.buckets += 1;
        self.bytes += postcard::to_vec(entry).expect("a bucket is always encodable").len();
    }
}
