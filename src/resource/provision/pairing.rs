//! Carries out the [`[site]` table](super::site) of a provision file, before any of its other entries.

use holdfast_gateway_sync::site::{ScopeOutcome, SiteError};
use holdfast_wire::site::{SiteLink, SiteRefusal};

use super::Provision;
use super::apply::{ApplyMode, Provisioning};
use super::site::{InitialRole, OwnPart, SiteEntry};
use crate::admin::AdminError;
use crate::cluster::status::site::SiteState;
use crate::resource::remote;
use crate::resource::site::pairing::{self, StartSiteRequest};
use crate::resource::site::{self, failure, replicator};
use crate::text::abridged;

impl Provisioning<'_> {
    /// Returns the entries that apply at this site, and the error with which provisioning ends after them. That error
    /// makes a process, or `provision --wait`, apply the file again.
    pub(super) async fn site(&mut self, spec: &Provision) -> Result<(Provision, Option<AdminError>), AdminError> {
        let admin = self.admin;
        let (link, mut unfinished) = (site::link(admin).await?, None);
        match (&spec.site, &link) {
            (None, _) => {}
            (Some(entry), Some(link)) => self.keep_pair(entry, link).await?,
            (Some(entry), None) => unfinished = self.begin_pair(entry).await?,
        }
        if let (Some(entry), ApplyMode::Apply) = (&spec.site, self.mode) {
            let partner = entry.request()?.partner;
            partner.record_declared_key(admin).await?;
        }

        let link = if spec.site.is_some() { site::link(admin).await? } else { link };
        let (partner, scope) = match (link, &spec.site) {
            (Some(link), _) if SiteState::of(&link) == SiteState::Primary => return Ok((spec.clone(), unfinished)),
            (Some(link), _) if SiteState::of(&link) == SiteState::Demoting => return Err(AdminError::Contention),
            // Until the primary has sent its lists, those of the file say what would not conflict.
            (Some(link), Some(entry)) if link.is_waiting() => (link.remote, entry.scope()),
            (Some(link), _) => (link.remote, link.scope),
            (None, Some(entry)) if entry.begins_as == InitialRole::Standby => (entry.partner.clone(), entry.scope()),
            (None, Some(entry)) if unfinished.is_some() && self.is_empty(entry).await? => {
                // This cluster may replace a lost site, and a new bucket would take writes that belong to the other.
                let (mut own, scope) = (spec.clone(), entry.scope());
                own.buckets.retain(|bucket| scope.excludes(&bucket.name));
                return Ok((own, unfinished));
            }
            (None, _) => return Ok((spec.clone(), unfinished)),
        };
        let OwnPart { spec: own, awaited } = OwnPart::of(spec, &scope, &admin.buckets().await?);
        if own != *spec {
            self.result.notes.push(format!(
                "this site is not the primary, so replicated identities and buckets come from {partner}, not from this \
                 file"
            ));
        }
        if !awaited.is_empty() && self.mode == ApplyMode::Apply {
            let names = abridged(&awaited);
            let why = format!("the events and change retention of these buckets wait until they arrive: {names}");
            unfinished = Some(AdminError::Remote { name: partner, why });
        }
        Ok((own, unfinished))
    }

    /// Updates the credentials of a paired site.
    async fn keep_pair(&mut self, entry: &SiteEntry, link: &SiteLink) -> Result<(), AdminError> {
        let (admin, partner, name) = (self.admin, entry.request()?.partner, &link.remote);
        if *name != entry.partner {
            self.note(format!("this site stays paired with {name}; `holdfast site stop` ends that"));
            return Ok(());
        }
        // Provisioning runs unattended, so it must not connect a restored copy of a cluster to production.
        if remote::all(admin).await?.stores.get(name).is_some_and(|remote| remote.sealed.is_empty()) {
            self.note(format!("this restored site has no secret for {name} until `holdfast site accept {name}`"));
            return Ok(());
        }
        if partner.would_revive_key(admin).await? {
            self.note(format!(
                "the key with which site {name} calls was revoked, and is not created again; give `[site]` a new secret \
                 at both sites, or run `holdfast site accept {name}`"
            ));
            return Ok(());
        }
        if link.key != partner.key() || partner.differs(admin).await? {
            if self.mode == ApplyMode::Apply {
                pairing::connect(admin, &partner).await?;
            }
            self.result.changed.push(format!("credentials of site {name}"));
        }
        let is_covered = entry.exclude.is_subset(&link.scope.excluded) && entry.local.is_subset(&link.scope.local);
        if !is_covered && !link.is_waiting() {
            self.note(
                "`exclude` and `local` apply only when a pair begins; run `holdfast site exclude` or `holdfast site \
                 local` at the primary"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Returns why the pair has not begun, if a later attempt may succeed.
    async fn begin_pair(&mut self, entry: &SiteEntry) -> Result<Option<AdminError>, AdminError> {
        let (admin, request, name) = (self.admin, entry.request()?, &entry.partner);
        if request.partner.would_revive_key(admin).await? {
            self.note(format!(
                "the pair with {name} does not begin, because its secret was revoked or belongs to a pair that was \
                 stopped; remove `[site]`, give it a new secret at both sites, or run `holdfast site accept` and \
                 `holdfast site start`"
            ));
            return Ok(None);
        }

        let role = match (self.mode, entry.begins_as) {
            (ApplyMode::DryRun, role) => role,
            (ApplyMode::Apply, InitialRole::Standby) => InitialRole::Standby,
            (ApplyMode::Apply, InitialRole::Primary) => match self.start(entry, &request).await? {
                Ok(role) => role,
                // Another process of this cluster applies the same file.
                Err(_) if site::link(admin).await?.is_some() => return Ok(None),
                Err(why) => {
                    let why = format!("the pair of sites has not begun: {why}");
                    return Ok(Some(AdminError::Remote { name: name.clone(), why }));
                }
            },
        };
        if (self.mode, role) == (ApplyMode::Apply, InitialRole::Standby) {
            pairing::connect(admin, &request.partner).await?;
        }
        let role = if role == InitialRole::Primary { "primary" } else { "standby" };
        self.result.changed.push(format!("{role} of site {name}"));
        Ok(None)
    }

    /// Starts the pair. Returns the role that this site is to have, or why it cannot have any yet.
    async fn start(
        &mut self,
        entry: &SiteEntry,
        request: &StartSiteRequest,
    ) -> Result<Result<InitialRole, String>, AdminError> {
        let admin = self.admin;
        request.partner.set_remote(admin).await?;
        request.partner.set_key(admin).await?;
        Ok(match replicator(admin)?.start(&request.to_start(false)?).await {
            Ok(change) if change.outcome == ScopeOutcome::Refused => Err(abridged(&change.conflicts)),
            Ok(_) => Ok(InitialRole::Primary),
            Err(error @ SiteError::Route(_)) => return Err(failure(error)),
            // The other site knows the secret and is part of a pair, so this empty cluster replaces its lost partner.
            Err(SiteError::Refused(SiteRefusal::NotWaiting)) if self.is_empty(entry).await? => Ok(InitialRole::Standby),
            Err(error) => Err(error.to_string()),
        })
    }

    /// Whether the cluster has no bucket that the pair would replicate.
    async fn is_empty(&self, entry: &SiteEntry) -> Result<bool, AdminError> {
        let scope = entry.scope();
        Ok(self.admin.buckets().await?.iter().all(|bucket| scope.excludes(bucket.name.as_str())))
    }
}
