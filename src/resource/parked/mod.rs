//! Parked events: those that a target keeps rejecting, and the later ones of the same keys. Each shard stores its own.
//!
//! The changes that replication has parked are listed like events, with the target `@replication`.

pub mod command;
pub mod routes;

use std::time::Duration;

use futures::future::try_join_all;
use holdfast_wire::feed::{ChangeKind, FeedRequest, FeedResponse, FeedSettings, PAGE_MAX, ParkedChange, ReaderRef};
use holdfast_wire::id::ObjectKey;
use holdfast_wire::replication::IN_PROGRESS;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::admin::{Admin, AdminError, InvalidInput};
use crate::cluster::OperationError;
use crate::text::timestamp;

/// The default length of a list.
pub const LIST_DEFAULT: u32 = 100;
/// How long one request goes on dropping events, so that it ends before its client gives up.
const DROP_DURATION: Duration = Duration::from_secs(2);

/// A selection of a bucket's parked events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ParkedSelection {
    /// Only the events for this target, or the changes of `@replication`.
    pub target: Option<String>,
    /// Only the events of this key. A retry always covers all keys.
    pub key: Option<String>,
}

/// The first parked events, sorted by target, key and time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ParkedList {
    pub events: Vec<ParkedEvent>,
    /// Whether there may be further events.
    pub more: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ParkedEvent {
    pub target: String,
    pub key: String,
    /// What happened to the key, such as `put` or `removed`.
    pub change: String,
    /// The time of the change, in RFC 3339.
    pub time: String,
    /// The `sequencer` of the event.
    pub sequencer: String,
    /// The last error. It is absent if the event only waits for an earlier one of its key.
    pub error: Option<String>,
    /// Whether it has not failed, but is parked because its transfer takes long.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_progress: bool,
}

/// The result of dropping parked events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DropResult {
    pub dropped: u64,
    /// Whether the request must be repeated to drop the rest.
    pub more: bool,
}

impl ParkedSelection {
    fn parse_key(&self) -> Result<Option<ObjectKey>, InvalidInput> {
        let parse = |key: &String| {
            let expected = "1 to 1024 bytes";
            key.parse().map_err(|_| InvalidInput::Value { what: "the key".to_owned(), value: key.clone(), expected })
        };
        self.key.as_ref().map(parse).transpose()
    }

    /// Each selected target in each shard.
    async fn readers(&self, admin: &Admin, name: &str) -> Result<Vec<ReaderRef>, AdminError> {
        let bucket = admin.bucket(name).await?;
        let mut targets = FeedSettings::of(&bucket).unwrap_or_default().readers;
        if let Some(only) = &self.target {
            targets.retain(|target, _| target == only);
            if targets.is_empty() {
                return Err(AdminError::not_found(format!("bucket {name:?} sends no events to the target {only:?}")));
            }
        }
        let mut readers = Vec::new();
        for place in admin.cluster.known_view()?.map().shards() {
            let reader = |name: &String| ReaderRef { group: place.group, bucket: bucket.id, name: name.clone() };
            readers.extend(targets.keys().map(reader));
        }
        Ok(readers)
    }
}

/// Lists at most `limit` events, and never more than [`PAGE_MAX`].
pub async fn list(
    admin: &Admin,
    name: &str,
    selection: &ParkedSelection,
    limit: u32,
) -> Result<ParkedList, AdminError> {
    let (key, limit) = (selection.parse_key()?, limit.clamp(1, PAGE_MAX));
    let readers = selection.readers(admin, name).await?;
    let lists = try_join_all(readers.iter().map(|reader| list_reader(admin, reader, key.as_ref(), limit))).await?;
    Ok(merge(lists, limit as usize))
}

/// Reads the first events of one reader.
async fn list_reader(
    admin: &Admin,
    reader: &ReaderRef,
    only: Option<&ObjectKey>,
    limit: u32,
) -> Result<ParkedList, AdminError> {
    let mut after = only.and_then(shortened);
    loop {
        let limit = if only.is_some() { PAGE_MAX } else { limit };
        let page = match ask(admin, reader, FeedRequest::Parked { reader: reader.clone(), after, limit }).await? {
            FeedResponse::Parked(page) => page,
            FeedResponse::NoFeed => Default::default(),
            _ => return Err(OperationError::UnexpectedResponse.into()),
        };
        after = page.changes.last().map(|parked| parked.change.key.clone());
        if page.more && after.as_ref().zip(only).is_some_and(|(last, only)| last < only) {
            continue;
        }
        let selected = |key: &ObjectKey| only.is_none_or(|only| only == key);
        let events = page.changes.into_iter().filter(|parked| selected(&parked.change.key));
        let events = events.map(|parked| event(&reader.name, parked)).collect();
        return Ok(ParkedList { events, more: page.more && after.as_ref().is_some_and(selected) });
    }
}

/// The key without its last character, which sorts shortly before it.
fn shortened(key: &ObjectKey) -> Option<ObjectKey> {
    let mut characters = key.as_str().chars();
    characters.next_back();
    characters.as_str().parse().ok()
}

fn merge(lists: Vec<ParkedList>, limit: usize) -> ParkedList {
    let more = lists.iter().any(|list| list.more);
    let mut events: Vec<_> = lists.into_iter().flat_map(|list| list.events).collect();
    events.sort_by(|a, b| (&a.target, &a.key, &a.sequencer).cmp(&(&b.target, &b.key, &b.sequencer)));
    let more = more || events.len() > limit;
    events.truncate(limit);
    ParkedList { events, more }
}

