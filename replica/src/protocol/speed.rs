//! The messages with which a node that seems slow compares itself with its peers.

use holdfast_wire::id::NodeId;
use holdfast_wire::pressure::Resource;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskTest {
    pub resource: Resource,
    pub on_blob_disk: bool,
    /// The number of direct reads, or of writes with a sync.
    pub operations: u64,
    /// Their total length.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LinkTest {
    pub to: NodeId,
    /// The length of the echo in bytes.
    pub len: usize,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct LinkTiming {
    /// The round trip of an empty message.
    pub ping_ms: u32,
    /// The round trip of [`LinkTest::len`] bytes.
    pub echo_ms: u32,
}
