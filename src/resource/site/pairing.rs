//! Begins and ends a pair of sites.

use std::collections::BTreeSet;

use holdfast_gateway_sync::site::{ScopeOutcome, SiteStart};
use holdfast_wire::replication::SiteRole;
use holdfast_wire::site::{SITE_USER, SiteLink, SiteScope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::partner::{PartnerSpec, SITE_KEY};
use super::scope::{self, ScopeView};
use super::{failure, link, replicator};
use crate::admin::{Admin, AdminError};
use crate::cluster::status::site::SiteState;
use crate::resource::principal::{self, Principal};
use crate::resource::remote;

/// A request to wait for a primary, or to replace the credentials of an existing pair.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AcceptSiteRequest {
    pub partner: PartnerSpec,
}

/// The result of accepting another site.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AcceptedSite {
    /// The role of this site. It does not change if the site was paired before.
    pub role: SiteState,
    pub partner: String,
    /// Why a paired site cannot call the other one with these credentials yet.
    pub warning: Option<String>,
}

/// A request to become the primary of a site that has accepted this one.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartSiteRequest {
    pub partner: PartnerSpec,
    /// The names of the buckets that are not replicated, in which `*` stands for any text.
    #[serde(default)]
    pub exclude: BTreeSet<String>,
    /// The names of the users, groups, roles and policies that are not replicated, in the same form.
    #[serde(default)]
    pub local: BTreeSet<String>,
    /// Takes over existing pairs of buckets, whose standbys then get their primaries' owners and settings.
    #[serde(default)]
    pub adopt: bool,
    /// Only lists the conflicts and the buckets.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to end the pair at this site.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct StopSiteRequest {
    /// Also stop a standby or a fenced site, which then takes writes.
    pub force: bool,
}

impl StartSiteRequest {
    pub fn to_start(&self, dry_run: bool) -> Result<SiteStart, AdminError> {
        let scope = SiteScope { excluded: self.exclude.clone(), local: self.local.clone() };
        scope::check(&scope)?;
        let (remote, key) = (self.partner.name.clone(), self.partner.key().to_owned());
        Ok(SiteStart { remote, key, scope, adopt: self.adopt, dry_run })
    }
}

pub async fn accept(admin: &Admin, partner: &PartnerSpec) -> Result<AcceptedSite, AdminError> {
    let role = connect(admin, partner).await?;
    let warning = match role {
        SiteState::Waiting => None,
        _ => replicator(admin)?.probe().await.err().map(|error| error.to_string()),
    };
    Ok(AcceptedSite { role, partner: partner.name.clone(), warning })
}

/// Stores the credentials and the link, without contacting the other site. Only an unpaired site changes its role.
pub async fn connect(admin: &Admin, partner: &PartnerSpec) -> Result<SiteState, AdminError> {
    let replicator = replicator(admin)?;
    partner.check(admin).await?;
    partner.set_remote(admin).await?;
    partner.set_key(admin).await?;
    Ok(SiteState::of(&replicator.accept(&partner.name, partner.key()).await.map_err(failure)?))
}

/// Conflicts are part of the result. Unless the pair has begun, the cluster is left as it was.
pub async fn start(admin: &Admin, request: &StartSiteRequest) -> Result<ScopeView, AdminError> {
    let (partner, replicator, trial) = (&request.partner, replicator(admin)?, request.to_start(true)?);
    if admin.root().is_none() {
        return Err(AdminError::conflict(
            "this node does not know the root access key ID, which both sites must share; run the command on a gateway",
        ));
    }
    let before = partner.check(admin).await?;
    if let Some(link) = link(admin).await?.filter(|link| !link.is_waiting()) {
        check_repetition(&link, request)?;
        // The remote is in use, so a dry run must not replace it even briefly.
        if request.dry_run {
            return Ok(replicator.start(&trial).await.map_err(failure)?.into());
        }
    }
    partner.set_remote(admin).await?;
    let tried = replicator.start(&trial).await.map_err(failure);
    if !request.dry_run && tried.as_ref().is_ok_and(|change| change.outcome != ScopeOutcome::Refused) {
        partner.set_key(admin).await?;
        return Ok(replicator.start(&SiteStart { dry_run: false, ..trial }).await.map_err(failure)?.into());
    }
    if partner.endpoint.is_some() {
        remote::change(admin, &partner.name, |_| Ok(Some(before.clone()))).await?;
    }
    Ok(tried?.into())
}

/// A paired site keeps its role, its partner and its lists, so a request for others must not appear to succeed.
fn check_repetition(link: &SiteLink, request: &StartSiteRequest) -> Result<(), AdminError> {
    let SiteLink { role, remote, scope, .. } = link;
    let advice = match role {
        _ if *remote != request.partner.name => "`holdfast site stop` ends that pair",
        SiteRole::Primary if request.exclude.is_subset(&scope.excluded) && request.local.is_subset(&scope.local) => {
            return Ok(());
        }
        SiteRole::Primary => "`holdfast site exclude` and `holdfast site local` change what is replicated",
        SiteRole::Fenced => "`holdfast site demote` makes it the standby, and `holdfast site promote` the primary",
        _ => "`holdfast site promote` makes it the primary",
    };
    Err(AdminError::conflict(format!("this site is already paired with {remote}, and its role is {role}; {advice}")))
}

/// Also removes the key and the remote that have the shared secret, unless a bucket still uses the remote.
pub async fn stop(admin: &Admin, request: &StopSiteRequest) -> Result<(), AdminError> {
    if let Some(link) = link(admin).await?.filter(|link| !request.force && !link.takes_changes()) {
        return Err(AdminError::conflict(format!(
            "the site's role is {}: stopping needs --force, because the site then takes writes independently of the \
             other one",
            link.role
        )));
    }
    replicator(admin)?.stop(request.force).await.map_err(failure)?;
    for unused in remote::list(admin).await? {
        if unused.access_key.as_deref() == Some(SITE_KEY) && unused.buckets.is_empty() {
            remote::remove(admin, &unused.name).await?;
        }
    }
    match principal::remove(admin, Principal::User(SITE_USER)).await {
        Ok(_) | Err(AdminError::NoSuch { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
