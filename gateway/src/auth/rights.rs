//! What somebody may do, for whoever wants to know it before a request is made.

use std::sync::Arc;

use holdfast_wire::bucket::Bucket;
use http::HeaderMap;

use super::authorize::{Authorizer, BucketLookup, BucketSource, RecordUnavailable};
use super::facts::CallerContext;
use super::keyring::Keyring;
use super::required::{RequiredAction, ResourceRef};
use crate::call::{CallerIdentity, ClientOrigin, Params, named};
use crate::policy::keys::ActionKey;
use crate::policy::{AccessQuery, Decision, PolicySet, evaluate};

/// Reading about the cluster: nodes, users, policies.
pub const ADMIN_READ: &str = "admin:Read";
/// Changing what [`ADMIN_READ`] shows, and so getting any other right.
pub const ADMIN_WRITE: &str = "admin:Write";

/// Somebody who asks, and how.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    /// Who.
    pub who: &'a CallerIdentity,
    /// From where.
    pub origin: ClientOrigin,
    /// What else the request says.
    pub headers: &'a HeaderMap,
}

/// Answers by the same policies as a request of S3 meets.
pub struct Rights {
    keyring: Arc<Keyring>,
    buckets: Arc<dyn BucketSource>,
    authorizer: Authorizer,
    region: String,
}

impl Rights {
    /// Of whom `keyring` knows, in `buckets`.
    pub fn new(keyring: Arc<Keyring>, buckets: Arc<dyn BucketSource>, region: String) -> Self {
        Self { keyring, buckets, authorizer: Authorizer::default(), region }
    }

    /// Whether somebody may do `action` there; `prefix`: which keys are to be listed. In a bucket that is not there nobody may do
    /// anything.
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

    /// Whether somebody may list the bucket, or a prefix in it.
    pub async fn may_list_something(&self, asker: Requester<'_>, bucket: &Bucket) -> bool {
        asker.who.is_root() || self.authorizer.may_list_something(&self.context(asker), bucket).await
    }

    /// Whether somebody may do `action`, one of the two about the cluster itself.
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
    let (identity, limits) = context.who.policies();
    let (identity, limits) = (named(identity), named(limits));
    let question = AccessQuery { action, resource, caller: context.who.caller(), facts: context };
    evaluate(&question, &PolicySet { identity: &identity, session: &limits, ..PolicySet::default() })
}
