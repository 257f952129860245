//! Authorization decisions: combines the caller, the required permissions and the policies that apply.

mod cache;
mod listing;
mod reach;

use std::sync::Arc;

use holdfast_cluster::router::{BucketFacts, RequestModes, RouteError, Router};
use holdfast_gateway_iam::ownership;
use holdfast_gateway_iam::ownership::Ownership;
use holdfast_gateway_iam::policy::acl::{AclVerdict, Acls, OwnedAcl};
use holdfast_gateway_iam::policy::evaluate::{EXISTING_TAGS, evaluate_concealing_tags};
use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_iam::policy::listing::Audience;
use holdfast_gateway_iam::policy::{AccessQuery, Decision, Policy, PolicySet, acl, evaluate, public};
use holdfast_gateway_iam::public_access::PublicAccess;
use holdfast_gateway_sync::feed::FeedSource;
use holdfast_gateway_sync::replication::Replicator;
use holdfast_gateway_sync::site::SiteReplicator;
use holdfast_wire::acl::Acl;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::configuration::Document;
use holdfast_wire::id::{BucketId, BucketName, ObjectKey};
use holdfast_wire::object::{Object, Upload};
use holdfast_wire::remote::RemoteBucket;
use holdfast_wire::request::{GetObject, NotRead};
use holdfast_wire::site::SiteQuery;
use parking_lot::Mutex;

use self::cache::SizedCache;
use super::facts::{CallerContext, RequestFacts};
use super::required::{RequiredAction, RequirementReason};
use crate::call::{CallerIdentity, DecisionSubject, ObjectFingerprint, Params, Tags, named};

/// The result of looking up a bucket.
pub enum BucketLookup {
    Found(Arc<Bucket>),
    Missing,
    /// The lookup failed, so the bucket may or may not exist.
    Unknown,
}

/// Looks up the buckets, objects and uploads that authorization depends on.
#[async_trait::async_trait]
pub trait BucketSource: Send + Sync + 'static {
    async fn find(&self, name: &str) -> BucketLookup;

    /// The current object or the given version; `None` if it does not exist.
    async fn record(
        &self,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable>;

    /// The metadata and tags of an object, in whichever store it is; `None` if it does not exist.
    async fn describe(
        &self,
        _bucket: &str,
        _key: &str,
        _version: Option<&str>,
    ) -> Result<Option<Object>, RecordUnavailable> {
        Err(RecordUnavailable)
    }

    /// An open multipart upload that is stored in this cluster.
    async fn upload(&self, bucket: &Bucket, key: &str, id: &str) -> Result<Option<Upload>, RecordUnavailable>;

    /// Whether this site [holds](holdfast_wire::site::SiteLink::held) the bucket. The read is linearizable.
    async fn is_held(&self, _bucket: &BucketName) -> Result<bool, RecordUnavailable> {
        Err(RecordUnavailable)
    }

    /// The change feeds of these buckets. Without them, pulling and listening return 501.
    fn feeds(&self) -> Option<Arc<dyn FeedSource>> {
        None
    }

    /// The replication of these buckets. Without it, the requests of a paired bucket return 501.
    fn replication(&self) -> Option<Replicator> {
        None
    }

    /// The replication of the whole site. Without it, the requests of another site are denied.
    fn site(&self) -> Option<SiteReplicator> {
        None
    }
}

/// The attributes of an object that authorization depends on.
#[derive(Clone, Debug, Default)]
pub struct ObjectAccessRecord {
    /// Distinguishes the object from one that replaces it.
    pub basis: ObjectFingerprint,
    pub owner: String,
    /// The object's ACL; `None` means that the owner has full control.
    pub acl: Option<Acl>,
    pub tags: Tags,
}

