//! A pair of sites: two clusters that share their buckets, identities and bucket settings. One of them writes at a time.
//!
//! Objects travel by the [replication](crate::replication) of each bucket. Everything else travels as a
//! [`SiteSnapshot`], which is the whole state at one root log index, so repeats and losses are harmless. Between two sites
//! with format 5, a [`BucketTransfer`] replaces its buckets by those that have changed.
//!
//! | record | holds | stored in |
//! |---|---|---|
//! | [`SiteLink`] | the partner, the role, the era and the versions of the settings | the root group |
//! | [`SiteScope`] | the names that are not replicated | the link |
//! | [`SiteMember`] | which bucket of the pair a bucket is | the bucket record |
//!
//! [`SiteChange`] lists all transitions. A standby compares a snapshot with its own [`SiteSettings`], and the resulting
//! [`AdoptionPlan`] has the command that makes them equal.

mod change;
mod check;
mod formats;
mod gateway;
mod hold;
mod link;
mod member;
mod pages;
mod partial;
mod plan;
mod progress;
mod query;
mod scope;
mod snapshot;
mod term;
#[cfg(test)]
mod tests;

pub use self::change::{GrantErasure, SiteAdoption, SiteChange, SiteConfirmation, SiteRefusal};
pub use self::check::{SiteCheckState, SiteCheckSummary};
pub use self::gateway::GatewayProfile;
pub use self::hold::{NAMED_HOLDS_MAX, abridge, abridge_from, may_be_abridged, may_open};
pub use self::link::{SettingsVersion, SiteJobLease, SiteLink, SitePeer};
pub use self::member::{NAMED_MEMBERS_MAX, SiteMember, UnpairedReason};
pub use self::pages::{
    BucketTransfer, ChangePage, PAGE_BUCKETS, PAGE_BYTES, PageBudget, PageCursor, PageStart, PagedAdoption, StageMark,
    StagedPage,
};
pub use self::plan::{AdoptionPlan, Presence, SettingKind, SiteDifference};
pub use self::progress::{MembersReport, PartnerState, RecoveryPoints, SiteProgress};
pub use self::query::{KEY_EXAMPLES, OVERVIEW_BUCKETS, SiteQuery, SiteReading};
pub use self::scope::{CrossReference, PATTERNS_MAX, SITE_USER, SiteScope};
pub use self::snapshot::{AccessSettings, SiteBucket, SiteSettings, SiteSnapshot};
pub use self::term::{SiteTerm, TermHandover, TermPromotion, TermStamp};
