//! The root group's record of a replicated bucket: everything that another gateway needs to resume its background job.

use serde::{Deserialize, Serialize};

use super::{Era, ReplicationLink, SiteReport, SiteRole};
use crate::bucket::Bucket;
use crate::id::{BucketId, BucketName, Seq};
use crate::migration::MigrationFindings;

/// Follows the stored number of [skipped](ReplicationPass::skipped) objects.
const SKIPPED: &str = " or more SSE-KMS objects are not replicated";

/// The time from the end of one pass to the start of the weekly one, in milliseconds.
pub const PASS_INTERVAL_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// No job rests this long between two reports, in milliseconds.
const REST_MAX_MS: u64 = 5 * 60 * 1000;

/// The number of bits of a revision below its [epoch](ReplicationProgress::epoch).
const EPOCH_SHIFT: u32 = 16;

/// The progress of one bucket's replication. All times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationProgress {
    pub bucket: BucketId,
    pub name: BucketName,
    /// Incremented every time the record is saved, or changed by the root group.
    pub revision: u64,
    /// The gateway that runs the job. Another takes over if the revision stops advancing.
    pub worker: Option<u64>,
    /// Why the worker's last step failed.
    pub waiting: Option<String>,
    /// When the job next has work.
    pub due_ms: u64,
    /// When the bucket got its current role or rules.
    pub started_ms: u64,
    /// Every write that the sending side acknowledged before this time has arrived; `None` before the first pass has
    /// ended. A standby has the time that it was last told.
    pub complete_ms: Option<u64>,
    /// The last successful announcement, sent or received.
    pub contact_ms: Option<u64>,
    /// The partner's last report to this primary.
    pub partner: Option<SiteReport>,
    /// Why the last announcement or step of the pass failed.
    pub error: Option<String>,
    /// At a standby, the revision of the announcement whose settings it has. A bucket that sends keeps a time here
    /// instead: see [`vouched_ms`](Self::vouched_ms) and [`named_until_ms`](Self::named_until_ms).
    pub heard_revision: u64,
    /// The pass that is requested or running.
    pub pass: Option<ReplicationPass>,
    /// The last pass that has ended.
    pub last_pass: Option<ReplicationPass>,
}

impl ReplicationProgress {
    pub fn new(bucket: &Bucket, now_ms: u64) -> Self {
        Self {
            bucket: bucket.id,
            name: bucket.name.clone(),
            revision: 0,
            worker: None,
            waiting: None,
            due_ms: 0,
            started_ms: now_ms,
            complete_ms: None,
            contact_ms: None,
            partner: None,
            error: None,
            heard_revision: 0,
            pass: None,
            last_pass: None,
        }
    }

    /// A root log index that is not before the start of the link or, for a member with format 5, of its round. Saves
    /// raise it slowly, and never beyond the log.
    pub fn epoch(&self) -> u64 {
        self.revision >> EPOCH_SHIFT
    }

    /// Raises the revision beyond that of every worker from before the root log index `index`.
    pub fn begin_epoch(&mut self, index: u64) {
        self.revision = self.revision.max(index << EPOCH_SHIFT);
    }

    /// When the next weekly pass is due.
    pub fn weekly_pass_ms(&self) -> u64 {
        let last_ms = self.last_pass.as_ref().and_then(|pass| pass.ended_ms).unwrap_or(self.started_ms);
        last_ms.saturating_add(PASS_INTERVAL_MS)
    }

    /// Whether the weekly pass is due. It also is if a clock that was ahead has dated the last one.
    pub fn is_weekly_pass_due(&self, now_ms: u64) -> bool {
        !(1..2 * PASS_INTERVAL_MS).contains(&self.weekly_pass_ms().saturating_sub(now_ms))
    }

    /// Whether the job rests until `due_ms`. A longer rest than any job takes was set by a clock that was ahead.
    pub fn is_resting(&self, now_ms: u64) -> bool {
        (1..REST_MAX_MS).contains(&self.due_ms.saturating_sub(now_ms))
    }

    /// Whether the job runs, has a pass, or has failed.
    pub fn is_unfinished(&self) -> bool {
        self.worker.is_some() || self.pass.is_some() || self.error.is_some() || self.waiting.is_some()
    }

    /// The number of differences that the last pass has found, unless they were expected.
    pub fn unexpected_differences(&self) -> u64 {
        self.last_pass.as_ref().filter(|pass| !pass.cause.is_repair()).map_or(0, |pass| pass.differences.count)
    }

    /// At a primary, the latest time that it can have announced as complete. `None` if that is unknown, because the job
    /// has not reported yet, or an older release has made the last report. A demotion announces up to its deadline.
    pub fn vouched_ms(&self, link: &ReplicationLink) -> Option<u64> {
        let is_known = self.heard_revision > 0 && self.contact_ms <= Some(self.heard_revision);
        is_known.then(|| self.heard_revision.max(link.until_ms))
    }

