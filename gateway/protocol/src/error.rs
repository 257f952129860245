//! Maps internal errors to S3 errors. This is the only place where HTTP statuses and error codes are chosen.

use holdfast_cluster::router::RouteError;
use holdfast_wire::condition::{ReadRefusal, UnmetCondition};
use holdfast_wire::feed::FeedRefusal;
use holdfast_wire::object::Summary;
use holdfast_wire::replication::{ReplicationRefusal, SiteRole};
use holdfast_wire::request::{NotRead, Refusal, RootRefusal};
use holdfast_wire::site::SiteRefusal;
use http::header::{ALLOW, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderName, LAST_MODIFIED, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, StatusCode};
use s3s::{S3Error, S3ErrorCode, s3_error};

use crate::body::IntakeError;
use crate::checksum::claim::{ChecksumClaimError, ChecksumMismatch};
use crate::header::{SEQ, http_date};
use crate::refusal::{GuardRefusal, SLOW_DOWN};

const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");
const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");

/// Seconds after which a client may try again.
const RETRY_AFTER_S: &str = "1";

/// An invalid argument that the error code alone does not identify. It is attached as the source of an
/// [`S3Error`], so that the server can name the argument in the error document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadArgument {
    /// The version ID in the request.
    #[error("Invalid version id specified")]
    Version,
    /// The `x-amz-acl` header.
    #[error("The canned ACL you requested does not exist")]
    CannedAcl,
}

impl From<BadArgument> for S3Error {
    fn from(argument: BadArgument) -> Self {
        let mut error = Self::with_message(S3ErrorCode::InvalidArgument, argument.to_string());
        error.set_source(Box::new(argument));
        error
    }
}

/// 503 `SlowDown` with `Retry-After`, which asks the client to retry shortly.
pub fn slow_down() -> S3Error {
    retry_later(SLOW_DOWN)
}

/// Like [`slow_down`], with a message that names the cause.
pub fn retry_later(message: &'static str) -> S3Error {
    let error = S3Error::with_message(S3ErrorCode::SlowDown, message);
    with_headers(error, [(RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_S))])
}

/// Builds a 501 error. `what` is the subject of the sentence "… is not implemented".
pub fn not_implemented(what: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::NotImplemented, format!("{what} is not implemented"))
}

/// An error whose code s3s does not know.
pub fn custom(code: &'static str, status: StatusCode, message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(status);
    error
}

/// Adds headers to an error. Setting headers replaces all existing ones, so this preserves the content type.
fn with_headers(mut error: S3Error, headers: impl IntoIterator<Item = (HeaderName, HeaderValue)>) -> S3Error {
    let mut all: HeaderMap = headers.into_iter().collect();
    all.insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    error.set_headers(all);
    error
}

/// The S3 error for a request that the cluster did not carry out.
pub fn of_route(error: RouteError) -> S3Error {
    match error {
        RouteError::NoSuchBucket => s3_error!(NoSuchBucket),
        RouteError::Root(refusal) => of_root(refusal),
        RouteError::Refused(refusal) => of_shard(refusal),
        RouteError::Absent(seq) => {
            let seq = HeaderValue::try_from(seq.to_string()).ok();
            with_headers(s3_error!(NoSuchKey), seq.map(|seq| (HeaderName::from_static(SEQ), seq)))
        }
        RouteError::NotRead(reason) => of_read(reason),
        RouteError::SlowDown(reason) => {
            tracing::debug!(reason, "returned SlowDown; the request was not applied");
            slow_down()
        }
        RouteError::Unknown(reason) => {
            tracing::warn!(reason, "returned SlowDown; the write may have been applied");
            slow_down()
        }
        RouteError::Aborted => IntakeError::Incomplete.into(),
    }
}

