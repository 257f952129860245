//! Permission queries for callers that need to know what is allowed before they make a request.

use std::sync::Arc;

use holdfast_cluster::router::{RouteError, Router};
use holdfast_gateway_iam::policy::Decision;
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::bucket_query::{BucketPage, BucketQuery};
use http::HeaderMap;

use super::access::withholds_names;
use super::authorize::{Authorizer, BucketLookup, BucketSource, RecordUnavailable};
use super::facts::CallerContext;
use super::keyring::Keyring;
use super::required::{RequiredAction, ResourceRef};
use crate::call::{CallerIdentity, ClientOrigin, Params};

/// A caller and the context of its request.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub who: &'a CallerIdentity,
    pub origin: ClientOrigin,
    pub headers: &'a HeaderMap,
}

/// Answers permission queries with the same policies that apply to S3 requests.
pub struct Rights {
    keyring: Arc<Keyring>,
    buckets: Arc<dyn BucketSource>,
    authorizer: Authorizer,
    region: String,
}

impl Rights {
    /// Creates the checker for the identities in `keyring` and the given `buckets`.
    pub fn new(keyring: Arc<Keyring>, buckets: Arc<dyn BucketSource>, region: String) -> Self {
        Self { keyring, buckets, authorizer: Authorizer::default(), region }
    }

    /// Whether the caller may perform `action` on the resource. `prefix` is the prefix of a listing. Nothing is allowed
    /// in a bucket that does not exist.
    pub async fn may(
        &self,
        asker: Requester<'_>,
        action: &'static str,
        place: ResourceRef<'_>,
        prefix: Option<&str>,
    ) -> Result<bool, RecordUnavailable> {
        let bucket = match self.buckets.find(place.bucket).await {
            BucketLookup::Found(bucket) => bucket,
            BucketLookup::Missing => return Ok(false),
            BucketLookup::Unknown => return Err(RecordUnavailable),
        };
        if asker.who.is_root() {
            return Ok(true);
        }
        let params = plain_params().with(ActionKey::Prefix, prefix);
        let (context, required) = (self.context(asker), RequiredAction::new(action, place));
        let deciding = self.authorizer.decide(Some(&*self.buckets), &context, &required, &params, Some(&bucket));
        Ok(deciding.await?.0.is_allowed())
    }

    /// Whether the caller may perform `action` on every key of a bucket, without exceptions.
    pub async fn may_throughout(
        &self,
        asker: Requester<'_>,
        action: &'static str,
        bucket: &str,
    ) -> Result<bool, RecordUnavailable> {
        match self.buckets.find(bucket).await {
            BucketLookup::Found(bucket) => {
                Ok(asker.who.is_root() || self.authorizer.reaches_every_key(&self.context(asker), action, &bucket))
            }
            BucketLookup::Missing => Ok(false),
            BucketLookup::Unknown => Err(RecordUnavailable),
        }
    }

    /// Whether a standby or fenced site must not show the caller the bucket's keys at present, although policies have
    /// allowed it.
    pub async fn is_withheld(&self, asker: Requester<'_>, bucket: &str) -> bool {
        !asker.who.is_root()
            && match self.buckets.find(bucket).await {
                BucketLookup::Found(bucket) => withholds_names(&self.keyring, &*self.buckets, &bucket).await,
                BucketLookup::Missing | BucketLookup::Unknown => true,
            }
    }

    /// One page of the buckets in which the caller might list something. Their records have only the documents about
    /// access.
    pub async fn candidate_buckets(
        &self,
        asker: Requester<'_>,
        router: &Router,
        query: &BucketQuery,
    ) -> Result<BucketPage<Bucket>, RouteError> {
        self.authorizer.candidate_buckets(router, &self.context(asker), query).await
    }

    /// Whether the caller may list the bucket, or a prefix in it.
    pub async fn may_list_something(&self, asker: Requester<'_>, bucket: &Bucket) -> bool {
        asker.who.is_root() || self.authorizer.may_list_something(&self.context(asker), bucket).await
    }

    /// Whether the caller may perform `action`, which is one of the two admin actions.
    pub fn may_administer(&self, asker: Requester<'_>, action: &'static str) -> bool {
        asker.who.is_root() || decide_without_bucket(&self.context(asker), action, "*").is_allowed()
    }

    /// The values of the global condition keys for `asker`.
    pub fn context<'a>(&'a self, asker: Requester<'a>) -> CallerContext<'a> {
        let Requester { who, origin, headers } = asker;
        let now_ms = self.keyring.now_ms();
        CallerContext { who, origin: Some(origin), headers, call: None, now_ms, region: &self.region, given: &[] }
    }
}

/// The parameters of a request that has no optional ones.
pub fn plain_params() -> Params {
    Params::default().with(ActionKey::CreatesObject, Some("true"))
}

/// Decides an action outside S3 by the caller's own policies.
pub fn decide_without_bucket(context: &CallerContext<'_>, action: &str, resource: &str) -> Decision {
    context.who.decide(action, resource, context)
}
