//! Notices that a primary has gone back to an older state, however many writes it has taken since.
//!
//! A primary stores a time before it announces that time to its standby, and raises it only after the standby has shown
//! that it knows no later one. A standby that remembers a later time has therefore heard a history that the primary has
//! lost.
//!
//! ```text
//! ask the standby ─▶ compare ─▶ store a later time ─▶ announce
//!                       ╰─▶ the standby is ahead: fence both sites
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use holdfast_cluster::router::RouteError;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::BucketId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{
    AnnouncementStamp, Era, PassCause, ReplicationChange, ReplicationLink, ReplicationProgress, ReplicationRefusal,
    SharedSettings, SiteAnnouncement, SiteId, SiteReport, SiteRole, WitnessedPositions,
};
use holdfast_wire::site::SiteMember;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::replication::partner::Partner;
use crate::replication::protocol::PartnerCall;
use crate::replication::{ReplicationError, Replicator};

/// How long a sender relies on one comparison.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// These bits of a worker's ID tell it from a worker of an older release, whose ID is entirely random.
pub const WORKER_MARK: u64 = u64::MAX << 40;

/// When this process last compared each bucket's history with its standby's, and what it found. `None` stands for a
/// comparison that has failed.
#[derive(Default)]
pub struct HistoryChecks(Mutex<BTreeMap<BucketId, Option<(Instant, HistoryCheck)>>>);

/// The result of a comparison that has not found the standby ahead.
#[derive(Clone, Copy, Debug)]
pub struct HistoryCheck {
    /// The time that the standby was last told, in Unix milliseconds.
    heard_ms: Option<u64>,
}

impl HistoryCheck {
    /// Allows announcements up to `now_ms`, once `progress` has been saved.
    pub fn vouch(self, progress: &mut ReplicationProgress, now_ms: u64) {
        let known = [self.heard_ms, progress.complete_ms, progress.contact_ms];
        progress.vouch_until(known.into_iter().flatten().fold(now_ms, u64::max));
    }
}

/// What a partner remembers of the announcements in its era.
pub struct StandbyMemory {
    pub report: SiteReport,
    /// The recovery point that it was last told, in Unix milliseconds.
    pub complete_ms: Option<u64>,
    /// `None` if its bucket changed while it was asked.
    pub stamp: Option<AnnouncementStamp>,
    /// `None` unless it has format 6.
    pub witnessed: Option<WitnessedPositions>,
}

impl StandbyMemory {
    /// The latest time that it has heard, in Unix milliseconds.
    fn heard_ms(&self) -> Option<u64> {
        self.complete_ms.max(self.stamp.and_then(AnnouncementStamp::time_ms))
    }

    /// Whether it is a standby that has lost the announcement which it confirmed at `contact_ms` in `era`.
    fn has_forgotten(&self, era: Era, contact_ms: u64) -> bool {
        let is_earlier = |stamp: AnnouncementStamp| match stamp.time_ms() {
            Some(time_ms) => time_ms / 1000 < contact_ms / 1000,
            None => stamp == AnnouncementStamp::default(),
        };
        let SiteReport { role, era: theirs, .. } = self.report;
        role == SiteRole::Standby && (theirs < era || theirs == era && self.stamp.is_some_and(is_earlier))
    }
}

