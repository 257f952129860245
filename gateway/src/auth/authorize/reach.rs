//! What a caller can do in a bucket with any request, under the policies that decide its real requests.

use holdfast_gateway_iam::policy::acl::{self, AclVerdict, Acls, OwnedAcl};
use holdfast_gateway_iam::policy::keys::{ActionKey, ConditionKey, GlobalKey};
use holdfast_gateway_iam::policy::reach::{Reach, ReachQuery};
use holdfast_gateway_iam::policy::{AccessQuery, PolicySet};
use holdfast_wire::bucket::Bucket;

use super::{Authorizer, EXISTING_TAGS};
use crate::auth::facts::{CallerContext, RequestFacts};
use crate::auth::required::{RequiredAction, ResourceRef};
use crate::call::{CallerIdentity, Params, named};

/// The requests that a question is about.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Requests {
    /// All of the caller's, with any of its keys.
    Any,
    /// Those with the credentials and the context of the present one.
    Present,
}

impl Authorizer {
    /// The keys on which the caller may perform `action`. The owners and ACLs of single objects are not considered.
    pub fn reach(&self, context: &CallerContext<'_>, action: &str, bucket: &Bucket) -> Vec<Reach> {
        self.reach_of(context, action, bucket, Requests::Any)
    }

    /// Whether the caller's present request may perform `action` on every key, whatever tags the objects have.
    pub fn reaches_every_key(&self, context: &CallerContext<'_>, action: &str, bucket: &Bucket) -> bool {
        let reaches = self.reach_of(context, action, bucket, Requests::Present);
        let is_unrestricted = |reach: &Reach| reach.except.is_empty() && reach.depends_on.is_empty();
        reaches.iter().any(|reach| reach.keys == "*") && reaches.iter().all(is_unrestricted)
    }

    fn reach_of(&self, context: &CallerContext<'_>, action: &str, bucket: &Bucket, requests: Requests) -> Vec<Reach> {
        let who = context.who;
        let compiled = self.compiled(bucket);
        let Ok(own) = &compiled.policy else { return Vec::new() };
        let AclVerdict { owner, granted } = match &compiled.list {
            None => AclVerdict { owner: who.owns(&bucket.owner), granted: false },
            Some((list, public)) => {
                let of_bucket = OwnedAcl { owner: &bucket.owner, list: Some(list) };
                acl::judge(action, who.owner().as_deref(), &Acls { bucket: of_bucket, object: None, public: *public })
            }
        };

        let required =
            &RequiredAction::new(action, ResourceRef { bucket: bucket.name.as_str(), ..ResourceRef::default() });
        let facts =
            &RequestFacts { context, required, params: &Params::default(), old_tags: None, bucket: Some(bucket) };
        let session = if requests == Requests::Present { named(who.policies().1) } else { Vec::new() };
        let query = ReachQuery {
            access: AccessQuery { action, resource: &required.place.arn(), caller: who.caller(), facts },
            policies: PolicySet {
                identity: &named(who.policies().0),
                session: &session,
                bucket: own.as_deref(),
                owner,
                granted,
                restricted: compiled.restricted,
            },
            varies: &|key| (requests == Requests::Any || key.starts_with(EXISTING_TAGS)) && varies(key, who, action),
        };
        if action.starts_with("s3:ListBucket") { Vec::from_iter(query.bucket()) } else { query.objects() }
    }
}

/// Whether two requests of this caller can differ in the value of a condition key.
fn varies(key: &str, who: &CallerIdentity, action: &str) -> bool {
    use GlobalKey as G;
    let is_role = matches!(who, CallerIdentity::Session { .. });
    let is_signed = who.access_key().is_some();
    match ConditionKey::parse(key) {
        Some(ConditionKey::Global(global)) => match global {
            G::CurrentTime | G::EpochTime | G::Referer | G::SecureTransport | G::SourceIp | G::UserAgent => true,
            G::MultiFactorAuthPresent | G::TokenIssueTime => is_signed,
            G::FederatedProvider | G::UserId => is_role,
            G::PrincipalAccount
            | G::PrincipalArn
            | G::PrincipalIsAwsService
            | G::PrincipalType
            | G::RequestedRegion
            | G::ResourceAccount
            | G::UserName
            | G::ViaAwsService => false,
        },
        Some(ConditionKey::Action(ActionKey::ImpliedAction | ActionKey::ResourceAccount, _)) => false,
        Some(ConditionKey::Action(known, _)) => known.applies_to(action),
        Some(ConditionKey::Claim(..)) => is_role,
        Some(ConditionKey::ServiceOnly | ConditionKey::UnusedFeature) | None => false,
    }
}
