//! The retry of a copy whose source has changed or gone since the first attempt, possibly through that attempt itself.

use holdfast_cluster::router::{RequestModes, RouteError, WriteResult};
use holdfast_gateway_protocol::error::of_route;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{GroupId, ObjectKey, Seq, VersionId};
use holdfast_wire::object::Object;
use holdfast_wire::request::{CopyObject, Write};
use http::Extensions;
use s3s::{S3Error, S3Result};

use super::source::CopySource;
use crate::call::{Call, Invocation};
use crate::s3::S3Service;
use crate::s3::answer::version_id;

/// No object has this sequence number.
const NO_SOURCE: Seq = Seq { group: GroupId::ROOT, index: u64::MAX };

/// Returns the outcome of an earlier attempt that has succeeded, and otherwise `error`, with which this one has failed.
/// A denial by a policy always stands.
///
/// The shard is sent a copy that cannot succeed. It returns the first outcome if it knows the request ID.
/// Otherwise it remembers the refusal, so that an earlier attempt that is still under way is refused too.
pub async fn first_outcome(
    s3: &S3Service,
    extensions: &Extensions,
    (bucket, key): (&Bucket, &ObjectKey),
    modes: RequestModes,
    error: S3Error,
) -> S3Result<WriteResult> {
    let is_denied = Call::of(extensions).is_some_and(|call| call.notes().refused.is_some());
    let is_final = error.status_code().is_some_and(|status| status.is_client_error());
    let Some(request) = Invocation::request_id_in(extensions).filter(|_| is_final && !is_denied) else {
        return Err(error);
    };
    let probe = CopyObject {
        bucket: bucket.id,
        key: key.clone(),
        condition: Default::default(),
        from_bucket: bucket.id,
        from_key: key.clone(),
        from_version: Some(VersionId::Of(NO_SOURCE)),
        from_seq: NO_SOURCE,
        owner: String::new(),
        attributes: Default::default(),
    };
    match s3.router.write_as(Some(request), bucket, key, modes, Write::Copy(probe)).await {
        Err(RouteError::Refused(_)) => Err(error),
        answer => answer.map_err(of_route),
    }
}

/// The value of `x-amz-copy-source-version-id`. An earlier attempt may have copied another version than this one has
/// found, unless the request names it.
pub fn source_version(answer: &WriteResult, from: &CopySource<'_>, source: &Object) -> Option<String> {
    let is_known = !answer.is_repeat || from.id.is_some();
    version_id(&from.bucket, &source.summary).filter(|_| is_known)
}
