//! `POST /v1/site/check`.

use std::sync::Arc;

use holdfast_gateway_sync::site::{SiteCheckDepth, SiteCheckReport};
use http::Response;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{failure, replicator};
use crate::admin::{Admin, AdminError, slow_json};
use crate::http::HttpBody;
use crate::text::timestamp;

/// The largest sample. `holdfast replicate verify` compares everything.
pub const SAMPLE_MAX: u32 = 100_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SiteCheckRequest {
    /// The number of objects that are read at both sites; 100 by default.
    pub sample: Option<u32>,
    /// Whether to try the master keys of all objects, however long that takes.
    pub all_keys: bool,
}

/// Whether a failover would work, as `holdfast site check -o json` shows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteCheckView {
    /// Whether no problem was found. Unless `all_keys_tried`, only a sample of the buckets or keys was checked.
    pub ready: bool,
    /// When the check began, in RFC 3339.
    pub checked_at: String,
    /// What would prevent a planned switch, or fail for applications afterwards.
    pub problems: Vec<String>,
    /// What may be intended, such as excluded buckets.
    pub warnings: Vec<String>,
    /// The number of buckets that are replicated with the site.
    pub buckets: u64,
    pub settings_lag_seconds: f64,
    pub objects_lag_seconds: f64,
    /// The free space on all disks of the standby's running nodes; null if it has not responded.
    pub standby_free_bytes: Option<u64>,
    /// The number of sampled versions that are equal at both sites.
    pub objects_compared: u64,
    /// The number of bytes that were read of them at each site.
    pub bytes_compared: u64,
    /// Whether the master keys of all the standby's objects were tried.
    pub all_keys_tried: bool,
    /// Whether the settings of all gateways of both sites were known. They are not with an older release, or just after a start.
    #[serde(default)]
    pub gateways_compared: bool,
}

impl From<SiteCheckReport> for SiteCheckView {
    fn from(report: SiteCheckReport) -> Self {
        Self {
            ready: report.is_ready(),
            checked_at: timestamp::format(report.began_ms),
            problems: report.problems,
            warnings: report.warnings,
            buckets: report.buckets,
            settings_lag_seconds: report.settings_lag_ms as f64 / 1000.0,
            objects_lag_seconds: report.objects_lag_ms as f64 / 1000.0,
            standby_free_bytes: report.standby_free_bytes,
            objects_compared: report.objects_compared,
            bytes_compared: report.bytes_compared,
            all_keys_tried: report.has_tried_all_keys,
            gateways_compared: report.has_compared_gateways,
        }
    }
}

pub async fn check(admin: Arc<Admin>, request: SiteCheckRequest) -> Result<Response<HttpBody>, AdminError> {
    let usual = SiteCheckDepth::USUAL;
    let key_pages = if request.all_keys { u64::MAX } else { usual.key_pages };
    let depth = SiteCheckDepth { objects: request.sample.unwrap_or(usual.objects), key_pages };
    if depth.objects > SAMPLE_MAX {
        return Err(AdminError::invalid(format!("the sample can have at most {SAMPLE_MAX} objects")));
    }
    let site = replicator(&admin)?;
    let link = site.checkable_link().await.map_err(failure)?;
    Ok(slow_json::respond(async move { SiteCheckView::from(site.check(&link, depth).await) }))
}
