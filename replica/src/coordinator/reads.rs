//! Reads of the root group's state. All but [`known_bucket`] are linearizable.

use std::sync::Arc;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::bucket_query::{
    BucketDetail, BucketFilter, BucketPage, BucketQuery, BucketSummary, PAGE_BUCKETS, encoded_len,
};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BucketId, BucketName, GroupId};
use holdfast_wire::identity::IdentityStamp;
use holdfast_wire::replication::ProgressSelection;
use holdfast_wire::request::{Response, RootRefusal};
use holdfast_wire::site::SiteQuery;
use tokio::time::Instant;

use super::Coordinator;
use crate::group::RaftGroup;
use crate::index::Index;

/// Returns the root group once it has applied everything that was acknowledged before the call.
pub async fn fresh(coordinator: &Coordinator, deadline: Instant) -> Result<Arc<RaftGroup>, CallError> {
    let root = coordinator.member.group(GroupId::ROOT)?;
    root.confirm(deadline).await?;
    Ok(root)
}

pub async fn bucket(coordinator: &Coordinator, name: BucketName, deadline: Instant) -> Result<Response, CallError> {
    fresh(coordinator, deadline).await?;
    known_bucket(coordinator, &name)
}

pub fn known_bucket(coordinator: &Coordinator, name: &BucketName) -> Result<Response, CallError> {
    let bucket = coordinator.member.group(GroupId::ROOT)?.index().bucket_named(name);
    // A bucket that is being created does not exist yet, and one that is being deleted still exists.
    let visible = bucket.filter(|bucket| bucket.state != BucketState::Creating);
    Ok(visible.map_or(Response::RootRefused(RootRefusal::NoSuchBucket), |bucket| {
        Response::Bucket(Box::new((*bucket).clone()))
    }))
}

pub async fn buckets(coordinator: &Coordinator, deadline: Instant) -> Result<Response, CallError> {
    // Release 0.3.0 asks for this list until it has heard every node.
    holdfast_wire::needed_for_protocol!(5);

    let buckets = fresh(coordinator, deadline).await?.index().buckets();
    let visible = buckets.iter().filter(|bucket| bucket.state != BucketState::Creating);
    Ok(Response::Buckets(visible.map(|bucket| (**bucket).clone()).collect()))
}

pub async fn bucket_summaries(
    coordinator: &Coordinator,
    query: BucketQuery,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = fresh(coordinator, deadline).await?;
    // The number of buckets in a page bounds its size.
    let summaries = page(root.index(), &query, &BucketDetail::BARE, |bucket| (BucketSummary::of(&bucket), 0));
    Ok(Response::BucketSummaries(summaries))
}

pub async fn bucket_page(
    coordinator: &Coordinator,
    query: BucketQuery,
    detail: BucketDetail,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = fresh(coordinator, deadline).await?;
    let convert = |record: Bucket| {
        let size = encoded_len(&record);
        (record, size)
    };
    Ok(Response::BucketPage(page(root.index(), &query, &detail, convert)))
}

fn page<T>(
    index: &Index,
    query: &BucketQuery,
    detail: &BucketDetail,
    convert: impl Fn(Bucket) -> (T, usize),
) -> BucketPage<T> {
    // One name more than a page looks at shows whether another page follows.
    let limit = PAGE_BUCKETS + 1;
    let names: Vec<BucketName> = match &query.filter {
        BucketFilter::Named(names) => names.iter().filter(|name| query.covers(name)).take(limit).cloned().collect(),
        _ => index.bucket_names(query.after.as_ref(), &query.prefix, limit),
    };

    // The term is read first, because it must not apply to a record that has been replaced before it.
    let term = index.site_term();
    let select = |stored: &Bucket| {
        let mut record = detail.of(stored);
        term.apply_to(&mut record);
        convert(record)
    };
    let mut page = query.page(names.iter().filter_map(|name| index.stored_bucket_named(name)), select);
    // Some of the names have no bucket any more.
    if page.next.is_none() && names.len() == limit {
        page.next = names.last().cloned();
    }
    page
}

pub async fn identities(
    coordinator: &Coordinator,
    known: u64,
    copy: Option<IdentityStamp>,
    deadline: Instant,
) -> Result<Response, CallError> {
    Ok(super::identities::read(fresh(coordinator, deadline).await?.index(), known, copy))
}

pub async fn site_settings(
    coordinator: &Coordinator,
    copy: IdentityStamp,
    deadline: Instant,
) -> Result<Response, CallError> {
    super::identities::read_settings(fresh(coordinator, deadline).await?.index(), copy)
}

pub async fn site(
    coordinator: &Coordinator,
    copy: IdentityStamp,
    query: SiteQuery,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = fresh(coordinator, deadline).await?;
    let mut reading = root.index().read_site(&query).map_err(CallError::unavailable)?.ok_or(CallError::NotFresh)?;
    let update = root.index().identity_update(&std::mem::take(&mut reading.settings.identities), copy);
    Ok(Response::SiteReading(Box::new(reading), Box::new(update)))
}

pub async fn remotes(coordinator: &Coordinator, known: u64, deadline: Instant) -> Result<Response, CallError> {
    let remotes = fresh(coordinator, deadline).await?.index().remotes();
    let newer = (remotes.version > known).then(|| Box::new((*remotes).clone()));
    Ok(Response::Remotes(newer))
}

pub async fn migrations(
    coordinator: &Coordinator,
    bucket: Option<BucketId>,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = fresh(coordinator, deadline).await?;
    root.index().reader().migrations(bucket).map(Response::Migrations).map_err(CallError::unavailable)
}

pub async fn replications(
    coordinator: &Coordinator,
    selection: ProgressSelection,
    deadline: Instant,
) -> Result<Response, CallError> {
    let root = fresh(coordinator, deadline).await?;
    root.index().replications(selection).map(Response::Replications).map_err(CallError::unavailable)
}

pub async fn erasure(coordinator: &Coordinator, deadline: Instant) -> Result<Response, CallError> {
    Ok(Response::Erasure(fresh(coordinator, deadline).await?.index().erasure()))
}
