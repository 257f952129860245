//! MinIO's defaults, on which applications rely without knowing it. Only the program started under the name `minio`
//! creates a [`MinioDefaults`]; no setting does.
//!
//! Besides what its fields select, a gateway that has one accepts presigned URLs and forms with Signature Version 2,
//! accepts canned ACLs without granting anything, reserves the bucket name `minio`, and makes the account the owner of
//! every bucket, so that users get their rights only from policies. It also reads lifecycle rules and bucket policies as
//! MinIO does, and serves [its extensions](holdfast_gateway_protocol::minio_extension) in full.

use std::fmt;
use std::sync::Arc;

use holdfast_gateway_iam::policy::NoFacts;
use holdfast_gateway_iam::policy::pattern::Pattern;
use http::{HeaderMap, header};
use s3s::dto::{CORSConfiguration, CORSRule};

/// The bucket name under which MinIO has its own endpoints.
pub const RESERVED_BUCKET: &str = "minio";

const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];
/// Browsers ignore the wildcard in responses to requests with credentials, so the usual names are listed too.
const EXPOSED_HEADERS: [&str; 10] = [
    "ETag",
    "Accept-Ranges",
    "Content-Disposition",
    "Content-Encoding",
    "Content-Range",
    "Date",
    "Location",
    "x-amz-request-id",
    "x-amz-version-id",
    "*",
];

/// Buckets that exist outside of the cluster until they are first used.
#[async_trait::async_trait]
pub trait PendingBuckets: Send + Sync + 'static {
    /// Creates the bucket `name` if it is pending. Without a name, creates all pending buckets.
    async fn create(&self, name: Option<&str>);
}

#[derive(Clone)]
pub struct MinioDefaults {
    /// The origins that may use buckets without CORS rules, with the wildcards `*` and `?`.
    pub origins: Vec<String>,
    pub pending: Arc<dyn PendingBuckets>,
}

impl MinioDefaults {
    /// The CORS rules for a request with these headers to a bucket that has none. The rule names the request's own
    /// origin, because browsers do not accept `*` for requests with credentials.
    pub fn cors_rules(&self, headers: &HeaderMap) -> CORSConfiguration {
        let origin = headers.get(header::ORIGIN).and_then(|origin| origin.to_str().ok());
        let rule = origin.filter(|origin| self.allows(origin)).map(|origin| CORSRule {
            allowed_headers: Some(vec!["*".to_owned()]),
            allowed_methods: METHODS.map(str::to_owned).into(),
            allowed_origins: vec![origin.to_owned()],
            expose_headers: Some(EXPOSED_HEADERS.map(str::to_owned).into()),
            id: None,
            max_age_seconds: None,
        });
        CORSConfiguration { cors_rules: rule.into_iter().collect() }
    }

    fn allows(&self, origin: &str) -> bool {
        let mut patterns = self.origins.iter().filter_map(|text| Pattern::new(text, false, true).ok());
        patterns.any(|pattern| pattern.matches(origin, &NoFacts) == Some(true))
    }
}

impl fmt::Debug for MinioDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MinioDefaults").field("origins", &self.origins).finish_non_exhaustive()
    }
}
