//! Resolves buckets through the cache, and sends the requests that change them to the root group.

use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::bucket::{Bucket, BucketState};
use holdfast_wire::configuration::{BucketChange, Document};
use holdfast_wire::id::{BucketName, GroupId};
use holdfast_wire::placement::Placement;
use holdfast_wire::remote::{RemoteBucket, Remotes};
use holdfast_wire::request::{Request, Response, RootRefusal, RootRequest};
use holdfast_wire::service::Body;
use tokio::time::Instant;

use super::bucket_cache::CachedBucket;
use super::core::{LatencyClass, RouterCore};
use super::leader::LeaderRequest;
use super::progress::RequestNeeds;
use super::query::ReplicaQuery;
use super::{RouteError, Router};

/// How long a refresh may delay the request that triggers it.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(250);
/// How long to wait for the root group to resolve an uncached bucket; longer than a leader election. After that, a
/// possibly stale record from any replica is accepted.
const ROOT_TIMEOUT: Duration = Duration::from_millis(1500);
/// The timeout for that fallback read.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for creating, changing or deleting a bucket, which involves every shard.
const ALL_SHARDS_TIMEOUT: Duration = Duration::from_secs(6);

impl RouterCore {
    /// Reads a bucket from the root group and updates the cache.
    pub async fn resolve(self: &Arc<Self>, name: &BucketName, deadline: Instant) -> Result<Arc<Bucket>, RouteError> {
        let removals = self.buckets.removals();
        match self.ask_root(RootRequest::Bucket { name: name.clone() }, deadline).await? {
            Response::Bucket(bucket) if bucket.state != BucketState::Creating => Ok(self.cache(*bucket, removals)),
            Response::Bucket(_) | Response::RootRefused(RootRefusal::NoSuchBucket) => {
                self.buckets.forget(name, None);
                Err(RouteError::NoSuchBucket)
            }
            Response::RootRefused(refusal) => Err(RouteError::Root(refusal)),
            other => Err(self.unexpected_response(&other)),
        }
    }

    /// Resolves an uncached bucket from the root group or, while that does not respond, from any replica. Such a record
    /// may be stale, as cached records may be then: reads that tolerate this continue, and shards reject the others.
    async fn load_bucket(self: &Arc<Self>, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        let asking = self.resolve(name, self.deadline());
        tokio::pin!(asking);
        if let Ok(answer) = tokio::time::timeout(ROOT_TIMEOUT, &mut asking).await {
            return answer;
        }
        let removals = self.buckets.removals();
        let known = RootRequest::KnownBucket { name: name.clone() };
        match self.ask_root(known, Instant::now() + CONFIRM_TIMEOUT).await {
            Ok(Response::Bucket(bucket)) if bucket.state != BucketState::Creating => Ok(self.cache(*bucket, removals)),
            _ => asking.await,
        }
    }

    fn cache(&self, bucket: Bucket, removals: u64) -> Arc<Bucket> {
        let bucket = Arc::new(bucket);
        self.buckets.keep(bucket.clone(), removals, Instant::now());
        bucket
    }

    /// Resolves the name of `old` again after a shard has rejected its id.
    pub async fn resolve_again(self: &Arc<Self>, old: &Bucket, deadline: Instant) -> Result<Arc<Bucket>, RouteError> {
        self.buckets.forget(&old.name, Some(old.id));
        let new = self.resolve(&old.name, deadline).await?;
        if new.id != old.id && RemoteBucket::needed_by(&new).is_some() {
            // The shards alone cannot serve this bucket.
            return Err(RouteError::SlowDown("the bucket was recreated and now has remote objects".to_owned()));
        }
        Ok(new)
    }

    pub(super) async fn ask_root(
        self: &Arc<Self>,
        root: RootRequest,
        deadline: Instant,
    ) -> Result<Response, RouteError> {
        let request = |_, _| Request::Root(root.clone());
        let ask = ReplicaQuery {
            group: &|view| has_map(view),
            request: &request,
            pace: LatencyClass::Root,
            avoid: &[],
            deadline,
        };
        Ok(self.ask(ask).await?.response)
    }

    fn to_root_leader(&self) -> LeaderRequest<'static> {
        let attempt = ALL_SHARDS_TIMEOUT.max(self.options.attempt);
        let needs = RequestNeeds { may_overrun: true, ..RequestNeeds::default() };
        LeaderRequest { group: &has_map, attempt, deadline: self.deadline(), needs }
    }

    pub(super) async fn lead_root(&self, root: RootRequest) -> Result<Response, RouteError> {
        let request = |_, _| Request::Root(root.clone());
        Ok(self.lead(self.to_root_leader(), &request).await?.response)
    }

    pub(super) async fn changed_bucket(&self, root: RootRequest) -> Result<Arc<Bucket>, RouteError> {
        let removals = self.buckets.removals();
        match self.lead_root(root).await? {
            Response::Bucket(bucket) => Ok(self.cache(*bucket, removals)),
            Response::RootRefused(RootRefusal::NoSuchBucket) => Err(RouteError::NoSuchBucket),
            Response::RootRefused(refusal) => Err(RouteError::Root(refusal)),
            other => Err(self.unexpected_response(&other)),
        }
    }
}

