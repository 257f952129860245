//! What a supervisor and its child exchange over the child's standard input, which is a Unix socket: one line of JSON
//! for each message. Both run the same binary, so the format needs no version.

use std::net::SocketAddr;
use std::path::PathBuf;

use holdfast_wire::id::ClusterId;
use serde::{Deserialize, Serialize};

use crate::config::DiskCheck;

/// The first argument of a child process. It is not a command for users.
pub const COMMAND: &str = "disk-node";

/// The supervisor's first message.
#[derive(Serialize, Deserialize)]
pub struct Assignment {
    pub node: String,
    pub disk: PathBuf,
    pub check: DiskCheck,
    /// The node's data directory, if the disk holds only blobs.
    pub metadata: Option<PathBuf>,
    /// `None` if the child only inspects the disk.
    pub run: Option<NodeSpec>,
}

/// The configuration of a node. It contains secrets.
#[derive(Serialize, Deserialize)]
pub struct NodeSpec {
    /// Values by key, for a replica that has the machine's name and address.
    pub settings: Vec<(String, String)>,
    /// The name and address of each node of the machines in `peers`.
    pub peers: Vec<(String, String)>,
    pub address: String,
    /// The bound address of the machine's peer port.
    pub listen: SocketAddr,
    pub memory: NodeMemory,
    /// The cluster to which most of the machine's disks belong.
    pub cluster: Option<ClusterId>,
}

/// A node's share of the machine's memory, in bytes.
#[derive(Serialize, Deserialize)]
pub struct NodeMemory {
    pub budget: u64,
    pub index_cache: u64,
    pub index_buffer: u64,
    pub log_cache: u64,
}

/// The supervisor's later messages. The child responds to them in order.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Order {
    Metrics,
    HandOver,
}

/// A message of the child.
#[derive(Serialize, Deserialize)]
pub enum Report {
    /// Always the first.
    Inspected(Inspection),
    /// The watchdog finds nothing wrong. It reports every second.
    Responsive,
    /// The watchdog has found a hung disk, which this text names.
    Hung(String),
    /// The node runs. It has finished starting once it waits for nothing.
    Running {
        waiting: Option<String>,
        is_member: bool,
    },
    Metrics(String),
    HandedOver,
}

/// What a disk holds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inspection {
    /// Whether a node has been started on it before.
    pub is_used: bool,
    /// The cluster of that node, if it has joined one.
    pub cluster: Option<ClusterId>,
    /// Why no node can run on it.
    pub problem: Option<String>,
}

pub fn line(message: &impl Serialize) -> std::io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}
