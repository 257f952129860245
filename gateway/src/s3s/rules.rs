//! The s3s configuration, with an exception for headers that were lifted from the query. s3s would reject them, because
//! the signature does not list them as headers.

use std::sync::Arc;

use s3s::config::{S3Config, S3ConfigProvider};

use crate::guard::hoisted::HoistedHeaders;

tokio::task_local! {
    static EXCEPTIONS: (HoistedHeaders, bool);
}

/// Runs `work` so that s3s accepts the `lifted` headers although they are not listed as signed. With `streams`, a
/// [route](super::route) may receive a body of any size.
pub fn within<F: Future>(lifted: HoistedHeaders, streams: bool, work: F) -> impl Future<Output = F::Output> {
    EXCEPTIONS.scope((lifted, streams), work)
}

/// The s3s configuration for the current request.
pub struct Rules(pub Arc<S3Config>);

impl S3ConfigProvider for Rules {
    fn snapshot(&self) -> Arc<S3Config> {
        let (lifted, streams) = EXCEPTIONS.try_with(Clone::clone).unwrap_or_default();
        if lifted.0.is_empty() && !streams {
            return self.0.clone();
        }
        let mut rules = S3Config::clone(&self.0);
        rules.unsigned_amz_header_allowlist.extend(lifted.0.iter().map(ToString::to_string));
        if streams {
            rules.custom_route_max_body_size = None;
        }
        Arc::new(rules)
    }
}
