//! Whole clusters in one thread and in simulated time: gateways with the whole S3 layer, replica nodes, and clients, each
//! host on a runtime of its own whose clock only the simulation moves, over a network ([`net`]) and disks
//! (`holdfast_replica::file::SimulatedFiles`) that lose what a real one may lose. Everything follows from one seed.
//!
//! Why not turmoil, which steps runtimes in the same way: its cut links lose bytes for good, where TCP holds them back, it
//! has no disks, and it would add io features to tokio in every build of the workspace.
//!
//! From the bottom up: [`net`], [`host`] (a process: its runtime can be dropped, paused, restarted), [`cluster`] (who
//! runs where), [`faults`] and [`operator`] (what is done to them, drawn from the seed), [`invariants`] and [`custody`]
//! (checked after every tick), [`run`] (safety phase, liveness phase, verdict).

mod archive;
pub mod cluster;
pub mod custody;
pub mod disk;
pub mod durable;
pub mod faults;
mod gateway;
pub mod host;
pub mod invariants;
mod migration;
pub mod net;
pub mod operator;
pub mod run;
pub mod scenario;
pub mod setup;
mod source;
mod undelete;
