//! The cluster client that gateways, nodes and the admin API all use.
//!
//! [`membership`] subscribes to heartbeats and maintains the view of live nodes, leaders and the shard map. [`router`]
//! routes requests by that view: writes go to leaders and are retried under one request id, and reads go to a replica
//! chosen by [`balance`], with a [`hedge`] if it is slow. [`worker`] runs the background work of nodes and gateways.
//! Before a write begins, [`admission`] makes it wait for room on the disks.

pub mod admission;
pub mod balance;
pub mod hedge;
pub mod identity_copy;
pub mod membership;
pub mod router;
pub mod shortage;
pub mod worker;

#[cfg(test)]
mod fake;
