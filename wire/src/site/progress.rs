//! What the root group of a site with format 5 stores besides its [link](super::SiteLink), whose encoding is released.
//!
//! Two such sites report once for all members, and the rule that detects a rollback applies to that report:
//!
//! ```text
//! probe ─▶ compare ─▶ store a later time ─▶ announce it ─▶ store the confirmation
//!             ├─▶ the standby has heard a later time than the stored one: the primary has gone back
//!             ╰─▶ the standby lacks a time that it has confirmed: the standby has gone back
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{SettingsVersion, SiteLink, SiteMember};
use crate::bucket::Bucket;
use crate::id::BucketName;
use crate::replication::{AnnouncementStamp, ReplicationProgress, SiteRole};

/// The maximum number of buckets that a report names.
const BEHIND_MAX: usize = 500;

/// All times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteProgress {
    /// Whether the standby has adopted its settings from [pages](super::BucketTransfer), which withhold nothing. Only
    /// then does the site report for its members.
    pub is_paged: bool,
    /// At a primary, whether the standby may have created copies that a transfer of the changes would not name.
    pub awaits_copies: bool,
    /// The latest time that this site or one of its members can have announced. It never falls.
    pub vouched_ms: Option<u64>,
    /// The time of the last report that the standby has heard in this era. A primary has the one that was confirmed.
    pub heard_ms: Option<u64>,
    /// The same for the announcements of single members.
    pub announced_ms: Option<u64>,
    pub recovery: RecoveryPoints,
    /// `recovery` holds for the members whose [epoch](ReplicationProgress::epoch) is at most this root log index.
    pub index: u64,
}

/// Up to when the standby has every write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPoints {
    /// The time for all members that are not listed; `None` if one of them has never been complete.
    pub complete_ms: Option<u64>,
    pub behind: BTreeMap<BucketName, Option<u64>>,
}

/// What a primary tells its standby every few seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersReport {
    /// The version of the settings that has exactly the members which the report is about.
    pub version: SettingsVersion,
    /// When the primary had that version.
    pub read_ms: u64,
    /// The primary stores it first. No other time in the report is later.
    pub time_ms: u64,
    /// `None` if a shard has not responded.
    pub recovery: Option<RecoveryPoints>,
}

/// What a site adds to its [report](super::SitePeer) for a partner that can read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartnerState {
    /// The data format of its cluster; 0 if it has not said.
    pub format: u8,
    /// See [`SiteProgress::is_paged`].
    pub is_paged: bool,
    /// See [`SiteProgress::heard_ms`].
    pub heard_ms: Option<u64>,
    /// See [`SiteProgress::latest_ms`].
    pub latest_ms: Option<u64>,
}

impl RecoveryPoints {
    /// The members that `times` lacks must be complete up to `asked_ms`. If too many are behind, the common time falls.
    pub fn of(asked_ms: u64, mut times: Vec<(Option<u64>, BucketName)>) -> Self {
        times.retain(|(time_ms, _)| *time_ms < Some(asked_ms));
        times.sort();

        let complete_ms = times.get(BEHIND_MAX).map_or(Some(asked_ms), |(time_ms, _)| *time_ms);
        let listed = times.into_iter().filter(|(time_ms, _)| *time_ms < complete_ms);
        Self { complete_ms, behind: listed.map(|(time_ms, name)| (name, time_ms)).collect() }
    }
}

impl SiteProgress {
    pub fn state(&self, format: u8) -> PartnerState {
        PartnerState { format, is_paged: self.is_paged, heard_ms: self.heard_ms, latest_ms: self.latest_ms() }
    }

    /// At a standby, the latest time that it has heard from its primary or from any member. It is `None` before the first
    /// report, until which the primary's own time does not cover those of its members.
    pub fn latest_ms(&self) -> Option<u64> {
        self.heard_ms.and(self.heard_ms.max(self.announced_ms))
    }

    /// Whether a standby has lost something that it has confirmed. `self` must have been read before `standby`.
    pub fn is_forgotten_by(&self, standby: PartnerState) -> bool {
        // The announcement of a member carries only whole seconds.
        let seconds = |time_ms: Option<u64>| time_ms.map(|time_ms| time_ms / 1000);
        // A transfer of all buckets awaits copies, and may already be the response to that loss.
        let has_lost_pages = self.is_paged && !self.awaits_copies && !standby.is_paged;
        has_lost_pages || standby.heard_ms < self.heard_ms || seconds(standby.latest_ms) < seconds(self.announced_ms)
    }

    pub fn forget_reports(&mut self) {
        self.heard_ms = None;
        self.announced_ms = None;
    }

    /// Takes note of a member's announcement that the standby has heard at, or confirmed up to, this time. A standby
    /// begins earlier than its primary, so that it has every time that the primary expects.
    pub fn note_announcement(&mut self, role: SiteRole, time_ms: Option<u64>) {
        if self.heard_ms.is_some() || self.is_paged && role == SiteRole::Standby {
            self.announced_ms = self.announced_ms.max(time_ms);
        }
    }

    /// Adds to a bucket's stored progress what its site has reported for it.
    pub fn add_to(&self, progress: &mut ReplicationProgress, site: &SiteLink, bucket: &Bucket) {
        if SiteMember::of(bucket).is_none() {
            return;
        }

        if self.is_paged && progress.epoch() <= self.index {
            let reported = self.recovery.behind.get(&bucket.name).copied().unwrap_or(self.recovery.complete_ms);
            progress.complete_ms = reported.or(progress.complete_ms);
        }
        if site.role.sends() {
            progress.vouch_until(self.vouched_ms.unwrap_or(0));
            progress.contact_ms = progress.contact_ms.max(self.heard_ms);
        } else if let Some(heard_ms) = self.heard_ms.filter(|_| site.role == SiteRole::Standby) {
            let own = AnnouncementStamp(progress.heard_revision);
            let time_ms = heard_ms.max(own.time_ms().unwrap_or(0));
            progress.heard_revision = AnnouncementStamp::new(own.revision(), time_ms).0;
            progress.contact_ms = progress.contact_ms.max(site.contact_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points(times: impl Iterator<Item = Option<u64>>) -> RecoveryPoints {
        let named = times.enumerate().map(|(number, time_ms)| (time_ms, format!("bucket-{number}").parse().unwrap()));
        RecoveryPoints::of(9000, named.collect())
    }

    #[test]
    fn a_report_is_bounded_and_never_overstates_a_bucket() {
        let few = points([Some(9000), Some(7), None].into_iter());
        assert_eq!((few.complete_ms, Vec::from_iter(few.behind.into_values())), (Some(9000), vec![Some(7), None]));

        let many = points((0..2000).rev().map(Some));
        assert_eq!((many.complete_ms, many.behind.len()), (Some(BEHIND_MAX as u64), BEHIND_MAX));
        assert_eq!(points((0..2000).map(|_| None)), RecoveryPoints::default());
    }

    #[test]
    fn a_later_announcement_of_a_member_does_not_hide_a_lost_report() {
        let primary = SiteProgress { heard_ms: Some(5000), announced_ms: Some(7900), ..SiteProgress::default() };
        let is_lost = |heard_ms, announced_ms| {
            primary.is_forgotten_by(SiteProgress { heard_ms, announced_ms, ..SiteProgress::default() }.state(5))
        };
        assert!(!is_lost(Some(5000), Some(7000)) && !is_lost(Some(8000), None));
        assert!(is_lost(Some(4999), Some(9000)) && is_lost(Some(5000), Some(6000)) && is_lost(None, None));
    }
}
