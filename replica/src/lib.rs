//! Storage node: a member of several Raft groups over one write-ahead log, their index, and the blobs.
//!
//! From the bottom up: [`file`] (the file seam), [`log`] (the write-ahead log), [`index`] (the pure state machine and
//! its tables), [`blob`] (immutable data), [`plan`] (group placement), [`protocol`] (the calls between peers), [`raft`]
//! (adapters to openraft, no decisions), [`group`] (one Raft group), `member` (this node's groups and its view of the
//! cluster), `worker` (the runner of background work), [`custody`] (blob replication and deletion rules), `erasure`
//! (erasure coding), `coordinator` (operations that span all shards), `report` (heartbeats), `task` (the background
//! workers), `service` (request handlers), [`watchdog`] (hung disks), [`node`] (the process).

pub mod blob;
mod coordinator;
pub mod custody;
mod erasure;
mod feed;
pub mod file;
pub mod format;
mod gather;
pub mod group;
pub mod index;
pub mod log;
mod member;
pub mod node;
pub mod peers;
pub mod plan;
pub mod position;
pub mod protocol;
pub mod raft;
mod report;
mod service;
mod task;
pub mod verify;
pub mod watchdog;
mod worker;
