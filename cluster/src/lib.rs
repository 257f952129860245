//! The one way to reach a cluster, for gateways, nodes and the admin API alike.
//!
//! [`membership`] listens to heartbeats and keeps the view: who is alive, who leads, where keys live. [`router`] asks by that
//! view: leaders with retries under one request id, any replica for reads, chosen by [`balance`] and backed by a [`hedge`].

pub mod balance;
pub mod hedge;
pub mod membership;
pub mod router;

#[cfg(test)]
mod fake;
