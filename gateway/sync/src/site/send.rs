//! The primary's side: one exchange with the standby. Any number of gateways may run one at the same time.
//!
//! ```text
//! probe ─▶ Meet: fenced if superseded or rolled back ─▶ a snapshot if the standby lacks it ─▶ Confirm
//!                                                    ╰▶ otherwise a heartbeat, or a report for all members
//! ```
//!
//! Either way it then ends the standby's [holds](super::holds) that are no longer needed.
//!
//! If the standby has the snapshot that this gateway sent last, the next one has only the changes to the identities.
//! If both sites have format 5, the buckets travel in [pages](super::pages). Otherwise the standby gets format 4.

use std::time::Duration;

use holdfast_wire::format::{SITE_CHANGES_FORMAT, SITE_FORMAT, TIMELINE_FORMAT};
use holdfast_wire::identity::Identities;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{
    PartnerState, SettingsVersion, SiteChange, SiteLink, SitePeer, SiteRefusal, SiteSettings, SiteSnapshot,
};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::pages::first_page;
use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::report::is_own_standby;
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
    pub version: SettingsVersion,
    /// Local and replicated ones.
    pub identities: Identities,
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
        self.router().check_format_is_known()?;
        let stored = self.router().site_progress().await?;
        // A standby that comes back may have lost the cluster secret with which it had encrypted the keys.
        let (report, state) = partner.probe_state().await.inspect_err(|_| {
            *self.sent.lock() = None;
            self.compared.lock().clear();
        })?;
        let is_following = is_own_standby(own, &link, &report);
        if let Some(stored) = stored.as_ref().filter(|_| is_following) {
            link = Box::pin(self.recall(link, stored, state)).await?;
            if link.role.sends() && heartbeat == Heartbeat::Send && state.format >= TIMELINE_FORMAT {
                link = Box::pin(self.fence_if_rolled_back(link)).await?;
            }
            if !link.role.sends() {
                return Ok(link);
            }
        }

        // The link was read before the probe, so a concurrent exchange cannot look like a rollback.
        let follows = report.follows(own) && report.era <= link.era;
        let has_forgotten = follows && stored.as_ref().is_some_and(|stored| stored.is_forgotten_by(state));
        if has_forgotten {
            Box::pin(self.repair_rollback(&link, report.cluster)).await?;
        }

        let mut paged = stored.as_ref().filter(|_| state.format >= SITE_CHANGES_FORMAT);
        // The members stop comparing their own histories with the first pages, so each must have done so once more.
        let is_converting = follows && !state.is_paged && paged.is_some_and(|progress| !progress.is_paged);
        if is_converting && !Box::pin(self.find_gaps(report.cluster, &self.compared)).await? {
            paged = None;
        }
        let has_other_form = match paged {
            Some(progress) => !progress.is_paged || !state.is_paged || progress.awaits_copies,
            None => stored.as_ref().is_some_and(|progress| progress.is_paged),
        };
        let is_lacking = link.needs_snapshot(&report) || link.partner != Some(report.cluster) || has_other_form;
        if follows && is_lacking {
            let follows_an_interruption = self.sent.lock().is_none();
            let is_compared = has_forgotten || is_converting || paged.is_some_and(|progress| progress.is_paged);
            if report.adopted < link.adopted && !has_forgotten {
                Box::pin(self.record_gaps(&link, report.cluster)).await?;
            } else if follows_an_interruption && link.role == SiteRole::Primary && !is_compared {
                Box::pin(self.find_gaps(report.cluster, &Mutex::default())).await?;
            }

            let sent = match paged.map(|progress| first_page(&link, progress, &report, state)) {
                Some(start) => Box::pin(self.send_pages(&partner, report, start)).await,
                None => Box::pin(self.send_snapshot(&partner, report)).await,
            };
            let link = match sent {
                Err(SiteError::Refused(SiteRefusal::Role(_))) => return self.link().await,
                sent => sent?,
            };
            // Settings that keep changing must not stop the reports.
            if paged.is_some() && heartbeat == Heartbeat::Send && link.role.sends() {
                // The times of a site that has only now begun to follow are not of this era.
                let state = if is_following { state } else { PartnerState::default() };
                if let Err(error) = Box::pin(self.report_members(&partner, &link, state)).await {
                    tracing::debug!(%error, "failed to report after the settings; the next heartbeat does");
                }
            }
            return Ok(link);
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
        let report = if !is_told || report.partner != Some(own) {
            report
        } else if is_following && paged.is_some() {
            Box::pin(self.report_members(&partner, &link, state)).await?.unwrap_or(report)
        } else {
            partner.call(SiteCall::Heartbeat { version: link.version(), read_ms }).await?.0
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

    /// Sends a snapshot with all buckets, and with nothing that release 0.2.0 lacks.
    async fn send_snapshot(&self, partner: &SitePartner, probed: SitePeer) -> Result<SiteLink, SiteError> {
        holdfast_wire::needed_for_protocol!(5);

        // It is kept only after a success, so that the whole snapshot follows any failure.
        let base = self.sent.lock().take().filter(|sent| probed.adopted == Some(sent.version));
        let (settings, bare) = self.offer_bare(probed.clone()).await?;
        let version = bare.version;
        match Box::pin(self.deliver(partner, &settings, &bare, base)).await? {
            (report, _) if !report.follows(settings.cluster) => {
                Err(SiteError::not_following(settings.cluster, &report))
            }
            (report, SiteAnswer::Adopted(standbys)) if report.adopted >= Some(version) => {
                *self.sent.lock() = Some(SentSnapshot { version, identities: settings.identities.clone() });
                let confirmation = settings.confirmation(&bare, report.cluster, standbys);
                Box::pin(self.confirm(partner, SiteChange::Confirm(confirmation), &probed, report)).await
            }
            (_, SiteAnswer::Outdated) => self.link().await,
            _ => Err(SiteError::unexpected_response()),
        }
    }

    /// Records an adoption. The standby has made the report `probed` before it, and `report` afterwards.
    pub(super) async fn confirm(
        &self,
        partner: &SitePartner,
        confirmation: SiteChange,
        probed: &SitePeer,
        report: SitePeer,
    ) -> Result<SiteLink, SiteError> {
        // Otherwise the lag would be zero although the standby refuses reads.
        if report.held != probed.held {
            self.transition(SiteChange::Meet { report, offer: None }).await?;
        }
        let link = self.transition(confirmation).await?;
        Box::pin(self.release(partner, link)).await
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
        holdfast_wire::needed_for_protocol!(5);
        let is_primary = settings.link.as_ref().is_some_and(|link| link.role == SiteRole::Primary);
        if let Some(base) = base.filter(|_| is_primary) {
            let identities = [&base.identities, &settings.identities];
            let changes = PlainChanges::open(base.version, bare.clone(), identities, SITE_FORMAT, &self.seal);
            match partner.call(SiteCall::AdoptChanges(Box::new(changes))).await? {
                (_, SiteAnswer::NeedsSnapshot) => {}
                answered => return Ok(answered),
            }
        }
        let snapshot = self.whole_snapshot(&settings.identities, bare.clone(), SITE_FORMAT);
        partner.call(SiteCall::Adopt(Box::new(snapshot))).await
    }

    /// Adds the replicated part of `identities`, and leaves out whatever `format` lacks.
    pub(super) fn whole_snapshot(&self, identities: &Identities, bare: SiteSnapshot, format: u8) -> PlainSnapshot {
        let identities = bare.scope.shared(identities);
        PlainSnapshot::open(SiteSnapshot { identities, ..bare }.limited_to(format), &self.seal)
    }

    /// Reads the snapshot for the site that has made `report`. Fails with [`SiteRefusal::Role`] unless this site still
    /// sends.
    pub(super) async fn offer(&self, report: SitePeer) -> Result<PlainSnapshot, SiteError> {
        holdfast_wire::needed_for_protocol!(5);
        let (settings, bare) = self.offer_bare(report).await?;
        Ok(self.whole_snapshot(&settings.identities, bare, SITE_FORMAT))
    }

    /// Like [`offer`](Self::offer), and leaves the identities in the settings.
    async fn offer_bare(&self, report: SitePeer) -> Result<(SiteSettings, SiteSnapshot), SiteError> {
        let (read_ms, settings) = (self.now_ms(), self.router().site_settings().await?);
        let role = settings.link.as_ref().ok_or(SiteError::NotPaired)?.role;
        let snapshot = settings.bare_snapshot(read_ms).ok_or(SiteRefusal::Role(role))?;
        Ok((settings, Box::pin(self.announce_offer(snapshot, report)).await?))
    }

    /// Adds the buckets that are behind to a snapshot for the site that has made `report`. Its version is stored before
    /// it leaves, so that a standby with a later one proves a rollback.
    pub(super) async fn announce_offer(
        &self,
        mut snapshot: SiteSnapshot,
        report: SitePeer,
    ) -> Result<SiteSnapshot, SiteError> {
        snapshot.behind = Box::pin(self.behind(report.cluster)).await?;
        let link = self.transition(SiteChange::Meet { report, offer: Some(snapshot.version) }).await?;
        if !link.role.sends() {
            return Err(SiteRefusal::Role(link.role).into());
        }
        Ok(snapshot)
    }

    /// Fences a primary whose partner responds and has a later era or later settings. A gateway does so before it first
    /// uses the identities, because a site that was down or rolled back may have keys that are revoked.
    pub async fn fence_if_superseded(&self, link: &SiteLink) {
        let check = async {
            let (report, state) = self.partner(&link.remote).await?.probe_state().await?;
            if report.era > link.era || report.adopted > Some(link.offered) {
                self.transition(SiteChange::Meet { report, offer: None }).await?;
            } else if is_own_standby(self.cluster()?, link, &report)
                && let Some(stored) = self.router().site_progress().await?
            {
                let link = self.recall(link.clone(), &stored, state).await?;
                if link.role.sends() && state.format >= TIMELINE_FORMAT {
                    self.fence_if_rolled_back(link).await?;
                }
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
