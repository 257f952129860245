//! Both sides of a [transfer in pages](BucketTransfer): the standby stages and adopts it, and the primary records the
//! copies that it has created.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::id::{BucketId, BucketName, ClusterId};
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{
    BucketTransfer, PagedAdoption, SiteAdoption, SiteConfirmation, SiteMember, SiteRefusal, StageMark, StagedPage,
    may_be_abridged, may_open,
};

use super::{Decision, LinkedSite};
use crate::index::key::{self, Table};
use crate::index::site::{self, StageRecord, TransferredBuckets};

/// How long after a page no other transfer may replace the stage, in milliseconds.
const STAGE_LEASE_MS: u64 = 10_000;

impl LinkedSite<'_, '_> {
    pub(super) fn set_paged(&mut self, is_paged: bool) {
        self.progress.is_paged = is_paged;
        if !is_paged {
            self.reset_reports();
        }
    }

    /// A stage has no effect until it is adopted, and only then is its sender checked in full.
    pub(super) fn stage(&mut self, StagedPage { from, mark, buckets, removed }: StagedPage) -> Decision {
        match self.link.role {
            SiteRole::Standby if self.link.partner.is_none_or(|partner| partner == from) => {}
            SiteRole::Standby => return Err(SiteRefusal::OtherPartner.into()),
            SiteRole::Fenced => {}
            role => return Err(SiteRefusal::Role(role).into()),
        }

        let table = key::table(Table::SiteStage);
        let before: Option<StageRecord> = self.draft.record(&table)?;
        let is_next = match mark.pages {
            0 | 1 => self.link.role == SiteRole::Fenced || self.is_abandoned(before),
            pages => before.map(|stage| stage.mark) == Some(StageMark { pages: pages - 1, ..mark }),
        };
        if !is_next {
            return Err(SiteRefusal::Outdated.into());
        }
        if mark.pages <= 1 {
            self.clear_stage()?;
        }

        let time_ms = self.now_ms();
        self.draft.put(table, &StageRecord { mark, time_ms });
        let present = buckets.into_iter().map(|bucket| (bucket.name.clone(), Some(bucket)));
        for row in removed.into_iter().map(|name| (name, None)).chain(present) {
            self.draft.put(key::replication::staged(&row.0), &row);
        }
        Ok(())
    }

    /// Two senders that kept replacing each other's stage would never finish.
    fn is_abandoned(&self, stage: Option<StageRecord>) -> bool {
        stage.is_none_or(|stage| self.now_ms().abs_diff(stage.time_ms) >= STAGE_LEASE_MS)
    }

    pub(super) fn clear_stage(&mut self) -> Decision {
        for row in self.draft.before().under(&key::table(Table::SiteStage)) {
            self.draft.remove(row?.0.to_vec());
        }
        Ok(())
    }

    pub(super) fn adopt_pages(&mut self, paged: PagedAdoption) -> Decision {
        let PagedAdoption { mut adoption, transfer, behind, grants } = paged;
        if !self.admit_adoption(&adoption)? {
            return Ok(());
        }
        self.take_base(&adoption, &transfer)?;

        let mut buckets = site::staged(self.draft.before(), transfer.stage)?.ok_or(SiteRefusal::Outdated)?;
        buckets.extend(transfer.removed.into_iter().map(|name| (name, None)));
        buckets.extend(adoption.buckets.drain(..).map(|bucket| (bucket.name.clone(), Some(bucket))));
        if transfer.stage.is_some() || self.is_abandoned(self.draft.record(&key::table(Table::SiteStage))?) {
            self.clear_stage()?;
        }

        let behind = self.expand_behind(behind, &buckets, &adoption.missing);
        adoption.held = self.holds(adoption.from, &buckets, behind, grants);
        self.link.blocked.retain(|name| transfer.base.is_some() && !buckets.contains_key(name));
        // One of the names that the transfer lacks may have become free since the primary asked.
        let wants_snapshot = self.link.wants_snapshot && !self.link.blocked.is_empty();
        adoption.buckets = buckets.into_values().flatten().collect();

        self.take_settings(adoption)?;
        self.link.wants_snapshot = wants_snapshot;
        self.set_paged(true);
        Ok(())
    }

    /// The changes since an earlier version than the site's own will do, because each has the whole of its bucket.
    fn take_base(&mut self, adoption: &SiteAdoption, transfer: &BucketTransfer) -> Decision {
        let Some(base) = transfer.base else { return Ok(()) };
        let adopted = self.link.adopted.filter(|_| self.progress.is_paged && !adoption.rejoin);
        let is_known = match adopted {
            Some(adopted) if adopted.era == adoption.version.era => base <= adopted,
            Some(adopted) => base == adopted && self.follow_by_term(base, adoption.version.era),
            None => false,
        };
        if is_known { Ok(()) } else { Err(SiteRefusal::UnknownBase.into()) }
    }

    /// Replaces a list that may be abridged by all of the primary's members. The standby's `missing` members are not
    /// among them, so nothing would release those.
    fn expand_behind(
        &self,
        behind: BTreeMap<BucketName, u64>,
        buckets: &TransferredBuckets,
        missing: &[BucketId],
    ) -> BTreeMap<BucketName, u64> {
        if !may_be_abridged(&behind) {
            return behind;
        }

        let behind_ms = behind.into_values().fold(0, u64::max);
        let missing: BTreeSet<BucketId> = missing.iter().copied().collect();
        let staying = self.members().into_iter().filter(|(bucket, _)| !missing.contains(&bucket.id));
        let names = staying.map(|(bucket, _)| bucket.name.clone()).chain(buckets.keys().cloned());
        names.map(|name| (name, behind_ms)).collect()
    }

    /// See [`SiteLink::held`](holdfast_wire::site::SiteLink::held).
    fn holds(
        &self,
        from: ClusterId,
        buckets: &TransferredBuckets,
        behind: BTreeMap<BucketName, u64>,
        grants: bool,
    ) -> BTreeMap<BucketName, u64> {
        let hold = |(name, behind_ms): (BucketName, u64)| {
            let ours = self.draft.bucket_named(&name)?;
            let theirs = match buckets.get(&name) {
                Some(theirs) => Some(theirs.as_ref().filter(|theirs| theirs.is_copied_by(from, &ours))?),
                None if SiteMember::of(&ours).is_some() => None,
                None => return None,
            };
            let until_ms = if grants || may_open(&ours, theirs) { behind_ms } else { *self.link.held.get(&name)? };
            Some((name, until_ms))
        };
        behind.into_iter().filter_map(hold).collect()
    }

    pub(super) fn await_copies(&mut self) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting])?;
        self.progress.awaits_copies = true;
        Ok(())
    }

    pub(super) fn set_copies(&mut self, standby: ClusterId, partners: Vec<(BucketId, BucketId)>) -> Decision {
        self.require(&[SiteRole::Primary, SiteRole::Demoting])?;
        self.require_partner(standby)?;
        partners.into_iter().try_for_each(|(bucket, copy)| self.set_partner(bucket, standby, copy))
    }

    pub(super) fn confirm_pages(&mut self, confirmation: SiteConfirmation, was_awaited: bool) -> Decision {
        let is_late = Some(confirmation.version) < self.link.adopted;
        self.confirm(confirmation)?;
        if !is_late {
            self.set_paged(true);
            self.progress.awaits_copies &= !was_awaited;
        }
        Ok(())
    }
}
