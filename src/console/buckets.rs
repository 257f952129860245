//! The buckets that a user may list, with their usage. S3's `ListBuckets` needs a separate permission and returns no
//! sizes.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_gateway::auth::required::ResourceRef;
use holdfast_gateway::auth::{BucketLookup, BucketSource, Requester, Rights};
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketPage, BucketQuery};
use holdfast_wire::id::BucketName;
use http::{Response, StatusCode};
use serde::Serialize;

use super::reply::ConsoleError;
use crate::admin::listing::bucket_listing;
use crate::admin::route::RouteRequest;
use crate::admin::server::Api;
use crate::http::{HttpBody, json};
use crate::resource::bucket::quota::UsageView;
use crate::resource::bucket::{self, BucketView};

#[derive(Serialize)]
struct BucketSummary {
    name: BucketName,
    owner: String,
    created: String,
    versioning: Option<String>,
    /// The role in replication, if the bucket has one.
    role: Option<String>,
    /// `None`: a shard does not respond, or the caller may list only a prefix.
    usage: Option<UsageView>,
}

/// Lists the buckets in which `asker` may list at least one prefix.
pub async fn list(
    api: &Api,
    rights: &Rights,
    asker: Requester<'_>,
    request: &RouteRequest,
) -> Result<Response<HttpBody>, ConsoleError> {
    let listing = bucket_listing(request, |after| page(api, rights, asker, after)).await?;
    Ok(json(StatusCode::OK, &listing))
}

/// A position is the name of a bucket, and must not reveal one that the user cannot see. So a page ends with a shown one.
async fn page(
    api: &Api,
    rights: &Rights,
    asker: Requester<'_>,
    mut after: Option<BucketName>,
) -> Result<BucketPage<BucketSummary>, ConsoleError> {
    loop {
        let BucketPage { buckets, next } = shown_among_candidates(api, rights, asker, after).await?;
        if next.is_some() && buckets.is_empty() {
            after = next;
            continue;
        }

        let next = next.and(buckets.last()).map(|last| last.name.clone());
        return Ok(BucketPage { buckets, next });
    }
}

async fn shown_among_candidates(
    api: &Api,
    rights: &Rights,
    asker: Requester<'_>,
    after: Option<BucketName>,
) -> Result<BucketPage<BucketSummary>, ConsoleError> {
    let query = BucketQuery { after, ..BucketQuery::default() };
    let candidates = rights.candidate_buckets(asker, api.admin().cluster.router(), &query).await;
    let candidates = candidates.map_err(|_| ConsoleError::busy())?;
    let usage = bucket::quota::usage_of(api.admin(), &candidates.buckets).await.unwrap_or_default();
    let mut usage: HashMap<String, UsageView> = usage.into_iter().map(|usage| (usage.bucket.clone(), usage)).collect();

    let mut shown = Vec::new();
    for bucket in &candidates.buckets {
        let place = ResourceRef { bucket: bucket.name.as_str(), ..ResourceRef::default() };
        let whole = rights.may(asker, "s3:ListBucket", place, None).await.unwrap_or(false);
        if whole || rights.may_list_something(asker, bucket).await {
            let BucketView { name, owner, created, role, .. } = bucket::view(bucket);
            shown.push(BucketSummary {
                usage: usage.remove(&name).filter(|_| whole),
                name: bucket.name.clone(),
                owner,
                created,
                versioning: versioning(rights, asker, bucket).await,
                role,
            });
        }
    }
    Ok(candidates.with(shown))
}

/// The bucket's versioning state, if `asker` may read it.
pub async fn versioning(rights: &Rights, asker: Requester<'_>, bucket: &Bucket) -> Option<String> {
    let place = ResourceRef { bucket: bucket.name.as_str(), ..ResourceRef::default() };
    let may = rights.may(asker, "s3:GetBucketVersioning", place, None).await.unwrap_or(false);
    may.then(|| bucket::view(bucket).versioning)
}

/// Looks up a bucket through the gateway's cache.
pub async fn find(buckets: &dyn BucketSource, name: &str) -> Option<Arc<Bucket>> {
    match buckets.find(name).await {
        BucketLookup::Found(bucket) => Some(bucket),
        BucketLookup::Missing | BucketLookup::Unknown => None,
    }
}
