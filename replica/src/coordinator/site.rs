//! Changes the link to another site. The buckets that change with it reach each shard in batches, and then the term.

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

/// What this node has given to every shard.
#[derive(Default)]
pub(super) struct InstalledSite {
    /// The root group's log index up to which they have all changes of buckets.
    index: Option<u64>,
    /// The count of the term.
    term: u64,
}

impl Coordinator {
    /// Completes a planned change of role that was interrupted.
    pub async fn install_term(&self, deadline: Instant) -> Result<(), CallError> {
        let count = self.member.group(GroupId::ROOT)?.index().site_term().count;
        let is_installed = self.installed_site.lock().term >= count;
        if is_installed { Ok(()) } else { install_changed(self, &SharedQuotas::new(), deadline).await }
    }
}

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
    let is_small = is_routine || change.is_small() && root.index().is_site_paged();
    let shared =
        if is_small { SharedQuotas::new() } else { shared_quotas(coordinator, &root.index().stored_buckets()) };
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
        for bucket in root.index().unpaired_buckets().into_iter().filter(is_leaving) {
            if finish_delete(coordinator, (*bucket).clone(), deadline).await? != Response::Done {
                tracing::warn!(bucket = %bucket.name, "the primary site no longer replicates this bucket; it is fenced");
            }
        }
    }
    // A later link may be that of a demotion which some shard lacks, and whose empty backlog proves nothing yet.
    let installed = if is_adoption { root.index().site() } else { after };
    Ok(Response::Site(installed.map(|link| Box::new(link.abridged()))))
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

/// Gives every shard all buckets that it may lack, and then the term. In the other order, the term could give its role to
/// a bucket that was fenced or had left the site before it.
pub(super) async fn install_changed(
    coordinator: &Coordinator,
    shared: &SharedQuotas,
    deadline: Instant,
) -> Result<(), CallError> {
    let root = coordinator.member.group(GroupId::ROOT)?;
    let term = root.index().site_term();
    let since = coordinator.installed_site.lock().index;
    let changed = root.index().changed_buckets(since);
    install_buckets(coordinator, changed.buckets, shared, deadline).await?;
    coordinator.installed_site.lock().index = Some(changed.index);

    let has_term = coordinator.installed_site.lock().term >= term.count;
    if !has_term {
        everywhere(coordinator, &Command::InstallTerm(term), deadline).await?;
        let mut installed = coordinator.installed_site.lock();
        installed.term = installed.term.max(term.count);
    }
    Ok(())
}

async fn install_buckets(
    coordinator: &Coordinator,
    mut changed: Vec<Arc<Bucket>>,
    shared: &SharedQuotas,
    deadline: Instant,
) -> Result<(), CallError> {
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