impl Replicator {
    /// Fails if the standby is ahead, after fencing both sites. Records a gap if the standby has gone back itself.
    pub(crate) async fn check_history(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
    ) -> Result<HistoryCheck, ReplicationError> {
        let partner = self.partner(bucket, &link.other).await?;
        let memory = partner.recall().await?;
        // These reads come last, so they include whatever was stored before the standby was told.
        let (now, progress) = (self.same_bucket_now(bucket).await?, self.progress_now(bucket).await?);
        let link = ReplicationLink::of(&now).ok_or(ReplicationRefusal::NotReplicated)?;
        let limit = progress.vouched_ms(&link).filter(|_| !is_older_release_reporting(&progress));
        let is_following = follows(self.site_id(bucket)?, &memory.report) && memory.report.era == Era::of(bucket);
        let heard_ms = memory.heard_ms().filter(|_| is_following);
        // After a rollback, an operator may start replication again. The revision can catch up until that pass ends.
        let has_later_settings =
            is_following && link.complete && memory.stamp.is_some_and(|stamp| stamp.revision() > now.revision);
        if has_later_settings || limit.is_some_and(|limit_ms| heard_ms > Some(limit_ms)) {
            let partner = partner.addressed_to(memory.report.id);
            self.halt_pair(bucket, &partner, "it has heard announcements that this bucket does not remember").await?;
        } else if let Some(contact_ms) = progress.contact_ms.filter(|_| limit.is_some() && link.complete)
            && link.role.sends()
            && link.partner == Some(memory.report.id)
            && memory.has_forgotten(Era::of(&now), contact_ms)
            // The job may have announced that time after the first response.
            && partner.recall().await?.has_forgotten(Era::of(&now), contact_ms)
        {
            tracing::warn!(bucket = %bucket.name, "the standby has gone back to an older state; a pass repairs it");
            let pass = ReplicationChange::RequestPass { cause: PassCause::Gap, bytes_ppm: 0 };
            self.router().change_replication(bucket.id, pass).await?;
        }
        if is_following {
            let partner = self.partner(bucket, &link.other).await?;
            Box::pin(self.halt_if_rolled_back(bucket, partner, &memory)).await?;
        }
        Ok(HistoryCheck { heard_ms })
    }

    /// Like [`check_history`](Self::check_history), unless this process has just done that.
    pub(in crate::replication) async fn check_history_for_sender(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
    ) -> Result<HistoryCheck, ReplicationError> {
        let checks = &self.history_checks.0;
        let is_first = match checks.lock().get_mut(&bucket.id) {
            Some(Some((at, check))) if at.elapsed() < CHECK_INTERVAL => return Ok(*check),
            // Concurrent sends need not ask too.
            Some(Some((at, _))) => {
                *at = Instant::now();
                false
            }
            Some(None) => false,
            None => true,
        };
        let checked = self.check_history(bucket, link).await;
        if is_first && checked.is_err() {
            return checked;
        }
        let before = checks.lock().insert(bucket.id, checked.as_ref().ok().map(|check| (Instant::now(), *check)));
        if let (None, Ok(check)) = (before, &checked)
            && let Err(error) = self.announce_restart(bucket, link, *check).await
        {
            tracing::debug!(bucket = %bucket.name, %error, "failed to announce a restart; the job announces soon");
        }
        checked
    }

    /// A disk is most often copied while its node is stopped, so a process announces a new time before it first sends.
    async fn announce_restart(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        check: HistoryCheck,
    ) -> Result<(), ReplicationError> {
        let (mut progress, asked_ms) = (self.progress_now(bucket).await?, self.now_ms());
        if progress.worker.is_some() || progress.vouched_ms(link).is_none() {
            return Ok(());
        }
        let backlog = self.router().replication_backlog(bucket).await;
        let is_confirmed = self.may_report_complete(bucket, link).await;
        let complete_ms = progress.complete_until(link, backlog.as_ref().filter(|_| is_confirmed), asked_ms);
        check.vouch(&mut progress, asked_ms);
        progress.revision += 1;
        self.router().change_replication(bucket.id, ReplicationChange::Save(Box::new(progress))).await?;
        self.announce_checked(bucket, complete_ms).await.map(drop)
    }

    /// Fences the standby and then this primary, so that neither follows the other before `demote` has named what that
    /// loses. The standby moves to an era of this site, from which this site learns even if it is interrupted here.
    pub(super) async fn halt_pair(
        &self,
        bucket: &Bucket,
        partner: &Partner,
        evidence: &str,
    ) -> Result<(), ReplicationError> {
        if PlantedBug::PartnerAheadIgnored.is_planted() {
            return Ok(());
        }
        let (now, era) = (self.same_bucket_now(bucket).await?, Era::of(bucket));
        if Era::of(&now) != era || !SiteRole::of(&now).is_some_and(SiteRole::sends) {
            return Err(ReplicationRefusal::EraOver(era).into());
        }
        tracing::error!(bucket = %bucket.name, evidence, "the standby is ahead of its primary; fencing both");
        partner.call(PartnerCall::Halt(era)).await?;
        if let Some(report) = partner.probe().await? {
            self.router().change_replication(bucket.id, ReplicationChange::Meet(report)).await?;
        }
        Err(ReplicationError::PartnerAhead)
    }

