//! Root group: the roles and eras of a paired bucket. Pure.
//!
//! Without force, at most one site takes writes. A site promotes itself only with an era that its partner has granted
//! as a standby, and granting an era invalidates the partner's own attempt, which names the era that it started from.

use holdfast_wire::configuration::{Document, Versioning};
use holdfast_wire::format::OWN_DEADLINE_FORMAT;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{
    DEMOTE_TIMEOUT_MS, Era, PassCause, ReplicationRefusal, SharedSettings, SiteAnnouncement, SiteId, SiteReport,
    SiteRole,
};

use super::link::LinkedBucket;

type Decision = Result<(), ReplicationRefusal>;

impl LinkedBucket {
    pub(super) fn require(&self, roles: &[SiteRole]) -> Decision {
        if roles.contains(&self.link.role) { Ok(()) } else { Err(ReplicationRefusal::Role(self.link.role)) }
    }

    fn is_partner(&self, id: SiteId) -> bool {
        self.link.partner == Some(id) || PlantedBug::SalvageReplicated.is_planted()
    }

    fn is_member(&self) -> bool {
        self.bucket.configuration.relations.site.is_some()
    }

    /// Makes the bucket the primary of a standby.
    pub(super) fn pair(&mut self, report: SiteReport) -> Decision {
        if report.role != SiteRole::Standby {
            return Err(ReplicationRefusal::NotStandby(report.role));
        }
        if report.partner.is_some_and(|partner| partner != self.id) || report.partner_name != self.bucket.name.as_str()
        {
            return Err(ReplicationRefusal::OtherPartner);
        }
        if report.era > self.era {
            return Err(ReplicationRefusal::EraOver(self.era));
        }
        let link = &mut self.link;
        (link.role, link.odd) = (SiteRole::Primary, self.era.is_odd());
        (link.partner, link.key) = (Some(report.id), report.calls_with);
        Ok(())
    }

