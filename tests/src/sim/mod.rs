//! Deterministic simulation of whole clusters in one thread: gateways with the full S3 layer, replica nodes and
//! clients. Each host has its own runtime and simulated clock. The network (`net`) and the disks
//! (`holdfast_replica::file::SimulatedFiles`) fail as real ones do. One seed determines the whole run.
//!
//! turmoil steps runtimes in the same way, but is not used: its partitions drop bytes that TCP would retransmit, it has
//! no disks, and it would add I/O features to tokio in every build of the workspace.
//!
//! The layers, from the bottom up: [`plan`] (what a run has), `net`, `host` (a process that can be killed, paused
//! and restarted), `cluster` (the topology), `faults` and `operator` (actions drawn from the seed), the clients,
//! `invariants`, `custody` and `coding` (checked after every tick), `pending` and `status` (checked
//! periodically), and [`run`] (safety phase, liveness phase, result).

mod acknowledgements;
mod archive;
mod cluster;
mod coding;
mod custody;
mod disk;
mod durable;
mod faults;
mod feed;
mod gateway;
mod handle;
mod homes;
mod host;
mod invariants;
mod journal;
mod migration;
mod net;
mod objects;
mod operator;
mod pending;
pub mod plan;
mod retry;
pub mod run;
mod server;
mod setup;
mod sites;
mod source;
mod status;
