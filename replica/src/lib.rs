//! Storage node: a member of several Raft groups over one write-ahead log, their index, and the blobs.
//!
//! From the bottom up: [`file`] (the file seam), [`log`] (the write-ahead log), [`index`] (the pure state machine and
//! its tables), [`blob`] (immutable data), [`raft`] (adapters to openraft, no decisions), [`group`] (one Raft group),
//! [`custody`] (blob replication and deletion rules), [`plan`] (group placement), [`service`] (request handlers),
//! [`task`] (background work), [`node`] (the process).

pub mod blob;
pub mod custody;
pub mod file;
mod gather;
pub mod group;
pub mod index;
pub mod log;
pub mod node;
pub mod peers;
pub mod plan;
pub mod position;
pub mod raft;
pub mod service;
pub mod task;
pub mod verify;