fn of_root(refusal: RootRefusal) -> S3Error {
    match refusal {
        RootRefusal::NoSuchBucket => s3_error!(NoSuchBucket),
        RootRefusal::BucketExists(_) => s3_error!(BucketAlreadyExists),
        RootRefusal::BucketBusy | RootRefusal::Changed => conflict(),
        RootRefusal::BucketNotEmpty => s3_error!(BucketNotEmpty),
        RootRefusal::BucketState(conflict) => custom("InvalidBucketState", StatusCode::CONFLICT, conflict.to_string()),
        RootRefusal::QuotaExceeded => quota_exceeded(),
        RootRefusal::TooManyBuckets { tenant, limit } => {
            s3_error!(TooManyBuckets, "The tenant {tenant} has reached its limit of {limit} buckets.")
        }
        RootRefusal::Feed(refusal) => of_feed(&refusal),
        RootRefusal::Replication(refusal) => of_replication(&refusal),
        RootRefusal::KmsTooEarly(reason) => kms_too_early(&reason),
        RootRefusal::Site(SiteRefusal::Follows(SiteRole::Demoting)) => slow_down(),
        RootRefusal::Site(SiteRefusal::Follows(_)) => {
            S3Error::with_message(S3ErrorCode::AccessDenied, refusal.to_string())
        }
        RootRefusal::Site(_) => custom("InvalidBucketState", StatusCode::CONFLICT, refusal.to_string()),
        RootRefusal::NoSuchNode
        | RootRefusal::TooFewNodes
        | RootRefusal::UncheckedNode(_)
        | RootRefusal::Identity(_)
        | RootRefusal::Remote(_)
        | RootRefusal::Erasure(_)
        | RootRefusal::Split(_) => S3Error::with_message(S3ErrorCode::InvalidRequest, refusal.to_string()),
    }
}

/// The S3 error for a refused change to a bucket's feed.
pub fn of_feed(refusal: &FeedRefusal) -> S3Error {
    let code = match refusal {
        FeedRefusal::NoSuchTarget(_) | FeedRefusal::TooManyTargets => S3ErrorCode::InvalidArgument,
        FeedRefusal::Undelivered => {
            return custom("BucketHasUndeliveredEvents", StatusCode::CONFLICT, refusal.to_string());
        }
        // The reason names nodes, which only operators may learn.
        FeedRefusal::TooEarly(reason) => {
            tracing::warn!(reason, "refused to enable a change feed before the rolling upgrade has finished");
            return s3_error!(InvalidRequest, "Events are not available until every node has been upgraded.");
        }
    };
    S3Error::with_message(code, refusal.to_string())
}

/// The S3 error for a refused change to a bucket's replication.
pub fn of_replication(refusal: &ReplicationRefusal) -> S3Error {
    let code = match refusal {
        ReplicationRefusal::NoDestination(_) | ReplicationRefusal::AmbiguousDestination(_) => {
            S3ErrorCode::InvalidRequest
        }
        ReplicationRefusal::Remote => S3ErrorCode::NotImplemented,
        ReplicationRefusal::NotReplicated => S3ErrorCode::ReplicationConfigurationNotFoundError,
        // The reason names nodes, which only operators may learn.
        ReplicationRefusal::TooEarly(reason) => {
            tracing::warn!(reason, "refused to start replication before the rolling upgrade has finished");
            return s3_error!(InvalidRequest, "Replication is not available until every node has been upgraded.");
        }
        ReplicationRefusal::Migrating
        | ReplicationRefusal::Role(_)
        | ReplicationRefusal::Suspended
        | ReplicationRefusal::Paired
        | ReplicationRefusal::NotStandby(_)
        | ReplicationRefusal::NotPrimary(_)
        | ReplicationRefusal::OtherPartner
        | ReplicationRefusal::EraOver(_)
        | ReplicationRefusal::NoEraLeft
        | ReplicationRefusal::DemotionOver
        | ReplicationRefusal::SiteMember
        | ReplicationRefusal::PassRunning => {
            return custom("InvalidBucketState", StatusCode::CONFLICT, refusal.to_string());
        }
    };
    S3Error::with_message(code, refusal.to_string())
}

