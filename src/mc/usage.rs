//! The figures of `mc admin info` and `mc stat BUCKET`. They come from the counters that shards keep for quotas.

use std::collections::BTreeMap;

use holdfast_gateway::guard::head;
use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::configuration::Versioning;
use holdfast_wire::remote::RemoteBucket;
use http::StatusCode;
use serde::Serialize;
use serde_json::json;

use super::call::{self, Call, Reply};
use crate::admin::{Admin, AdminError};
use crate::resource::bucket::quota;
use crate::resource::remote;
use crate::text::timestamp;

/// The usage of one bucket or of several, with MinIO's names.
#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct BucketUsage {
    /// The size of all versions in bytes.
    size: u64,
    objects_count: u64,
    /// All versions and delete markers. As in MinIO, a bucket that never had versioning has none.
    versions_count: u64,
}

struct ClusterUsage {
    /// The number of all buckets.
    count: usize,
    /// The buckets that are stored in this cluster. The usage of a remote bucket is not known.
    local: BTreeMap<String, BucketUsage>,
}

impl ClusterUsage {
    async fn read(admin: &Admin) -> Result<Self, AdminError> {
        let buckets = admin.select_buckets(BucketFilter::All, BucketDetail::BARE).await?;
        let local = buckets.iter().filter(|bucket| RemoteBucket::needed_by(bucket).is_none());
        let versioning: BTreeMap<_, _> = local.map(|bucket| (bucket.name.as_str(), bucket.versioning())).collect();
        let local = quota::usage(admin, None).await?.into_iter().filter_map(|usage| {
            let is_versioned = *versioning.get(usage.bucket.as_str())? != Versioning::Off;
            let versions_count = if is_versioned { usage.objects + usage.versions } else { 0 };
            Some((usage.bucket, BucketUsage { size: usage.bytes, objects_count: usage.objects, versions_count }))
        });
        Ok(Self { count: buckets.len(), local: local.collect() })
    }

    fn total(&self) -> BucketUsage {
        self.local.values().fold(BucketUsage::default(), |sum, usage| BucketUsage {
            size: sum.size + usage.size,
            objects_count: sum.objects_count + usage.objects_count,
            versions_count: sum.versions_count + usage.versions_count,
        })
    }
}

pub async fn data_usage(call: &Call<'_>) -> Reply {
    let usage = ClusterUsage::read(call.admin()).await?;
    let total = usage.total();
    let info = json!({
        "lastUpdate": timestamp::format(call.admin().seams.clock.unix_millis()),
        "bucketsCount": usage.count,
        "objectsCount": total.objects_count,
        "versionsCount": total.versions_count,
        "objectsTotalSize": total.size,
        "bucketsUsageInfo": usage.local,
    });
    Ok(call::json(StatusCode::OK, &info))
}

/// Lists only this process as a server. Scripts wait for this call to succeed, so it fails until the root group answers.
pub async fn server_info(call: &Call<'_>) -> Reply {
    let admin = call.admin();
    let remotes = remote::all(admin).await?.stores;
    let targets = remotes.iter().filter_map(|(name, it)| Some(format!("arn:minio:sqs::{name}:{}", it.target_kind()?)));
    let server = json!({
        "state": "online",
        "endpoint": head::host(call.parts),
        "uptime": call.server.started.elapsed().as_secs(),
        "version": format!("Holdfast {}", call.server.version),
    });
    let targets: Vec<_> = targets.collect();
    let mut info = json!({ "mode": "online", "region": &*admin.region, "sqsARN": targets, "servers": [server] });
    match ClusterUsage::read(admin).await {
        Ok(usage) => {
            let total = usage.total();
            info["buckets"] = json!({ "count": usage.count });
            info["objects"] = json!({ "count": total.objects_count });
            info["versions"] = json!({ "count": total.versions_count });
            info["usage"] = json!({ "size": total.size });
        }
        // Without a number of buckets, `mc` prints no figures.
        Err(error) => {
            for figure in ["buckets", "objects", "versions", "usage"] {
                info[figure] = json!({ "error": error.to_string() });
            }
        }
    }
    Ok(call::json(StatusCode::OK, &info))
}
