//! A node that is started on the blob disk which it had before its [replacement](super::replacement).
//!
//! The log and the index of that disk are gone, so the node runs no group. It responds under its former ID, and only to
//! reads of files, for which repair asks every removed node. Neither the disk nor the current log and index change, so
//! the node continues under its current ID when its current disk is back.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_fragments::protocol::{FRAGMENT, READ, READ_VERBATIM};
use holdfast_wire::error::CallError;
use holdfast_wire::handshake::PeerIdentity;
use holdfast_wire::heartbeat::{CLOCK_UNKNOWN, Heartbeat, NodeInfo};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::Seams;
use holdfast_wire::service::Body;
use holdfast_wire::transport::{HEARTBEATS, decode, encode, serve_heartbeats};

use super::NodeConfig;
use super::blob_dir::BlobDirError;
use super::host_factory::repeated;
use crate::blob::{BlobStore, peer, verbatim};
use crate::erasure::assemble;
use crate::file::Files;
use crate::protocol::{BlobQuery, EXAMINE};

pub(super) struct FormerDisk {
    blobs: BlobStore,
    /// Members that have restarted since the replacement learn the former ID from it.
    heartbeat: Heartbeat,
    /// What the node does, and what the operator has to do.
    pub explanation: String,
}

impl FormerDisk {
    /// Opens the disk if `refusal` is [`BlobDirError::Former`], and returns any other refusal.
    pub fn open(
        refusal: BlobDirError,
        config: &NodeConfig,
        seams: &Seams,
        files: &Arc<dyn Files>,
    ) -> Result<Self, BlobDirError> {
        if PlantedBug::FormerDiskRefused.is_planted() {
            return Err(refusal);
        }
        let explanation = refusal.to_string();
        let BlobDirError::Former { blobs: path, cluster, node } = refusal else { return Err(refusal) };
        let blobs = BlobStore::open_for_reading(files.clone(), path.clone(), seams.clock.clone());
        let blobs = blobs.map_err(|error| BlobDirError::Io { path, error })?;
        tracing::warn!(why = explanation, "started on a former blob disk; this node takes no part in its groups");

        let heartbeat = Heartbeat {
            cluster,
            node: NodeInfo {
                id: node,
                name: config.name.clone(),
                address: config.address.clone(),
                version: config.version.clone(),
            },
            clock_ms: CLOCK_UNKNOWN,
            not_ready: Some(explanation.clone()),
            custody: true,
            takes_fragments: true,
            takes_unhashed: true,
            cluster_format: None,
            ..Heartbeat::default()
        };
        Ok(Self { blobs, heartbeat, explanation })
    }

    pub fn identity(&self) -> PeerIdentity {
        PeerIdentity { cluster: Some(self.heartbeat.cluster), node: Some(self.heartbeat.node.id) }
    }

    /// Handles a request of a peer. No response lets the disk count as a copy or as a vote.
    pub async fn respond(self: Arc<Self>, path: String, head: Bytes) -> Result<(Bytes, Body), CallError> {
        match path.as_str() {
            path if path == HEARTBEATS.path => Ok(serve_heartbeats(repeated(self.heartbeat.clone()))),
            path if READ.has_path(path) => peer::serve_read(&self.blobs, head).await,
            path if READ_VERBATIM.has_path(path) => verbatim::serve(&self.blobs, head).await,
            path if FRAGMENT.has_path(path) => assemble::serve_fragment(&self.blobs, head).await,
            path if EXAMINE.has_path(path) => {
                let BlobQuery { group, blob } = decode(&head)?;
                Ok((encode(&self.blobs.examine(group, blob).await?), Body::empty()))
            }
            _ => Err(CallError::unavailable("the node runs on its former blob disk")),
        }
    }
}