    pub(super) fn allow(&mut self, key: String) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting, SiteRole::Standby, SiteRole::Fenced])?;
        self.link.key = key;
        Ok(())
    }

    pub(super) fn hear(&mut self, primary: SiteAnnouncement) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting, SiteRole::Standby, SiteRole::Fenced])?;
        let is_first = self.link.partner.is_none() && self.link.role == SiteRole::Standby;
        if primary.name != self.link.other.bucket || !(is_first || self.is_partner(primary.from)) {
            return Err(ReplicationRefusal::OtherPartner);
        }
        if primary.era > Era::MAX || primary.era < self.era && !PlantedBug::EraUnchecked.is_planted() {
            return Err(ReplicationRefusal::EraOver(primary.era));
        }
        if self.link.role != SiteRole::Standby {
            self.notice(primary.era);
            return Ok(());
        }
        if is_first {
            (self.link.partner, self.link.odd) = (Some(primary.from), !primary.era.is_odd());
        }
        if primary.era > self.era {
            (self.era, self.progress.heard_revision) = (primary.era, 0);
        }
        if primary.revision >= self.progress.heard_revision {
            // A member takes its settings only from the snapshots of its site, which an announcement must not undo.
            if !self.is_member() {
                self.adopt(primary.settings);
            }
            self.progress.heard_revision = primary.revision;
            self.progress.complete_ms = primary.complete_ms.filter(|_| primary.to == self.id);
            self.progress.contact_ms = Some(self.now_ms);
        }
        Ok(())
    }

    /// Versioning and Object Lock cannot be turned off, not even by the primary.
    pub(super) fn adopt(&mut self, settings: SharedSettings) {
        let configuration = &mut self.bucket.configuration;
        configuration.lock = settings.lock.or(configuration.lock);
        configuration.versioning = match (settings.versioning, configuration.versioning) {
            _ if configuration.lock.is_some() => Versioning::Enabled,
            (Versioning::Off, Versioning::Enabled | Versioning::Suspended) => Versioning::Suspended,
            (versioning, _) => versioning,
        };
        configuration.lifecycle = settings.lifecycle;
        match settings.encryption {
            Some(text) => configuration.documents.insert(Document::Encryption, text),
            None => configuration.documents.remove(&Document::Encryption),
        };
    }

    /// Fences a bucket that is not a standby, if the other site has a later era.
    fn notice(&mut self, era: Era) {
        if era > self.era && era <= Era::MAX && !PlantedBug::EraUnchecked.is_planted() {
            (self.era, self.link.role, self.link.complete) = (era, SiteRole::Fenced, false);
            self.progress.pass = None;
        }
    }

    pub(super) fn meet(&mut self, report: SiteReport) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting, SiteRole::Fenced])?;
        // Only its site knows which bucket is the copy of a member. The era of any other means nothing.
        if self.is_member() && self.link.partner != Some(report.id) {
            return Ok(());
        }
        self.notice(report.era);
        if self.link.role == SiteRole::Fenced {
            self.progress.partner = Some(report);
            return Ok(());
        }
        if self.link.partner != Some(report.id) {
            // Whatever was sent so far went to another bucket.
            self.link.partner = Some(report.id);
            self.start_over();
            self.begin_round(PassCause::Gap);
        }
        if report.partner == Some(self.id) && !report.calls_with.is_empty() && !self.is_member() {
            self.link.key = report.calls_with;
        }
        Ok(())
    }

    pub(super) fn begin_demote(&mut self, format: u8) -> Decision {
        self.require(&[SiteRole::Primary])?;
        let until_ms = demotion_deadline(self.now_ms, self.link.until_ms, format);
        (self.link.role, self.link.until_ms) = (SiteRole::Demoting, until_ms);
        Ok(())
    }

    pub(super) fn cancel_demote(&mut self, until_ms: u64) -> Decision {
        if self.link.role == SiteRole::Demoting && self.link.until_ms == until_ms {
            self.link.role = SiteRole::Primary;
        }
        Ok(())
    }

    pub(super) fn end_demote(&mut self, until_ms: u64) -> Decision {
        match self.link.role {
            SiteRole::Standby if self.link.until_ms == until_ms => Ok(()),
            // A gap, or a new standby, may have begun a round since the caller saw the backlog.
            SiteRole::Demoting if self.link.until_ms == until_ms && self.link.complete => {
                self.link.role = SiteRole::Standby;
                self.start_over();
                (self.progress.complete_ms, self.progress.contact_ms) = (Some(self.now_ms), Some(self.now_ms));
                Ok(())
            }
            SiteRole::Fenced => Err(ReplicationRefusal::Role(SiteRole::Fenced)),
            _ => Err(ReplicationRefusal::DemotionOver),
        }
    }

    pub(super) fn grant(&mut self, to: SiteId, era: Era) -> Decision {
        self.require(&[SiteRole::Standby])?;
        if self.link.partner != Some(to) || era.is_odd() == self.link.odd {
            return Err(ReplicationRefusal::OtherPartner);
        }
        if era < self.era || era > Era::MAX {
            return Err(ReplicationRefusal::EraOver(era));
        }
        (self.era, self.progress.heard_revision) = (era, 0);
        Ok(())
    }

    pub(super) fn promote(&mut self, from: Era, to: Era, granted: bool) -> Decision {
        self.require(if granted { &[SiteRole::Standby] } else { &[SiteRole::Standby, SiteRole::Fenced] })?;
        if self.era != from || to <= from || to.is_odd() != self.link.odd {
            return Err(ReplicationRefusal::EraOver(from));
        }
        if to > Era::MAX {
            return Err(ReplicationRefusal::NoEraLeft);
        }
        (self.era, self.link.role) = (to, SiteRole::Primary);
        self.start_over();
        if granted {
            (self.link.round, self.link.complete) = (self.index, true);
            self.progress.complete_ms = Some(self.now_ms);
        } else {
            self.begin_round(PassCause::Start);
        }
        Ok(())
    }

    pub(super) fn fence(&mut self) -> Decision {
        self.require(&[SiteRole::Standby, SiteRole::Fenced])?;
        self.link.role = SiteRole::Fenced;
        Ok(())
    }

    pub(super) fn rejoin(&mut self, primary: SiteReport) -> Decision {
        self.require(&[SiteRole::Fenced])?;
        if primary.role != SiteRole::Primary {
            return Err(ReplicationRefusal::NotPrimary(primary.role));
        }
        if primary.partner_name != self.bucket.name.as_str() {
            return Err(ReplicationRefusal::OtherPartner);
        }
        if primary.era < self.era || primary.era > Era::MAX {
            return Err(ReplicationRefusal::EraOver(primary.era));
        }
        let link = &mut self.link;
        (link.role, link.partner, link.odd) = (SiteRole::Standby, Some(primary.id), !primary.era.is_odd());
        self.era = primary.era;
        self.start_over();
        Ok(())
    }
}

/// The end of a new demotion. It also identifies the demotion, so it differs from `last_ms`, that of the previous one.
pub(super) fn demotion_deadline(now_ms: u64, last_ms: u64, format: u8) -> u64 {
    let until_ms = now_ms + DEMOTE_TIMEOUT_MS;
    // A clock that was once ahead must not prolong every later pause of writes.
    let was_ahead = last_ms > until_ms + DEMOTE_TIMEOUT_MS;
    if was_ahead && format >= OWN_DEADLINE_FORMAT { until_ms } else { until_ms.max(last_ms + 1) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_demotion_has_a_new_deadline_that_no_wrong_clock_has_postponed() {
        for (last_ms, format, until_ms) in
            [(0, 6, 30_100), (30_100, 6, 30_101), (9_000_000, 6, 30_100), (9_000_000, 5, 9_000_001)]
        {
            assert_eq!(demotion_deadline(100, last_ms, format), until_ms, "after {last_ms} in format {format}");
        }
    }
}
