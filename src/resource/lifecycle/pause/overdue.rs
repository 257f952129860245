//! Previews what the end of a pause would remove. It reads a limited number of rows, but names every affected bucket.

use std::collections::BTreeMap;

use holdfast_wire::bucket_query::{BucketDetail, BucketFilter};
use holdfast_wire::expiry::Overdue;
use holdfast_wire::id::BucketId;
use holdfast_wire::request::{Read, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::cluster::status::expiry::{ExpiryState, ExpiryView};

/// The number of rows of each kind that the shards share, within the bounds for one shard.
const ROWS: u32 = 20_000;
const SHARD_ROWS_MIN: u32 = 100;
const SHARD_ROWS_MAX: u32 = 5000;

/// What a pause holds back. It is empty while expiry is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverdueView {
    pub expiry: ExpiryView,
    pub buckets: Vec<OverdueBucket>,
    /// The objects that can be undeleted. Each is purged once it is older than `undelete-minutes`, or space is short.
    pub deleted_objects: u64,
    pub deleted_bytes: u64,
}

impl OverdueView {
    pub fn empty(expiry: ExpiryView) -> Self {
        Self { expiry, buckets: Vec::new(), deleted_objects: 0, deleted_bytes: 0 }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverdueBucket {
    pub bucket: String,
    /// Current objects, which are deleted or get a delete marker.
    pub objects: u64,
    /// Noncurrent versions.
    pub versions: u64,
    pub markers: u64,
    pub uploads: u64,
    /// The removed objects that have left the window of the history.
    pub history_objects: u64,
    /// The changes that a rewind can no longer undo afterwards.
    pub history_changes: u64,
    /// Whether the counts are only lower bounds.
    pub partial: bool,
}

impl OverdueBucket {
    fn add(&mut self, shard: Overdue) {
        self.objects += shard.objects;
        self.versions += shard.versions;
        self.markers += shard.markers;
        self.uploads += shard.uploads;
        self.history_objects += shard.history_objects;
        self.history_changes += shard.history_changes;
        self.partial |= shard.is_partial;
    }
}

pub async fn preview(admin: &Admin) -> Result<OverdueView, AdminError> {
    let mut view = OverdueView::empty(admin.cluster.read_expiry().await?.into());
    if view.expiry.state == ExpiryState::Running {
        return Ok(view);
    }

    let shards = admin.cluster.known_view()?.map().shards().count().max(1) as u32;
    let limit = (ROWS / shards).clamp(SHARD_ROWS_MIN, SHARD_ROWS_MAX);
    let mut sums = BTreeMap::<BucketId, OverdueBucket>::new();
    for response in admin.cluster.every_shard(&Read::Overdue { limit }).await? {
        let Response::Overdue(shard) = response else { return Err(OperationError::UnexpectedResponse.into()) };
        view.deleted_objects += shard.deleted_objects;
        view.deleted_bytes += shard.deleted_bytes;
        shard.buckets.into_iter().for_each(|(bucket, overdue)| sums.entry(bucket).or_default().add(overdue));
    }

    for bucket in admin.select_buckets(BucketFilter::All, BucketDetail::BARE).await? {
        view.buckets
            .extend(sums.remove(&bucket.id).map(|sum| OverdueBucket { bucket: bucket.name.to_string(), ..sum }));
    }
    Ok(view)
}