fn of_shard(refusal: Refusal) -> S3Error {
    match refusal {
        Refusal::NoSuchBucket => s3_error!(NoSuchBucket),
        Refusal::BucketFrozen => conflict(),
        Refusal::NoSuchKey | Refusal::NotKept | Refusal::Condition(UnmetCondition::Missing) => s3_error!(NoSuchKey),
        Refusal::NoSuchVersion => s3_error!(NoSuchVersion, "The specified version does not exist."),
        Refusal::IsMarker => with_headers(
            s3_error!(MethodNotAllowed, "The specified method is not allowed against this resource."),
            [(DELETE_MARKER, HeaderValue::from_static("true")), (ALLOW, HeaderValue::from_static("DELETE"))],
        ),
        Refusal::Locked => s3_error!(AccessDenied, "Access Denied because object protected by object lock."),
        Refusal::NoLock => s3_error!(InvalidRequest, "Bucket is missing Object Lock Configuration"),
        Refusal::RetentionPast => s3_error!(InvalidArgument, "The retain until date must be in the future!"),
        Refusal::SameKey => s3_error!(InvalidRequest, "The source and destination keys must be different."),
        Refusal::NoSuchUpload => s3_error!(NoSuchUpload),
        Refusal::Condition(UnmetCondition::Different) | Refusal::InTheWay => s3_error!(PreconditionFailed),
        Refusal::InvalidPart { .. } => s3_error!(InvalidPart),
        Refusal::InvalidPartOrder => s3_error!(InvalidPartOrder),
        Refusal::PartTooSmall { .. } => s3_error!(EntityTooSmall),
        Refusal::QuotaExceeded => quota_exceeded(),
        Refusal::BacklogFull => retry_later(
            "The bucket has too many undelivered changes for a strict notification target or replication \
             destination. Writes resume when it has caught up.",
        ),
        Refusal::Standby => {
            s3_error!(AccessDenied, "The bucket is a read-only standby. Send writes to its primary site.")
        }
        Refusal::Fenced => s3_error!(
            AccessDenied,
            "The bucket is fenced after a failover or restore. It takes no writes until an operator promotes it."
        ),
        Refusal::TooEarly(reason) => kms_too_early(&reason),
        refusal @ (Refusal::NoHistory | Refusal::HeldByHistory) => {
            S3Error::with_message(S3ErrorCode::InvalidRequest, refusal.to_string())
        }
        Refusal::Demoting => retry_later("Writes are paused while the bucket is switched to its other site."),
        Refusal::SourceChanged
        | Refusal::Replica(_)
        | Refusal::WrongShard
        | Refusal::Moved(_)
        | Refusal::Remote
        | Refusal::NotAwaited
        | Refusal::ShareUsedUp { .. } => slow_down(),
    }
}

/// The reason names nodes, which only operators may learn.
fn kms_too_early(reason: &str) -> S3Error {
    tracing::warn!(reason, "refused to use SSE-KMS or a KMS key before the rolling upgrade has finished");
    retry_later("This kind of encryption is not available until every node and gateway is upgraded and running.")
}

fn quota_exceeded() -> S3Error {
    custom("QuotaExceeded", StatusCode::FORBIDDEN, "The bucket quota has been exceeded.")
}

/// The writer need not belong to the tenant, so the message does not name it.
pub fn tenant_bytes_exceeded(limit: u64) -> S3Error {
    let message =
        format!("The write would exceed the limit of {limit} stored bytes for the tenant that owns the bucket.");
    custom("QuotaExceeded", StatusCode::FORBIDDEN, message)
}

fn of_read(reason: NotRead) -> S3Error {
    match reason {
        NotRead::NoSuchBucket => s3_error!(NoSuchBucket),
        NotRead::Remote => slow_down(),
        NotRead::NoSuchKey => s3_error!(NoSuchKey),
        NotRead::NoSuchVersion => s3_error!(NoSuchVersion, "The specified version does not exist."),
        NotRead::DeleteMarker { summary, named } => of_marker(&summary, named),
        NotRead::NoSuchUpload => s3_error!(NoSuchUpload),
        NotRead::Condition { refusal: ReadRefusal::NotModified, summary } => {
            with_headers(s3_error!(NotModified), validators(&summary))
        }
        NotRead::Condition { refusal: ReadRefusal::PreconditionFailed, .. } => s3_error!(PreconditionFailed),
        NotRead::RangeNotSatisfiable { size } => {
            let range = HeaderValue::try_from(format!("bytes */{size}")).expect("digits are valid in a header value");
            with_headers(s3_error!(InvalidRange), [(CONTENT_RANGE, range)])
        }
        NotRead::NoSuchPart { .. } => s3_error!(InvalidPart, "The requested partnumber is not satisfiable"),
    }
}

