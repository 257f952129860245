//! The role and era of a site, which its members share.
//!
//! As with a [pair of buckets](super::super::switch), at most one site takes writes without force. A standby follows a
//! later era only if it has granted it, so whatever it would lose is named before it rejoins.

use holdfast_wire::bucket::BucketState;
use holdfast_wire::format::BUSY_DEMOTION_FORMAT;
use holdfast_wire::id::ClusterId;
use holdfast_wire::replication::{Era, ReplicationLink, SiteRole};
use holdfast_wire::site::{SettingsVersion, SiteJobLease, SitePeer, SiteRefusal};

use super::super::switch::demotion_deadline;
use super::{Decision, LinkedSite};

impl LinkedSite<'_, '_> {
    pub(super) fn take_role(&mut self, role: SiteRole) {
        self.touch();
        if !(self.link.role.sends() && role.sends()) {
            self.reset_reports();
        }
        let (now_ms, link) = (self.now_ms(), &mut self.link);
        if !(link.role.sends() && role.sends()) {
            link.job = SiteJobLease { revision: link.job.revision + 1, ..SiteJobLease::default() };
            link.since_ms = now_ms;
            link.check.reset();
        }
        link.role = role;
    }

    pub(super) fn fence(&mut self) -> Decision {
        if self.link.role != SiteRole::Fenced {
            self.take_role(SiteRole::Fenced);
        }
        self.update_members(|linked, _| {
            if linked.link.role.sends() {
                (linked.link.complete, linked.progress.pass) = (false, None);
            }
            linked.link.role = SiteRole::Fenced;
            Ok(())
        })
    }

    /// Fences the site if the other has a later era.
    fn notice(&mut self, era: Era) -> Decision {
        if era <= self.link.era || era > Era::MAX {
            return Ok(());
        }
        self.fence()?;
        self.link.era = era;
        Ok(())
    }

    pub(super) fn hear(&mut self, from: ClusterId, version: SettingsVersion, read_ms: u64) -> Decision {
        if self.link.is_waiting() {
            return Ok(());
        }
        self.require_partner(from)?;
        self.notice(version.era)?;
        if self.link.role == SiteRole::Standby && version.era == self.link.era {
            self.link.contact_ms = Some(self.now_ms());
            if self.link.adopted == Some(version) {
                self.link.complete_ms = self.link.complete_ms.max(Some(read_ms));
            }
        }
        Ok(())
    }

