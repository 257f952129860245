//! `holdfast cluster fit`: makes a cluster ready to lose its highest-numbered nodes, and forgets those that have gone. What a
//! StatefulSet cannot tell its pods, that one of them is not to come back, its owner says here first.

use std::time::Duration;

use tokio::time::sleep;

use crate::command::client::{AdminClient, ClientError};
use crate::command::drain::{self, DrainMode};
use crate::command::remove::remove;
use crate::status::fit;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Drains all nodes from the number `count` on, and waits until they hold nothing.
pub async fn shrink(client: &AdminClient, count: u64) -> Result<(), ClientError> {
    let status = client.status().await?;
    let beyond = fit::beyond(&status, count).map_err(|error| ClientError::Refused(error.to_string()))?;
    // All are told before one is waited for, so that none gives its copies to another that goes too.
    for node in beyond.iter().filter(|node| !node.draining) {
        drain::order(client, &node.name, true).await?;
    }
    for node in &beyond {
        drain::watch(client, &node.name, DrainMode::Ordered).await?;
    }
    if beyond.is_empty() {
        println!("no node has the number {count} or a higher one");
    }
    Ok(())
}

/// Removes the drained nodes from the number `count` on as they stop. One that is not being drained is an error, and
/// one that has stopped too early is removed only when other nodes have all its data.
pub async fn forget(client: &AdminClient, count: u64) -> Result<(), ClientError> {
    let mut removed = Vec::new();
    loop {
        let status = client.status().await?;
        let beyond = fit::beyond(&status, count).map_err(|error| ClientError::Refused(error.to_string()))?;
        if beyond.is_empty() {
            return Ok(());
        }
        for node in beyond {
            if !node.draining {
                let text = format!("{} is not being drained: `holdfast cluster fit {count}` comes first", node.name);
                return Err(ClientError::Refused(text));
            }
            // The status may list a node for a moment after its removal.
            if !node.alive && !removed.contains(&node.id) {
                remove(client, &node.name, false, false).await?;
                removed.push(node.id);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
