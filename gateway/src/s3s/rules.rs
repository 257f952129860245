//! The s3s configuration, with the exceptions that a single request needs.

use std::sync::Arc;

use s3s::config::{S3Config, S3ConfigProvider};

use crate::guard::credentials::IAM_SERVICE;
use crate::guard::hoisted::HoistedHeaders;
use crate::iam::BODY_HASH;

tokio::task_local! {
    static EXCEPTIONS: Exceptions;
}

/// What s3s accepts for one request only.
#[derive(Clone, Default)]
pub struct Exceptions {
    /// Headers that were lifted from the query. The signature covers them, but does not list them as headers.
    pub lifted: HoistedHeaders,
    /// Whether a [route](super::route) may receive a body of any size.
    pub streams: bool,
    /// Whether the signature may name any region.
    pub any_region: bool,
    /// Whether the guard has admitted a URL that is presigned with Signature Version 2.
    pub version_2: bool,
    /// Whether the request is for IAM, which has no regions, and whose body the gateway has
    /// [hashed](crate::iam::hash_body).
    pub iam: bool,
}

/// Runs `work` with these exceptions.
pub fn within<F: Future>(exceptions: Exceptions, work: F) -> impl Future<Output = F::Output> {
    EXCEPTIONS.scope(exceptions, work)
}

/// The s3s configuration for the current request.
pub struct Rules(pub Arc<S3Config>);

impl S3ConfigProvider for Rules {
    fn snapshot(&self) -> Arc<S3Config> {
        let Exceptions { lifted, streams, any_region, version_2, iam } =
            EXCEPTIONS.try_with(Clone::clone).unwrap_or_default();
        if lifted.0.is_empty() && !streams && !any_region && !version_2 && !iam {
            return self.0.clone();
        }
        let mut rules = S3Config::clone(&self.0);
        rules.unsigned_amz_header_allowlist.extend(lifted.0.iter().map(ToString::to_string));
        if streams {
            rules.custom_route_max_body_size = None;
        }
        if iam {
            rules.sig_v4_allowed_services = vec![IAM_SERVICE.to_owned()];
            rules.unsigned_amz_header_allowlist.push(BODY_HASH.to_owned());
        }
        if any_region || iam {
            rules.expected_region = None;
        }
        rules.enable_sig_v2 = version_2;
        Arc::new(rules)
    }
}
