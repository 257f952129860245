//! What the [workers](holdfast_cluster::worker) of a node need in order to work on its groups.

mod idle;
mod per_group;

pub use idle::IdleGroups;
pub use per_group::{GroupWorker, PerGroup};
