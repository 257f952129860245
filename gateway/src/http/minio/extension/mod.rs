//! Carries out the [extensions of MinIO](holdfast_gateway_protocol::minio_extension) that stand for many requests.
//!
//! ```text
//!  request ─▶ s3s: signature, access check of the key that it names ─▶ purge or archive ─▶ steps ─▶ s3s
//! ```
//!
//! Nothing here writes or deletes. Each [step](steps) is an ordinary S3 request of the same caller, so policies, locks,
//! quotas, events, replication, migration and remote buckets apply as they always do.

mod archive;
mod listing;
mod purge;
mod steps;
mod tar_reader;

use bytes::Bytes;
use holdfast_gateway_protocol::minio_extension::MinioExtension;
use holdfast_gateway_protocol::operation::Operation;
use http::{HeaderValue, Response, StatusCode, header};
use s3s::S3Result;

use self::steps::Steps;
use crate::auth::StandingCaller;
use crate::call::Call;
use crate::front::Client;
use crate::http::body::ResponseContent;
use crate::http::completion::Completion;
use crate::s3::input::ClientBody;

/// Answers an authorized request, whose body is in `handed_back`.
pub async fn respond(
    extension: MinioExtension,
    client: &Client,
    call: &Call,
    handed_back: Response<s3s::Body>,
    completion: &Completion,
) -> S3Result<Response<ResponseContent>> {
    let target = &call.permit()?.intent().target;
    let caller = StandingCaller::of(&completion.shared.access, call);
    let admission = completion.admission.as_deref();
    let steps = Steps { shared: &completion.shared, client, call, admission, caller, bucket: &target.bucket };
    let mut response = Response::new(ResponseContent::Whole(Bytes::new()));
    match extension {
        MinioExtension::ExtractArchive => {
            let etag = archive::extract(&steps, ClientBody::of(handed_back)).await?;
            response
                .headers_mut()
                .extend(HeaderValue::try_from(format!("\"{etag}\"")).ok().map(|it| (header::ETAG, it)));
        }
        MinioExtension::ForceDelete => {
            match call.operation {
                Operation::DeleteBucket => purge::bucket(&steps).await?,
                _ => purge::object(&steps, target).await?,
            }
            *response.status_mut() = StatusCode::NO_CONTENT;
        }
    }
    Ok(response)
}
