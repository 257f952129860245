//! Serves reads from this node's index and disk, once its replica is as fresh as the request demands.

use std::cell::LazyCell;
use std::sync::Arc;

use futures::future::try_join_all;
use holdfast_cluster::router::merge_pages;
use holdfast_wire::bucket::{Bucket, ReadMode};
use holdfast_wire::bucket_query::PAGE_BUCKETS;
use holdfast_wire::due::DuePage;
use holdfast_wire::encryption;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, GroupId, Seq};
use holdfast_wire::migration::{KeySelection, MigrationStage, ShardBucketState};
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::replication::{Era, SiteRole};
use holdfast_wire::request::{
    Freshness, GetObject, ListShards, ListedShard, NotRead, RangeSpec, Read, ReadRequest, Response, TrailingField,
};
use holdfast_wire::service::{Body, ServiceResponse};
use holdfast_wire::usage::BucketUsage;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::object_body::ObjectBody;
use super::{Handler, census, history};
use crate::file::blocking;
use crate::group::RaftGroup;
use crate::index::CensusScan;

/// Handles a read request.
pub async fn read(handler: &Handler, request: ReadRequest, deadline: Instant) -> ServiceResponse {
    let started = Instant::now();
    let group = fresh_group(handler, request.group, &request.read, request.freshness, deadline).await?;
    let answer = answer(handler, &group, request.read, request.range.0, deadline).await;
    group.count_read();
    handler.reporter.load.read_took(started.elapsed().as_micros() as u64);
    answer
}

/// Reads a page from each shard as [`read`] does, and merges them.
pub async fn list_shards(handler: &Handler, request: ListShards, deadline: Instant) -> Result<Response, CallError> {
    let started = Instant::now();
    let malformed = || CallError::Malformed { reason: "the request is not a listing of any shards".to_owned() };
    request.read.page_limit().ok_or_else(malformed)?;

    // The shards wait together, so that their read indexes share the requests to other nodes.
    let fresh = |shard: &ListedShard| fresh_group(handler, shard.group, &request.read, shard.freshness, deadline);
    let waits: Vec<_> = request.shards.iter().map(fresh).collect();
    let groups = try_join_all(waits).await?;

    let mut merged: Option<Response> = None;
    for (group, shard) in groups.iter().zip(&request.shards) {
        let (page, _) = answer(handler, group, request.read.clone(), Some(shard.range), deadline).await?;
        group.count_read();
        let pages = merged.into_iter().chain([page]).collect();
        merged = Some(merge_pages(&request.read, pages).map_err(CallError::unavailable)?);
        // Hundreds of pages must not hold up the other requests of this thread.
        yield_now().await;
    }

    handler.reporter.load.read_took(started.elapsed().as_micros() as u64 / groups.len().max(1) as u64);
    merged.ok_or_else(malformed)
}

/// This node's replica of a shard, once it is fresh enough for `read`.
async fn fresh_group(
    handler: &Handler,
    group: GroupId,
    read: &Read,
    freshness: Freshness,
    deadline: Instant,
) -> Result<Arc<RaftGroup>, CallError> {
    let group = handler.member.running().get_soon(group).await?;
    let stale = PlantedBug::StaleList.is_planted() && matches!(read, Read::List(_))
        || PlantedBug::LeaseUnchecked.is_planted() && group.leads();
    let freshness = if stale { Freshness::Mode(ReadMode::Eventual) } else { freshness };
    freshen(&group, bucket_of(read), freshness, deadline).await?;
    Ok(group)
}

