//! Changes the link or the progress of a bucket's replication, and keeps the positions of its partner.

use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId, RequestId};
use holdfast_wire::replication::{PairScope, ReplicationChange, ReplicationRefusal, SiteRole, WitnessChange};
use holdfast_wire::request::{Response, RootRefusal};
use tokio::time::Instant;

use super::buckets::install_everywhere;
use super::reads::fresh;
use super::{Coordinator, propose, respond, site};
use crate::index::command::{CommandOutcome, RootCommand};

pub async fn change(
    coordinator: &Coordinator,
    request: RequestId,
    bucket: BucketId,
    change: ReplicationChange,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = coordinator.member.group(GroupId::ROOT)?;
    let is_replicated = root.index().bucket(bucket).is_some_and(|bucket| SiteRole::of(&bucket).is_some());
    if !is_replicated && !matches!(change, ReplicationChange::Start { .. }) {
        fresh(coordinator, deadline).await?;
        match root.index().bucket(bucket) {
            Some(found) if SiteRole::of(&found).is_some() => {}
            Some(found) if matches!(change, ReplicationChange::Stop { .. }) => {
                install_everywhere(coordinator, &found, deadline).await?;
                return Ok(Response::Bucket(Box::new((*found).clone())));
            }
            Some(_) => return Ok(Response::RootRefused(RootRefusal::Replication(ReplicationRefusal::NotReplicated))),
            None => return Ok(Response::RootRefused(RootRefusal::NoSuchBucket)),
        }
    }

    // A site installs its buckets in batches. A save that leaves one of them as it is must not install it again alone.
    let is_save = matches!(change, ReplicationChange::Save(_));
    let saved_member = root.index().bucket(bucket).filter(|it| is_save && it.configuration.relations.site.is_some());
    let site_role = || root.index().site().map(|link| link.role);
    let role_before = site_role();

    let command = RootCommand::ChangeReplication { bucket, change };
    let outcome = propose(&coordinator.member, Some(request), command, deadline).await?;

    // A member that is fenced, or takes writes again, does the same to its whole site.
    if site_role() != role_before {
        site::install_changed(coordinator, &Default::default(), deadline).await?;
    }
    if let CommandOutcome::Bucket(bucket) = &outcome
        && !coordinator.is_installed(bucket)
        && saved_member.is_none_or(|before| before.revision != bucket.revision)
    {
        install_everywhere(coordinator, bucket, deadline).await?;
    }
    respond(coordinator, outcome)
}

pub async fn witnessed(coordinator: &Coordinator, scope: PairScope, deadline: Instant) -> Result<Response, CallError> {
    let witnessed = fresh(coordinator, deadline).await?.index().witnessed(scope).map_err(CallError::unavailable)?;
    Ok(Response::Witnessed(witnessed.map(Box::new)))
}

pub async fn witness(
    coordinator: &Coordinator,
    change: WitnessChange,
    deadline: Instant,
) -> Result<Response, CallError> {
    respond(coordinator, propose(&coordinator.member, None, RootCommand::Witness(change), deadline).await?)
}