/// The error for a delete marker: 404 if it is the current version, 405 if the client requested it by version ID.
fn of_marker(summary: &Summary, named: bool) -> S3Error {
    let error = match named {
        true => s3_error!(MethodNotAllowed, "The specified method is not allowed against this resource."),
        false => s3_error!(NoSuchKey),
    };
    let version = HeaderValue::try_from(summary.version().to_string()).ok();
    let modified = HeaderValue::try_from(http_date(summary.modified_ms)).ok().filter(|_| named);
    let headers =
        [(DELETE_MARKER, Some(HeaderValue::from_static("true"))), (VERSION_ID, version), (LAST_MODIFIED, modified)];
    let allow = named.then(|| (ALLOW, HeaderValue::from_static("DELETE")));
    with_headers(error, headers.into_iter().filter_map(|(name, value)| Some((name, value?))).chain(allow))
}

fn conflict() -> S3Error {
    s3_error!(
        OperationAborted,
        "A conflicting conditional operation is currently in progress against this resource. Please try again."
    )
}

/// The headers that a 304 carries.
fn validators(summary: &Summary) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    let etag = HeaderValue::try_from(format!("\"{}\"", summary.etag)).ok();
    let modified = HeaderValue::try_from(http_date(summary.modified_ms)).ok();
    etag.map(|value| (ETAG, value)).into_iter().chain(modified.map(|value| (LAST_MODIFIED, value)))
}

impl From<IntakeError> for S3Error {
    fn from(error: IntakeError) -> Self {
        let message = error.to_string();
        let code = match error {
            IntakeError::Incomplete => S3ErrorCode::IncompleteBody,
            IntakeError::TooLarge => S3ErrorCode::EntityTooLarge,
            IntakeError::TimedOut => S3ErrorCode::RequestTimeout,
            IntakeError::Sha256 => return custom("XAmzContentSHA256Mismatch", StatusCode::BAD_REQUEST, message),
            IntakeError::Signature => S3ErrorCode::SignatureDoesNotMatch,
            IntakeError::Mismatch(ChecksumMismatch::Md5 | ChecksumMismatch::Checksum(_)) => S3ErrorCode::BadDigest,
            IntakeError::Mismatch(ChecksumMismatch::Value(_)) => S3ErrorCode::InvalidRequest,
            IntakeError::Mismatch(ChecksumMismatch::Trailer) => {
                return custom("MalformedTrailerError", StatusCode::BAD_REQUEST, message);
            }
            IntakeError::Refused(refusal) => return (*refusal).into(),
            IntakeError::Source(reason) => {
                tracing::debug!(%reason, "failed to read the copy source; returned SlowDown");
                return slow_down();
            }
        };
        Self::with_message(code, message)
    }
}

impl From<GuardRefusal> for S3Error {
    fn from(refusal: GuardRefusal) -> Self {
        custom(refusal.code, refusal.status, refusal.message)
    }
}

