//! Takes a backup of a simulated cluster.

use holdfast::backup_source;
use holdfast::cluster::Cluster;
use holdfast_replica::node::MemoryBackup;

/// How long the nodes keep unreferenced blobs for the backup, in milliseconds.
const HOLD_MS: u32 = 5000;
/// More than the rows of a group, or a blob, in bytes.
const BODY_MAX: usize = 16 << 20;

/// Sends the requests of `holdfast backup create`, and keeps their responses.
pub async fn back_up(cluster: &Cluster, now_ms: u64) -> Result<MemoryBackup, String> {
    backup_source::hold_blobs(cluster, None, HOLD_MS).await.map_err(text)?;
    let view = cluster.view().ok_or("the shard map is not known yet")?;
    let mut backup = MemoryBackup::new("simulated", now_ms);
    // The root group is the first of the map, and a backup takes it last.
    for group in view.layout.map.groups.iter().rev().map(|place| place.group) {
        let (index, body) = backup_source::cut(cluster, group).await.map_err(text)?;
        let rows = body.collect(BODY_MAX).await.map_err(text)?;
        for blob in backup.add_group(group, index, rows).map_err(text)? {
            let body = backup_source::blob(cluster, group, blob).await.map_err(text)?;
            backup.blobs.insert(blob, body.collect(BODY_MAX).await.map_err(text)?);
        }
    }
    Ok(backup)
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