    /// Tells the root group what the partner has reported. A standby in a later era of this site has followed a history
    /// that this bucket has lost, and is fenced first.
    pub(in crate::replication) async fn meet(
        &self,
        bucket: &Bucket,
        report: SiteReport,
    ) -> Result<(), ReplicationError> {
        if report.role == SiteRole::Standby && report.era > Era::of(bucket) {
            let now = self.same_bucket_now(bucket).await?;
            let link = ReplicationLink::of(&now).ok_or(ReplicationRefusal::NotReplicated)?;
            let is_lost = link.role.sends() && report.era > Era::of(&now) && report.era.is_odd() == link.odd;
            if is_lost && follows(self.site_id(bucket)?, &report) {
                let partner = self.partner(&now, &link.other).await?.addressed_to(report.id);
                partner.call(PartnerCall::Halt(report.era)).await?;
            }
        }
        self.router().change_replication(bucket.id, ReplicationChange::Meet(report)).await?;
        Ok(())
    }

    /// At a standby: the recovery point and the revision that its primary has last announced in this era.
    pub(in crate::replication) async fn last_heard(
        &self,
        bucket: &Bucket,
    ) -> Result<(Option<u64>, Option<u64>), RouteError> {
        let progress = self.progress_now(bucket).await?;
        // The role and era that are reported must be those of the progress.
        if self.same_bucket_now(bucket).await?.revision != bucket.revision {
            return Ok((None, None));
        }

        // The report of another member may be the only evidence of a lost history.
        let site = if SiteMember::of(bucket).is_some() { self.router().site_progress().await? } else { None };
        let heard_ms = match site.filter(|site| site.is_paged) {
            Some(site) => site.latest_ms(),
            None => progress.complete_ms.filter(|_| progress.heard_revision > 0),
        };
        Ok((heard_ms, Some(progress.heard_revision)))
    }

    /// At a standby in era `seen`: stops following the primary `from`, and moves to a later era than the primary's.
    pub(in crate::replication) async fn halt(
        &self,
        bucket: &Bucket,
        link: &ReplicationLink,
        (from, seen): (SiteId, Era),
    ) -> Result<(), RouteError> {
        self.router().change_replication(bucket.id, ReplicationChange::Fence).await?;
        tracing::error!(bucket = %bucket.name, "the primary has gone back to an older state; fenced this standby");
        let (name, to, settings) = (link.other.bucket.clone(), self.site_id(bucket)?, SharedSettings::of(bucket));
        let era = seen.next(!link.odd).unwrap_or(seen);
        let notice = SiteAnnouncement { from, name, to, era, revision: 0, settings, complete_ms: None };
        self.router().change_replication(bucket.id, ReplicationChange::Hear(Box::new(notice))).await.map(drop)
    }
}

/// Whether the job's worker may have announced a time that it has not stored.
pub fn is_older_release_reporting(progress: &ReplicationProgress) -> bool {
    holdfast_wire::needed_for_protocol!(5);
    progress.may_be_reporting() && progress.worker.is_some_and(|worker| (worker & WORKER_MARK) != WORKER_MARK)
}

/// The standby may have been rebuilt in a history that the primary has lost, so its ID need not be known.
pub(super) fn follows(own: SiteId, report: &SiteReport) -> bool {
    report.role == SiteRole::Standby && report.partner == Some(own)
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::ClusterId;

    use super::*;

    #[test]
    fn a_standby_has_gone_back_if_it_lacks_an_announcement_that_it_has_confirmed() {
        let has_forgotten = |era, stamp| {
            let (id, role) = (SiteId { cluster: ClusterId(2), bucket: BucketId(1) }, SiteRole::Standby);
            let (partner_name, calls_with) = (String::new(), String::new());
            let report = SiteReport { id, role, era: Era(era), partner: None, partner_name, calls_with };
            StandbyMemory { report, complete_ms: None, stamp, witnessed: None }.has_forgotten(Era(2), 20_500)
        };
        let at = |time_ms| Some(AnnouncementStamp::new(7, time_ms));
        assert!(has_forgotten(2, at(10_500)) && has_forgotten(2, Some(AnnouncementStamp::default())));
        assert!(has_forgotten(1, at(30_000)));
        assert!(!has_forgotten(2, at(20_500)) && !has_forgotten(2, None) && !has_forgotten(4, at(0)));
        assert!(!has_forgotten(2, Some(AnnouncementStamp(7))), "an older release has announced no time");
    }
}
