//! The primary's side: one exchange with the standby. Any number of gateways may run one at the same time.
//!
//! ```text
//! probe ─▶ Meet: fenced if superseded or rolled back ─▶ a snapshot if the standby lacks it ─▶ Confirm
//!                                                    ╰▶ otherwise a heartbeat
//! ```
//!
//! Either way it then ends the standby's [holds](super::holds) that are no longer needed.

use std::time::Duration;

use holdfast_wire::site::{SiteChange, SiteLink, SitePeer, SiteRefusal, SiteSettings};
use tokio::time::timeout;

use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::secrets::PlainSnapshot;
use super::{SiteError, SiteReplicator};

/// How long a gateway that starts waits for the other site. A standby that is down must not stop the primary.
const RESTART_TIMEOUT: Duration = Duration::from_millis(1500);

/// Whether an exchange records the contact at both sites although nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heartbeat {
    Send,
    Skip,
}

impl SiteReplicator {
    /// Makes the standby's settings equal to this site's, and returns the link. If its role no longer sends, nothing
    /// was sent. `link` must have been read after `read_ms`, in Unix milliseconds.
    pub(super) async fn exchange(
        &self,
        mut link: SiteLink,
        read_ms: u64,
        heartbeat: Heartbeat,
    ) -> Result<SiteLink, SiteError> {
        let (own, partner) = (self.cluster()?, self.partner(&link.remote).await?);
        let report = partner.probe().await?;
        let is_lacking = link.needs_snapshot(&report) || link.partner != Some(report.cluster);
        if report.follows(own) && report.era <= link.era && is_lacking {
            return match Box::pin(self.send_snapshot(&partner, report)).await {
                Err(SiteError::Refused(SiteRefusal::Role(_))) => self.link().await,
                result => result,
            };
        }
        let is_news = link.partner_report.as_ref() != Some(&report) || report.era > link.era;
        if is_news || heartbeat == Heartbeat::Send {
            link = match self.transition(SiteChange::Meet { report: report.clone(), offer: None }).await {
                Err(SiteError::Refused(SiteRefusal::Role(_))) => self.link().await?,
                Err(SiteError::Refused(_)) if !report.follows(own) => link,
                met => met?,
            };
        }
        if !link.role.sends() {
            return Ok(link);
        }
        // A partner that has missed a promotion is fenced by the heartbeat.
        let is_told = if report.follows(own) { heartbeat == Heartbeat::Send } else { report.era < link.era };
        let report = match is_told && report.partner == Some(own) {
            true => partner.call(SiteCall::Heartbeat { version: link.version(), read_ms }).await?.0,
            false => report,
        };
        if !report.follows(own) {
            return Err(SiteError::not_following(own, &report));
        }
        Box::pin(self.release(&partner, link)).await
    }

    /// Like [`exchange`](Self::exchange), for a command.
    pub(super) async fn exchange_now(&self) -> Result<SiteLink, SiteError> {
        if let Some(remotes) = &self.replicator.stores().remotes {
            remotes.confirm().await;
        }
        let (read_ms, link) = (self.now_ms(), self.link().await?);
        if link.role.sends() { Box::pin(self.exchange(link, read_ms, Heartbeat::Send)).await } else { Ok(link) }
    }

    async fn send_snapshot(&self, partner: &SitePartner, report: SitePeer) -> Result<SiteLink, SiteError> {
        let held_before = report.held.clone();
        let (settings, plain) = self.offer(report).await?;
        let (version, read_ms) = (plain.view().version, plain.view().read_ms);
        match partner.call(SiteCall::Adopt(Box::new(plain))).await? {
            (report, _) if !report.follows(settings.cluster) => {
                Err(SiteError::not_following(settings.cluster, &report))
            }
            (report, SiteAnswer::Adopted(standbys)) if report.adopted >= Some(version) => {
                let snapshot = settings.snapshot(read_ms).ok_or(SiteError::Interrupted)?;
                let confirmation = settings.confirmation(&snapshot, report.cluster, standbys);
                // Otherwise the lag would be zero although the standby refuses reads.
                if report.held != held_before {
                    self.transition(SiteChange::Meet { report, offer: None }).await?;
                }
                let link = self.transition(SiteChange::Confirm(confirmation)).await?;
                Box::pin(self.release(partner, link)).await
            }
            (_, SiteAnswer::Outdated) => self.link().await,
            _ => Err(SiteError::unexpected_response()),
        }
    }

    /// Reads the snapshot for the site that has made `report`. Its version is stored before it leaves, so that a
    /// standby with a later one proves a rollback. Fails with [`SiteRefusal::Role`] unless this site still sends.
    pub(super) async fn offer(&self, report: SitePeer) -> Result<(SiteSettings, PlainSnapshot), SiteError> {
        let (read_ms, settings) = (self.now_ms(), self.router().site_settings().await?);
        let role = settings.link.as_ref().ok_or(SiteError::NotPaired)?.role;
        let mut snapshot = settings.snapshot(read_ms).ok_or(SiteRefusal::Role(role))?;
        snapshot.behind = Box::pin(self.behind(&settings.buckets)).await;
        let link = self.transition(SiteChange::Meet { report, offer: Some(snapshot.version) }).await?;
        if !link.role.sends() {
            return Err(SiteRefusal::Role(link.role).into());
        }
        Ok((settings, PlainSnapshot::open(snapshot, &self.seal)))
    }

    /// Fences a primary whose partner responds and has a later era or later settings. A gateway does so before it first
    /// uses the identities, because a site that was down or rolled back may have keys that are revoked.
    pub async fn fence_if_superseded(&self, link: &SiteLink) {
        let check = async {
            let report = self.partner(&link.remote).await?.probe().await?;
            if report.era > link.era || report.adopted > Some(link.offered) {
                self.transition(SiteChange::Meet { report, offer: None }).await?;
            }
            Ok::<(), SiteError>(())
        };
        if link.role.sends()
            && let Ok(Err(error)) = timeout(RESTART_TIMEOUT, Box::pin(check)).await
        {
            tracing::debug!(%error, "failed to ask the other site for its era; the job asks again");
        }
    }
}