impl From<ChecksumClaimError> for S3Error {
    fn from(error: ChecksumClaimError) -> Self {
        let code = match error {
            ChecksumClaimError::Md5 => S3ErrorCode::InvalidDigest,
            ChecksumClaimError::Value(_)
            | ChecksumClaimError::Several
            | ChecksumClaimError::Trailer
            | ChecksumClaimError::Algorithm
            | ChecksumClaimError::NoChecksum => S3ErrorCode::InvalidRequest,
        };
        Self::with_message(code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::error::CallError;
    use holdfast_wire::object::ChecksumAlgorithm;

    use super::*;

    fn answer(error: impl Into<S3Error>) -> (String, u16) {
        let error = error.into();
        (error.code().as_str().to_owned(), error.status_code().unwrap().as_u16())
    }

    #[test]
    fn what_may_be_repeated_is_a_503_with_retry_after() {
        for error in [
            RouteError::SlowDown(String::new()),
            RouteError::Unknown(String::new()),
            RouteError::Refused(Refusal::SourceChanged),
            RouteError::Refused(Refusal::WrongShard),
            RouteError::Refused(Refusal::BacklogFull),
            RouteError::Refused(Refusal::Demoting),
        ] {
            let error = of_route(error);
            assert_eq!(error.code(), &S3ErrorCode::SlowDown);
            assert_eq!(error.status_code(), Some(StatusCode::SERVICE_UNAVAILABLE));
            assert_eq!(error.headers().unwrap()[RETRY_AFTER], "1");
            assert_eq!(error.headers().unwrap()[CONTENT_TYPE], "application/xml");
        }
    }

    #[test]
    fn refusals_are_those_of_s3() {
        let refused = |refusal| answer(of_route(RouteError::Refused(refusal)));
        assert_eq!(refused(Refusal::Condition(UnmetCondition::Missing)), ("NoSuchKey".into(), 404));
        assert_eq!(refused(Refusal::Condition(UnmetCondition::Different)), ("PreconditionFailed".into(), 412));
        assert_eq!(refused(Refusal::BucketFrozen), ("OperationAborted".into(), 409));
        assert_eq!(refused(Refusal::PartTooSmall { number: 1, size: 1 }), ("EntityTooSmall".into(), 400));
        assert_eq!(refused(Refusal::NoSuchUpload), ("NoSuchUpload".into(), 404));
        assert_eq!(
            answer(of_route(RouteError::NotRead(NotRead::NoSuchPart { parts: 2 }))),
            ("InvalidPart".into(), 400)
        );
        assert_eq!(answer(of_route(RouteError::Root(RootRefusal::BucketNotEmpty))), ("BucketNotEmpty".into(), 409));
        assert_eq!(answer(of_route(RouteError::Aborted)), ("IncompleteBody".into(), 400));
    }

    #[test]
    fn a_bucket_that_is_not_the_primary_says_why_it_refuses() {
        for (refusal, word) in [(Refusal::Standby, "standby"), (Refusal::Fenced, "fenced")] {
            let error = of_route(RouteError::Refused(refusal));
            assert!(error.message().unwrap().contains(word));
            assert_eq!(answer(error), ("AccessDenied".into(), 403));
        }
        let paired = of_route(RouteError::Root(RootRefusal::Replication(ReplicationRefusal::Paired)));
        assert_eq!(answer(paired), ("InvalidBucketState".into(), 409));
        let early = of_replication(&ReplicationRefusal::TooEarly("node-7 is too old".to_owned()));
        assert!(!early.message().unwrap().contains("node-7"));
    }

    #[test]
    fn who_changes_a_delete_marker_is_told_that_it_is_one() {
        let error = of_route(RouteError::Refused(Refusal::IsMarker));
        assert_eq!(error.status_code(), Some(StatusCode::METHOD_NOT_ALLOWED));
        assert_eq!(error.headers().unwrap()[DELETE_MARKER], "true");
        assert_eq!(error.headers().unwrap()[ALLOW], "DELETE");
    }

    #[test]
    fn bodies_never_become_a_500() {
        for (error, code, status) in [
            (IntakeError::Incomplete, "IncompleteBody", 400),
            (IntakeError::TooLarge, "EntityTooLarge", 400),
            (IntakeError::TimedOut, "RequestTimeout", 400),
            (IntakeError::Sha256, "XAmzContentSHA256Mismatch", 400),
            (IntakeError::Signature, "SignatureDoesNotMatch", 403),
            (IntakeError::Mismatch(ChecksumMismatch::Md5), "BadDigest", 400),
            (IntakeError::Mismatch(ChecksumMismatch::Trailer), "MalformedTrailerError", 400),
            (IntakeError::Mismatch(ChecksumMismatch::Value(ChecksumAlgorithm::Crc32)), "InvalidRequest", 400),
            (IntakeError::Source(CallError::Overloaded), "SlowDown", 503),
        ] {
            assert_eq!(answer(error), (code.to_owned(), status));
        }
        assert_eq!(answer(ChecksumClaimError::Md5), ("InvalidDigest".into(), 400));
    }

    #[test]
    fn an_unsatisfiable_range_tells_the_size() {
        let error = of_route(RouteError::NotRead(NotRead::RangeNotSatisfiable { size: 7 }));
        assert_eq!(error.status_code(), Some(StatusCode::RANGE_NOT_SATISFIABLE));
        assert_eq!(error.headers().unwrap()[CONTENT_RANGE], "bytes */7");
    }
}
