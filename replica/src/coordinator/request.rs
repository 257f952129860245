//! Dispatches requests to the root group.

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::error::CallError;
use holdfast_wire::id::GroupId;
use holdfast_wire::identity::IdentityEdit;
use holdfast_wire::request::{Response, RootRequest};
use tokio::time::Instant;

use super::identities::ChangeAttempt;
use super::{
    Coordinator, bucket_settings, buckets, commit, erasure, expiry, format, identities, join, quota, reads, remotes,
    replication, site,
};
use crate::index::command::RootCommand;

/// Handles a request to the root group.
pub async fn handle(coordinator: &Coordinator, request: RootRequest, deadline: Instant) -> Result<Response, CallError> {
    // No ids can be assigned until the first layout is in the log.
    if coordinator.member.group(GroupId::ROOT)?.index().cluster().is_none() {
        return Err(CallError::Unavailable { reason: "the root group is still bootstrapping".to_owned() });
    }

    dispatch(coordinator, request, deadline).await
}

fn dispatch(
    coordinator: &Coordinator,
    request: RootRequest,
    deadline: Instant,
) -> BoxFuture<'_, Result<Response, CallError>> {
    match request {
        RootRequest::Bucket { name } => reads::bucket(coordinator, name, deadline).boxed(),
        RootRequest::KnownBucket { name } => std::future::ready(reads::known_bucket(coordinator, &name)).boxed(),
        RootRequest::Buckets => reads::buckets(coordinator, deadline).boxed(),
        RootRequest::BucketSummaries(query) => reads::bucket_summaries(coordinator, query, deadline).boxed(),
        RootRequest::BucketPage(query, detail) => reads::bucket_page(coordinator, query, detail, deadline).boxed(),
        RootRequest::Identities { known, copy } => reads::identities(coordinator, known, copy.0, deadline).boxed(),
        RootRequest::SiteSettings { copy } => reads::site_settings(coordinator, copy, deadline).boxed(),
        RootRequest::ReadSite { copy, query } => reads::site(coordinator, copy, query, deadline).boxed(),
        RootRequest::Remotes { known } => reads::remotes(coordinator, known, deadline).boxed(),
        RootRequest::Migrations(bucket) => reads::migrations(coordinator, bucket, deadline).boxed(),
        RootRequest::Replications(selection) => reads::replications(coordinator, selection, deadline).boxed(),
        RootRequest::Witnessed(scope) => replication::witnessed(coordinator, scope, deadline).boxed(),
        RootRequest::Erasure => reads::erasure(coordinator, deadline).boxed(),
        RootRequest::Expiry => expiry::read(coordinator, deadline).boxed(),

        RootRequest::CreateBucket { request, name, owner, placement, tags, lock, documents } => {
            let placement = bucket_settings::initial_placement(coordinator, placement);
            let command = RootCommand::CreateBucket { name, owner, placement, tags, lock, documents };
            bucket_settings::create(coordinator, request, command, deadline).boxed()
        }
        RootRequest::ChangeBucket { request, name, change } => {
            bucket_settings::change(coordinator, request, name, change, deadline).boxed()
        }
        RootRequest::ReplaceDocument { request, name, kind, from, to } => {
            bucket_settings::replace(coordinator, request, name, (kind, from, to), deadline).boxed()
        }
        RootRequest::ChangeMigration(change) => bucket_settings::migrate(coordinator, change, deadline).boxed(),
        RootRequest::ConfirmBucket { name } => {
            async move { buckets::confirm(coordinator, &name, deadline).await }.boxed()
        }
        RootRequest::DeleteBucket { request, name } => {
            buckets::delete_bucket(coordinator, request, name, deadline).boxed()
        }
        RootRequest::ShareQuota { bucket, group, need } => {
            quota::grant(coordinator, bucket, group, need, deadline).boxed()
        }

        RootRequest::ChangeIdentities { request, expect, changes } => {
            let edits = changes.into_iter().map(IdentityEdit::Whole).collect();
            identities::change(coordinator, ChangeAttempt { request, caller: None, expect, edits }, deadline).boxed()
        }
        RootRequest::EditIdentities { request, caller, expect, edits } => {
            identities::change(coordinator, ChangeAttempt { request, caller: Some(caller), expect, edits }, deadline)
                .boxed()
        }
        RootRequest::ChangeRemote { request, expect, name, remote } => {
            remotes::change(coordinator, request, RootCommand::ChangeRemote { expect, name, remote }, deadline).boxed()
        }
        RootRequest::ChangeReplication { request, bucket, change } => {
            replication::change(coordinator, request, bucket, change, deadline).boxed()
        }
        RootRequest::Witness(change) => replication::witness(coordinator, change, deadline).boxed(),
        RootRequest::ChangeSite { request, change } => site::change(coordinator, request, change, deadline).boxed(),

        RootRequest::Join { request, node, .. } => join::admit(coordinator, request, node, deadline).boxed(),
        RootRequest::RemoveNode { request, node } => {
            commit(coordinator, request, RootCommand::RemoveNode { node }, deadline).boxed()
        }
        RootRequest::DrainNode { request, node, drain } => {
            commit(coordinator, request, RootCommand::DrainNode { node, drain }, deadline).boxed()
        }
        RootRequest::SetErasure { request, enabled } => {
            erasure::switch(coordinator, request, enabled, deadline).boxed()
        }
        RootRequest::SwitchExpiry { request, paused } => expiry::switch(coordinator, request, paused, deadline).boxed(),
        RootRequest::SetReplicas { request, replicas } => {
            commit(coordinator, request, RootCommand::SetReplicas { replicas }, deadline).boxed()
        }
        RootRequest::RaiseKmsFormat | RootRequest::RaiseFormat { .. } => async { Err(CallError::retired()) }.boxed(),
        RootRequest::Finalize { format, checked } => format::finalize(coordinator, format, checked, deadline).boxed(),
    }
}
