//! Requests and responses of fault injection, and their text form.

use holdfast_wire::fault::{CrashedVersion, LogProgress};
use holdfast_wire::object::Summary;
use holdfast_wire::request::NotRead;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::timestamp;

/// A request to inject, clear or list faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FaultRequest {
    /// The name or id of the node. Without it, the status of all nodes is returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    pub fault: FaultKind,
}

/// The fault to inject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum FaultKind {
    Status {},
    /// The node fails all requests and changes nothing.
    Crash {},
    /// Clears all faults of the node.
    Restore {},
    /// A network partition, in both directions.
    Partition {
        /// The nodes on the other side. Empty means all other nodes.
        #[serde(default)]
        from: Vec<String>,
    },
    /// Delays every fsync.
    SlowDisk {
        /// The delay in milliseconds.
        ms: u32,
    },
}

/// The active faults of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeFaults {
    pub node: String,
    /// Whether it allows fault injection, or absent if it did not respond.
    pub enabled: Option<bool>,
    pub crashed: bool,
    /// The peer addresses from which it is partitioned.
    pub cut_off_from: Vec<String>,
    /// The delay of every fsync.
    pub slow_disk_ms: u32,
    /// The log positions of its groups, if it is crashed.
    #[serde(default)]
    pub reached: Vec<GroupPosition>,
}

impl std::fmt::Display for NodeFaults {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: ", self.node)?;
        match self.enabled {
            None => return f.write_str("does not respond"),
            Some(false) => return f.write_str("fault injection is disabled (started without --enable-faults)"),
            Some(true) => {}
        }
        let mut faults = Vec::new();
        if self.crashed {
            let ends: Vec<_> =
                self.reached.iter().map(|reached| format!("{}-{}", reached.group, reached.last_log)).collect();
            let ends = if ends.is_empty() { String::new() } else { format!(", logs end at {}", ends.join(" ")) };
            faults.push(format!("crashed{ends}"));
        }
        if !self.cut_off_from.is_empty() {
            faults.push(format!("partitioned from {}", self.cut_off_from.join(", ")));
        }
        if self.slow_disk_ms > 0 {
            faults.push(format!("fsync is delayed by {} ms", self.slow_disk_ms));
        }
        f.write_str(if faults.is_empty() { "no faults" } else { "" })?;
        f.write_str(&faults.join("; "))
    }
}

/// The log indexes of a group on a crashed node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupPosition {
    pub group: u32,
    /// The last entry in its log.
    pub last_log: u64,
    /// The last entry that the node knew to be committed.
    pub committed: u64,
    /// The last entry that the node has applied.
    pub applied: u64,
}

impl From<&LogProgress> for GroupPosition {
    fn from(reached: &LogProgress) -> Self {
        let LogProgress { group, last_log, committed, applied } = *reached;
        Self { group: group.0, last_log, committed, applied }
    }
}

/// The version of an object that a crashed node has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    pub node: String,
    /// `s3://BUCKET/KEY`
    pub object: String,
    /// The current version on that node, if there is one.
    pub version: Option<StoredVersion>,
    /// Whether the newest version on that node is a delete marker.
    pub deleted: bool,
    /// The log positions of the object's shard on that node.
    pub reached: GroupPosition,
}

impl NodeVersion {
    /// Converts the node's response.
    pub fn new(node: &str, object: String, CrashedVersion { reached, found }: CrashedVersion) -> Self {
        let there = |summary: Box<Summary>| StoredVersion {
            seq: summary.seq.to_string(),
            id: summary.version().to_string(),
            etag: summary.etag.clone(),
            bytes: summary.size,
            modified: timestamp::format(summary.modified_ms),
        };
        let deleted = matches!(found, Err(NotRead::DeleteMarker { .. }));
        Self { node: node.to_owned(), object, version: found.ok().map(there), deleted, reached: (&reached).into() }
    }
}

impl std::fmt::Display for NodeVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { node, object, version, deleted, reached } = self;
        match version {
            Some(StoredVersion { seq, id, etag, bytes, modified }) => {
                writeln!(
                    f,
                    "{object} on {node}: version {seq} (id {id}), {bytes} bytes, ETag {etag}, written {modified}"
                )?;
            }
            None if *deleted => writeln!(f, "{object} on {node}: deleted")?,
            None => writeln!(f, "{object} on {node}: not found")?,
        }
        let GroupPosition { group, last_log, applied, .. } = reached;
        write!(f, "as of {group}-{applied}")?;
        match last_log > applied {
            true => {
                writeln!(
                    f,
                    "; its log continues to {group}-{last_log} and may contain a newer version, committed or not"
                )
            }
            false => writeln!(f, ", the end of its log"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredVersion {
    /// The group and log index of the write that created it, as in `x-holdfast-seq`.
    pub seq: String,
    /// The S3 version ID, or `null`.
    pub id: String,
    pub etag: String,
    pub bytes: u64,
    /// The time of the write, in RFC 3339.
    pub modified: String,
}
