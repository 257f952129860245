//! The library's rules, but for headers that a query brought: it would refuse them, as no signature covers them by that name.

use std::sync::Arc;

use s3s::config::{S3Config, S3ConfigProvider};

use crate::guard::hoisted::HoistedHeaders;

tokio::task_local! {
    static HOISTED: HoistedHeaders;
}

/// `work`, on a request with these headers: s3s, which refuses headers that no signature covers, lets them pass.
pub fn within<F: Future>(lifted: HoistedHeaders, work: F) -> impl Future<Output = F::Output> {
    HOISTED.scope(lifted, work)
}

/// The rules of s3s, for the request at hand.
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