fn has_map(view: &crate::membership::MembershipView) -> Option<GroupId> {
    view.map().group(GroupId::ROOT).map(|place| place.group)
}

impl Router {
    /// Looks up a bucket in the cache or the root group. Changes through other gateways appear within five seconds.
    pub async fn bucket(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        match self.core.buckets.look(name, Instant::now()) {
            CachedBucket::Fresh(bucket) => Ok(bucket),
            CachedBucket::Stale(bucket) => {
                let deadline = Instant::now() + REFRESH_TIMEOUT;
                match tokio::time::timeout_at(deadline, Box::pin(self.core.resolve(name, self.core.deadline()))).await {
                    Ok(Ok(bucket)) => Ok(bucket),
                    Ok(Err(RouteError::NoSuchBucket)) => Err(RouteError::NoSuchBucket),
                    // Root is unavailable, but reads of cached buckets must continue.
                    Ok(Err(_)) | Err(_) => Ok(bucket),
                }
            }
            CachedBucket::Nothing => Box::pin(self.core.load_bucket(name)).await,
        }
    }

    /// Looks up a bucket in the root group, bypassing the cache.
    pub async fn bucket_now(&self, name: &BucketName) -> Result<Arc<Bucket>, RouteError> {
        self.core.resolve(name, self.core.deadline()).await
    }

    /// Empties the cache of buckets, so that the next request for each reads its record from root.
    pub fn forget_buckets(&self) {
        self.core.buckets.clear();
    }

    /// The configured remotes, if they are newer than revision `known`.
    pub async fn remotes(&self, known: u64) -> Result<Option<Remotes>, RouteError> {
        match self.core.ask_root(RootRequest::Remotes { known }, self.core.deadline()).await? {
            Response::Remotes(remotes) => Ok(remotes.map(|remotes| *remotes)),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Creates a bucket with its first documents, and with Object Lock if `lock`; `Root(BucketExists)` when it exists.
    pub async fn create_bucket(
        &self,
        name: BucketName,
        owner: String,
        placement: Placement,
        tags: Vec<(String, String)>,
        (lock, documents): (bool, Vec<(Document, String)>),
    ) -> Result<Arc<Bucket>, RouteError> {
        let request = self.core.request_id();
        let create = RootRequest::CreateBucket { request, name, owner, placement, tags, lock, documents };
        self.core.changed_bucket(create).await
    }

    /// Deletes an empty bucket; `Root(BucketNotEmpty)` when it is not.
    pub async fn delete_bucket(&self, name: BucketName) -> Result<(), RouteError> {
        let request = self.core.request_id();
        let deleted = self.core.lead_root(RootRequest::DeleteBucket { request, name: name.clone() }).await;
        // Whatever the outcome, the next request must query root.
        self.core.buckets.forget(&name, None);
        match deleted? {
            Response::Done | Response::Bucket(_) => Ok(()),
            Response::RootRefused(RootRefusal::NoSuchBucket) => Err(RouteError::NoSuchBucket),
            Response::RootRefused(refusal) => Err(RouteError::Root(refusal)),
            other => Err(self.core.unexpected_response(&other)),
        }
    }

    /// Changes a bucket's tags or configuration.
    pub async fn change_bucket(&self, name: BucketName, change: BucketChange) -> Result<Arc<Bucket>, RouteError> {
        let request = self.core.request_id();
        self.core.changed_bucket(RootRequest::ChangeBucket { request, name, change }).await
    }

    /// Makes a change that the caller has derived from the bucket's record; `None` means that the record already has
    /// the setting. Either way, every shard has the setting afterwards, even if an earlier attempt was interrupted.
    pub async fn ensure_bucket(&self, name: &BucketName, change: Option<BucketChange>) -> Result<(), RouteError> {
        if let Some(change) = change {
            return self.change_bucket(name.clone(), change).await.map(drop);
        }
        let core = &self.core;
        let call = |link, _, within| async move {
            let request = Request::Root(RootRequest::ConfirmBucket { name: name.clone() });
            core.call(&link, request, Body::empty(), within).await.map(|(response, ..)| response)
        };
        let confirmed = core.follow_leader(core.to_root_leader(), call).await;
        match confirmed.map_err(|error| core.route_error(error))?.response {
            Response::Bucket(_) => Ok(()),
            Response::RootRefused(RootRefusal::NoSuchBucket) => Err(RouteError::NoSuchBucket),
            other => Err(core.unexpected_response(&other)),
        }
    }
}
