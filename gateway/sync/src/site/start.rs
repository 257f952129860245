//! Pairs two sites, changes what they share, and ends the pairing.

use holdfast_cluster::router::RouteError;
use holdfast_wire::format::{SITE_CHANGES_FORMAT, SITE_FORMAT};
use holdfast_wire::id::BucketName;
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{
    SiteChange, SiteLink, SiteMember, SitePeer, SiteRefusal, SiteScope, SiteSettings, SiteSnapshot, UnpairedReason,
};

use super::partner::SitePartner;
use super::protocol::{SiteAnswer, SiteCall};
use super::secrets::PlainSnapshot;
use super::{SiteError, SiteReplicator, conflicts};

/// A request to make this cluster the primary of a site that has accepted it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteStart {
    /// The remote that leads to the other site.
    pub remote: String,
    /// The access key with which the other site calls this one. For a dry run, it need not exist.
    pub key: String,
    /// It counts only if the site is not paired yet.
    pub scope: SiteScope,
    /// Whether existing pairs of buckets may become part of the site.
    pub adopt: bool,
    pub dry_run: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScopeOutcome {
    Done,
    /// The site was already paired, or already had this scope.
    Already,
    /// There are no conflicts, and nothing was changed.
    DryRun,
    /// There are conflicts, and nothing was changed.
    Refused,
}

/// The result of a start, or of a change of the scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopeChange {
    pub outcome: ScopeOutcome,
    /// Sentences that name the conflict and its remedy.
    pub conflicts: Vec<String>,
    /// The buckets that are, or would be, replicated.
    pub buckets: Vec<BucketName>,
    /// Those of them that are existing pairs, and are not copied again.
    pub adopted: Vec<BucketName>,
    /// The buckets that are not excluded, and cannot be replicated.
    pub unpaired: Vec<(BucketName, UnpairedReason)>,
    /// Why the other site does not have the settings yet. The job keeps trying.
    pub warning: Option<String>,
}

impl ScopeChange {
    /// What a primary would replicate with `scope`.
    fn foreseen(settings: &SiteSettings, standby: Option<&SitePeer>, scope: &SiteScope) -> Self {
        let partner = standby.map(|it| it.cluster).or(settings.link.as_ref().and_then(|link| link.partner));
        let (mut buckets, mut unpaired) = (Vec::new(), Vec::new());
        for bucket in settings.buckets.iter().filter(|bucket| !scope.excludes(bucket.name.as_str())) {
            match UnpairedReason::obstacle(bucket, partner).filter(|_| SiteMember::of(bucket).is_none()) {
                Some(reason) => unpaired.push((bucket.name.clone(), reason)),
                None => buckets.push(bucket.name.clone()),
            }
        }
        let (conflicts, adopted) = (Vec::new(), Vec::new());
        Self { outcome: ScopeOutcome::DryRun, conflicts, buckets, adopted, unpaired, warning: None }
    }

    fn refused(self) -> Self {
        Self { outcome: ScopeOutcome::Refused, ..self }
    }
}

impl SiteReplicator {
    /// Makes this cluster a standby that waits for its primary, which is not contacted. A site that is already paired
    /// keeps its role, and takes the remote and the key.
    pub async fn accept(&self, remote: &str, key: &str) -> Result<SiteLink, SiteError> {
        self.transition(SiteChange::Accept { remote: remote.to_owned(), key: key.to_owned() }).await
    }

    /// Pairs the sites unless there are conflicts. A site that is already paired keeps its role and its scope.
    pub async fn start(&self, request: &SiteStart) -> Result<ScopeChange, SiteError> {
        let settings = self.compared_settings().await?;
        match &settings.link {
            // Two sites that wait for each other could both become the primary of the same era.
            Some(link) if link.is_waiting() => return Err(SiteError::HasAccepted),
            Some(link) => return Box::pin(self.start_again(request, &settings, link)).await,
            None => {}
        }
        let SiteStart { remote, key, scope, adopt, dry_run } = request.clone();
        let partner = self.partner_now(&remote).await?;
        let standby = partner.probe().await?;
        if standby.cluster == settings.cluster {
            return Err(SiteRefusal::SameCluster.into());
        }
        if !standby.is_waiting() {
            return Err(SiteRefusal::NotWaiting.into());
        }
        let change = self.foresee(&settings, Some((&partner, &standby)), &scope, &key, adopt).await?;
        if change.outcome == ScopeOutcome::Refused || dry_run {
            return Ok(change);
        }
        let standby_cluster = standby.cluster;
        let has_begun = move |link: &SiteLink| link.role == SiteRole::Primary && link.partner == Some(standby_cluster);
        self.change_buckets(SiteChange::Start { remote, key, scope, standby }, has_begun).await?;
        tracing::info!(remote = request.remote, "paired this site with a standby");
        Ok(ScopeChange { outcome: ScopeOutcome::Done, warning: self.send_or_warn().await, ..change })
    }

    /// Replaces the credentials. If the standby was rebuilt, it also lists the conflicts with the new cluster.
    async fn start_again(
        &self,
        request: &SiteStart,
        settings: &SiteSettings,
        link: &SiteLink,
    ) -> Result<ScopeChange, SiteError> {
        let mut change = ScopeChange::foreseen(settings, None, &link.scope);
        if link.role == SiteRole::Primary
            && let Ok(partner) = self.partner_now(&request.remote).await
            && let Ok(standby) = partner.probe().await
            && standby.is_waiting()
        {
            change = self.foresee(settings, Some((&partner, &standby)), &link.scope, &request.key, true).await?;
        }
        if change.outcome == ScopeOutcome::Refused {
            return Ok(change);
        }
        if !request.dry_run {
            self.accept(&request.remote, &request.key).await?;
            change.warning = self.send_or_warn().await;
        }
        Ok(ScopeChange { outcome: ScopeOutcome::Already, ..change })
    }