fn event(target: &str, ParkedChange { change, error }: ParkedChange) -> ParkedEvent {
    let kind = match change.kind {
        ChangeKind::Put => "put",
        ChangeKind::Copied => "copied",
        ChangeKind::Completed => "upload-completed",
        ChangeKind::Removed => "removed",
        ChangeKind::Covered => "delete-marker",
        ChangeKind::Expired => "expired",
        ChangeKind::ExpiredCovered => "expired-delete-marker",
        ChangeKind::Tagged => "tagged",
        ChangeKind::Untagged => "untagged",
        ChangeKind::AclChanged => "acl",
        ChangeKind::RetentionChanged => "retention",
        ChangeKind::LegalHoldChanged => "legal-hold",
        ChangeKind::Differs => "differs",
        ChangeKind::Damaged => "damaged",
    };
    ParkedEvent {
        target: target.to_owned(),
        key: change.key.to_string(),
        change: kind.to_owned(),
        time: timestamp::format(change.time_ms),
        sequencer: change.sequencer(),
        in_progress: error == IN_PROGRESS,
        error: (!error.is_empty() && error != IN_PROGRESS).then_some(error),
    }
}

/// Makes the senders retry the parked events of the selected targets now.
pub async fn retry(admin: &Admin, name: &str, selection: &ParkedSelection) -> Result<(), AdminError> {
    let readers = selection.readers(admin, name).await?;
    let retries = readers.iter().map(|reader| ask(admin, reader, FeedRequest::RetryParked { reader: reader.clone() }));
    try_join_all(retries).await.map(drop)
}

/// Drops the selected events. Their targets are notified of the gap, and replication repairs it with a pass.
pub async fn discard(admin: &Admin, name: &str, selection: &ParkedSelection) -> Result<DropResult, AdminError> {
    let key = selection.parse_key()?;
    let readers = selection.readers(admin, name).await?;
    let until = Instant::now() + DROP_DURATION;
    let results = try_join_all(readers.iter().map(|reader| discard_reader(admin, reader, key.as_ref(), until))).await?;
    Ok(DropResult { dropped: results.iter().map(|one| one.dropped).sum(), more: results.iter().any(|one| one.more) })
}

async fn discard_reader(
    admin: &Admin,
    reader: &ReaderRef,
    key: Option<&ObjectKey>,
    until: Instant,
) -> Result<DropResult, AdminError> {
    let mut dropped = 0;
    loop {
        match ask(admin, reader, FeedRequest::DropParked { reader: reader.clone(), key: key.cloned() }).await? {
            FeedResponse::Dropped(0) | FeedResponse::NoFeed => return Ok(DropResult { dropped, more: false }),
            FeedResponse::Dropped(count) => dropped += count,
            _ => return Err(OperationError::UnexpectedResponse.into()),
        }
        if Instant::now() >= until {
            return Ok(DropResult { dropped, more: true });
        }
    }
}

async fn ask(admin: &Admin, reader: &ReaderRef, request: FeedRequest) -> Result<FeedResponse, AdminError> {
    let group = reader.group;
    admin.cluster.require_quorum(group)?;
    Ok(admin.cluster.router().ask_feed(group, &request).await.map_err(|error| OperationError::of(group, error))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    pub fn parked(target: &str, key: &str, sequencer: &str) -> ParkedEvent {
        let (change, time) = ("put".to_owned(), "2027-01-31T00:00:00Z".to_owned());
        ParkedEvent {
            target: target.into(),
            key: key.into(),
            change,
            time,
            sequencer: sequencer.into(),
            error: None,
            in_progress: false,
        }
    }

    #[test]
    fn the_lists_of_shards_are_merged_in_order_and_bounded() {
        let sorted = [parked("a", "x", "1"), parked("a", "x", "2"), parked("a", "y", "0"), parked("b", "a", "0")];
        let list = |at: [usize; 2], more| ParkedList { events: at.map(|at| sorted[at].clone()).to_vec(), more };
        let merged = |more, limit| merge(vec![list([2, 3], more), list([0, 1], false)], limit);
        assert_eq!(merged(false, 4), ParkedList { events: sorted.to_vec(), more: false });
        assert_eq!(merged(false, 3), ParkedList { events: sorted[..3].to_vec(), more: true });
        assert!(merged(true, 4).more);
    }

    #[test]
    fn a_long_transfer_is_not_a_failure() {
        let change = holdfast_wire::feed::Change {
            id: Default::default(),
            kind: ChangeKind::Differs,
            era: Default::default(),
            time_ms: 0,
            key: "a".parse().unwrap(),
            version: None,
            size: Default::default(),
            etag: Default::default(),
            actor: None,
            extension: None,
        };
        let listed = |error: &str| {
            let event = event("@replication", ParkedChange { change: change.clone(), error: error.to_owned() });
            (event.in_progress, event.error)
        };
        assert_eq!((listed(IN_PROGRESS), listed("403")), ((true, None), (false, Some("403".to_owned()))));
    }

    #[test]
    fn the_search_for_a_key_starts_before_it() {
        let start = |key: &str| shortened(&key.parse().unwrap()).map(|key| key.to_string());
        assert_eq!((start("café").as_deref(), start("é")), (Some("caf"), None));
    }
}
