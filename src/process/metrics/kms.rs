//! Metrics of the KMS, as seen by this process's gateway.

use std::fmt;

use holdfast_gateway_store::encryption::kms::KmsStatus;
use holdfast_wire::metrics::{MetricsPage, unlabeled};

/// `now_ms` is the Unix time.
pub fn collect(page: &mut MetricsPage<'_>, status: &KmsStatus, now_ms: u64) -> fmt::Result {
    let up = u64::from(status.error.is_none());
    page.gauge("holdfast_kms_up", "1 unless the KMS is down, is sealed or refuses the sign-in.", unlabeled(up))?;
    let counts = status.counts;
    let results = [("succeeded", counts.succeeded), ("refused", counts.refused), ("failed", counts.failed)];
    let requests = results.map(|(result, count)| (vec![("result", result.to_owned())], count));
    page.counter("holdfast_kms_requests_total", "Requests to generate or decrypt a bucket key.", requests)?;
    page.counter("holdfast_kms_logins_total", "Sign-ins, and tokens loaded from a file.", unlabeled(counts.logins))?;
    page.counter("holdfast_kms_renewals_total", "Renewals of the token.", unlabeled(counts.renewals))?;
    let expiry = status.token_expires_in.map(|left| (now_ms / 1000).saturating_add(left.as_secs()));
    page.gauge(
        "holdfast_kms_token_expiry_timestamp_seconds",
        "Expiry of the token, Unix time; absent if it has none.",
        expiry.into_iter().flat_map(unlabeled),
    )?;
    page.gauge("holdfast_kms_cached_keys", "Bucket keys in memory.", unlabeled(status.cached_keys as u64))
}