/// The bucket that a read concerns; `None` for all buckets.
fn bucket_of(read: &Read) -> Option<BucketId> {
    match read {
        Read::Get(get) | Read::Gather(get) | Read::Excerpt { get, .. } => Some(get.bucket),
        Read::List(list) => Some(list.bucket),
        Read::ListVersions(list) => Some(list.bucket),
        Read::ListUploads(list) => Some(list.bucket),
        Read::ListParts { bucket, .. } | Read::Due { bucket, .. } | Read::KeyStates { bucket, .. } => Some(*bucket),
        Read::KeyView { bucket, .. } | Read::Seals { bucket, .. } => Some(*bucket),
        Read::Records(list) => Some(list.bucket),
        Read::Deleted(list) => Some(list.bucket),
        Read::History(query) => query.bucket(),
        Read::Usage { bucket } | Read::Census { bucket } => *bucket,
        Read::UsagePage { .. } | Read::UsageOf(_) | Read::Overdue { .. } => None,
    }
}

/// Waits until this replica has the requested freshness.
async fn freshen(
    group: &RaftGroup,
    bucket: Option<BucketId>,
    freshness: Freshness,
    deadline: Instant,
) -> Result<(), CallError> {
    let (mode, session) = match freshness {
        Freshness::AtLeast(index) => (ReadMode::Session, Some(index)),
        Freshness::Mode(mode) => (mode, None),
        Freshness::AsBucketSays(session) => {
            let bucket = bucket.and_then(|bucket| group.index().stored_bucket(bucket));
            // An unknown bucket may not have been replicated here yet. Only a strong read can tell that it does not
            // exist.
            (bucket.map_or(ReadMode::Strong, |bucket| bucket.read()), session)
        }
    };
    match (mode, session) {
        (ReadMode::Eventual, _) => Ok(()),
        (ReadMode::Session, Some(index)) if group.applied() >= index => Ok(()),
        (ReadMode::Session, Some(index)) => Box::pin(group.catch_up(index, deadline)).await,
        (ReadMode::Session, None) | (ReadMode::Strong, _) => {
            group.wait_applied(group.read_index_for(bucket, deadline).await?, deadline).await
        }
    }
}

