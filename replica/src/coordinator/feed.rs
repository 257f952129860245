//! Gives feeds what their users [need](crate::index::feed::FeedNeeds).

use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::BucketChange;
use holdfast_wire::error::CallError;
use holdfast_wire::feed::FeedChange;
use holdfast_wire::id::GroupId;
use tokio::time::Instant;

use super::{Coordinator, propose};
use crate::index::command::{CommandOutcome, RootCommand};

/// Extends the feed of a bucket if that is needed. Returns the new record, which the caller must install.
pub async fn extend(
    coordinator: &Coordinator,
    bucket: &Bucket,
    deadline: Instant,
) -> Result<Option<Bucket>, CallError> {
    let needs = coordinator.member.group(GroupId::ROOT)?.index().unmet_feed_needs(bucket);
    if needs.is_none() {
        return Ok(None);
    }
    let command =
        RootCommand::ChangeBucket { name: bucket.name.clone(), change: BucketChange::Feed(FeedChange::Extend) };
    Ok(match propose(&coordinator.member, None, command, deadline).await? {
        CommandOutcome::Bucket(extended) if extended.id == bucket.id => Some(extended),
        _ => None,
    })
}