    /// Replaces a primary's scope. The standby is asked for conflicts only if a pattern is removed, so that a bucket
    /// can be excluded while the standby is down.
    pub async fn set_scope(&self, scope: SiteScope, adopt: bool, dry_run: bool) -> Result<ScopeChange, SiteError> {
        let settings = self.compared_settings().await?;
        let link = settings.link.as_ref().ok_or(SiteError::NotPaired)?;
        match link.role {
            SiteRole::Primary => {}
            _ if link.is_waiting() => return Err(SiteRefusal::Waiting.into()),
            role => return Err(SiteRefusal::Follows(role).into()),
        }
        let change = if scope.excluded.is_superset(&link.scope.excluded) && scope.local.is_superset(&link.scope.local) {
            self.foresee(&settings, None, &scope, &link.key, adopt).await?
        } else {
            let partner = self.partner_now(&link.remote).await?;
            let standby = partner.probe().await?;
            if !standby.follows(settings.cluster) {
                return Err(SiteError::not_following(settings.cluster, &standby));
            }
            self.foresee(&settings, Some((&partner, &standby)), &scope, &link.key, adopt).await?
        };
        if change.outcome == ScopeOutcome::Refused || dry_run {
            return Ok(change);
        }
        let (outcome, transition) = match scope == link.scope {
            true => (ScopeOutcome::Already, SiteChange::Sync),
            false => (ScopeOutcome::Done, SiteChange::SetScope(scope.clone())),
        };
        self.change_buckets(transition, move |link: &SiteLink| link.scope == scope).await?;
        Ok(ScopeChange { outcome, warning: self.send_or_warn().await, ..change })
    }

    /// Ends the pairing at this site, and gives up the backlogs. It succeeds if the site is not paired.
    pub async fn stop(&self, force: bool) -> Result<(), SiteError> {
        match self.router().change_site(SiteChange::Stop { force }).await.map_err(SiteError::from) {
            Ok(_) | Err(SiteError::NotPaired) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Makes a change that concerns many buckets. The request can time out while the shards install them, which the
    /// root group completes in any case, so the link then decides whether the change `is_applied`.
    async fn change_buckets(
        &self,
        change: SiteChange,
        is_applied: impl FnOnce(&SiteLink) -> bool,
    ) -> Result<(), SiteError> {
        let error = match self.transition(change).await {
            Err(error @ SiteError::Route(RouteError::Unknown(_) | RouteError::SlowDown(_))) => error,
            result => return result.map(drop),
        };
        let link = self.router().site().await.ok().flatten();
        if link.as_ref().is_some_and(is_applied) { Ok(()) } else { Err(error) }
    }

    /// Finds the conflicts of `scope` at this site, and at the `standby` if there is one to ask.
    async fn foresee(
        &self,
        settings: &SiteSettings,
        standby: Option<(&SitePartner, &SitePeer)>,
        scope: &SiteScope,
        key: &str,
        adopt: bool,
    ) -> Result<ScopeChange, SiteError> {
        let mut change = ScopeChange::foreseen(settings, standby.map(|(_, report)| report), scope);
        change.conflicts = conflicts::of_site("primary", scope, &settings.identities, key);
        if let Some((partner, report)) = standby {
            let preview = settings.preview(report.cluster, scope, self.now_ms());
            let snapshot = PlainSnapshot::open(Box::pin(self.narrowed(preview, partner)).await?, &self.seal);
            let (_, SiteAnswer::Previewed { conflicts, pairs }) =
                partner.call(SiteCall::Preview(Box::new(snapshot))).await?
            else {
                return Err(SiteError::unexpected_response());
            };
            change.conflicts.extend(conflicts);
            change.conflicts.extend(pairs.iter().filter(|_| !adopt).map(|name| conflicts::of_pair(name.as_str())));
            change.adopted = pairs;
        }
        Ok(if change.conflicts.is_empty() { change } else { change.refused() })
    }

    /// Leaves in a preview what the standby can read, and from format 5 on only the buckets that may be conflicts.
    async fn narrowed(&self, mut preview: SiteSnapshot, partner: &SitePartner) -> Result<SiteSnapshot, SiteError> {
        let (_, state) = partner.probe_state().await?;
        holdfast_wire::needed_for_protocol!(5);
        if !self.router().has_site_changes() || state.format < SITE_CHANGES_FORMAT {
            return Ok(preview.limited_to(SITE_FORMAT));
        }

        let (_, SiteAnswer::OwnBuckets(names)) = partner.call(SiteCall::OwnBuckets).await? else {
            return Err(SiteError::unexpected_response());
        };
        preview.buckets.retain(|bucket| names.contains(&bucket.name));
        // No setting of a bucket is a conflict.
        for bucket in &mut preview.buckets {
            bucket.access.documents.clear();
            bucket.shared.lifecycle = None;
        }
        Ok(preview)
    }

    /// Sends the settings at once, and returns why the other site does not have them.
    pub(super) async fn send_or_warn(&self) -> Option<String> {
        self.exchange_now().await.err().map(|error| error.to_string())
    }
}