    /// At a source, the time up to which an operator has seen the destination's objects named, by the store's clock.
    pub fn named_until_ms(&self) -> Option<u64> {
        Some(self.heard_revision).filter(|ms| *ms > 0)
    }

    /// Raises [`vouched_ms`](Self::vouched_ms) or [`named_until_ms`](Self::named_until_ms).
    pub fn vouch_until(&mut self, time_ms: u64) {
        self.heard_revision = self.heard_revision.max(time_ms);
    }

    /// A lower bound on the SSE-KMS objects that the rules leave out, from the last pass and the running one.
    pub fn skipped(&self) -> u64 {
        self.pass.iter().chain(&self.last_pass).map(ReplicationPass::skipped).max().unwrap_or(0)
    }

    /// Whether a worker holds the job only for a report. One of an older release announces before it saves.
    pub fn may_be_reporting(&self) -> bool {
        self.worker.is_some() && self.pass.is_none()
    }

    /// Whether the bucket was fenced because its partner knows an era of this site that this site never began.
    pub fn is_partner_ahead(&self, link: &ReplicationLink, era: Era) -> bool {
        // A standby that was rebuilt in the lost history has an unknown ID, but this bucket has had it fenced.
        let is_partner = |report: &SiteReport| Some(report.id) == link.partner || report.role == SiteRole::Fenced;
        let has_told = |report: &SiteReport| is_partner(report) && report.era == era;
        link.role == SiteRole::Fenced && era.is_odd() == link.odd && self.partner.as_ref().is_some_and(has_told)
    }
}

/// Why a pass runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PassCause {
    /// Replication was started, or its rules or destination have changed.
    Start,
    /// Changes were lost.
    Gap,
    Weekly,
    /// An operator has asked for it.
    Verify,
}

impl PassCause {
    /// Whether differences are expected. Otherwise each one is a fault.
    pub fn is_repair(self) -> bool {
        matches!(self, Self::Start | Self::Gap)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Gap => "gap",
            Self::Weekly => "weekly",
            Self::Verify => "verify",
        }
    }
}

/// A comparison of both sides. It copies nothing itself, but adds a change to the feed for each difference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationPass {
    pub cause: PassCause,
    /// The [round](super::ReplicationLink::round) in which it runs.
    pub round: u64,
    /// When it was requested, in Unix milliseconds.
    pub began_ms: u64,
    /// When it ended, in Unix milliseconds.
    pub ended_ms: Option<u64>,
    /// The share of objects whose data is also read at the destination, in parts per million.
    pub bytes_ppm: u32,
    /// The last version that has been compared.
    pub after: Option<(String, Seq)>,
    /// Whether everything has been compared. The pass ends when the reader has passed its changes.
    pub walked: bool,
    /// The number of versions that were compared.
    pub versions: u64,
    /// The number of bytes that were read at the destination.
    pub bytes_read: u64,
    pub differences: MigrationFindings,
}

impl ReplicationPass {
    pub fn new(cause: PassCause, round: u64, began_ms: u64, bytes_ppm: u32) -> Self {
        Self {
            cause,
            round,
            began_ms,
            ended_ms: None,
            bytes_ppm,
            after: None,
            walked: false,
            versions: 0,
            bytes_read: 0,
            differences: MigrationFindings::default(),
        }
    }

    /// The keys that the pass has named, each with its difference.
    pub fn named_differences(&self) -> impl Iterator<Item = &(String, String)> {
        self.differences.named.iter().filter(|(key, _)| !key.is_empty())
    }

    /// A lower bound on the SSE-KMS objects that the rules leave out.
    pub fn skipped(&self) -> u64 {
        self.counted_skipped().map_or(0, |count| count.max(1))
    }

    /// Adds to the objects that the pass has found to be left out. A count of 0 records that the sender has left one
    /// out, which the pass may yet count.
    ///
    /// The sum is stored as the difference of the empty key, which no object has, so that release 0.2.0 can read it.
    pub fn add_skipped(&mut self, count: u64) {
        let total = self.counted_skipped().unwrap_or(0) + count;
        self.differences.named.retain(|(key, _)| !key.is_empty());
        self.differences.named.push((String::new(), format!("{total}{SKIPPED}")));
    }

    fn counted_skipped(&self) -> Option<u64> {
        let (_, text) = self.differences.named.iter().find(|(key, _)| key.is_empty())?;
        text.strip_suffix(SKIPPED)?.parse().ok()
    }
}

/// Selects the records to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgressSelection {
    All,
    Of(BucketId),
    /// Those of buckets that send, if they have a worker or do not rest at this time, in Unix milliseconds.
    Due(u64),
    /// The first [`PAGE`](Self::PAGE) records from this ID on. Release 0.2.0 cannot read it.
    PageFrom(BucketId),
    /// Those of at most [`PAGE`](Self::PAGE) buckets. Release 0.2.0 cannot read it.
    Among(Vec<BucketId>),
}

impl ProgressSelection {
    pub const PAGE: usize = 512;
}
