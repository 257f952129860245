//! The primary's side: one exchange with the standby. Any number of gateways may run one at the same time.
//!
//! ```text
//! probe ─▶ Meet: fenced if superseded or rolled back ─▶ a snapshot if the standby lacks it ─▶ Confirm
//!                                                    ╰▶ otherwise a heartbeat
//! ```
//!
//! Either way it then ends the standby's [holds](super::holds) that are no longer needed.
//!
//! If the standby has the snapshot that this gateway sent last, the next one has only the changes to the identities.

use std::time::Duration;

use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{SettingsVersion, SiteChange, SiteLink, SitePeer, SiteRefusal, SiteSettings, SiteSnapshot};
use tokio::time::timeout;

use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::secrets::{PlainChanges, PlainSnapshot};
use super::{SiteError, SiteReplicator};

/// How long a gateway that starts waits for the other site. A standby that is down must not stop the primary.
const RESTART_TIMEOUT: Duration = Duration::from_millis(1500);

/// Whether an exchange records the contact at both sites although nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heartbeat {
    Send,
    Skip,
}

/// The last snapshot that a standby has taken from this gateway.
pub(super) struct SentSnapshot {
    version: SettingsVersion,
    /// Local and replicated ones.
    identities: Identities,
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
        // A standby that comes back may have lost the cluster secret with which it had encrypted the keys.
        let report = partner.probe().await.inspect_err(|_| *self.sent.lock() = None)?;
        let is_lacking = link.needs_snapshot(&report) || link.partner != Some(report.cluster);
        if report.follows(own) && report.era <= link.era && is_lacking {
            // The link was read before the probe, so a concurrent exchange cannot look like a rollback.
            let follows_an_interruption = self.sent.lock().is_none();
            if report.adopted < link.adopted {
                Box::pin(self.record_gaps(&link, report.cluster)).await?;
            } else if follows_an_interruption && link.role == SiteRole::Primary {
                Box::pin(self.find_gaps(report.cluster)).await?;
            }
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
        // It is kept only after a success, so that the whole snapshot follows any failure.
        let base = self.sent.lock().take().filter(|sent| report.adopted == Some(sent.version));
        let (settings, bare) = self.offer_bare(report).await?;
        let version = bare.version;
        match Box::pin(self.deliver(partner, &settings, &bare, base)).await? {
            (report, _) if !report.follows(settings.cluster) => {
                Err(SiteError::not_following(settings.cluster, &report))
            }
            (report, SiteAnswer::Adopted(standbys)) if report.adopted >= Some(version) => {
                *self.sent.lock() = Some(SentSnapshot { version, identities: settings.identities.clone() });
                let confirmation = settings.confirmation(&bare, report.cluster, standbys);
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

    /// Sends the changes since `base` if the standby takes them, and otherwise the whole snapshot. A demotion always
    /// sends that, so that the site which takes over has been compared in full.
    async fn deliver(
        &self,
        partner: &SitePartner,
        settings: &SiteSettings,
        bare: &SiteSnapshot,
        base: Option<SentSnapshot>,
    ) -> Result<(SitePeer, SiteAnswer), SiteError> {
        let is_primary = settings.link.as_ref().is_some_and(|link| link.role == SiteRole::Primary);
        if let Some(base) = base.filter(|_| is_primary) {
            let changes =
                PlainChanges::open(base.version, bare.clone(), [&base.identities, &settings.identities], &self.seal);
            match partner.call(SiteCall::AdoptChanges(Box::new(changes))).await? {
                (_, SiteAnswer::NeedsSnapshot) => {}
                answered => return Ok(answered),
            }
        }
        partner.call(SiteCall::Adopt(Box::new(self.whole_snapshot(settings, bare.clone())))).await
    }

    fn whole_snapshot(&self, settings: &SiteSettings, bare: SiteSnapshot) -> PlainSnapshot {
        let identities = bare.scope.shared(&settings.identities);
        PlainSnapshot::open(SiteSnapshot { identities, ..bare }, &self.seal)
    }

    /// Reads the snapshot for the site that has made `report`. Its version is stored before it leaves, so that a
    /// standby with a later one proves a rollback. Fails with [`SiteRefusal::Role`] unless this site still sends.
    pub(super) async fn offer(&self, report: SitePeer) -> Result<PlainSnapshot, SiteError> {
        let (settings, bare) = self.offer_bare(report).await?;
        Ok(self.whole_snapshot(&settings, bare))
    }

    /// Like [`offer`](Self::offer), and leaves the identities in the settings.
    async fn offer_bare(&self, report: SitePeer) -> Result<(SiteSettings, SiteSnapshot), SiteError> {
        let (read_ms, settings) = (self.now_ms(), self.router().site_settings().await?);
        let role = settings.link.as_ref().ok_or(SiteError::NotPaired)?.role;
        let mut snapshot = settings.bare_snapshot(read_ms).ok_or(SiteRefusal::Role(role))?;
        snapshot.behind = Box::pin(self.behind(&settings.buckets, report.cluster)).await;
        let link = self.transition(SiteChange::Meet { report, offer: Some(snapshot.version) }).await?;
        if !link.role.sends() {
            return Err(SiteRefusal::Role(link.role).into());
        }
        Ok((settings, snapshot))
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