impl ObjectAccessRecord {
    /// Converts a shard's response; `None` if the object does not exist.
    pub fn of(answer: Result<Object, RouteError>) -> Result<Option<Self>, RecordUnavailable> {
        match answer {
            Ok(Object { summary, detail }) => Ok(Some(Self {
                basis: ObjectFingerprint::Write(summary.seq),
                owner: summary.owner,
                acl: detail.acl,
                tags: detail.tags,
            })),
            Err(RouteError::NotRead(NotRead::Remote)) => Err(RecordUnavailable),
            Err(RouteError::NotRead(_) | RouteError::Absent(_)) => Ok(None),
            Err(_) => Err(RecordUnavailable),
        }
    }
}

/// The error for a record that cannot be read at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordUnavailable;

#[async_trait::async_trait]
impl BucketSource for Router {
    async fn find(&self, name: &str) -> BucketLookup {
        let Ok(name) = BucketName::try_from(name.to_owned()) else { return BucketLookup::Missing };
        match self.bucket(&name).await {
            Ok(bucket) => BucketLookup::Found(bucket),
            Err(RouteError::NoSuchBucket) => BucketLookup::Missing,
            Err(_) => BucketLookup::Unknown,
        }
    }

    async fn is_held(&self, bucket: &BucketName) -> Result<bool, RecordUnavailable> {
        if !self.has_site_changes() {
            return Err(RecordUnavailable);
        }
        let reading = self.read_site(SiteQuery::Hold(bucket.clone())).await.map_err(|_| RecordUnavailable)?;
        Ok(reading.settings.link.is_some_and(|link| link.held.contains_key(bucket)))
    }

    async fn record(
        &self,
        bucket: &Bucket,
        key: &str,
        version: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        // The object may exist only in the remote store, so its tags are unknown.
        if RemoteBucket::needed_by(bucket).is_some() {
            return Err(RecordUnavailable);
        }
        // An invalid version ID or key cannot name an object.
        let Ok(version) = version.map(str::parse).transpose() else { return Ok(None) };
        let Ok(key) = ObjectKey::try_from(key.to_owned()) else { return Ok(None) };
        let get = GetObject::record(bucket.id, key, version);
        ObjectAccessRecord::of(self.get_excerpt(bucket, RequestModes::default(), get).await.map(|got| got.object))
    }

    async fn upload(&self, bucket: &Bucket, key: &str, id: &str) -> Result<Option<Upload>, RecordUnavailable> {
        let (Ok(key), Ok(id), None) = (key.parse(), id.parse(), RemoteBucket::of(bucket)) else { return Ok(None) };
        match self.list_parts(bucket, &key, id, u16::MAX, 1).await {
            Ok((upload, ..)) => Ok(Some(upload)),
            Err(RouteError::Absent(_) | RouteError::NotRead(NotRead::NoSuchUpload)) => Ok(None),
            Err(_) => Err(RecordUnavailable),
        }
    }

    fn feeds(&self) -> Option<Arc<dyn FeedSource>> {
        Some(Arc::new(self.clone()))
    }
}

/// A bucket's policy, compiled.
struct CompiledBucketPolicy {
    revision: u64,
    /// `Err` if the stored policy cannot be parsed; then only the root key has access.
    policy: Result<Option<Arc<Policy>>, ()>,
    restricted: bool,
    /// The bucket's ACL if ACLs are enabled, and whether grants to groups apply.
    list: Option<(Acl, bool)>,
    /// The length of the policy's text, in bytes.
    policy_len: usize,
}

/// Makes authorization decisions, and caches compiled bucket policies.
#[derive(Default)]
pub struct Authorizer {
    compiled: Mutex<SizedCache<Arc<CompiledBucketPolicy>>>,
    audiences: BucketFacts<Audience>,
}

/// The memory of a compiled policy or ACL for each byte of its text, and that of a cache entry besides.
const BYTES_PER_TEXT_BYTE: usize = 8;
const ENTRY_BYTES: usize = 512;

