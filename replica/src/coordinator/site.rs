//! Changes the link to another site. The buckets that change with it reach each shard in one entry, so a switch of many
//! buckets takes as long as that of one.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::{PAGE_BYTES, encoded_len};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId, RequestId};
use holdfast_wire::request::{Response, RootRefusal};
use holdfast_wire::site::{SiteChange, SiteMember, SiteRefusal};
use holdfast_wire::usage::Quota;
use tokio::time::Instant;

use super::buckets::{everywhere, finish_delete};
use super::reads::fresh;
use super::{Coordinator, propose, quota, respond};
use crate::index::command::{Command, CommandOutcome, RootCommand};

/// The maximum number of buckets in one entry of a shard.
const BATCH_SIZE: usize = 256;

/// The quotas whose shares the shards are known to have.
type SharedQuotas = BTreeMap<BucketId, Quota>;

pub(super) async fn change(
    coordinator: &Coordinator,
    request: RequestId,
    change: SiteChange,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = coordinator.member.group(GroupId::ROOT)?;
    root.leadership()?;
    if root.index().site().is_none() {
        fresh(coordinator, deadline).await?;
    }
    let before = root.index().site();
    let refused = |refusal| Ok(Response::RootRefused(RootRefusal::Site(refusal)));
    match (&before, &change) {
        (Some(_), _) | (None, SiteChange::Accept { .. } | SiteChange::Start { .. }) => {}
        (None, SiteChange::Stop { .. } | SiteChange::Sync) => return Ok(Response::Site(None)),
        (None, _) => return refused(SiteRefusal::NotPaired),
    }
    let (is_routine, is_adoption) =
        (change.is_routine(), matches!(change, SiteChange::Adopt(_) | SiteChange::AdoptPages(_)));
    let shared = if is_routine { SharedQuotas::new() } else { shared_quotas(coordinator, &root.index().buckets()) };
    match propose(&coordinator.member, Some(request), RootCommand::ChangeSite(change), deadline).await? {
        CommandOutcome::Done => {}
        outcome => return respond(coordinator, outcome),
    }
    let after = root.index().site();
    if !is_routine || before.map(|link| link.role) != after.as_ref().map(|link| link.role) {
        install_changed(coordinator, &shared, deadline).await?;
    }
    if is_adoption {
        let is_leaving = |it: &Arc<Bucket>| it.state == BucketState::Deleting && SiteMember::is_detached(it);
        for bucket in root.index().buckets().into_iter().filter(is_leaving) {
            if finish_delete(coordinator, (*bucket).clone(), deadline).await? != Response::Done {
                tracing::warn!(bucket = %bucket.name, "the primary site no longer replicates this bucket; it is fenced");
            }
        }
    }
    // A later link may be that of a demotion which some shard lacks, and whose empty backlog proves nothing yet.
    let installed = if is_adoption { root.index().site() } else { after };
    Ok(Response::Site(installed.map(|link| Box::new((*link).clone()))))
}

fn shared_quotas(coordinator: &Coordinator, buckets: &[Arc<Bucket>]) -> SharedQuotas {
    let installed = buckets.iter().filter(|bucket| coordinator.is_installed(bucket));
    installed.filter_map(|bucket| Some((bucket.id, bucket.configuration.quota?))).collect()
}

/// Divides the buckets so that each entry has a bounded number of them, and a bounded size.
fn batches(buckets: &[Arc<Bucket>]) -> Vec<&[Arc<Bucket>]> {
    let mut batches = Vec::new();
    let mut start = 0;
    let mut bytes = 0;
    for (at, bucket) in buckets.iter().enumerate() {
        bytes += encoded_len(&**bucket);
        let end = at + 1;
        if bytes >= PAGE_BYTES || end - start == BATCH_SIZE || end == buckets.len() {
            batches.push(&buckets[start..end]);
            start = end;
            bytes = 0;
        }
    }
    batches
}

/// Gives every shard all buckets that it may lack.
pub(super) async fn install_changed(
    coordinator: &Coordinator,
    shared: &SharedQuotas,
    deadline: Instant,
) -> Result<(), CallError> {
    let mut changed = coordinator.member.group(GroupId::ROOT)?.index().buckets();
    changed.retain(|bucket| !coordinator.is_installed(bucket));
    let copy = |bucket: &Arc<Bucket>| match bucket.state {
        BucketState::Creating => Bucket { state: BucketState::Active, ..(**bucket).clone() },
        BucketState::Active | BucketState::Deleting => (**bucket).clone(),
    };
    for batch in batches(&changed) {
        everywhere(coordinator, &Command::InstallBuckets(batch.iter().map(copy).collect()), deadline).await?;
        for bucket in batch {
            if bucket.configuration.quota.is_some_and(|quota| shared.get(&bucket.id) != Some(&quota)) {
                quota::share_out(coordinator, bucket.id, None, deadline).await?;
            }
            coordinator.note_installed(bucket);
        }
    }
    Ok(())
}
