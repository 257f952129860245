//! Pauses and resumes everything that time removes, in the whole cluster.

pub mod command;
pub mod overdue;

use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::expiry::ExpirySwitch;
use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::replication::SiteRole;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::cluster::status::expiry::ExpiryView;

pub const PAUSE_PATH: &str = "/v1/lifecycle/pause";
pub const RESUME_PATH: &str = "/v1/lifecycle/resume";

#[derive(Debug, thiserror::Error)]
enum PauseError {
    #[error(
        "nothing was paused, because that needs data format {EXPIRY_PAUSE_FORMAT}: run `holdfast cluster finalize`"
    )]
    NotFinalized,
    #[error("a concurrent request has reversed the change: check `holdfast cluster status`")]
    Reversed,
    #[error("nothing is erased while expiry and history trimming are paused: first run `holdfast lifecycle resume`")]
    Paused,
}

/// A pause that every shard has. It does not reach other clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PauseReport {
    pub expiry: ExpiryView,
    /// These buckets still lose whatever expires at their primary.
    pub standby_buckets: Vec<String>,
    /// The standbys of these buckets still trim their own histories, and apply the rules after a failover.
    pub primary_buckets: Vec<String>,
}

pub async fn pause(admin: &Admin) -> Result<PauseReport, AdminError> {
    if !admin.has_format(EXPIRY_PAUSE_FORMAT).await? {
        return Err(AdminError::conflict(PauseError::NotFinalized));
    }
    let expiry = switch(admin, true).await?;

    let buckets = admin.select_buckets(BucketFilter::Related, BucketDetail::BARE).await?;
    let names = |roles: &[SiteRole]| {
        let matching = buckets.iter().filter(|bucket| SiteRole::of(bucket).is_some_and(|role| roles.contains(&role)));
        matching.map(|bucket| bucket.name.to_string()).collect()
    };
    Ok(PauseReport {
        expiry,
        standby_buckets: names(&[SiteRole::Standby, SiteRole::Demoting]),
        primary_buckets: names(&[SiteRole::Primary]),
    })
}

pub async fn resume(admin: &Admin) -> Result<ExpiryView, AdminError> {
    if !admin.has_format(EXPIRY_PAUSE_FORMAT).await? {
        return Ok(ExpirySwitch::default().into());
    }
    switch(admin, false).await
}

/// Refuses a change that would erase what a pause keeps.
pub async fn require_running(admin: &Admin) -> Result<(), AdminError> {
    admin.cluster.read_expiry().await?.pause.map_or(Ok(()), |_| Err(AdminError::conflict(PauseError::Paused)))
}

async fn switch(admin: &Admin, paused: bool) -> Result<ExpiryView, AdminError> {
    let switch = admin.cluster.switch_expiry(paused).await.map_err(|error| {
        OperationError::Unanswered(format!("{error}; not every shard has confirmed the change, so repeat the command"))
    })?;

    if switch.pause.is_some() != paused {
        return Err(AdminError::conflict(PauseError::Reversed));
    }
    Ok(switch.into())
}
