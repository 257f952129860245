//! Dispatches requests to the root group: buckets, nodes, identities, remotes, migrations, replication and erasure
//! coding.

use holdfast_wire::bucket::BucketState;
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::error::CallError;
use holdfast_wire::feed::FeedRefusal;
use holdfast_wire::format::{
    FEED_FORMAT, HISTORY_FORMAT, KMS_FORMAT, LIFECYCLE_FORMAT, LOCKED_MOVE_FORMAT, OWNER_FORMAT, REMOTES_FORMAT,
    REPLICATION_FORMAT, SPLIT_FORMAT,
};
use holdfast_wire::id::{BucketId, BucketName, GroupId, RequestId};
use holdfast_wire::identity::IdentityEdit;
use holdfast_wire::migration::MigrationChange;
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::{Remote, RemoteRefusal};
use holdfast_wire::replication::{ReplicationChange, ReplicationRefusal, SiteRole};
use holdfast_wire::request::{Response, RootRefusal, RootRequest};
use tokio::time::{Instant, timeout_at};

use super::buckets::{activate, bucket_changes_wait, confirm, delete_bucket, install_everywhere, replace_document};
use super::format::FormatUpgradeBlocked;
use super::identities::{self, ChangeAttempt};
use super::{Coordinator, erasure, feed, format, join, propose, quota, respond, site};
use crate::custody::living_nodes_upgraded;
use crate::index::command::{CommandOutcome, RootCommand};

