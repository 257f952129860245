//! The one row in which a planned switch changes the role of all members. Pure.
//!
//! A member's record says up to which [`SiteTerm`] it is current. Every reader of an older record applies the rest, so
//! the result is the same whether or not the record was written in between.
//!
//! Fences, forced promotions and rejoins write every member instead, because each needs its own pass or comparison.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{SettingsVersion, SiteMember};
use crate::bucket::Bucket;
use crate::feed::ReaderSettings;
use crate::replication::{Era, ReplicationLink, ReplicationProgress, SiteRole};

/// The sum of a site's planned changes of role. The root group and every shard store it. Requires format 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteTerm {
    /// The number of changes.
    pub count: u64,
    /// The number of eras by which they have advanced the members.
    pub eras: u64,
    /// The role after the last change.
    pub role: SiteRole,
    /// See [`ReplicationLink::until_ms`].
    pub until_ms: u64,
    pub promotion: TermPromotion,
    pub handover: TermHandover,
}

/// The last planned promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermPromotion {
    /// The term's count with it.
    pub count: u64,
    /// Its root log index, which is the members' round.
    pub index: u64,
    /// The era of the site.
    pub era: Era,
    /// Whether the remote was strict.
    pub strict: bool,
}

/// The last planned promotion or completed demotion, at which both sites had the same settings and objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermHandover {
    /// Its root log index.
    pub index: u64,
    /// In Unix milliseconds.
    pub time_ms: u64,
    pub version: Option<SettingsVersion>,
}

/// What a member's record includes of the term. A record without one includes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TermStamp {
    pub count: u64,
    /// It is above the term's if the member has heard of an era before its site has adopted it.
    pub eras: u64,
    /// The part of the bucket's revision that is due to terms.
    pub revisions: u64,
}

impl Default for SiteTerm {
    fn default() -> Self {
        Self {
            count: 0,
            eras: 0,
            role: SiteRole::Standby,
            until_ms: 0,
            promotion: TermPromotion::default(),
            handover: TermHandover::default(),
        }
    }
}

impl SiteTerm {
    pub fn is_ahead_of(&self, bucket: &Bucket) -> bool {
        SiteMember::of(bucket).is_some() && TermStamp::of(bucket).count < self.count
    }

    /// Brings a member's record up to date.
    pub fn apply_to(&self, bucket: &mut Bucket) {
        if !self.is_ahead_of(bucket) {
            return;
        }

        let before = TermStamp::of(bucket);
        let changes = self.count - before.count;
        let era = u64::from(Era::of(bucket).0) + self.eras.saturating_sub(before.eras);
        Era(era.min(Era::MAX.0.into()) as u16).store_in(bucket);
        bucket.revision += changes;
        TermStamp { count: self.count, eras: self.eras.max(before.eras), revisions: before.revisions + changes }
            .store_in(bucket);

        // A restore fences each record as it is.
        let Some(mut link) = ReplicationLink::of(bucket).filter(|link| link.role != SiteRole::Fenced) else { return };
        link.role = self.role;
        link.until_ms = self.until_ms;
        if before.count < self.promotion.count {
            link.round = self.promotion.index;
            link.complete = true;
            ReplicationLink::set_reader(bucket, Some(ReaderSettings { strict: self.promotion.strict }));
        }
        if self.role == SiteRole::Standby {
            ReplicationLink::set_reader(bucket, None);
        }
        link.store_in(bucket);
    }

    /// Records that a member's role and era have just been set, so that nothing of the term applies to them.
    pub fn stamp(&self, bucket: &mut Bucket) {
        TermStamp { count: self.count, eras: self.eras, ..TermStamp::of(bucket) }.store_in(bucket);
    }

    /// Starts a member's progress afresh if it is from before the last handover.
    pub fn apply_to_progress(&self, progress: &mut ReplicationProgress, bucket: &Bucket) {
        let TermHandover { index, time_ms, .. } = self.handover;
        if SiteMember::of(bucket).is_none() || progress.epoch() >= index {
            return;
        }

        *progress = ReplicationProgress::new(bucket, time_ms);
        progress.begin_epoch(index);
        // The shards of a restored site may be older than the handover.
        progress.complete_ms = (SiteRole::of(bucket) != Some(SiteRole::Fenced)).then_some(time_ms);
    }
}

impl TermStamp {
    pub fn of(bucket: &Bucket) -> Self {
        bucket.configuration.relations.term.unwrap_or_default()
    }

    /// The default is not stored, so a cluster with format 4 never gets a stamp.
    pub fn store_in(self, bucket: &mut Bucket) {
        bucket.configuration.relations.term = Some(self).filter(|stamp| *stamp != Self::default());
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let mut value = |name: &str| -> Option<u64> { words.next()?.strip_prefix(name)?.parse().ok() };
        Some(Self { count: value("count=")?, eras: value("eras=")?, revisions: value("revisions=")? })
    }
}

/// The format of the stored document.
impl fmt::Display for TermStamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "count={} eras={} revisions={}", self.count, self.eras, self.revisions)
    }
}

impl Bucket {
    /// Rises with every change of the bucket itself, and not with the term of its site.
    pub fn own_revision(&self) -> u64 {
        self.revision.saturating_sub(TermStamp::of(self).revisions)
    }
}
