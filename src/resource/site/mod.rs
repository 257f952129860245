//! A pair of sites, which share their buckets, identities and settings. The gateway's `SiteReplicator` does the work.

mod check;
pub mod command;
mod demotion;
pub mod pairing;
pub mod partner;
mod promotion;
mod release;
pub mod routes;
mod scope;

use std::sync::Arc;

use holdfast_cluster::router::RouteError;
use holdfast_gateway_sync::site::{self, SiteError, SiteReplicator};
use holdfast_wire::site::{SiteLink, SiteRefusal};

use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::cluster::status::site::SiteView;
use crate::resource::replication;

/// Returns `None` if the cluster is not paired.
pub async fn status(admin: &Admin) -> Result<Option<SiteView>, AdminError> {
    let now_ms = admin.seams.clock.unix_millis();
    let status = site::status(admin.cluster.router(), now_ms).await.map_err(route_failure)?;
    Ok(status.map(|status| SiteView::of(&status, now_ms)))
}

/// Reads the link from the root group. Returns `None` if the cluster is not paired.
pub async fn link(admin: &Admin) -> Result<Option<SiteLink>, AdminError> {
    admin.cluster.router().site().await.map_err(route_failure)
}

async fn required_link(admin: &Admin) -> Result<SiteLink, AdminError> {
    link(admin).await?.ok_or_else(|| AdminError::conflict(SiteRefusal::NotPaired))
}

pub(super) fn replicator(admin: &Admin) -> Result<SiteReplicator, AdminError> {
    let root_key = admin.root().unwrap_or_default().to_owned();
    let site = SiteReplicator::new(replication::replicator(admin)?.clone(), admin.seal.clone(), root_key);
    Ok(site.with_roster(Some(Arc::new(admin.cluster.clone()))))
}

/// The response to a failed operation on the site.
pub(super) fn failure(error: SiteError) -> AdminError {
    match error {
        SiteError::Route(error) => route_failure(error),
        error => AdminError::conflict(error),
    }
}

pub(super) fn route_failure(error: RouteError) -> AdminError {
    match error {
        RouteError::Root(refusal) => OperationError::Refused(refusal).into(),
        error => OperationError::Unanswered(error.to_string()).into(),
    }
}
