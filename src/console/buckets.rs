//! The buckets that a user may list, with their usage. S3's `ListBuckets` needs a separate permission and returns no
//! sizes.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_gateway::auth::required::ResourceRef;
use holdfast_gateway::auth::{BucketLookup, BucketSource, Requester, Rights};
use holdfast_wire::bucket::Bucket;
use http::{Response, StatusCode};
use serde::Serialize;

use super::reply::ConsoleError;
use crate::admin::server::Api;
use crate::http::{HttpBody, json};
use crate::resource::bucket::quota::UsageView;
use crate::resource::bucket::{self, BucketView};

#[derive(Serialize)]
struct BucketSummary {
    name: String,
    owner: String,
    created: String,
    versioning: Option<String>,
    /// The role in replication, if the bucket has one.
    role: Option<String>,
    /// `None`: a shard does not respond, or the caller may list only a prefix.
    usage: Option<UsageView>,
}

/// Lists the buckets in which `asker` may list at least one prefix.
pub async fn list(api: &Api, rights: &Rights, asker: Requester<'_>) -> Result<Response<HttpBody>, ConsoleError> {
    let candidates = rights.candidate_buckets(asker, api.admin().cluster.router());
    let (buckets, usage) = tokio::join!(candidates, bucket::quota::usage(api.admin(), None));
    let buckets = buckets.map_err(|_| ConsoleError::busy())?;
    let usage = usage.unwrap_or_default().into_iter().map(|usage| (usage.bucket.clone(), usage));
    let mut usage: HashMap<String, UsageView> = usage.collect();
    let mut shown = Vec::new();
    for bucket in &buckets {
        let place = ResourceRef { bucket: bucket.name.as_str(), ..ResourceRef::default() };
        let whole = rights.may(asker, "s3:ListBucket", place, None).await.unwrap_or(false);
        if whole || rights.may_list_something(asker, bucket).await {
            let BucketView { name, owner, created, role, .. } = bucket::view(bucket);
            shown.push(BucketSummary {
                usage: usage.remove(&name).filter(|_| whole),
                name,
                owner,
                created,
                versioning: versioning(rights, asker, bucket).await,
                role,
            });
        }
    }
    Ok(json(StatusCode::OK, &shown))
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
