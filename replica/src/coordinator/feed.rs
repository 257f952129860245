//! Gives feeds what their users [need](crate::index::feed::FeedNeeds), as soon as the format version may be raised for it.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::FeedChange;
use holdfast_wire::format::EXTENDED_FEED_FORMAT;
use holdfast_wire::id::GroupId;
use holdfast_wire::replication::Era;
use tokio::time::Instant;

use super::{Coordinator, format, propose};
use crate::index::command::{CommandOutcome, RootCommand};

/// Extends the feed of a bucket if that is needed and possible. Returns the new record, which the caller must install.
pub async fn extend(
    coordinator: &Coordinator,
    bucket: &Bucket,
    deadline: Instant,
) -> Result<Option<Bucket>, CallError> {
    let needs = coordinator.member.group(GroupId::ROOT)?.index().unmet_feed_needs(bucket);
    if needs.is_none() || format::read_by_all(coordinator, EXTENDED_FEED_FORMAT).is_err() {
        return Ok(None);
    }
    let command =
        RootCommand::ChangeBucket { name: bucket.name.clone(), change: BucketChange::Feed(FeedChange::Extend) };
    Ok(match propose(&coordinator.member, None, command, deadline).await? {
        CommandOutcome::Bucket(extended) if extended.id == bucket.id => Some(extended),
        _ => None,
    })
}

/// Whether a feed should be extended although no request has asked for it. Only a target, which an operator has added, is
/// a reason to raise the format version then.
pub fn is_due(coordinator: &Coordinator, bucket: &Bucket) -> bool {
    let root = coordinator.member.group(GroupId::ROOT).ok();
    let is_raised = coordinator.format.version() >= u32::from(EXTENDED_FEED_FORMAT);
    root.and_then(|root| root.index().unmet_feed_needs(bucket)).is_some_and(|needs| is_raised || needs.has_minio_target)
}

/// Lets the root group remember the era of a bucket that is being deleted, if the format version may be raised.
pub(super) async fn prepare_removal(
    coordinator: &Coordinator,
    bucket: &Bucket,
    deadline: Instant,
) -> Result<(), CallError> {
    if Era::of(bucket) > Era::default() && format::read_by_all(coordinator, EXTENDED_FEED_FORMAT).is_ok() {
        let root = coordinator.member.group(GroupId::ROOT)?;
        format::propose_raise(&root, EXTENDED_FEED_FORMAT, deadline).await?;
    }
    Ok(())
}
