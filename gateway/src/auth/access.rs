//! The access check for S3 requests: identifies the caller and checks all the permissions that the parsed request
//! [requires](super::required).
//!
//! ```text
//!  signature ─▶ admit ─▶ s3s parses the input ─▶ Intent ─▶ authorize ─▶ Permit ─▶ handler or remote store ─▶ redact
//! ```
//! Only [`AccessChecker::authorize`] creates an [`AccessPermit`], and no operation runs without one.

mod every_key;
mod inherited_tags;
mod standby;
mod standing;
mod tenant;
mod time;

use std::sync::Arc;

use holdfast_gateway_iam::policy::keys::ActionKey;
use holdfast_gateway_iam::policy::{Decision, StatementSource};
use holdfast_gateway_protocol::error::slow_down;
use holdfast_gateway_protocol::operation::{Operation, OperationSupport, RequirementCondition, RequirementTarget};
use holdfast_gateway_protocol::query;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::remote::RemoteBucket;
use http::{HeaderMap, Uri, header};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

pub use self::standby::is_fenced;
pub(super) use self::standby::withholds_names;
pub use self::standing::{FeedGrant, StandingAccess, StandingCaller};
use super::authorize::{Authorizer, BucketLookup, BucketSource, RecordUnavailable};
use super::facts::CallerContext;
use super::keyring::Keyring;
use super::required::{RequiredAction, RequirementReason, ResourceRef, alternative, required};
use super::upload;
use crate::admission::StoredBytes;
use crate::call::{
    AccessPermit, Call, CallerIdentity, DecisionSubject, DeniedAction, Intent, ListPermission, ObjectName, Params,
    SignedHead,
};
use crate::guard::credentials::SECURITY_TOKEN;
use crate::minio::PendingBuckets;

/// The access check. Cheap to clone.
#[derive(Clone)]
pub struct AccessChecker {
    keyring: Arc<Keyring>,
    buckets: Option<Arc<dyn BucketSource>>,
    authorizer: Arc<Authorizer>,
    region: Arc<str>,
    stored: Arc<StoredBytes>,
    pending: Option<Arc<dyn PendingBuckets>>,
}

impl AccessPermit {
    /// The context in which the request was authorized, for the checks that its handler makes.
    pub(super) fn context<'a>(&'a self, call: &'a Call, who: &'a CallerIdentity) -> CallerContext<'a> {
        CallerContext::of(call, who, self.now_ms(), self.region())
    }
}

/// Response headers that a reader sees only with a further action: "HeadObject" in the S3 API reference.
const GUARDED_HEADERS: [(&str, &str); 4] = [
    ("x-amz-object-lock-mode", "s3:GetObjectRetention"),
    ("x-amz-object-lock-retain-until-date", "s3:GetObjectRetention"),
    ("x-amz-object-lock-legal-hold", "s3:GetObjectLegalHold"),
    ("x-amz-tagging-count", "s3:GetObjectTagging"),
];

impl AccessChecker {
    /// Without `buckets` no bucket can be looked up, and only the root key has access.
    pub fn new(keyring: Arc<Keyring>, buckets: Option<Arc<dyn BucketSource>>, region: String) -> Self {
        Self {
            keyring,
            buckets,
            authorizer: Arc::default(),
            region: region.into(),
            stored: Arc::default(),
            pending: None,
        }
    }

    /// Creates each of these buckets when an admitted request first names it.
    pub fn with_pending(self, pending: Option<Arc<dyn PendingBuckets>>) -> Self {
        Self { pending, ..self }
    }

