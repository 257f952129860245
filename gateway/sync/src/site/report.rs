//! The one report that a primary with format 5 makes for all its members, and the [comparison](SiteProgress) that
//! precedes it.

use holdfast_wire::id::ClusterId;
use holdfast_wire::site::{
    MembersReport, PartnerState, RecoveryPoints, SiteChange, SiteLink, SitePeer, SiteProgress, SiteRefusal,
};

use super::holds::BACKLOG_TIMEOUT;
use super::partner::SitePartner;
use super::protocol::SiteCall;
use super::{SiteError, SiteReplicator, SiteStatus};

/// Whether `report` is that of the standby which `link` has in its present era.
pub(super) fn is_own_standby(own: ClusterId, link: &SiteLink, report: &SitePeer) -> bool {
    report.follows(own) && !report.is_waiting() && report.adopted.is_some_and(|version| version.era == link.era)
}

impl SiteReplicator {
    /// Fences this site if its standby has heard a time that it does not remember, and returns the link afterwards.
    pub(super) async fn recall(
        &self,
        link: SiteLink,
        stored: &SiteProgress,
        state: PartnerState,
    ) -> Result<SiteLink, SiteError> {
        // The root group compares again, because another gateway may have stored a later time meanwhile.
        let Some(heard_ms) = state.latest_ms.filter(|_| state.latest_ms > stored.vouched_ms) else { return Ok(link) };
        let after = match self.transition(SiteChange::Recall { era: link.era, heard_ms }).await {
            Err(SiteError::Refused(SiteRefusal::Role(_))) => return self.link().await,
            after => after?,
        };
        if after.role.sends() {
            return Ok(link);
        }

        tracing::error!("the standby has heard reports that this site does not remember; fenced this site");
        Ok(after)
    }

    /// Begins passes for the copies at the cluster `standby`, which lacks something that it has confirmed.
    pub(super) async fn repair_rollback(&self, link: &SiteLink, standby: ClusterId) -> Result<(), SiteError> {
        self.record_gaps(link, standby).await?;
        // Otherwise the report went to another cluster, and is forgotten when this one has replaced that.
        if link.partner == Some(standby) && link.adopted.is_some() {
            tracing::warn!("the standby has gone back to an older state; passes repair it");
            self.transition(SiteChange::ConfirmReport { standby, era: link.era, time_ms: None }).await?;
        }
        Ok(())
    }

    /// Stores up to when the standby is complete, and then tells it. Returns its report, unless this site's role has
    /// changed. `state` is what the standby has just said.
    pub(super) async fn report_members(
        &self,
        partner: &SitePartner,
        link: &SiteLink,
        state: PartnerState,
    ) -> Result<Option<SitePeer>, SiteError> {
        let read_ms = self.now_ms();
        let witnessed = self.witnessed().await?;
        let overview = self.overview(BACKLOG_TIMEOUT).await?;
        // The comparison has been made for this era and this standby.
        if !overview.link.role.sends() || (overview.link.era, overview.link.partner) != (link.era, link.partner) {
            return Ok(None);
        }

        let is_confirmed = self.confirm_standby(&overview.link, witnessed, BACKLOG_TIMEOUT).await?;
        let index = overview.index.filter(|_| overview.is_exhaustive && is_confirmed);
        let members = SiteStatus::of(&overview, read_ms).members;
        let times = members.into_iter().map(|member| (member.complete_ms, member.name)).collect();
        let report = MembersReport {
            version: overview.link.version(),
            read_ms,
            // A clock that is behind must not make the standby take the report for a late one.
            time_ms: read_ms.max(state.latest_ms.unwrap_or(0)),
            recovery: index.is_some().then(|| RecoveryPoints::of(read_ms, times)),
        };
        let time_ms = Some(report.time_ms);
        match self.transition(SiteChange::Vouch { report: report.clone(), index: index.unwrap_or(0) }).await {
            Err(SiteError::Refused(SiteRefusal::Role(_))) => return Ok(None),
            vouched => vouched?,
        };

        let (standby, _) = partner.call(SiteCall::Report(report)).await?;
        if is_own_standby(self.cluster()?, link, &standby) {
            match self.transition(SiteChange::ConfirmReport { standby: standby.cluster, era: link.era, time_ms }).await
            {
                Err(SiteError::Refused(SiteRefusal::Role(_))) => return Ok(None),
                confirmed => confirmed?,
            };
        }
        Ok(Some(standby))
    }
}