impl Authorizer {
    fn cached(&self, bucket: BucketId, revision: u64) -> Option<Arc<CompiledBucketPolicy>> {
        self.compiled.lock().get(bucket).filter(|known| known.revision == revision)
    }

    fn compiled(&self, bucket: &Bucket) -> Arc<CompiledBucketPolicy> {
        if let Some(known) = self.cached(bucket.id, bucket.revision) {
            return known;
        }
        let policy = match bucket.document(Document::Policy).map(|text| Policy::bucket(text, bucket.name.as_str())) {
            None => Ok(None),
            Some(Ok(policy)) => Ok(Some(Arc::new(policy))),
            Some(Err(error)) => {
                tracing::error!(bucket = %bucket.name, %error, "invalid bucket policy; only the root key has access");
                Err(())
            }
        };
        let public = policy.as_ref().is_ok_and(|policy| policy.as_deref().is_some_and(public::is_public));
        let restricted = public && PublicAccess::of(bucket).restrict_public_buckets;
        let list = Ownership::of(bucket).lists_count().then(|| ownership::list_of(bucket));
        let list = list.map(|list| (list, !PublicAccess::of(bucket).ignore_public_acls));
        let text_len = |kind| bucket.document(kind).map_or(0, str::len);
        let policy_len = text_len(Document::Policy);
        let compiled =
            Arc::new(CompiledBucketPolicy { revision: bucket.revision, policy, restricted, list, policy_len });

        let bytes = ENTRY_BYTES + BYTES_PER_TEXT_BYTE * (policy_len + text_len(Document::Acl));
        self.compiled.lock().insert(bucket.id, compiled.clone(), bytes);
        compiled
    }

    /// Decides whether `who` may perform one action. If that depended on an object's ACL or tags, also returns which
    /// object.
    pub async fn decide(
        &self,
        buckets: Option<&dyn BucketSource>,
        context: &CallerContext<'_>,
        required: &RequiredAction<'_>,
        params: &Params,
        bucket: Option<&Bucket>,
    ) -> Result<(Decision, Option<DecisionSubject>), RecordUnavailable> {
        let compiled = bucket.map(|bucket| self.compiled(bucket));
        Self::decide_by(compiled.as_deref(), buckets, context, required, params, bucket).await
    }

