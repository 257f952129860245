//! The s3s configuration, with an exception for headers that were lifted from the query. s3s would reject them, because
//! the signature does not list them as headers.

use std::sync::Arc;

use s3s::config::{S3Config, S3ConfigProvider};

use crate::guard::hoisted::HoistedHeaders;

tokio::task_local! {
    static HOISTED: HoistedHeaders;
}

/// Runs `work` so that s3s accepts the `lifted` headers although they are not listed as signed.
pub fn within<F: Future>(lifted: HoistedHeaders, work: F) -> impl Future<Output = F::Output> {
    HOISTED.scope(lifted, work)
}

/// The s3s configuration for the current request.
pub struct Rules(pub Arc<S3Config>);

impl S3ConfigProvider for Rules {
    fn snapshot(&self) -> Arc<S3Config> {
        let lifted = HOISTED.try_with(HoistedHeaders::clone).unwrap_or_default();
        if lifted.0.is_empty() {
            return self.0.clone();
        }
        let mut rules = S3Config::clone(&self.0);
        rules.unsigned_amz_header_allowlist.extend(lifted.0.iter().map(ToString::to_string));
        Arc::new(rules)
    }
}
