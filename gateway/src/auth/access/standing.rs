//! Repeats the access check of a request that waits. Keys, sessions and policies can change meanwhile.

use std::sync::Arc;

use holdfast_gateway_protocol::error::slow_down;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{Change, ChangeKind};
use holdfast_wire::id::BucketId;
use holdfast_wire::object::Upload;
use s3s::{S3Result, s3_error};

use super::{AccessChecker, denied, reject, token};
use crate::auth::Keyring;
use crate::auth::authorize::{BucketLookup, BucketSource, ObjectAccessRecord, RecordUnavailable};
use crate::auth::directory::Fingerprint;
use crate::auth::facts::CallerContext;
use crate::auth::required::{RequiredAction, ResourceRef, required};
use crate::call::{Call, CallerIdentity, Params};

/// Whoever may configure notifications can have the names and addresses of writers sent to a target anyway.
const SEE_WRITERS: &str = "s3:PutBucketNotification";

/// The caller of a long request, tied to the secret key with which it began.
pub struct StandingCaller {
    keyring: Arc<Keyring>,
    secret: Option<Fingerprint>,
}

impl StandingCaller {
    pub fn of(checker: &AccessChecker, call: &Call) -> Self {
        let secret = call.who().and_then(CallerIdentity::access_key).and_then(|key| checker.keyring.mark(key));
        Self { keyring: checker.keyring.clone(), secret }
    }

    /// The caller with its current policies. Fails once its key or session no longer works.
    pub async fn identify(&self, call: &Call) -> S3Result<CallerIdentity> {
        let Some(key) = call.who().and_then(CallerIdentity::access_key) else {
            return Ok(CallerIdentity::Anonymous);
        };
        let token = match call.form() {
            Some(form) => form.token().map(str::to_owned),
            None => token(&call.head.headers, &call.head.uri),
        };
        let who = self.keyring.identify(key, token.as_deref()).await?;
        // The secret was replaced or re-encrypted. The signature of the client's next request shows which.
        if self.keyring.mark(key) == self.secret { Ok(who) } else { Err(slow_down()) }
    }

    /// Whether the current identities and policies allow all that the request's permit does.
    pub async fn is_still_allowed(&self, checker: &AccessChecker, call: &Call) -> bool {
        let Ok(who) = self.identify(call).await else { return false };
        // No policy decides about the requests of another site.
        let Ok(granted) = call.permit() else { return true };

        let repeated = Call::new(call.id, call.operation, call.origin, call.head.clone());
        repeated.identify(who);
        if let Some(form) = call.form() {
            repeated.read_form(form.clone());
        }
        let Ok(current) = checker.authorize(&repeated, granted.intent().clone()).await else { return false };
        granted.allowed().iter().zip(current.allowed()).all(|(was_allowed, is_allowed)| !was_allowed || *is_allowed)
    }
}

/// The access of an authorized request, tied to the secret key and the bucket with which it began.
pub struct StandingAccess {
    checker: AccessChecker,
    call: Arc<Call>,
    caller: StandingCaller,
    /// `None` during the first check.
    bucket: Option<BucketId>,
}

/// The result of a successful check.
pub struct FeedGrant {
    /// The record whose policy was evaluated.
    pub bucket: Arc<Bucket>,
    /// Whether the caller may see who wrote an object, and from which address.
    pub sees_writers: bool,
    /// The caller, with the policies that were evaluated.
    who: CallerIdentity,
}

impl StandingAccess {
    pub async fn open(checker: AccessChecker, call: Arc<Call>) -> S3Result<(Self, FeedGrant)> {
        let access = Self { caller: StandingCaller::of(&checker, &call), checker, call, bucket: None };
        let grant = access.check().await?;
        Ok((Self { bucket: Some(grant.bucket.id), ..access }, grant))
    }

    /// Evaluates the request again, with the current identities, policies and time.
    pub async fn check(&self) -> S3Result<FeedGrant> {
        let (checker, call) = (&self.checker, &*self.call);
        let (intent, who) = (call.permit()?.intent(), self.identify().await?);
        let bucket = match checker.bucket(&who, &intent.target.bucket).await? {
            Some(bucket) if self.bucket.is_none_or(|id| id == bucket.id) => bucket,
            None if intent.target.bucket.is_empty() => return Err(s3_error!(InvalidBucketName)),
            // The bucket was recreated, or cannot be looked up at the moment.
            Some(_) | None => return Err(slow_down()),
        };
        if who.is_root() {
            return Ok(FeedGrant { bucket, sees_writers: true, who });
        }
        let context = CallerContext::of(call, &who, checker.keyring.now_ms(), &checker.region);
        for required in required(call.operation, intent, Some(&bucket)).ok_or_else(|| denied("Access Denied"))? {
            let (decision, _) = checker.decide(&context, &required, &intent.params, Some(&bucket)).await?;
            if !decision.is_allowed() {
                return Err(reject(call, &who, required.action, required.place.arn(), decision));
            }
        }
        let writers = RequiredAction::new(SEE_WRITERS, ResourceRef::from(&intent.target));
        let (decision, _) = checker.decide(&context, &writers, &intent.params, Some(&bucket)).await?;
        Ok(FeedGrant { bucket, sees_writers: decision.is_allowed(), who })
    }

    /// Whether the caller may read the version that a change is about. It may not if that depends on the version's tags or
    /// ACL, because the key may already hold another object.
    pub async fn may_read(&self, grant: &FeedGrant, change: &Change) -> bool {
        if grant.who.is_root() {
            return true;
        }
        let checker = &self.checker;
        let context = CallerContext::of(&self.call, &grant.who, checker.keyring.now_ms(), &checker.region);
        let (version, params) = (change.version.map(|version| version.to_string()), Params::default());
        let current = ResourceRef { bucket: grant.bucket.name.as_str(), key: change.key.as_str(), version: None };
        // A new version is the current one, while a change of tags or locks can concern any.
        let is_new = matches!(change.kind, ChangeKind::Put | ChangeKind::Copied | ChangeKind::Completed);
        let as_current = (is_new || version.is_none()).then(|| RequiredAction::new("s3:GetObject", current));
        let by_id = ResourceRef { version: version.as_deref(), ..current };
        let as_version = version.is_some().then(|| RequiredAction::new("s3:GetObjectVersion", by_id));
        for required in [as_current, as_version] {
            let Some(required) = required else { continue };
            let decided =
                checker.authorizer.decide(Some(&NoRecords), &context, &required, &params, Some(&grant.bucket));
            if decided.await.is_ok_and(|(decision, _)| decision.is_allowed()) {
                return true;
            }
        }
        false
    }

    async fn identify(&self) -> S3Result<CallerIdentity> {
        let is_signed = self.call.who().and_then(CallerIdentity::access_key).is_some();
        if is_signed {
            self.checker.check_not_expired(&self.call.head)?;
        }
        self.caller.identify(&self.call).await
    }
}

/// Fails every decision that needs an object's tags or ACL.
struct NoRecords;

#[async_trait::async_trait]
impl BucketSource for NoRecords {
    async fn find(&self, _: &str) -> BucketLookup {
        BucketLookup::Unknown
    }

    async fn record(
        &self,
        _: &Bucket,
        _: &str,
        _: Option<&str>,
    ) -> Result<Option<ObjectAccessRecord>, RecordUnavailable> {
        Err(RecordUnavailable)
    }

    async fn upload(&self, _: &Bucket, _: &str, _: &str) -> Result<Option<Upload>, RecordUnavailable> {
        Err(RecordUnavailable)
    }
}
