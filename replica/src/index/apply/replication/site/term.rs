//! The planned changes of role of a paged site, which advance its [term](SiteTerm) instead of writing every member.

use holdfast_wire::remote::Remote;
use holdfast_wire::replication::{Era, ReplicationLink, SiteRole};
use holdfast_wire::site::{SettingsVersion, SiteTerm, TermHandover, TermPromotion};

use super::LinkedSite;
use crate::index::site::{EARLY_ERA, TermRecord};

impl LinkedSite<'_, '_> {
    pub(super) fn term(&self) -> SiteTerm {
        self.draft.term().term
    }

    /// Gives all members the site's role, and whatever `change` adds.
    pub(super) fn advance_term(&mut self, change: impl FnOnce(&mut SiteTerm)) {
        let mut term = self.term();
        term.count += 1;
        term.role = self.link.role;
        term.until_ms = self.link.until_ms;
        change(&mut term);
        self.draft.put_term(TermRecord { term, ..TermRecord::default() });
    }

    /// Like [`advance_term`](Self::advance_term), at a moment at which both sites have the same objects.
    pub(super) fn hand_over(&mut self, change: impl FnOnce(&mut SiteTerm)) {
        let index = self.draft.place.position.index;
        let handover = TermHandover { index, time_ms: self.now_ms(), version: self.link.adopted };
        self.advance_term(|term| {
            term.handover = handover;
            change(term);
        });
    }

    /// Records the handover as the recovery point of all members, unless the entry has added one.
    pub(super) fn report_handover(&mut self) {
        if self.draft.changed_buckets().is_empty() {
            self.progress.recovery.complete_ms = Some(self.now_ms());
            self.progress.index = self.draft.place.position.index;
        }
    }

    /// The number of eras by which a planned promotion to `to` advances every member, if it is the same for all.
    pub(super) fn common_step(&self, to: Era) -> Option<u16> {
        let step = to.0.checked_sub(self.link.adopted.filter(|_| self.progress.is_paged)?.era.0)?;
        let unready = if to > EARLY_ERA {
            self.members().into_iter().map(|(bucket, _)| bucket).collect()
        } else {
            self.unready_members()
        };

        let all_fit = unready.iter().all(|bucket| {
            let next = Era(Era::of(bucket).0.saturating_add(step));
            ReplicationLink::of(bucket)
                .is_some_and(|link| link.role == SiteRole::Standby && next.is_odd() == link.odd && next <= Era::MAX)
        });
        all_fit.then_some(step)
    }

    /// The site must have its new role and era.
    pub(super) fn promote_by_term(&mut self, step: u16) {
        let promotion = TermPromotion {
            count: self.term().count + 1,
            index: self.draft.place.position.index,
            era: self.link.era,
            strict: self.draft.remotes().stores.get(&self.link.remote).is_some_and(Remote::is_strict),
        };
        self.hand_over(|term| {
            term.eras += u64::from(step);
            term.promotion = promotion;
        });
        // No member has announced anything in the new era.
        self.progress.vouched_ms.get_or_insert(0);
        // As a standby, the site has adopted the IDs of all copies.
        self.progress.awaits_copies = false;
    }

    /// Follows the other site into `era` if this site has handed over exactly the version `base`. Returns whether it has.
    pub(super) fn follow_by_term(&mut self, base: SettingsVersion, era: Era) -> bool {
        let term = self.term();
        let is_handed_over = term.role == SiteRole::Standby && term.handover.version == Some(base) && base.era < era;
        if is_handed_over {
            self.advance_term(|term| term.eras += u64::from(era.0 - base.era.0));
        }
        is_handed_over
    }
}
