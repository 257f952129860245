//! Bucket operations that take several steps. If one is interrupted, the `root` worker resumes it.

use std::time::Duration;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::error::CallError;
use holdfast_wire::feed::{FeedRefusal, FeedSettings};
use holdfast_wire::id::{BucketName, GroupId, RequestId};
use holdfast_wire::request::{Response, RootRefusal, StateConflict};
use holdfast_wire::site::{SiteMember, SiteRefusal};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Coordinator, propose, push, quota, respond, uploads};
use crate::index::command::{Command, CommandOutcome, RootCommand};

/// How long the deletion of a bucket waits for the other site. It is shorter than a gateway's attempt.
const DELIVERY_WAIT: Duration = Duration::from_secs(4);
const DELIVERY_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Replaces a bucket's document if it is still what the caller has read, or already has the new value, which means that
/// the request is a retry. The log has no conditional command, because older releases must be able to apply every
/// entry. So the condition is evaluated here, while all other bucket changes are locked out.
pub(super) async fn replace_document(
    coordinator: &Coordinator,
    request: RequestId,
    name: BucketName,
    (kind, from, to): (Document, Option<String>, Option<String>),
    deadline: Instant,
) -> Result<CommandOutcome, CallError> {
    let _exclusive =
        timeout_at(deadline, coordinator.bucket_changes.write()).await.map_err(|_| bucket_changes_wait())?;
    let group = coordinator.member.group(GroupId::ROOT)?;
    let leadership = group.leadership()?;
    // Changes whose callers have timed out may still be in flight. They are applied before this no-op.
    propose(&coordinator.member, None, RootCommand::BeginRound, deadline).await?;
    let Some(bucket) = group.index().bucket_named(&name) else {
        return Ok(CommandOutcome::RootRefused(RootRefusal::NoSuchBucket));
    };
    if ![&from, &to].map(Option::as_deref).contains(&bucket.document(kind)) {
        return Ok(CommandOutcome::RootRefused(RootRefusal::Changed));
    }
    let command = Command::Root(RootCommand::ChangeBucket { name, change: BucketChange::Document(kind, to) });
    Ok(group.propose_in(leadership, Some(request), command, deadline).await?.outcome)
}

pub(super) fn bucket_changes_wait() -> CallError {
    CallError::Unavailable { reason: "other bucket changes are still in progress".to_owned() }
}

/// Installs a reserved bucket in every shard, and then makes it visible.
pub async fn activate(coordinator: &Coordinator, bucket: Bucket, deadline: Instant) -> Result<Response, CallError> {
    let active = match bucket.state {
        BucketState::Creating => {
            // A shard accepts writes as soon as it has its copy, but no client knows the id until the root group shows
            // it.
            let copy = Bucket { state: BucketState::Active, ..bucket.clone() };
            install_everywhere(coordinator, &copy, deadline).await?;
            // The activation is the next revision, and the copy already has its state.
            coordinator.note_installed(&Bucket { revision: copy.revision + 1, ..copy });
            propose(&coordinator.member, None, RootCommand::ActivateBucket { bucket: bucket.id }, deadline).await?
        }
        BucketState::Active | BucketState::Deleting => CommandOutcome::Bucket(bucket),
    };
    respond(coordinator, active)
}

pub(super) async fn delete_bucket(
    coordinator: &Coordinator,
    request: RequestId,
    name: BucketName,
    deadline: Instant,
) -> Result<Response, CallError> {
    let begun =
        propose(&coordinator.member, Some(request), RootCommand::BeginDeleteBucket { name: name.clone() }, deadline)
            .await?;
    match begun {
        CommandOutcome::Bucket(bucket) => {
            // A retried request gets the first outcome, so check the bucket's current state.
            let now = coordinator.member.group(GroupId::ROOT)?.index().bucket_named(&name);
            match now {
                Some(now) if now.id == bucket.id && now.state == BucketState::Deleting => {
                    finish_delete(coordinator, (*now).clone(), deadline).await
                }
                Some(now) if now.id == bucket.id => Ok(Response::RootRefused(RootRefusal::BucketNotEmpty)),
                _ => Ok(Response::Done),
            }
        }
        outcome => respond(coordinator, outcome),
    }
}

