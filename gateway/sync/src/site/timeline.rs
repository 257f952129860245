//! Compares the [timelines](holdfast_wire::replication::TimelinePosition) of two sites once for all members, at a cost
//! that depends only on the number of shards.

use std::time::Duration;

use holdfast_wire::format::TIMELINE_FORMAT;
use holdfast_wire::placement::HashRange;
use holdfast_wire::replication::{PairScope, TimelineVerdict, WitnessChange, WitnessedPositions};
use holdfast_wire::site::{SiteChange, SiteLink};

use super::protocol::{SiteAnswer, SiteCall};
use super::{BACKLOG_TIMEOUT, SiteError, SiteReplicator, holds};
use crate::replication::not_compared;

impl SiteReplicator {
    pub(super) async fn witnessed(&self) -> Result<Option<WitnessedPositions>, SiteError> {
        Ok(self.router().witnessed(PairScope::Site).await?)
    }

    /// Fences this site if it has lost changes that its standby has received, and returns the link afterwards.
    pub(super) async fn fence_if_rolled_back(&self, link: SiteLink) -> Result<SiteLink, SiteError> {
        if !matches!(self.find_lost_here(&link, holds::BACKLOG_TIMEOUT).await?, TimelineVerdict::Lost(_)) {
            return Ok(link);
        }

        tracing::error!("the standby has received changes that this site has lost; fencing this site");
        // No site has stored this time.
        self.transition(SiteChange::Recall { era: link.era, heard_ms: u64::MAX }).await
    }

    /// Whether the standby is known to have every change that left the backlogs before the call. An empty backlog
    /// proves nothing without that. Begins passes if it has lost one.
    ///
    /// `earlier` must have been read before the members were. Another exchange may have begun passes and dropped the
    /// evidence since, which the caller's records of the members would not show.
    pub(super) async fn confirm_standby(
        &self,
        link: &SiteLink,
        earlier: Option<WitnessedPositions>,
        within: Duration,
    ) -> Result<bool, SiteError> {
        let Some(mut witnessed) = self.witnessed().await? else { return Ok(true) };
        let pairing = witnessed.pairing;
        witnessed.positions.extend(earlier.into_iter().filter(|it| it.pairing == pairing).flat_map(|it| it.positions));
        witnessed.positions.sort_by_key(|it| (it.range.first, it.range.last, it.run.id, it.run.last));
        witnessed.positions.dedup();

        let positions = match Box::pin(self.find_lost_at_partner(link, witnessed, within)).await? {
            TimelineVerdict::Lost(positions) => positions,
            verdict => return Ok(verdict == TimelineVerdict::Intact),
        };

        Box::pin(self.repair_rollback(link, pairing.partner)).await?;
        self.router().witness(WitnessChange::Forget(WitnessedPositions { pairing, positions })).await?;
        Ok(false)
    }

    /// Whether one of two standbys has lost changes since the handover. Fails if that is unknown.
    pub(super) async fn is_handover_undone(&self, link: &SiteLink) -> Result<bool, SiteError> {
        let Some(witnessed) = self.witnessed().await? else { return Ok(false) };
        let at_partner = self.find_lost_at_partner(link, witnessed, BACKLOG_TIMEOUT).await?;
        match (at_partner, self.find_lost_here(link, BACKLOG_TIMEOUT).await?) {
            (TimelineVerdict::Intact, TimelineVerdict::Intact) => Ok(false),
            (TimelineVerdict::Lost(_), _) | (_, TimelineVerdict::Lost(_)) => Ok(true),
            _ => Err(not_compared().into()),
        }
    }

    async fn find_lost_here(&self, link: &SiteLink, within: Duration) -> Result<TimelineVerdict, SiteError> {
        let witnessed = match self.partner(&link.remote).await?.call(SiteCall::Witnessed).await {
            Ok((_, SiteAnswer::Witnessed(witnessed))) => witnessed,
            Ok(_) => return Err(SiteError::unexpected_response()),
            Err(SiteError::Unreadable(_)) if !self.partner_has_timelines(link).await? => None,
            Err(error) => return Err(error),
        };

        Ok(self.replicator.find_own_losses(witnessed.as_ref(), link.era, HashRange::ALL, within).await)
    }

    async fn find_lost_at_partner(
        &self,
        link: &SiteLink,
        WitnessedPositions { pairing, positions }: WitnessedPositions,
        within: Duration,
    ) -> Result<TimelineVerdict, SiteError> {
        if positions.is_empty() {
            return Ok(TimelineVerdict::Intact);
        }

        let call = SiteCall::FindLost { positions: positions.clone(), within };
        match self.partner(&link.remote).await?.call(call).await {
            Ok((report, _)) if report.cluster != pairing.partner => Ok(TimelineVerdict::Unknown),
            Ok((_, SiteAnswer::Verdict(verdict))) => Ok(verdict),
            Ok(_) => Err(SiteError::unexpected_response()),
            // Only older volumes let it run an older release again.
            Err(SiteError::Unreadable(_)) if !self.partner_has_timelines(link).await? => {
                Ok(TimelineVerdict::Lost(positions))
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the partner states a format with timelines. If it does, a call that it cannot read was damaged.
    async fn partner_has_timelines(&self, link: &SiteLink) -> Result<bool, SiteError> {
        holdfast_wire::needed_for_protocol!(5);
        Ok(self.partner(&link.remote).await?.probe_state().await?.1.format >= TIMELINE_FORMAT)
    }
}