    /// Identifies the caller of a request whose signature by `access_key` is valid, and admits it for its tenant.
    /// Refuses it early, before its document is read, if the path alone decides.
    pub async fn admit(&self, call: &Call, access_key: Option<&str>, (bucket, key): (&str, &str)) -> S3Result<()> {
        if access_key.is_some() {
            self.check_not_expired(&call.head)?;
        }
        let who = self.enter(call, access_key, bucket).await?;
        let operation = call.operation;
        let refused = operation.row().support == OperationSupport::Refused;
        if !who.is_root() && (refused || (!call.head.method.is_safe() && is_decided_by_path(operation))) {
            let intent = Intent { target: ObjectName::new(bucket, key), ..Intent::default() };
            Box::pin(self.check(call, &intent)).await?;
        }
        // Otherwise s3s would first complain about a missing or malformed body.
        if refused {
            return Err(s3_error!(NotImplemented, "{} is not implemented", operation.name()));
        }
        if operation == Operation::ListBuckets {
            call.show(self.shows());
        }
        call.admit();
        Ok(())
    }

    /// Authorizes a parsed request. A refused object of DeleteObjects is an error of that object, not of the request.
    pub async fn authorize<'a>(&self, call: &'a Call, intent: Intent) -> S3Result<&'a AccessPermit> {
        let CallerContext { who, now_ms, .. } = self.context(call)?;
        call.notes().source.clone_from(&intent.source);
        let (mut based_on, mut allowed) = (None, vec![true; intent.batch.len()]);
        if !who.is_root() && intent.batch.is_empty() {
            based_on = match Box::pin(self.check(call, &intent)).await {
                Err(error) if is_denial(&error) && intent.upload.is_some() => {
                    Box::pin(self.check_as_created(call, &intent)).await?.ok_or(error)?
                }
                checked => checked?,
            };
        }
        for (one, allowed) in intent.batch.iter().zip(&mut allowed).filter(|_| !who.is_root()) {
            match Box::pin(self.check(call, one)).await {
                Err(error) if is_denial(&error) => *allowed = false,
                checked => drop(checked?),
            }
        }
        // AWS refuses the whole request of an anonymous caller who may delete nothing at all.
        if matches!(who, CallerIdentity::Anonymous) && !allowed.is_empty() && !allowed.contains(&true) {
            return Err(denied("Access Denied"));
        }
        if self.may_exceed_stored_bytes(call.operation) {
            Box::pin(self.check_stored_bytes(call, &intent.target.bucket)).await?;
        }
        #[expect(clippy::disallowed_methods, reason = "this is the access check")]
        let permit = AccessPermit::issue(intent, based_on, allowed, now_ms, self.region.clone());
        Ok(call.grant(permit))
    }

    /// Removes the response headers that the caller of a read has no right to see.
    pub async fn redact(&self, call: &Call, headers: &mut HeaderMap) {
        let is_read = matches!(call.operation, Operation::GetObject | Operation::HeadObject);
        if !is_read || call.who().is_some_and(CallerIdentity::is_root) {
            return;
        }
        let (Ok(context), Ok(permit)) = (self.context(call), call.permit()) else { return };
        for (name, action) in GUARDED_HEADERS {
            if !headers.contains_key(name) {
                continue;
            }
            let place = ResourceRef::from(&permit.intent().target);
            let required = match (action, place.version) {
                ("s3:GetObjectTagging", Some(_)) => {
                    RequiredAction { action: "s3:GetObjectVersionTagging", place, reason: RequirementReason::Implied }
                }
                ("s3:GetObjectTagging", None) => RequiredAction { action, place, reason: RequirementReason::Implied },
                _ => RequiredAction::new(action, place),
            };
            if !Box::pin(self.may(&context, &required, &Params::default())).await.unwrap_or(false) {
                headers.remove(name);
            }
        }
    }

    /// Whether the caller may perform an action on an object that the request does not name.
    pub async fn may_also(&self, call: &Call, action: &'static str, object: &ObjectName) -> bool {
        let Ok(context) = self.context(call) else { return false };
        let required = RequiredAction::new(action, ResourceRef::from(object));
        context.who.is_root() || self.may(&context, &required, &Params::default()).await.unwrap_or(false)
    }

    /// Whether the caller may learn that the object which the request reads or changes does not exist.
    pub async fn may_learn_absence(&self, call: &Call) -> S3Result<bool> {
        let (Ok(context), Ok(intent)) = (self.context(call), call.permit().map(AccessPermit::intent)) else {
            return Ok(true);
        };
        let place = ResourceRef::from(intent.source.as_ref().unwrap_or(&intent.target));
        Ok(context.who.is_root()
            || place.key.is_empty()
            || self.may_list(&context, place, RequirementReason::Implied).await?)
    }

    /// Identifies the caller. A form upload was identified when the form was read, because s3s gets it without its
    /// signature.
    async fn caller(&self, call: &Call, access_key: Option<&str>) -> S3Result<CallerIdentity> {
        let SignedHead { headers, uri, .. } = &call.head;
        let who = match access_key.filter(|_| call.operation != Operation::PostObject) {
            None => CallerIdentity::Anonymous,
            Some(_) if signed_for_another(headers, uri) => {
                return Err(denied("The request signature is scoped to a different service"));
            }
            Some(access_key) => self.keyring.identify(access_key, token(headers, uri).as_deref()).await?,
        };
        Ok(who)
    }

    fn context<'a>(&'a self, call: &'a Call) -> S3Result<CallerContext<'a>> {
        let who = call.who().ok_or_else(|| denied("Access Denied"))?;
        Ok(CallerContext::of(call, who, self.keyring.now_ms(), &self.region))
    }

    /// The bucket whose policy applies; `None` for the account.
    async fn bucket(&self, who: &CallerIdentity, name: &str) -> S3Result<Option<Arc<Bucket>>> {
        let found = match &self.buckets {
            _ if name.is_empty() => return Ok(None),
            Some(buckets) => buckets.find(name).await,
            None => BucketLookup::Unknown,
        };
        match found {
            BucketLookup::Found(bucket) => standby::check_not_fenced(who, &bucket).map(|()| Some(bucket)),
            BucketLookup::Missing => Err(S3Error::new(S3ErrorCode::NoSuchBucket)),
            // Without the bucket's policy nothing allows an anonymous request.
            BucketLookup::Unknown if matches!(who, CallerIdentity::Anonymous) => Ok(None),
            BucketLookup::Unknown => Err(slow_down()),
        }
    }

    async fn decide(
        &self,
        context: &CallerContext<'_>,
        required: &RequiredAction<'_>,
        params: &Params,
        bucket: Option<&Bucket>,
    ) -> S3Result<(Decision, Option<DecisionSubject>)> {
        let deciding = self.authorizer.decide(self.buckets.as_deref(), context, required, params, bucket);
        let decided = deciding.await.map_err(|RecordUnavailable| slow_down())?;
        if let Some(bucket) = bucket.filter(|_| decided.0.is_allowed()) {
            self.check_not_held(context.who, required.action, bucket).await?;
        }
        if decided.0.is_allowed() {
            self.check_despite_doubt(context, required, params, bucket).await?;
        }
        Ok(decided)
    }

    async fn may(&self, context: &CallerContext<'_>, required: &RequiredAction<'_>, params: &Params) -> S3Result<bool> {
        let bucket = self.bucket(context.who, required.place.bucket).await?;
        Ok(self.decide(context, required, params, bucket.as_deref()).await?.0.is_allowed())
    }

    /// Whether a listing could show the caller that a key does not exist.
    async fn may_list(
        &self,
        context: &CallerContext<'_>,
        place: ResourceRef<'_>,
        reason: RequirementReason,
    ) -> S3Result<bool> {
        let list =
            RequiredAction { action: "s3:ListBucket", place: ResourceRef { key: "", version: None, ..place }, reason };
        self.may(context, &list, &Params::default().with(ActionKey::Prefix, Some(place.key))).await
    }

    /// Fails unless the caller may do all that `intent` requires. Returns the object on whose ACL or tags that
    /// depended.
    async fn check(&self, call: &Call, intent: &Intent) -> S3Result<Option<DecisionSubject>> {
        let (context, target) = (self.context(call)?, ResourceRef::from(&intent.target));
        // The policy of an existing bucket with the same name does not apply to creating a bucket.
        let own = match call.operation {
            Operation::CreateBucket => None,
            _ => self.bucket(context.who, target.bucket).await?,
        };
        let Some(all) = required(call.operation, intent, own.as_deref()) else {
            call.notes().refused =
                Some(DeniedAction { action: String::new(), resource: target.arn(), decision: Decision::NotAllowed });
            return Err(denied("This access key is not authorized to perform this operation"));
        };
        // The object that supplies the bytes of the response or the copy.
        let read = intent.source.as_ref().map_or(target, ResourceRef::from);
        let mut basis = None;
        for mut required in all {
            let bucket = match required.place.bucket {
                name if name == target.bucket => own.clone(),
                name => self.bucket(context.who, name).await?,
            };
            if let Some(bucket) = &bucket {
                standby::check_rules_are_current(call, bucket)?;
            }
            let (mut decision, judged) = self.decide(&context, &required, &intent.params, bucket.as_deref()).await?;
            if let Some(other) = alternative(call.operation, &required).filter(|_| !decision.is_denied()) {
                let (second, _) = Box::pin(self.decide(&context, &other, &intent.params, bucket.as_deref())).await?;
                // If neither is allowed, the error names the alternative, which is what AWS's clients look for.
                if second.is_denied() || !decision.is_allowed() {
                    (required, decision) = (other, second);
                }
            }
            let absent = matches!(judged, Some(DecisionSubject(None, _))) && decision == Decision::NotAllowed;
            if let Some(judged) = judged.filter(|_| required.place == read) {
                basis = Some(same_object(basis, judged)?);
            }
            if !decision.is_allowed()
                && !(absent && Box::pin(self.may_list(&context, required.place, RequirementReason::Direct)).await?)
            {
                return Err(reject(call, context.who, required.action, required.place.arn(), decision));
            }
        }
        if let Some(source) = intent.source.as_ref().filter(|_| intent.params.inherits_tags)
            && let Some(judged) = Box::pin(self.check_inherited_tags(call, source, &intent.target)).await?
        {
            basis = Some(same_object(basis, judged)?);
        }
        Ok(basis)
    }

    /// Checks a part, or the completion of an upload, [with the parameters of the upload](upload). `None` if it stays
    /// refused.
    async fn check_as_created(&self, call: &Call, intent: &Intent) -> S3Result<Option<Option<DecisionSubject>>> {
        let bucket = self.bucket(self.context(call)?.who, &intent.target.bucket).await?;
        let (Some(buckets), Some(bucket), Some(id)) = (&self.buckets, bucket, &intent.upload) else { return Ok(None) };
        let spellings =
            match buckets.upload(&bucket, &intent.target.key, id).await.map_err(|RecordUnavailable| slow_down())? {
                Some(found) => upload::spellings(&intent.params, &found, &bucket),
                None if RemoteBucket::needed_by(&bucket).is_some() => vec![upload::remote(&intent.params)],
                None => Vec::new(),
            };
        for params in spellings {
            match self.check(call, &Intent { params, ..intent.clone() }).await {
                Err(error) if is_denial(&error) => {}
                checked => {
                    call.notes().refused = None;
                    return checked.map(Some);
                }
            }
        }
        Ok(None)
    }

    /// Decides which buckets ListBuckets shows to a caller.
    fn shows(&self) -> Box<ListPermission> {
        let access = self.clone();
        Box::new(move |call, router, query, wanted| {
            let access = access.clone();
            Box::pin(async move {
                let Ok(context) = access.context(call) else { return Ok(Vec::new()) };
                access.authorizer.shown_buckets(router, &context, query, wanted).await
            })
        })
    }
}

