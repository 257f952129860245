//! Explains the failure of a virtual-hosted-style request whose domain is missing from `s3-domains`.
//!
//! Such a request is read as path style, and fails with an error about something else. It cannot be recognized for
//! certain, because an endpoint's name may begin with that of a bucket. So only errors are changed, never a success.

use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use holdfast_gateway_protocol::{error_xml, xml};
use http::{HeaderMap, Method, Response, StatusCode, header};

use super::body::ResponseContent;
use super::completion::{Completion, ErrorCode};
use super::failure::refuse;
use crate::auth::BucketLookup;
use crate::guard::path;

/// The errors of a request whose key, or the first directory of it, was taken for the bucket.
const SYMPTOMS: [&str; 7] = [
    "AccessDenied",
    "InvalidBucketName",
    "MalformedXML",
    "MaxMessageLengthExceeded",
    "MethodNotAllowed",
    "NoSuchBucket",
    "NotImplemented",
];

/// Whether the missing domain could have caused this response.
pub fn has_symptom(response: &Response<ResponseContent>, completion: &Completion) -> bool {
    let status = response.status();
    if completion.uri.path() == "/" {
        let is_unsupported = matches!(status, StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED);
        return is_unsupported && completion.operation == Operation::Unknown;
    }
    match response.extensions().get::<ErrorCode>() {
        Some(ErrorCode(code)) => SYMPTOMS.contains(&&**code),
        // The response to a HEAD has no code.
        None => status.is_client_error(),
    }
}

/// Names the cause in a `response` that [has a symptom](has_symptom) and in the log, if the host names a bucket and the
/// path does not.
pub async fn explain(
    mut response: Response<ResponseContent>,
    headers: &HeaderMap,
    completion: &Completion,
) -> Response<ResponseContent> {
    let in_header = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = in_header.or(completion.uri.host()).unwrap_or_default();
    let Some((bucket, domain)) = completion.shared.domains.unconfigured_bucket(host) else { return response };
    if !is_meant(bucket, completion).await {
        return response;
    }

    // Clients choose the host, so all hosts share one limit.
    if completion.shared.warnings.is_news("host style", "") {
        tracing::warn!(
            id = %completion.id,
            source = %completion.origin.address,
            host,
            "a failed request seems to use virtual-hosted style; add {domain} to s3-domains, or set the client to path style"
        );
    }

    let advice = format!(
        "The request seems to use virtual-hosted style for the bucket {bucket}, but {domain} is not in the \
         setting s3-domains. Add it there, or set the client to path style."
    );
    // Clients retry a 501 and do not show its message.
    if completion.uri.path() == "/" {
        return refuse(&GuardRefusal::invalid_request(advice, RefusalCause::Head), completion);
    }
    if let ResponseContent::Whole(document) = response.body_mut() {
        let message = format!("{}. {advice}", xml::error_message(document).trim_end_matches('.'));
        if let Some(explained) = error_xml::complete(document, Some(&message), &[]) {
            *document = explained.into();
        }
    }
    response
}

/// Whether the request is more likely for `in_host` than for the bucket in its path.
async fn is_meant(in_host: &str, completion: &Completion) -> bool {
    let Some(buckets) = &completion.shared.buckets else { return false };
    let path_names_no_bucket = match path::bucket(completion.uri.path()) {
        // This can only be CreateBucket.
        None if completion.method == Method::PUT => return true,
        None => true,
        Some(in_path) => matches!(buckets.find(&in_path).await, BucketLookup::Missing),
    };
    path_names_no_bucket && matches!(buckets.find(in_host).await, BucketLookup::Found(_))
}
