//! What the [workers](holdfast_cluster::worker) of a node need in order to work on its groups.

mod idle;
mod per_group;

pub use holdfast_cluster::worker::{Activity, Grid, Next, Throttle, Worker, Workers};
pub use idle::IdleGroups;
pub use per_group::{GroupWorker, PerGroup};