async fn answer(
    handler: &Handler,
    group: &Arc<RaftGroup>,
    read: Read,
    asked: Option<HashRange>,
    deadline: Instant,
) -> ServiceResponse {
    let done = |response| Ok((response, Body::empty()));
    let index = group.index();
    let reader = LazyCell::new(|| index.reader());
    // A gateway with a stale map would merge this result into one with gaps or duplicates.
    let fits = |held: Option<HashRange>| match asked.is_none_or(|asked| held.is_none_or(|held| held == asked))
        || PlantedBug::GapListed.is_planted()
    {
        true => Ok(()),
        false => Err(moved(group)),
    };
    // The read of an object opens readers of its own.
    if asked.is_some() || !matches!(read, Read::Get(_) | Read::Gather(_) | Read::Excerpt { .. }) {
        fits(reader.range())?;
    }
    // Nothing below depends on a member's role or era.
    let home = bucket_of(&read).map(|bucket| index.stored_bucket(bucket));
    if home == Some(None) {
        return done(Response::NotRead(NotRead::NoSuchBucket));
    }
    let home = home.flatten();
    let away = home.as_deref().is_some_and(|home| ShardBucketState::of(home) == ShardBucketState::Away);
    let accepted = AcceptedForms::of(&read);
    match read {
        Read::Get(_) | Read::Gather(_) | Read::Excerpt { .. } | Read::List(_) | Read::ListVersions(_) if away => {
            done(Response::NotRead(NotRead::Remote))
        }
        Read::KeyStates { bucket, keys } => {
            // A request without a range was sent to this shard only.
            if let (KeySelection::These(keys), Some(home), None) = (&keys, &home, asked)
                && !keys.iter().all(|key| reader.holds(home, key))
            {
                return Err(moved(group));
            }
            done(Response::KeyStates(reader.key_states(bucket, &keys).map_err(CallError::unavailable)?))
        }
        Read::KeyView { bucket, key, named } => {
            if !home.is_some_and(|home| reader.holds(&home, &key)) {
                return Err(moved(group));
            }
            let view = reader.key_view(bucket, &key, &named).map_err(CallError::unavailable)?;
            done(Response::KeyView(Box::new(view)))
        }
        Read::Records(list) => match reader.records(&list).map_err(CallError::unavailable)? {
            Some(page) => done(Response::Records(page)),
            None => Err(CallError::unavailable("the shard does not have the bucket's replication settings yet")),
        },
        Read::Get(get) | Read::Gather(get) | Read::Excerpt { get, .. } => {
            get_object(handler, group, home.as_deref(), get, accepted).await
        }
        Read::List(list) => done(Response::Listed(reader.list(&list).map_err(CallError::unavailable)?)),
        Read::ListVersions(list) => {
            done(Response::ListedVersions(reader.list_versions(&list).map_err(CallError::unavailable)?))
        }
        Read::ListUploads(list) => {
            let page = reader.list_uploads(&list).map_err(CallError::unavailable)?;
            done(Response::Uploads { uploads: page.uploads, prefixes: page.prefixes, more: page.more })
        }
        Read::ListParts { bucket, key, upload, after, limit } => {
            if !home.is_some_and(|home| reader.holds(&home, &key)) {
                return Err(moved(group));
            }
            match reader.list_parts(bucket, &key, upload, after, limit).map_err(CallError::unavailable)? {
                Some((upload, parts, more)) => done(Response::Parts { upload: Box::new(upload), parts, more }),
                None => done(Response::NotRead(NotRead::NoSuchUpload)),
            }
        }
        Read::Usage { bucket } => {
            // An unfinalized 0.3.0 may ask for all buckets at once.
            holdfast_wire::needed_for_protocol!(5);
            let usages = match bucket {
                Some(bucket) => vec![BucketUsage { bucket, usage: index.usage(bucket) }],
                None => index.usages(),
            };
            // The usage is current rather than from the reader's snapshot, so check the range again.
            fits(index.range())?;
            done(Response::Usage(usages))
        }
        Read::UsagePage { first } => {
            let usages = index.usage_page(first, PAGE_BUCKETS);
            fits(index.range())?;
            done(Response::Usage(usages))
        }
        Read::UsageOf(buckets) => {
            let usages = index.usages_of(&buckets);
            fits(index.range())?;
            done(Response::Usage(usages))
        }
        Read::Deleted(list) => {
            let page = reader.deleted(&list).map_err(CallError::unavailable)?;
            done(Response::Deleted(Box::new(page)))
        }
        Read::History(query) => {
            let response = Box::pin(history::answer(handler, group, reader.clone(), query, deadline)).await?;
            // What the other members have confirmed meanwhile does not cover keys that a split has moved.
            fits(index.range())?;
            done(Response::History(Box::new(response)))
        }
        Read::Seals { bucket, after } => {
            done(Response::Seals(reader.seals(bucket, &after).map_err(CallError::unavailable)?))
        }
        Read::Census { bucket } => {
            let scan = CensusScan::new(reader.clone(), bucket).map_err(CallError::unavailable)?;
            Ok((Response::Done, census::body(scan)))
        }
        Read::Overdue { .. } if !handler.member.knows_the_time() => Err(CallError::unavailable("the time is in doubt")),
        Read::Overdue { limit } => {
            let now_ms = handler.member.now_ms();
            let overdue = blocking(|| index.overdue(now_ms, limit as usize)).map_err(CallError::unavailable)?;
            fits(index.range())?;
            done(Response::Overdue(overdue))
        }
        Read::Due { bucket, limit } => {
            let Some(home) = index.bucket(bucket) else { return done(Response::NotRead(NotRead::NoSuchBucket)) };
            let (due, more) = reader.due(&home, limit).map_err(CallError::unavailable)?;
            let indexing = reader.indexing(bucket).map_err(CallError::unavailable)?;
            let done_here = (handler.member.id(), handler.lifecycle.report());
            done(Response::Due(Box::new(DuePage { due, more, indexing, done: done_here })))
        }
    }
}

/// The error for a read that was routed with a stale map.
pub(super) fn moved(group: &RaftGroup) -> CallError {
    group.index().last_split().map_or(CallError::NotHosted, CallError::Moved)
}

