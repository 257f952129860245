//! The one [report](MembersReport) that a primary with format 5 makes for all its members.

use holdfast_wire::id::ClusterId;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{Era, ReplicationProgress, SiteRole};
use holdfast_wire::site::{MembersReport, RecoveryPoints, SiteRefusal};

use super::{Decision, LinkedSite};
use crate::index::key::{self, Table};

impl LinkedSite<'_, '_> {
    /// Forgets what was reported in another role or era, or to another standby.
    pub(super) fn reset_reports(&mut self) {
        self.progress.forget_reports();
        self.progress.recovery = RecoveryPoints::default();
        self.progress.index = 0;
    }

    fn require_sender(&self, era: Era) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting])?;
        if era == self.link.era { Ok(()) } else { Err(SiteRefusal::EraOver(era).into()) }
    }

    pub(super) fn recall(&mut self, era: Era, heard_ms: u64) -> Decision {
        self.require_sender(era)?;
        if Some(heard_ms) <= self.progress.vouched_ms || PlantedBug::PartnerAheadIgnored.is_planted() {
            return Ok(());
        }
        // This site has gone back to an older state, and would remove newer objects.
        self.fence()
    }

    pub(super) fn vouch(&mut self, report: MembersReport, index: u64) -> Decision {
        self.require_sender(report.version.era)?;
        if !self.progress.is_paged {
            return Err(SiteRefusal::Unconfirmed.into());
        }

        let mut time_ms = report.time_ms;
        // From now on, the members' own times raise that of the site when they are saved.
        if self.progress.vouched_ms.is_none() {
            for (bucket, _) in self.members() {
                let row = key::bucket(Table::Replications, bucket.id);
                let stored: Option<ReplicationProgress> = self.draft.record(&row)?;
                time_ms = time_ms.max(stored.map_or(0, |progress| progress.heard_revision));
            }
        }
        self.progress.vouched_ms = self.progress.vouched_ms.max(Some(time_ms));

        if let Some(recovery) = report.recovery.filter(|_| index >= self.progress.index) {
            self.progress.recovery = recovery;
            self.progress.index = index;
        }
        Ok(())
    }

    pub(super) fn hear_report(&mut self, from: ClusterId, report: MembersReport) -> Decision {
        let MembersReport { version, read_ms, time_ms, recovery } = report;
        self.hear(from, version, read_ms)?;
        if self.link.role != SiteRole::Standby {
            return Ok(());
        }
        if !self.progress.is_paged || self.link.adopted.is_none_or(|adopted| adopted.era != version.era) {
            return Err(SiteRefusal::UnknownBase.into());
        }

        let is_latest = Some(time_ms) >= self.progress.heard_ms;
        self.progress.heard_ms = self.progress.heard_ms.max(Some(time_ms));
        // Another version may have other members.
        if let Some(recovery) = recovery.filter(|_| is_latest && self.link.adopted == Some(version)) {
            self.progress.recovery = recovery;
            self.progress.index = self.draft.place.position.index;
        }
        Ok(())
    }

    pub(super) fn confirm_report(&mut self, standby: ClusterId, era: Era, time_ms: Option<u64>) -> Decision {
        self.require_sender(era)?;
        self.require_partner(standby)?;

        if time_ms.is_none() {
            self.progress.forget_reports();
            // Nobody knows how far the standby has gone back.
            return self.update_members(|linked, _| {
                linked.progress.complete_ms = linked.progress.complete_ms.filter(|_| linked.link.complete);
                Ok(())
            });
        }
        if self.progress.is_paged {
            self.progress.heard_ms = self.progress.heard_ms.max(time_ms);
        }
        Ok(())
    }
}
