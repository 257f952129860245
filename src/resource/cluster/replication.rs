//! Replication in the cluster status, and the part of it that a bucket's owner may see.

use holdfast_cluster::router::RouteError;
use holdfast_wire::id::BucketName;
use schemars::JsonSchema;
use serde::Serialize;

use super::workers::duration;
use crate::admin::{Admin, AdminError};
use crate::cluster::OperationError;
use crate::cluster::status::replication::{ReplicationStatus, statuses};
use crate::command::table::table;

/// A bucket's replication without the remote's name, errors and keys, which can reveal addresses and responses.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ReplicationSummary {
    /// `source`, `suspended`, `primary`, `demoting`, `standby` or `fenced`.
    pub role: String,
    /// The name of the other bucket. For a standby, that is its primary.
    pub destination: String,
    /// Every write that is older than this has arrived. Until the first pass ends, it is the time since the start.
    pub lag_seconds: f64,
    /// The number of changes that are neither confirmed nor parked; `null` for a standby, or if a shard does not
    /// respond.
    pub backlog: Option<u64>,
    /// The number of changes that were set aside after failures or for a long transfer; `null` like `backlog`.
    pub parked: Option<u64>,
    /// At least this many SSE-KMS objects are left out by the rules; `null` unless the destination is an ordinary bucket.
    pub skipped_objects: Option<u64>,
    /// Up to this many deletes were dropped by gaps; `null` like `skipped_objects`, or if a shard does not respond.
    pub dropped_deletes: Option<u64>,
    /// Whether a pass has ended since the start or the last gap.
    pub complete: bool,
    /// Whether replication currently fails. Only administrators can see why.
    pub failing: bool,
}

/// Returns `None` if the bucket is not replicated.
pub async fn summary(admin: &Admin, name: &str) -> Result<Option<ReplicationSummary>, AdminError> {
    let missing = || AdminError::NoSuchBucket(name.to_owned());
    let parsed: BucketName = name.parse().map_err(|_| missing())?;
    let found = match statuses(admin.cluster.router(), &*admin.seams.clock, Some(&parsed)).await {
        Ok(mut found) => found.pop(),
        Err(RouteError::NoSuchBucket) => return Err(missing()),
        Err(error) => return Err(OperationError::Unanswered(error.to_string()).into()),
    };
    Ok(found.map(|status| ReplicationSummary {
        role: status.role,
        destination: status.destination,
        lag_seconds: status.lag_seconds,
        backlog: status.backlog,
        parked: status.parked,
        skipped_objects: status.skipped_objects,
        dropped_deletes: status.dropped_deletes,
        complete: status.complete,
        failing: status.error.is_some(),
    }))
}

/// Formats one row for each bucket.
pub fn text(statuses: &[ReplicationStatus]) -> String {
    let row = |status: &ReplicationStatus| {
        vec![
            status.bucket.clone(),
            status.role.clone(),
            format!("{}/{}", status.remote, status.destination),
            duration((status.lag_seconds * 1000.0).round() as u64),
            status.count_text(status.backlog),
            status.count_text(status.parked),
            status.pass.as_ref().map_or("–", |pass| pass.cause.as_str()).to_owned(),
            status.error.as_deref().unwrap_or("–").to_owned(),
        ]
    };
    table(
        ["BUCKET", "ROLE", "REPLICATED WITH", "LAG", "BACKLOG", "PARKED", "PASS", "LAST ERROR"],
        statuses.iter().map(row),
    )
}

#[cfg(test)]
mod tests {
    use holdfast_wire::replication::SiteRole;

    use super::*;
    use crate::cluster::status::replication::tests::in_sync;

    #[test]
    fn a_bucket_takes_one_line_and_a_standby_has_no_backlog() {
        let [primary, standby] =
            [SiteRole::Primary, SiteRole::Standby].map(|role| ReplicationStatus::of(&in_sync(role)));
        let failing = ReplicationStatus { parked: None, error: Some("500\nx".to_owned()), ..primary };
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let lines: Vec<_> = text(&[failing, standby]).lines().skip(1).map(words).collect();
        assert_eq!(lines[0], r"photos primary west/photos-dr 0 ms 0 unknown – 500\nx");
        assert_eq!(lines[1..], ["photos standby west/photos-dr 10 s – – – –"]);
    }
}