/// What the caller accepts in the response with an object.
#[derive(Clone, Copy)]
struct AcceptedForms {
    /// A plan in place of coded bytes.
    plan: bool,
    /// An excerpt in place of the lists of parts and pieces.
    excerpt: bool,
}

impl AcceptedForms {
    fn of(read: &Read) -> Self {
        Self {
            plan: matches!(read, Read::Gather(_) | Read::Excerpt { may_gather: true, .. }),
            excerpt: matches!(read, Read::Excerpt { .. }),
        }
    }
}

/// How often an object is looked up if it keeps being replaced between reading its record and reading its body.
const ATTEMPTS: usize = 4;

async fn get_object(
    handler: &Handler,
    group: &Arc<RaftGroup>,
    home: Option<&Bucket>,
    get: GetObject,
    accepted: AcceptedForms,
) -> ServiceResponse {
    let not_read = |reason| Ok((Response::NotRead(reason), Body::empty()));
    for _ in 0..ATTEMPTS {
        let applied = group.applied();
        let reader = group.index().reader();
        // The request was routed with a stale map, and another shard has the key now.
        if !home.is_some_and(|home| reader.holds(home, &get.key)) && !PlantedBug::MovedRead.is_planted() {
            return Err(moved(group));
        }
        // This reader is newer than `home`: an abort may have begun to remove the copies.
        if home.and_then(MigrationStage::of).is_some_and(MigrationStage::is_migrating)
            && reader.standing(get.bucket).map_err(CallError::unavailable)? == ShardBucketState::Away
        {
            return not_read(NotRead::Remote);
        }
        let object = match reader.find_cached(&get, &handler.records).map_err(CallError::unavailable)? {
            Ok(object) => object,
            Err(NotRead::NoSuchKey) => {
                let index = reader.applied().map_err(CallError::unavailable)?;
                return Ok((Response::Absent(Seq { group: group.id(), index }), Body::empty()));
            }
            Err(reason) => return not_read(reason),
        };
        if let Err(refusal) = get.condition.judge(&object.summary) {
            return not_read(NotRead::Condition { refusal, summary: Box::new(object.summary.clone()) });
        }
        let range = match get.range.of(&object) {
            Ok(range) => range,
            Err(reason) => return not_read(reason),
        };
        let stored = match get.range {
            RangeSpec::Stored { .. } => range,
            _ => encryption::stored_range(&object, range),
        };
        let body = if get.head {
            Some(ObjectBody::default())
        } else {
            ObjectBody::open(handler, group, &object, stored).await?
        };
        if let Some(body) = body {
            let (plan, body) = if accepted.plan && body.is_worth_gathering(&reader) {
                let plan = body.into_plan(group);
                let plan = if accepted.excerpt { plan } else { plan.with_single_blobs() };
                (TrailingField(Some(Box::new(plan))), Body::empty())
            } else {
                (TrailingField(None), body.into_bytes(handler, group.id()).await?)
            };

            // The lookup may have seen a write that was applied after `applied` was read. The result is the state of
            // this key at the later of the two indexes.
            let seen = object.summary.seq;
            let applied = match home.is_some_and(Era::is_used_by) {
                // The version may have been written in another cluster's log.
                true => reader.applied().map_err(CallError::unavailable)?,
                false if seen.group == group.id() => applied.max(seen.index),
                false => applied,
            };
            let delivery = match home.and_then(SiteRole::of) {
                Some(_) => reader.delivery(get.bucket, &get.key, &object).map_err(CallError::unavailable)?,
                None => None,
            };

            let excerpt = if accepted.excerpt { object.excerpt(get.range, range, stored) } else { None };
            let object = Box::new(if excerpt.is_some() { object.without_lists() } else { object.into_object() });
            let (delivery, excerpt) = (TrailingField(delivery), TrailingField(excerpt.map(Box::new)));
            return Ok((Response::Object { object, range, applied, delivery, plan, excerpt }, body));
        }
    }
    Err(CallError::NotHeld)
}
