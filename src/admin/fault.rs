//! Faults by order, for testers.

use std::sync::Arc;

use futures::FutureExt;
use holdfast_wire::fault::{CrashedVersion, LogProgress};
use holdfast_wire::id::ObjectKeyError;
use holdfast_wire::object::Summary;
use holdfast_wire::request::NotRead;
use http::{Method, Response, StatusCode};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::AdminContext;
use super::access::answer;
use super::cluster::failed;
use super::route::{ResponseKind, Right, Route, RouteRequest};
use crate::access::view::time;
use crate::http::{HttpBody, error, json};

/// What there is.
pub const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        path: "/v1/fault",
        right: Right::Nobody,
        about: "Let a node suffer, or recover; tells the faults of every node that was asked. For testers: refused by nodes \
                that were started without --enable-faults",
        command: "fault",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<FaultRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<NodeFaults>>),
        handle: |context, ask| fault(context, ask).boxed(),
    },
    Route {
        method: Method::GET,
        path: "/v1/fault/{node}/version",
        right: Right::Nobody,
        about: "What a node that is crashed by order has of an object. For testers",
        command: "fault version",
        query: &[("bucket", "the bucket"), ("key", "the key")],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<NodeVersion>),
        handle: |context, ask| version(context, ask).boxed(),
    },
];

async fn fault(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    match ask.body() {
        Ok(FaultRequest { node, fault }) => match context.cluster.fault(node.as_deref(), fault).await {
            Ok(faults) => json(StatusCode::OK, &faults),
            Err(problem) => failed(&problem),
        },
        Err(problem) => error(StatusCode::BAD_REQUEST, &problem),
    }
}

async fn version(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    let (bucket, key) = (ask.query("bucket").unwrap_or_default(), ask.query("key").unwrap_or_default());
    let (bucket, key) = match (context.access.bucket(&bucket).await, key.parse()) {
        (Err(problem), _) => return answer(Err(problem)),
        (_, Err(problem)) => return error(StatusCode::BAD_REQUEST, &ObjectKeyError::to_string(&problem)),
        (Ok(bucket), Ok(key)) => (bucket, key),
    };
    match context.cluster.version(ask.parameter(0), &bucket, key).await {
        Ok(version) => json(StatusCode::OK, &version),
        Err(problem) => failed(&problem),
    }
}

/// Body of `fault`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FaultRequest {
    /// The node that is to suffer: name or id. Every node is asked for its `status` without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// What.
    pub fault: FaultKind,
}

/// What a node is to suffer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum FaultKind {
    /// Nothing.
    Status {},
    /// It answers everything with an error and changes nothing.
    Crash {},
    /// The end of all its faults.
    Restore {},
    /// Being cut off, both ways.
    Partition {
        /// From these; from all others if there are none.
        #[serde(default)]
        from: Vec<String>,
    },
    /// Syncs that take longer.
    SlowDisk {
        /// By so many milliseconds.
        ms: u32,
    },
}

/// The faults of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeFaults {
    /// Its name.
    pub node: String,
    /// Whether it takes orders; `None`: it did not answer.
    pub enabled: Option<bool>,
    /// Whether it is crashed.
    pub crashed: bool,
    /// Peer addresses that it is cut off from.
    pub cut_off_from: Vec<String>,
    /// What every sync takes longer, milliseconds.
    pub slow_disk_ms: u32,
    /// How far its groups are, if it is crashed.
    #[serde(default)]
    pub reached: Vec<GroupPosition>,
}

/// How far a group is on a crashed node: log indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "GroupReached")]
pub struct GroupPosition {
    /// The group.
    pub group: u32,
    /// The last entry of its log there.
    pub last_log: u64,
    /// The last one that the node knew to be committed.
    pub committed: u64,
    /// The last one that its state has.
    pub applied: u64,
}

impl From<&LogProgress> for GroupPosition {
    fn from(reached: &LogProgress) -> Self {
        let LogProgress { group, last_log, committed, applied } = *reached;
        Self { group: group.0, last_log, committed, applied }
    }
}

/// What a crashed node has of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeVersion {
    /// The node's name.
    pub node: String,
    /// `s3://BUCKET/KEY`
    pub object: String,
    /// The current version there; `None`: there is none.
    pub version: Option<StoredVersion>,
    /// Whether the newest thing there is a delete marker.
    pub deleted: bool,
    /// How far its shard is there.
    pub reached: GroupPosition,
}

/// A version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VersionThere")]
pub struct StoredVersion {
    /// Its number: group and log index of the write that made it, as in `x-holdfast-seq`.
    pub seq: String,
    /// Its id, or `null`.
    pub id: String,
    /// Its entity tag.
    pub etag: String,
    /// Its bytes.
    pub bytes: u64,
    /// When it was written.
    pub modified: String,
}

impl NodeVersion {
    /// As the node tells it.
    pub fn new(node: &str, object: String, CrashedVersion { reached, found }: CrashedVersion) -> Self {
        let there = |summary: Box<Summary>| StoredVersion {
            seq: summary.seq.to_string(),
            id: summary.version().to_string(),
            etag: summary.etag.clone(),
            bytes: summary.size,
            modified: time(summary.modified_ms),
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
            None => writeln!(f, "{object} on {node}: not there")?,
        }
        let GroupPosition { group, last_log, applied, .. } = reached;
        write!(f, "as of {group}-{applied}")?;
        match last_log > applied {
            true => {
                writeln!(f, "; its log goes on to {group}-{last_log}: a newer version may be there, committed or not")
            }
            false => writeln!(f, ", the end of its log"),
        }
    }
}

impl std::fmt::Display for NodeFaults {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: ", self.node)?;
        match self.enabled {
            None => return f.write_str("does not answer"),
            Some(false) => return f.write_str("takes no faults (started without --enable-faults)"),
            Some(true) => {}
        }
        let mut suffers = Vec::new();
        if self.crashed {
            let ends: Vec<_> =
                self.reached.iter().map(|reached| format!("{}-{}", reached.group, reached.last_log)).collect();
            let ends = if ends.is_empty() { String::new() } else { format!(", logs end at {}", ends.join(" ")) };
            suffers.push(format!("crashed{ends}"));
        }
        if !self.cut_off_from.is_empty() {
            suffers.push(format!("cut off from {}", self.cut_off_from.join(", ")));
        }
        if self.slow_disk_ms > 0 {
            suffers.push(format!("syncs take {} ms longer", self.slow_disk_ms));
        }
        f.write_str(if suffers.is_empty() { "well" } else { "" })?;
        f.write_str(&suffers.join("; "))
    }
}