/// Combines the subjects of two decisions. Fails if the object changed between them, because neither then covers both.
fn same_object(earlier: Option<DecisionSubject>, later: DecisionSubject) -> S3Result<DecisionSubject> {
    let Some(DecisionSubject(object, tags)) = earlier else { return Ok(later) };
    let is_retagged = tags.is_some() && later.1.is_some() && tags != later.1;
    if object != later.0 || is_retagged { Err(slow_down()) } else { Ok(DecisionSubject(object, tags.or(later.1))) }
}

/// Whether no parameter can change the decision about an operation.
fn is_decided_by_path(operation: Operation) -> bool {
    let has_keys = |action| ActionKey::ALL.iter().any(|key| key.actions().is_some() && key.applies_to(action));
    // No policy decides about the other site's key.
    !operation.is_of_partner()
        && operation.row().needs.iter().all(|need| {
            need.on == RequirementTarget::Bucket && need.when == RequirementCondition::Always && !has_keys(need.action)
        })
}

/// Notes a denial for the audit log, and returns the error for the caller.
pub(super) fn reject(call: &Call, who: &CallerIdentity, action: &str, resource: String, decision: Decision) -> S3Error {
    let refused = DeniedAction { action: action.to_owned(), resource, decision };
    let message = explain(who, &refused);
    call.notes().refused = Some(refused);
    denied(message)
}

