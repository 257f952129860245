//! Creates buckets and changes their settings. A request is answered once every shard has the new record.

use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketName, RequestId};
use holdfast_wire::migration::MigrationChange;
use holdfast_wire::placement::Placement;
use holdfast_wire::request::Response;
use tokio::time::{Instant, timeout_at};

use super::buckets::{activate, bucket_changes_wait, install_everywhere, replace_document};
use super::{Coordinator, feed, propose, respond};
use crate::index::command::{CommandOutcome, RootCommand};

/// The placement of a new bucket. Placement by directory is nested, so that a large directory can be split.
pub fn initial_placement(coordinator: &Coordinator, requested: Placement) -> Placement {
    match requested {
        Placement::RootDirectory => Placement::nested(coordinator.member.layout().map.shards().count()),
        placement => placement,
    }
}

/// Proposes a [`RootCommand::CreateBucket`], and activates the bucket.
pub async fn create(
    coordinator: &Coordinator,
    request: RequestId,
    command: RootCommand,
    deadline: Instant,
) -> Result<Response, CallError> {
    match propose(&coordinator.member, Some(request), command, deadline).await? {
        CommandOutcome::Bucket(bucket) => activate(coordinator, bucket, deadline).await,
        outcome => respond(coordinator, outcome),
    }
}

pub async fn change(
    coordinator: &Coordinator,
    request: RequestId,
    name: BucketName,
    change: BucketChange,
    deadline: Instant,
) -> Result<Response, CallError> {
    let changes_feed = matches!(change, BucketChange::Feed(_));
    let command = RootCommand::ChangeBucket { name, change };
    let mut outcome = {
        let _shared =
            timeout_at(deadline, coordinator.bucket_changes.read()).await.map_err(|_| bucket_changes_wait())?;
        propose(&coordinator.member, Some(request), command, deadline).await?
    };

    if changes_feed
        && let CommandOutcome::Bucket(bucket) = &mut outcome
        && let Some(extended) = feed::extend(coordinator, bucket, deadline).await?
    {
        *bucket = extended;
    }

    install_and_respond(coordinator, outcome, deadline).await
}

/// Replaces a document, given with its expected and its new text.
pub async fn replace(
    coordinator: &Coordinator,
    request: RequestId,
    name: BucketName,
    replacement: (Document, Option<String>, Option<String>),
    deadline: Instant,
) -> Result<Response, CallError> {
    let outcome = replace_document(coordinator, request, name, replacement, deadline).await?;
    install_and_respond(coordinator, outcome, deadline).await
}

/// Changes the record of a migration. Only saving it concerns the shards.
pub async fn migrate(
    coordinator: &Coordinator,
    change: MigrationChange,
    deadline: Instant,
) -> Result<Response, CallError> {
    let concerns_shards = matches!(change, MigrationChange::Save(_));
    let outcome = propose(&coordinator.member, None, RootCommand::ChangeMigration(change), deadline).await?;

    if concerns_shards {
        return install_and_respond(coordinator, outcome, deadline).await;
    }
    respond(coordinator, outcome)
}

async fn install_and_respond(
    coordinator: &Coordinator,
    outcome: CommandOutcome,
    deadline: Instant,
) -> Result<Response, CallError> {
    if let CommandOutcome::Bucket(bucket) = &outcome {
        install_everywhere(coordinator, bucket, deadline).await?;
    }
    respond(coordinator, outcome)
}