    pub(super) fn meet(&mut self, report: SitePeer, offer: Option<SettingsVersion>) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting, SiteRole::Fenced])?;
        let own = self.cluster();
        self.notice(report.era)?;
        // This site has gone back to an older state, and would undo revocations.
        if report.partner == Some(own) && report.adopted > Some(self.link.offered) {
            self.fence()?;
        }
        let (now_ms, link) = (self.now_ms(), &mut self.link);
        if link.role.sends() {
            if report.follows(own) && (link.partner != Some(report.cluster) || report.is_waiting()) {
                if link.adopted.is_some() {
                    link.check.reset();
                }
                // Whatever was sent so far went to another standby.
                (link.partner, link.adopted, link.complete_ms) = (Some(report.cluster), None, None);
            }
            link.offered = link.offered.max(offer.unwrap_or_default().min(link.version()));
        }
        (link.contact_ms, link.partner_report) = (Some(now_ms), Some(report));
        Ok(())
    }

    pub(super) fn begin_demote(&mut self) -> Decision {
        self.require(&[SiteRole::Primary])?;
        self.require_no_holds()?;
        // The other site would take over without these records, and then remove them here.
        if !self.progress.is_paged
            && let Some(text) = self.link.scope.withheld(self.draft.identities())
        {
            return Err(SiteRefusal::TooEarly(text).into());
        }
        if self.draft.format() >= BUSY_DEMOTION_FORMAT {
            self.check_passes()?;
        } else {
            self.check_complete()?;
        }

        let until_ms = demotion_deadline(self.now_ms(), self.link.until_ms, self.draft.format());
        self.take_role(SiteRole::Demoting);
        self.link.until_ms = until_ms;
        if self.progress.is_paged {
            self.advance_term(|_| {});
            return Ok(());
        }
        self.update_members(|linked, _| {
            (linked.link.role, linked.link.until_ms) = (SiteRole::Demoting, until_ms);
            Ok(())
        })
    }

    /// Checks that no member needs a pass. The pause admits no new creation or deletion, and those under way end in it.
    fn check_passes(&self) -> Decision {
        let needs_no_pass = |link: ReplicationLink| {
            link.complete && link.partner.is_none_or(|copy| Some(copy.cluster) == self.link.partner)
        };
        for bucket in self.unready_members() {
            if !ReplicationLink::of(&bucket).is_some_and(needs_no_pass) {
                return Err(SiteRefusal::Incomplete(bucket.name.to_string()).into());
            }
        }
        Ok(())
    }

    /// Checks that the standby has every member, apart from its backlog.
    fn check_complete(&self) -> Decision {
        for bucket in self.unready_members() {
            if bucket.state != BucketState::Active {
                return Err(SiteRefusal::Busy(bucket.name.to_string()).into());
            }
            let copy = ReplicationLink::of(&bucket).filter(|link| link.complete).and_then(|link| link.partner);
            if copy.map(|copy| copy.cluster) != self.link.partner {
                return Err(SiteRefusal::Incomplete(bucket.name.to_string()).into());
            }
        }
        Ok(())
    }

    pub(super) fn cancel_demote(&mut self, until_ms: u64) -> Decision {
        if self.link.role != SiteRole::Demoting || self.link.until_ms != until_ms {
            return Ok(());
        }
        self.take_role(SiteRole::Primary);
        if self.progress.is_paged {
            self.advance_term(|_| {});
            return Ok(());
        }
        self.update_members(|linked, _| Ok(linked.cancel_demote(until_ms)?))
    }

    pub(super) fn end_demote(&mut self, until_ms: u64) -> Decision {
        match self.link.role {
            SiteRole::Standby if self.link.until_ms == until_ms => return Ok(()),
            SiteRole::Demoting if self.link.until_ms == until_ms => {}
            SiteRole::Fenced => return Err(SiteRefusal::Role(SiteRole::Fenced).into()),
            _ => return Err(SiteRefusal::DemotionOver.into()),
        }
        if !self.link.is_in_sync() {
            return Err(SiteRefusal::Unconfirmed.into());
        }
        // A gap, or a new standby, may have begun a round since the caller saw the backlogs.
        self.check_complete()?;
        self.take_role(SiteRole::Standby);
        self.link.partner_report = None;
        if self.progress.is_paged {
            self.hand_over(|_| {});
            self.report_handover();
            return Ok(());
        }
        self.update_members(|linked, _| Ok(linked.end_demote(until_ms)?))
    }

    pub(super) fn grant(&mut self, to: ClusterId, era: Era) -> Decision {
        self.require(&[SiteRole::Standby])?;
        if self.link.partner != Some(to) || era.is_odd() == self.link.odd {
            return Err(SiteRefusal::OtherPartner.into());
        }
        if era < self.link.era || era > Era::MAX {
            return Err(SiteRefusal::EraOver(era).into());
        }
        self.link.era = era;
        Ok(())
    }

    pub(super) fn promote(&mut self, from: Era, to: Era, granted: bool) -> Decision {
        self.require(if granted { &[SiteRole::Standby] } else { &[SiteRole::Standby, SiteRole::Fenced] })?;
        if self.link.era != from || to <= from || to.is_odd() != self.link.odd {
            return Err(SiteRefusal::EraOver(from).into());
        }
        if to > Era::MAX {
            return Err(SiteRefusal::NoEraLeft.into());
        }
        self.take_role(SiteRole::Primary);
        let (now_ms, link) = (self.now_ms(), &mut self.link);
        (link.era, link.offered) = (to, SettingsVersion { era: to, index: 0 });
        (link.complete_ms, link.partner_report, link.wants_snapshot) = (granted.then_some(now_ms), None, false);
        link.blocked.clear();
        link.skipped_keys.clear();
        if granted || !self.keeps_holds() {
            self.link.held.clear();
        }
        if let Some(step) = self.common_step(to).filter(|_| granted) {
            self.promote_by_term(step);
            self.pair_all()?;
            self.report_handover();
            return Ok(());
        }

        let term = self.term();
        self.update_members(|linked, member| {
            term.stamp(&mut linked.bucket);
            // A restored bucket has missed eras, which only the era of its site reveals.
            let seen = linked.era.max(Era(member.era_at(to).0.saturating_sub(1)));
            let next = seen.next(linked.link.odd).ok_or(SiteRefusal::NoEraLeft)?;
            Ok(linked.promote(linked.era, next, granted)?)
        })?;
        self.pair_all()
    }
}