fn denied(message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    S3Error::with_message(S3ErrorCode::AccessDenied, message)
}

fn is_denial(error: &S3Error) -> bool {
    *error.code() == S3ErrorCode::AccessDenied
}

/// The denial message. It may describe the caller's own policies, but reveals nothing about the bucket's.
fn explain(who: &CallerIdentity, DeniedAction { action, resource, decision }: &DeniedAction) -> String {
    let why = match (decision, who) {
        (_, CallerIdentity::Anonymous) => return "Access Denied".to_owned(),
        (Decision::Denied(StatementSource::Identity { .. }), _) => "with an explicit deny in an identity-based policy",
        (Decision::Denied(StatementSource::Session { .. }), CallerIdentity::User { .. }) => {
            "with an explicit deny in the access key's policy"
        }
        (Decision::Denied(StatementSource::Session { .. }), _) => "with an explicit deny in a session policy",
        (Decision::Denied(StatementSource::Bucket { .. } | StatementSource::Ownership | StatementSource::List), _) => {
            "with an explicit deny in a resource-based policy"
        }
        (Decision::NotInSession, CallerIdentity::User { .. }) => {
            "because the access key's policy does not allow the action"
        }
        (Decision::NotInSession, _) => "because no session policy allows the action",
        (Decision::NotAllowed | Decision::Allowed(_), _) => "because no identity-based policy allows the action",
    };
    let who = who.arn();
    format!("User: {who} is not authorized to perform: {action} on resource: \"{resource}\" {why}")
}

/// The first parameter of the query with this name in any case.
fn parameter(uri: &Uri, name: &str) -> Option<String> {
    let mut pairs = query::pairs(uri.query().unwrap_or_default());
    pairs.find(|pair| pair.name.eq_ignore_ascii_case(name)).map(|pair| pair.value.into_owned())
}

/// The session token, from the header or the query. Some clients send an empty one if `AWS_SESSION_TOKEN` is set but
/// empty, which counts as none.
pub(crate) fn token(headers: &HeaderMap, uri: &Uri) -> Option<String> {
    let in_header = headers.get(SECURITY_TOKEN).and_then(|value| value.to_str().ok()).map(str::to_owned);
    let is_set = |token: &String| !token.is_empty();
    in_header.filter(is_set).or_else(|| parameter(uri, "X-Amz-Security-Token").filter(is_set))
}

/// Whether the signature is scoped to a service other than S3.
fn signed_for_another(headers: &HeaderMap, uri: &Uri) -> bool {
    let in_header = headers.get(header::AUTHORIZATION).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let text = in_header.or_else(|| parameter(uri, "X-Amz-Credential").map(Into::into));
    text.is_some_and(|text| !text.contains("/s3/aws4_request"))
}
