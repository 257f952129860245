//! CORS handling: preflights, and the headers that a bucket's rules add to every response.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, Response};
use s3s::dto::CORSConfiguration;

use super::GatewayShared;
use super::body::ResponseContent;
use super::completion::Completion;
use super::failure::refuse;
use crate::auth::BucketLookup;
use crate::guard::{self, cors};

/// The state of a cross-origin request while s3s processes it.
pub struct CrossOrigin {
    bucket: Option<String>,
    method: Method,
    headers: HeaderMap,
}

/// Extracts what is needed for the response to a cross-origin request.
pub fn cross_origin(shared: &GatewayShared, parts: &Parts) -> CrossOrigin {
    let bucket = guard::bucket(parts, &shared.domains);
    CrossOrigin { bucket, method: parts.method.clone(), headers: parts.headers.clone() }
}

impl CrossOrigin {
    /// Adds the headers from the bucket's CORS rules. The response to an unidentified caller gets none.
    pub async fn allow(
        self,
        shared: &GatewayShared,
        mut answer: Response<ResponseContent>,
    ) -> Response<ResponseContent> {
        if let Some(rules) = cors_rules(shared, self.bucket.as_deref(), &self.headers).await {
            let allowed = cors::actual(&self.headers, self.method.as_str(), &rules);
            answer.headers_mut().extend(allowed);
        }
        answer
    }
}

async fn cors_rules(
    shared: &GatewayShared,
    bucket: Option<&str>,
    headers: &HeaderMap,
) -> Option<Arc<CORSConfiguration>> {
    let own = match bucket {
        None => None,
        Some(name) => match shared.buckets.as_ref()?.find(name).await {
            BucketLookup::Found(bucket) => shared.cors.of(&bucket).ok()?,
            BucketLookup::Missing => None,
            // The bucket may have stricter rules than the default.
            BucketLookup::Unknown => return None,
        },
    };
    own.or_else(|| Some(Arc::new(shared.minio.as_ref()?.cors_rules(headers))))
}

/// Answers a preflight.
pub async fn preflight(shared: &GatewayShared, parts: &Parts, completion: &Completion) -> Response<ResponseContent> {
    let allowed = match guard::inspect_preflight(parts, &shared.domains, &shared.limits) {
        Ok((kind, bucket)) => {
            let rules = cors_rules(shared, bucket.as_deref(), &parts.headers).await;
            cors::preflight(&parts.headers, kind, rules.as_deref()).map_err(|refusal| *refusal)
        }
        Err(refusal) => Err(refusal),
    };
    match allowed {
        Ok(headers) => {
            let mut response = Response::new(ResponseContent::Whole(Bytes::new()));
            *response.headers_mut() = headers;
            response
        }
        Err(refusal) => {
            shared.metrics.refused(refusal.cause);
            refuse(&refusal, completion)
        }
    }
}
