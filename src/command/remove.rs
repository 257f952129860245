//! `holdfast cluster remove`: drains a node, and returns when no group needs it or its data any more.

use std::time::Duration;

use tokio::time::sleep;

use crate::admin::cluster::RemoveNode;
use crate::command::client::{AdminClient, ClientError};
use crate::command::confirm::confirm;
use crate::command::drain;
use crate::status::drain::DrainProgress;
use crate::status::removal::{self, RemovalRisk};

const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Removes `node`, a name or an id. `yes` answers beforehand the question whether the last spare copy may go. With
/// `lose_data` the node goes at once.
pub async fn remove(client: &AdminClient, node: &str, yes: bool, lose_data: bool) -> Result<(), ClientError> {
    let status = client.status().await?;
    let leaving = drain::leaving(&status, node)?;
    let mut last_spare = yes;
    if let Err(costs @ RemovalRisk::LastSpare { .. }) = removal::judge(&status, leaving)
        && !yes
    {
        last_spare = confirm(&format!("{costs}.\nRemove {} all the same?", leaving.name));
    }
    let request = RemoveNode { node: node.to_owned(), last_spare, lose_data, no_wait: true };
    let mut progress = client.ask("/v1/cluster/remove-node", &request).await?;
    let mut reporter = drain::Reporter::default();
    while !matches!(progress, DrainProgress::Removed { .. }) {
        let text = progress.to_string();
        if reporter.is_due(&text) {
            eprintln!("{text}");
        }
        sleep(POLL_INTERVAL).await;
        progress = match progress {
            DrainProgress::Leaving { id, .. } => client.get(&format!("/v1/cluster/drained?removed={id}")).await?,
            _ => client.ask("/v1/cluster/remove-node", &request).await?,
        };
    }
    println!("{} is removed", leaving.name);
    Ok(())
}