    /// Takes the bucket's policy and ACL from `compiled`, so its record need not have them.
    async fn decide_by(
        compiled: Option<&CompiledBucketPolicy>,
        buckets: Option<&dyn BucketSource>,
        context: &CallerContext<'_>,
        required: &RequiredAction<'_>,
        params: &Params,
        bucket: Option<&Bucket>,
    ) -> Result<(Decision, Option<DecisionSubject>), RecordUnavailable> {
        let who = context.who;
        let own = match compiled.map(|compiled| &compiled.policy) {
            None | Some(Ok(None)) => None,
            Some(Ok(Some(policy))) => Some(&**policy),
            Some(Err(())) => return Ok((Decision::NotAllowed, None)),
        };
        let (identity, session) = who.policies();
        let all = || identity.iter().chain(session).map(|(_, policy)| &**policy).chain(own);
        let mut seen = None;
        if ActionKey::ExistingTag.applies_to(required.action)
            && let (Some(bucket), Some(buckets)) = (bucket, buckets)
            && all().any(|policy| policy.asks_for(EXISTING_TAGS))
        {
            seen = Some(buckets.record(bucket, required.place.key, required.place.version).await?);
        }
        let of = |record: &Option<ObjectAccessRecord>| {
            // Tags that only statements about other actions test must not make concurrent writes of this one fail.
            let mut statements = all().flat_map(|policy| &policy.statements);
            let is_tested = statements.any(|it| it.covers_action(required.action) && it.asks_for(EXISTING_TAGS));
            let tested = seen.as_ref().filter(|_| is_tested);
            let tags = tested.map(|seen| seen.as_ref().map(|record| record.tags.clone()).unwrap_or_default());
            Some(DecisionSubject(record.as_ref().map(|record| record.basis.clone()), tags))
        };
        // A caller who is denied because of an object's tags must not learn whether the object exists.
        let by_tags = |decision: &Decision| seen.as_ref().filter(|_| decision.is_allowed()).and_then(of);
        let old_tags = seen.as_ref().and_then(|record| record.as_ref()).map(|record| &record.tags);
        let facts = RequestFacts { context, required, params, old_tags, bucket };
        let resource = required.place.arn();
        let restricted = compiled.is_some_and(|compiled| compiled.restricted);
        let weigh = |AclVerdict { owner, granted }| {
            let (identity, session) = (named(identity), named(session));
            let question =
                AccessQuery { action: required.action, resource: &resource, caller: who.caller(), facts: &facts };
            let all = PolicySet { identity: &identity, session: &session, bucket: own, owner, granted, restricted };
            if seen.is_some() { evaluate_concealing_tags(&question, &all) } else { evaluate(&question, &all) }
        };
        let list = compiled.and_then(|compiled| compiled.list.as_ref());
        let (Some(bucket), Some(buckets), Some((list, public))) = (bucket, buckets, list) else {
            let owner = bucket.is_some_and(|bucket| who.owns(&bucket.owner));
            let decision = weigh(AclVerdict { owner, granted: false });
            let basis = by_tags(&decision);
            return Ok((decision, basis));
        };
        let caller = who.owner();
        let judged = |action, object| {
            let of_bucket = OwnedAcl { owner: &bucket.owner, list: Some(list) };
            let lists = Acls { bucket: of_bucket, object, public: *public };
            weigh(acl::judge(action, caller.as_deref(), &lists))
        };
        if required.reason == RequirementReason::NewAcl {
            let decision = judged("s3:PutObject", None);
            let basis = by_tags(&decision);
            return Ok((decision, basis));
        }
        if !acl::needs_object(required.action) {
            let decision = judged(required.action, None);
            let basis = by_tags(&decision);
            return Ok((decision, basis));
        }
        // If the policies decide on their own, the object need not be read.
        let by_policies = weigh(AclVerdict::default());
        if by_policies != Decision::NotAllowed {
            let basis = by_tags(&by_policies);
            return Ok((by_policies, basis));
        }
        let record = match &seen {
            Some(record) => record,
            None => &buckets.record(bucket, required.place.key, required.place.version).await?,
        };
        let object = record.as_ref().map(|record| OwnedAcl { owner: &record.owner, list: record.acl.as_ref() });
        Ok((judged(required.action, object), of(record)))
    }

    /// The explicit denial of an action that needs no grant, if there is one.
    pub fn denial(&self, facts: &RequestFacts<'_>) -> Option<Decision> {
        let (who, compiled) = (facts.context.who, facts.bucket.map(|bucket| self.compiled(bucket)));
        let bucket = compiled.as_ref().and_then(|compiled| compiled.policy.as_ref().ok()?.as_deref());
        let (identity, session, resource) =
            (named(who.policies().0), named(who.policies().1), facts.required.place.arn());
        let question = AccessQuery { action: facts.required.action, resource: &resource, caller: who.caller(), facts };
        let all = PolicySet { identity: &identity, session: &session, bucket, ..PolicySet::default() };
        Some(evaluate(&question, &all)).filter(Decision::is_denied)
    }

    /// Whether a policy of the caller or of `bucket` refers to a condition key that begins with `prefix` (lower case).
    pub fn asks_for(&self, who: &CallerIdentity, bucket: Option<&Bucket>, prefix: &str) -> bool {
        let (compiled, (identity, limits)) = (bucket.map(|bucket| self.compiled(bucket)), who.policies());
        let own = compiled.iter().flat_map(|compiled| compiled.policy.iter().flatten());
        identity.iter().chain(limits).map(|(_, policy)| policy).chain(own).any(|policy| policy.asks_for(prefix))
    }
}