/// Handles a request to the root group.
pub async fn handle(coordinator: &Coordinator, request: RootRequest, deadline: Instant) -> Result<Response, CallError> {
    // No ids can be assigned until the first layout is in the log.
    if coordinator.member.group(GroupId::ROOT)?.index().cluster().is_none() {
        return Err(CallError::Unavailable { reason: "the root group is still bootstrapping".to_owned() });
    }
    if request.needs_kms_format()
        && let Some(blocked) = upgrade_needed(coordinator, KMS_FORMAT)?
    {
        return Ok(Response::RootRefused(RootRefusal::KmsTooEarly(blocked.to_string())));
    }
    match request {
        RootRequest::Bucket { name } => {
            fresh(coordinator, deadline).await?;
            known(coordinator, &name)
        }
        RootRequest::KnownBucket { name } => known(coordinator, &name),
        RootRequest::Buckets => {
            fresh(coordinator, deadline).await?;
            let buckets = coordinator.member.group(GroupId::ROOT)?.index().buckets();
            let visible = buckets.iter().filter(|bucket| bucket.state != BucketState::Creating);
            Ok(Response::Buckets(visible.map(|bucket| (**bucket).clone()).collect()))
        }
        RootRequest::CreateBucket { request, name, owner, placement, tags, lock, documents } => {
            if documents.iter().any(|(kind, _)| *kind == Document::Remote)
                && let Some(refused) = refuse_before_upgrade(coordinator, REMOTES_FORMAT)?
            {
                return Ok(refused);
            }
            if documents.iter().any(|(kind, _)| *kind == Document::Link)
                && let Some(refused) = refuse_replication_before_upgrade(coordinator)?
            {
                return Ok(refused);
            }
            let placement = match placement {
                Placement::RootDirectory if format::read_by_all(coordinator, SPLIT_FORMAT).is_ok() => {
                    Placement::nested(coordinator.member.layout().map.shards().count())
                }
                placement => placement,
            };
            let command = RootCommand::CreateBucket { name, owner, placement, tags, lock, documents };
            match propose(&coordinator.member, Some(request), command, deadline).await? {
                CommandOutcome::Bucket(bucket) => activate(coordinator, bucket, deadline).await,
                outcome => respond(coordinator, outcome),
            }
        }
        RootRequest::ChangeBucket { request, name, change } => {
            if matches!(change, BucketChange::Feed(_))
                && let Some(blocked) = upgrade_needed(coordinator, FEED_FORMAT)?
            {
                return Ok(Response::RootRefused(RootRefusal::Feed(FeedRefusal::TooEarly(blocked.to_string()))));
            }
            if matches!(change, BucketChange::Document(Document::KeyMap, _))
                && let Some(refused) = refuse_before_upgrade(coordinator, KMS_FORMAT)?
            {
                return Ok(refused);
            }
            if matches!(change, BucketChange::Owner { .. } | BucketChange::LifecycleOfOwner { .. })
                && let Some(refused) = refuse_before_upgrade(coordinator, OWNER_FORMAT)?
            {
                return Ok(refused);
            }
            if matches!(change, BucketChange::Lifecycle(Some(_)))
                && let Some(bucket) = coordinator.member.group(GroupId::ROOT)?.index().bucket_named(&name)
                && SiteRole::of(&bucket).is_some()
                && let Some(refused) = refuse_later_raise(coordinator, LIFECYCLE_FORMAT)?
            {
                return Ok(refused);
            }
            let changes_feed = matches!(change, BucketChange::Feed(_));
            let command = RootCommand::ChangeBucket { name, change };
            let mut outcome = {
                let _shared =
                    timeout_at(deadline, coordinator.bucket_changes.read()).await.map_err(|_| bucket_changes_wait())?;
                propose(&coordinator.member, Some(request), command, deadline).await?
            };
            if changes_feed
                && let CommandOutcome::Bucket(bucket) = &mut outcome
                && let Some(extended) = Box::pin(feed::extend(coordinator, bucket, deadline)).await?
            {
                *bucket = extended;
            }
            if let CommandOutcome::Bucket(bucket) = &outcome {
                install_everywhere(coordinator, bucket, deadline).await?;
            }
            respond(coordinator, outcome)
        }
        RootRequest::ReplaceDocument { request, name, kind, from, to } => {
            let outcome = replace_document(coordinator, request, name, (kind, from, to), deadline).await?;
            if let CommandOutcome::Bucket(bucket) = &outcome {
                install_everywhere(coordinator, bucket, deadline).await?;
            }
            respond(coordinator, outcome)
        }
        RootRequest::ConfirmBucket { name } => confirm(coordinator, &name, deadline).await,
        RootRequest::ShareQuota { bucket, group, need } => {
            let granted = quota::share_out(coordinator, bucket, Some((group, need)), deadline).await?;
            Ok(if granted { Response::Done } else { Response::RootRefused(RootRefusal::QuotaExceeded) })
        }
        RootRequest::DeleteBucket { request, name } => delete_bucket(coordinator, request, name, deadline).await,
        RootRequest::Join { request, node, .. } => {
            let known = coordinator.member.layout().nodes.iter().any(|known| known.id == node.id);
            if !known {
                Box::pin(join::check(&coordinator.member, &node, deadline)).await?;
            }
            let command = if known { RootCommand::UpdateNode { node } } else { RootCommand::Join { node } };
            let outcome = propose(&coordinator.member, Some(request), command, deadline).await?;
            respond(coordinator, outcome)
        }
        RootRequest::Identities { known, copy } => {
            fresh(coordinator, deadline).await?;
            Ok(identities::read(coordinator.member.group(GroupId::ROOT)?.index(), known, copy.0))
        }
        RootRequest::SiteSettings { copy } => {
            fresh(coordinator, deadline).await?;
            identities::read_settings(coordinator.member.group(GroupId::ROOT)?.index(), copy)
        }
        RootRequest::ChangeSite { request, change } => {
            Box::pin(site::change(coordinator, request, change, deadline)).await
        }
        RootRequest::ChangeIdentities { request, expect, changes } => {
            let edits = changes.into_iter().map(IdentityEdit::Whole).collect();
            Box::pin(identities::change(coordinator, ChangeAttempt { request, caller: None, expect, edits }, deadline))
                .await
        }
        RootRequest::EditIdentities { request, caller, expect, edits } => {
            let attempt = ChangeAttempt { request, caller: Some(caller), expect, edits };
            Box::pin(identities::change(coordinator, attempt, deadline)).await
        }
        RootRequest::Remotes { known } => {
            fresh(coordinator, deadline).await?;
            let remotes = coordinator.member.group(GroupId::ROOT)?.index().remotes();
            let newer = (remotes.version > known).then(|| Box::new((*remotes).clone()));
            Ok(Response::Remotes(newer))
        }
        RootRequest::ChangeRemote { request, expect, name, remote } => {
            if let Some(refused) = refuse_before_upgrade(coordinator, remote.as_ref().map_or(2, Remote::format))? {
                return Ok(refused);
            }
            let command = RootCommand::ChangeRemote { expect, name, remote };
            let outcome = propose(&coordinator.member, Some(request), command, deadline).await?;
            if outcome == CommandOutcome::Done {
                // A change of `strict` changes the buckets that use the remote.
                let buckets = coordinator.member.group(GroupId::ROOT)?.index().buckets();
                for bucket in buckets.iter().filter(|bucket| bucket.configuration.relations.feed.is_some()) {
                    if !coordinator.is_installed(bucket) {
                        install_everywhere(coordinator, bucket, deadline).await?;
                    }
                }
            }
            respond(coordinator, outcome)
        }
        RootRequest::Migrations(bucket) => {
            fresh(coordinator, deadline).await?;
            coordinator
                .member
                .group(GroupId::ROOT)?
                .index()
                .reader()
                .migrations(bucket)
                .map(Response::Migrations)
                .map_err(CallError::unavailable)
        }
        RootRequest::ChangeMigration(change) => {
            let concerns_shards = matches!(change, MigrationChange::Save(_));
            let outcome = propose(&coordinator.member, None, RootCommand::ChangeMigration(change), deadline).await?;
            if let (CommandOutcome::Bucket(bucket), true) = (&outcome, concerns_shards) {
                install_everywhere(coordinator, bucket, deadline).await?;
            }
            respond(coordinator, outcome)
        }
        RootRequest::Replications(selection) => {
            fresh(coordinator, deadline).await?;
            let root = coordinator.member.group(GroupId::ROOT)?;
            root.index().reader().replications(selection).map(Response::Replications).map_err(CallError::unavailable)
        }
        RootRequest::ChangeReplication { request, bucket, change } => {
            change_replication(coordinator, request, bucket, change, deadline).await
        }
        RootRequest::Erasure => {
            fresh(coordinator, deadline).await?;
            Ok(Response::Erasure(coordinator.member.group(GroupId::ROOT)?.index().erasure()))
        }
        RootRequest::SetErasure { request, enabled } => erasure::switch(coordinator, request, enabled, deadline).await,
        RootRequest::SetReplicas { request, replicas } => {
            erasure::set_replicas(coordinator, request, replicas, deadline).await
        }
        RootRequest::RaiseKmsFormat => {
            respond(coordinator, propose(&coordinator.member, None, RootCommand::RaiseKmsFormat, deadline).await?)
        }
        RootRequest::RaiseFormat { format } => match upgrade_needed(coordinator, format)? {
            Some(blocked) => Ok(Response::RootRefused(RootRefusal::KmsTooEarly(blocked.to_string()))),
            None => {
                let root = coordinator.member.group(GroupId::ROOT)?;
                format::propose_raise(&root, format, deadline).await.map(|()| Response::Done)
            }
        },
        RootRequest::RemoveNode { request, node } => {
            living_nodes_upgraded(&coordinator.member).map_err(CallError::unavailable)?;
            let outcome =
                propose(&coordinator.member, Some(request), RootCommand::RemoveNode { node }, deadline).await?;
            respond(coordinator, outcome)
        }
        RootRequest::DrainNode { request, node, drain } => {
            if drain {
                living_nodes_upgraded(&coordinator.member).map_err(CallError::unavailable)?;
            }
            let outcome =
                propose(&coordinator.member, Some(request), RootCommand::DrainNode { node, drain }, deadline).await?;
            respond(coordinator, outcome)
        }
    }
}

