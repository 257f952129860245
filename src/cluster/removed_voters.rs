//! Finds the removed voters of which this process has not heard. The layout no longer has their addresses, so a process
//! that starts during a removal would take them for down.

use holdfast_replica::protocol::ADDRESS;
use holdfast_wire::id::{GroupId, NodeId};
use tokio::time::Instant;

use super::{Cluster, WATCH_INTERVAL};

impl Cluster {
    /// Subscribes to those that a group needs, at the addresses that its members know. Returns whether there were any.
    pub(super) async fn find_removed_voters(&self) -> bool {
        let membership = self.router.membership();
        let view = membership.view();
        let now = Instant::now();
        // Most removed voters are dead nodes that are being replaced, and their groups do without them.
        let member_in_need = |voter: NodeId, group: GroupId| {
            let member = view.members(group, now).next()?.node;
            let status = view.node(member)?.status(group)?;
            let is_needed = status.leader == Some(voter) || view.members(group, now).count() <= status.voters.len() / 2;
            is_needed.then_some(member)
        };

        let mut is_any_needed = false;
        for (voter, groups) in view.removed_voters(now).iter().filter(|(voter, _)| view.node(**voter).is_none()) {
            let Some(member) = groups.iter().find_map(|group| member_in_need(*voter, *group)) else { continue };
            is_any_needed = true;
            match self.call(member, ADDRESS, voter, WATCH_INTERVAL).await {
                Ok(address) => address.iter().for_each(|address| membership.listen_to(address)),
                Err(error) => tracing::debug!(%voter, %error, "failed to look up a removed voter; will retry"),
            }
        }
        is_any_needed
    }
}