/// Completes the deletion of a bucket that is `Deleting` in the root group. The bucket is frozen in every shard, and
/// then removed if it is empty or reactivated if it is not.
pub async fn finish_delete(
    coordinator: &Coordinator,
    bucket: Bucket,
    deadline: Instant,
) -> Result<Response, CallError> {
    let busy = || Ok(Response::RootRefused(RootRefusal::BucketBusy));
    let Ok(_exclusive) = timeout_at(deadline, coordinator.deleting.lock()).await else { return busy() };
    let root = coordinator.member.group(GroupId::ROOT)?;
    let leadership = root.leadership()?;
    let current = root.index().bucket_named(&bucket.name);
    let bucket = match current.filter(|now| now.id == bucket.id) {
        // The record may have a later revision, for example because its site has begun a demotion.
        Some(now) if now.state == BucketState::Deleting => now,
        Some(_) => return Ok(Response::RootRefused(RootRefusal::BucketNotEmpty)),
        None => return Ok(Response::Done),
    };

    if let Some(refusal) = freeze(coordinator, &bucket, deadline).await? {
        let active =
            propose(&coordinator.member, None, RootCommand::AbandonDeleteBucket { bucket: bucket.id }, deadline)
                .await?;
        if let CommandOutcome::Bucket(bucket) = &active {
            install_everywhere(coordinator, bucket, deadline).await?;
        }
        return Ok(Response::RootRefused(refusal));
    }

    // Another leader may have split a shard during the freeze, and the new shard would then have the objects.
    root.propose_in(leadership, None, Command::Root(RootCommand::BeginRound), deadline).await?;
    uploads::abort_most(coordinator, bucket.id, deadline).await?;
    // A shard only removes a copy that is frozen.
    if obstacle(&everywhere(coordinator, &Command::RemoveBucket { bucket: bucket.id }, deadline).await?).is_some() {
        return busy();
    }
    match propose(&coordinator.member, None, RootCommand::RemoveBucket { bucket: bucket.id }, deadline).await? {
        CommandOutcome::RootRefused(refusal) if refusal != RootRefusal::NoSuchBucket => {
            Ok(Response::RootRefused(refusal))
        }
        _ => Ok(Response::Done),
    }
}

/// Freezes a bucket in every shard, and returns the reason why it cannot be removed. Clients delete a bucket right after
/// its last object, so a member of a pair of sites waits briefly until the other site has those deletes. It does not
/// wait during a planned switch, for which every other bucket would wait in turn.
async fn freeze(
    coordinator: &Coordinator,
    bucket: &Bucket,
    deadline: Instant,
) -> Result<Option<RootRefusal>, CallError> {
    let (command, give_up) = (Command::InstallBucket(bucket.clone()), Instant::now() + DELIVERY_WAIT);
    loop {
        let refusal = obstacle(&everywhere(coordinator, &command, deadline).await?);
        if refusal != Some(RootRefusal::Feed(FeedRefusal::Undelivered)) || SiteMember::of(bucket).is_none() {
            return Ok(refusal);
        }
        if Instant::now() >= give_up || coordinator.is_site_paused() {
            let has_targets = FeedSettings::of(bucket).is_some_and(|feed| feed.readers.len() > 1);
            return Ok(refusal.filter(|_| has_targets).or(Some(RootRefusal::Site(SiteRefusal::Undelivered))));
        }
        sleep(DELIVERY_POLL_INTERVAL).await;
    }
}

/// Why the outcomes of all shards do not allow a bucket to be removed.
fn obstacle(outcomes: &[CommandOutcome]) -> Option<RootRefusal> {
    if outcomes.contains(&CommandOutcome::HasHistory)
        && !outcomes.contains(&CommandOutcome::BucketInstalled { empty: false })
    {
        return Some(RootRefusal::BucketState(StateConflict::HasHistory));
    }
    let is_empty =
        |outcome: &_| matches!(outcome, CommandOutcome::BucketInstalled { empty: true } | CommandOutcome::Undelivered);
    if !outcomes.iter().all(is_empty) {
        return Some(RootRefusal::BucketNotEmpty);
    }
    outcomes.contains(&CommandOutcome::Undelivered).then_some(RootRefusal::Feed(FeedRefusal::Undelivered))
}

/// Completes an interrupted change of a bucket, if there is one, and returns the bucket.
pub(super) async fn confirm(
    coordinator: &Coordinator,
    name: &BucketName,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = coordinator.member.group(GroupId::ROOT)?;
    root.leadership()?;
    root.confirm(deadline).await?;
    let Some(bucket) = root.index().bucket_named(name).filter(|bucket| bucket.state != BucketState::Creating) else {
        return Ok(Response::RootRefused(RootRefusal::NoSuchBucket));
    };
    if !coordinator.is_installed(&bucket) {
        install_everywhere(coordinator, &bucket, deadline).await?;
    }
    Ok(Response::Bucket(Box::new((*bucket).clone())))
}

/// Gives every shard its copy of a bucket and its share of the quota.
pub async fn install_everywhere(
    coordinator: &Coordinator,
    bucket: &Bucket,
    deadline: Instant,
) -> Result<(), CallError> {
    everywhere(coordinator, &Command::InstallBucket(bucket.clone()), deadline).await?;
    // This or an earlier revision may have lowered the quota, which takes effect only when the shares shrink.
    if bucket.configuration.quota.is_some() {
        quota::share_out(coordinator, bucket.id, None, deadline).await?;
    }
    coordinator.note_installed(bucket);
    Ok(())
}

pub(super) async fn everywhere(
    coordinator: &Coordinator,
    command: &Command,
    deadline: Instant,
) -> Result<Vec<CommandOutcome>, CallError> {
    let _all = coordinator.all_shards_mapped(deadline).await?;
    let shards: Vec<GroupId> = coordinator.member.layout().map.shards().map(|place| place.group).collect();
    let pushes = shards.into_iter().map(|shard| push(&coordinator.member, shard, command, deadline));
    futures::future::try_join_all(pushes).await
}
