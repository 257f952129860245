//! Whether something may be stored in the newest form: not before every process of the cluster reads it.

use holdfast_wire::heartbeat::NodeInfo;

use crate::node::Host;
use crate::node::format::NEWEST;

/// Why nothing may be stored in the newest form yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatUpgradeBlocked {
    /// A node that does not answer may be of an older version.
    #[error("node {0} does not answer: its version may be too old for this")]
    Silent(String),
    /// Nodes or gateways.
    #[error("nodes or gateways of an older version are still connected: upgrade all of them first")]
    Connected,
}

/// Whether every node and gateway reads the newest form. Everybody listens to root's leader, which is asked, and says there
/// which version it speaks.
pub fn read_by_all(host: &Host) -> Result<(), FormatUpgradeBlocked> {
    if host.format().form() >= NEWEST {
        // Since then nobody older was let in.
        return Ok(());
    }
    if host.config().secret.versions().older() > 0 {
        return Err(FormatUpgradeBlocked::Connected);
    }
    let silent = |node: &&NodeInfo| node.id != host.id() && host.peer(node.id).is_none();
    match host.layout().borrow().nodes.iter().find(silent) {
        Some(node) => Err(FormatUpgradeBlocked::Silent(node.name.clone())),
        None => Ok(()),
    }
}
