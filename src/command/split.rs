//! How far a shard is with becoming two, told until it is done.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::command::client::{AdminClient, ClientError};
use crate::status::ClusterStatus;
use crate::status::balance::{ClusterPlan, ShardSplit};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The process that is asked may hear of the new shard so much later than root's leader shows it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Until everybody is shown the new shard.
pub async fn watch(client: &AdminClient, begun: &ShardSplit) -> Result<(), ClientError> {
    let (mut said, mut over) = (None, None);
    loop {
        let plan: ClusterPlan = client.get("/v1/cluster/plan").await?;
        match plan.split.filter(|split| split.new == begun.new) {
            Some(split) if said.as_ref() != Some(&split) => {
                eprintln!("{split}");
                said = Some(split);
            }
            Some(_) => {}
            None => {
                let status: ClusterStatus = client.status().await?;
                if status.groups.iter().any(|group| group.id == begun.new) {
                    return Ok(());
                }
                if over.get_or_insert_with(Instant::now).elapsed() > PROPAGATION_TIMEOUT {
                    return Err(ClientError::Refused(format!("shard {} stays as it is", begun.shard)));
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
