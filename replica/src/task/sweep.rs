//! Removes rows of the index that are not in force any more, a few at a time: clients go first.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::per_group::each_group;
use crate::index::{Index, IndexError};
use crate::node::Host;

/// Between looks.
const INTERVAL: Duration = Duration::from_secs(2);
/// Between two steps.
const PAUSE: Duration = Duration::from_millis(2);

/// Sweeps the groups of this node.
pub async fn run(host: Arc<Host>) {
    each_group(&host, INTERVAL, async |group| {
        if let Err(error) = sweep(group.index()).await {
            tracing::warn!(group = %group.id(), %error, "rows that are not in force stay for a while");
        }
    })
    .await;
}

/// Until nothing is left.
pub async fn sweep(index: &Index) -> Result<(), IndexError> {
    while index.sweep()? {
        sleep(PAUSE).await;
    }
    Ok(())
}