async fn change_replication(
    coordinator: &Coordinator,
    request: RequestId,
    bucket: BucketId,
    change: ReplicationChange,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = coordinator.member.group(GroupId::ROOT)?;
    if let ReplicationChange::Start { standby, .. } = &change {
        let has_lifecycle = root.index().bucket(bucket).is_some_and(|bucket| bucket.configuration.lifecycle.is_some());
        let format = if standby.is_some() { Some(HISTORY_FORMAT) } else { has_lifecycle.then_some(LIFECYCLE_FORMAT) };
        if let Some(refused) = format.map(|format| refuse_later_raise(coordinator, format)).transpose()?.flatten() {
            return Ok(refused);
        }
    }
    match (root.index().bucket(bucket).filter(|bucket| SiteRole::of(bucket).is_some()), &change) {
        (Some(_), _) => {}
        (None, ReplicationChange::Start { .. }) => {
            if let Some(refused) = refuse_replication_before_upgrade(coordinator)? {
                return Ok(refused);
            }
        }
        // Proposing it would raise the format version although nothing is replicated.
        (None, _) => {
            fresh(coordinator, deadline).await?;
            match root.index().bucket(bucket) {
                Some(found) if SiteRole::of(&found).is_some() => {}
                Some(found) if matches!(change, ReplicationChange::Stop { .. }) => {
                    install_everywhere(coordinator, &found, deadline).await?;
                    return Ok(Response::Bucket(Box::new((*found).clone())));
                }
                Some(_) => return Ok(replication_refused(ReplicationRefusal::NotReplicated)),
                None => return Ok(Response::RootRefused(RootRefusal::NoSuchBucket)),
            }
        }
    }
    if change == ReplicationChange::PrepareMoves
        && let Some(older) = upgrade_needed(coordinator, LOCKED_MOVE_FORMAT)?
    {
        return Ok(replication_refused(ReplicationRefusal::TooEarly(older.to_string())));
    }
    // A site installs its buckets in batches. A save that leaves one of them as it is must not install it again alone.
    let is_save = matches!(change, ReplicationChange::Save(_));
    let saved_member = root.index().bucket(bucket).filter(|it| is_save && it.configuration.relations.site.is_some());
    let command = RootCommand::ChangeReplication { bucket, change };
    let site_role = || root.index().site().map(|link| link.role);
    let role_before = site_role();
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

/// Refuses an anonymous change of replication or lifecycle after which a worker would raise the cluster to `format`.
fn refuse_later_raise(coordinator: &Coordinator, format: u8) -> Result<Option<Response>, CallError> {
    let blocked = upgrade_needed(coordinator, format)?.filter(|blocked| *blocked == FormatUpgradeBlocked::Anonymous);
    Ok(blocked.map(|blocked| replication_refused(ReplicationRefusal::TooEarly(blocked.to_string()))))
}

fn refuse_replication_before_upgrade(coordinator: &Coordinator) -> Result<Option<Response>, CallError> {
    let older = upgrade_needed(coordinator, REPLICATION_FORMAT)?;
    Ok(older.map(|older| replication_refused(ReplicationRefusal::TooEarly(older.to_string()))))
}

fn replication_refused(refusal: ReplicationRefusal) -> Response {
    Response::RootRefused(RootRefusal::Replication(refusal))
}

/// Refuses a change of remotes in a `format` that a connected process could not read.
fn refuse_before_upgrade(coordinator: &Coordinator, format: u8) -> Result<Option<Response>, CallError> {
    let older = upgrade_needed(coordinator, format)?;
    Ok(older.map(|older| Response::RootRefused(RootRefusal::Remote(RemoteRefusal::TooEarly(older.to_string())))))
}

/// Why `format` cannot be used yet. Only the root leader can determine that; other nodes refuse the change anyway.
pub(super) fn upgrade_needed(coordinator: &Coordinator, format: u8) -> Result<Option<FormatUpgradeBlocked>, CallError> {
    let leads = coordinator.member.group(GroupId::ROOT)?.leads();
    Ok(format::read_by_all(coordinator, format).err().filter(|_| leads))
}

fn known(coordinator: &Coordinator, name: &BucketName) -> Result<Response, CallError> {
    let bucket = coordinator.member.group(GroupId::ROOT)?.index().bucket_named(name);
    // A bucket that is being created does not exist yet, and one that is being deleted still exists.
    let visible = bucket.filter(|bucket| bucket.state != BucketState::Creating);
    Ok(visible.map_or(Response::RootRefused(RootRefusal::NoSuchBucket), |bucket| {
        Response::Bucket(Box::new((*bucket).clone()))
    }))
}

pub(super) async fn fresh(coordinator: &Coordinator, deadline: Instant) -> Result<(), CallError> {
    let group = coordinator.member.group(GroupId::ROOT)?;
    let index = group.read_index(deadline).await?;
    group.wait_applied(index, deadline).await
}
