//! Hands the paths of MinIO's admin API and metrics to a handler, unless they name objects of a bucket `minio`.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::request::Parts;
use http::{Request, Response, header};
use hyper::body::Incoming;

use crate::auth::BucketLookup;
use crate::front::Client;
use crate::guard;
use crate::http::GatewayShared;
use crate::http::body::ResponseContent;
use crate::http::completion::Completion;
use crate::http::failure::refuse;
use crate::minio::RESERVED_BUCKET;

const PREFIXES: [&str; 5] =
    ["/minio/admin/", "/minio/kms/v1/", "/minio/v2/metrics", "/minio/metrics/v3", "/minio/prometheus/metrics"];

/// Answers the requests that `mc admin` and MinIO's monitoring send to the S3 port.
#[async_trait::async_trait]
pub trait MinioAdmin: Send + Sync + 'static {
    /// Answers a request that has not been authenticated. The gateway writes the audit record for a 403.
    async fn answer(&self, client: &Client, request: Request<Option<Incoming>>, request_id: &str) -> Response<Bytes>;

    /// Answers `GET /BUCKET?replication-metrics`, which the gateway has authorized.
    async fn replication_metrics(&self, bucket: &str, version: MetricsVersion)
    -> Result<Response<Bytes>, GuardRefusal>;
}

/// The format of a bucket's replication metrics. The second wraps the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsVersion {
    First,
    Second,
}

/// The destination of a request that is not for S3.
pub enum Destination<'a> {
    Handler(&'a dyn MinioAdmin),
    /// It is not known at the moment whether the bucket exists.
    Undecided,
}

/// Where the request goes; `None` if it is for S3.
pub async fn destination<'a>(shared: &'a GatewayShared, parts: &Parts) -> Option<Destination<'a>> {
    let concerned = PREFIXES.iter().any(|prefix| parts.uri.path().starts_with(prefix))
        && (is_from_admin_client(parts) || guard::bucket(parts, &shared.domains).as_deref() == Some(RESERVED_BUCKET))
        && !shared.closed.load(Ordering::SeqCst);
    if !concerned {
        return None;
    }
    match shared.buckets.as_ref()?.find(RESERVED_BUCKET).await {
        BucketLookup::Found(_) if !is_from_admin_client(parts) => None,
        BucketLookup::Found(_) | BucketLookup::Missing => {
            shared.minio_admin.get().map(|handler| Destination::Handler(&**handler))
        }
        BucketLookup::Unknown => Some(Destination::Undecided),
    }
}

/// Admin clients sign for the empty region. Their requests never name an object; otherwise any user could keep the root
/// key from disabling it by creating the bucket.
fn is_from_admin_client(parts: &Parts) -> bool {
    let authorization = parts.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    authorization.is_some_and(|text| text.contains("//s3/aws4_request"))
}

impl Destination<'_> {
    pub async fn answer(
        self,
        client: &Client,
        request: Request<Option<Incoming>>,
        completion: &Completion,
    ) -> Response<ResponseContent> {
        match self {
            Self::Handler(handler) => {
                let response = handler.answer(client, request, completion.id.as_str()).await;
                response.map(ResponseContent::Whole)
            }
            Self::Undecided => refuse(&GuardRefusal::slow_down(RefusalCause::Query), completion),
        }
    }
}
