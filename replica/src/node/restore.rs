//! Restores a backup into a data directory, which becomes the first node of a new cluster and holds all data. Further
//! nodes join it like any other cluster.
//!
//! Each group continues at a log index that no earlier cluster has used (`log_start`), so version ids and the numbers
//! of inline bodies never repeat. The cluster and the node get new ids, so that no process of the old cluster mistakes
//! this one for its own. The identity file is written last, so no node starts on an interrupted restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::{BlobId, ClusterId, GroupId, NodeId};
use holdfast_wire::seam::Seams;

use super::{DiskRoom, IdentityError, NoDiskRoom, NodeConfig, NodeIdentity, blob_dir, log_salt, log_start};
use crate::blob::{BlobError, BlobOptions, BlobStore, BlobWriter, format};
use crate::file::Files;
use crate::format::{Format, FormatError};
use crate::index::engine::Engine;
use crate::index::transplant::Transplant;
use crate::index::{Index, IndexError, RootRecord, reconcile_buckets};
use crate::log::{Log, LogError, LogOptions};
use crate::position::Ballot;
use crate::raft::types::MemberSets;

/// The number of blobs checked per batch.
const PAGE: usize = 1000;

/// Why a restore failed.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The directory is not empty.
    #[error("data directory {0} already belongs to a node; restore into an empty directory")]
    Taken(std::path::PathBuf),
    /// An I/O error in the data directory.
    #[error("data directory {path}: {source}")]
    Data { path: std::path::PathBuf, source: std::io::Error },
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error("failed to write the log: {0}")]
    Write(std::io::Error),
    /// A group's index rows could not be restored.
    #[error("group {group}: {source}")]
    Rows { group: GroupId, source: IndexError },
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    BlobDir(#[from] blob_dir::BlobDirError),
    #[error(transparent)]
    Room(#[from] NoDiskRoom),
    /// The root group must come first in the backup.
    #[error("the backup does not begin with the root group, or has rows outside of a group")]
    NoRoot,
    /// The backup lacks a blob that the index references.
    #[error("group {group}: blob {blob} of {len} bytes is missing")]
    Missing {
        group: GroupId,
        blob: BlobId,
        /// The expected length in bytes.
        len: u64,
    },
}

/// A restore in progress.
pub struct Restore {
    config: NodeConfig,
    seams: Seams,
    files: Arc<dyn Files>,
    format: Format,
    engine: Arc<dyn Engine>,
    log: Log,
    blobs: BlobStore,
    cluster: ClusterId,
    node: Option<NodeId>,
    former_replicas: Option<u8>,
    groups: Vec<GroupId>,
    current: Option<(GroupId, Transplant)>,
}

impl Restore {
    /// Starts a restore with the data directory and node name in `config`.
    pub async fn begin(
        config: NodeConfig,
        seams: &Seams,
        files: Arc<dyn Files>,
        engine: Arc<dyn Engine>,
    ) -> Result<Self, RestoreError> {
        let data_error = |source| RestoreError::Data { path: config.data.clone(), source };
        files.create_dir_all(&config.data).map_err(data_error)?;
        if NodeIdentity::load(&*files, &config.data, &config.name)?.is_some() {
            return Err(RestoreError::Taken(config.data.clone()));
        }
        let salt = log_salt(&*files, &config, seams).map_err(data_error)?;
        let log = Log::open(files.clone(), config.data.join("log"), LogOptions { salt, ..config.log }).await?;
        if !log.groups().is_empty() {
            return Err(RestoreError::Taken(config.data.clone()));
        }
        let cluster = ClusterId(seams.random.next_u128());
        let format = Format::open(files.clone(), config.data.clone(), config.secret.clone())?;
        let blobs = blob_dir::open(&config, seams, &files, &format, BlobOptions::default()).await?;
        Ok(Self {
            config,
            seams: seams.clone(),
            files,
            format,
            engine,
            log,
            blobs,
            cluster,
            node: None,
            former_replicas: None,
            groups: Vec::new(),
            current: None,
        })
    }

    /// Checks that the disk has room for `rows_bytes` of index rows and whole copies of `blobs` blobs with `blob_bytes`.
    /// Call it before the first group, while the directory can still be used for another attempt.
    pub fn check_room(&self, rows_bytes: u64, blobs: u64, blob_bytes: u64) -> Result<(), RestoreError> {
        let footers = format::footer_len(blob_bytes).saturating_add(blobs.saturating_mul(format::footer_len(1)));
        let room = DiskRoom::measure(&self.blobs, blob_bytes.saturating_add(footers), rows_bytes);
        Ok(room.map_err(|source| RestoreError::Data { path: self.config.data.clone(), source })?.check()?)
    }

    /// Begins a group; root comes first. Its rows follow, chunk by chunk, until [`end_group`](Self::end_group).
    pub fn begin_group(&mut self, group: GroupId) -> Result<(), RestoreError> {
        if (group == GroupId::ROOT) != self.node.is_none() {
            return Err(RestoreError::NoRoot);
        }
        let index = Index::open(self.engine.clone(), group).map_err(|source| RestoreError::Rows { group, source })?;
        self.current = Some((group, Transplant::new(&index)));
        Ok(())
    }

    /// Adds a chunk of rows to the current group.
    pub fn push(&mut self, chunk: Bytes) -> Result<(), RestoreError> {
        let Some((group, transplant)) = &mut self.current else { return Err(RestoreError::NoRoot) };
        let mut change = |root: &mut RootRecord| {
            self.former_replicas = Some(root.replicas);
            self.node = Some(settle(root, &self.config, self.cluster));
        };
        transplant.push(chunk, &mut change).map_err(|source| RestoreError::Rows { group: *group, source })
    }

    /// Activates the current group. It is durable on return.
    pub async fn end_group(&mut self) -> Result<(), RestoreError> {
        let Some((group, transplant)) = self.current.take() else { return Err(RestoreError::NoRoot) };
        let node = self.node.ok_or(RestoreError::NoRoot)?;
        let members = |position| {
            let only = BTreeSet::from([node]);
            MemberSets { position: Some(position), voters: vec![only.clone()], nodes: only }.encode()
        };
        let data_error = |source| RestoreError::Data { path: self.config.data.clone(), source };
        self.format.need(transplant.format().into()).map_err(data_error)?;
        let start = |cut| log_start::after(cut, &self.seams);
        let position = transplant.finish(start, members).map_err(|source| RestoreError::Rows { group, source })?;
        let log = self.log.group(group);
        log.purge(position);
        // The new node id is the highest of all, so this vote supersedes any vote of the old members in that term.
        let ballot = Ballot { term: position.term, node, committed: false };
        log.save_ballot(ballot).await.map_err(RestoreError::Write)?;
        self.groups.push(group);
        Ok(())
    }

    /// The replication factor of the cluster that was backed up. It is known once the root group is restored.
    pub fn former_replicas(&self) -> Option<u8> {
        self.former_replicas
    }

    /// Starts writing a blob, whose data the caller must have verified. It is stored once the writer finishes.
    pub fn create_blob(&self, group: GroupId, blob: BlobId, created_ms: u64) -> Result<BlobWriter, RestoreError> {
        Ok(self.blobs.create_copy(group, blob, created_ms)?)
    }

    /// Checks that every referenced blob is present with the right length, removes buckets that were deleted during the
    /// backup, and writes the identity file, after which a node can start. Returns the number of blobs checked.
    pub async fn finish(self) -> Result<u64, RestoreError> {
        let node = self.node.ok_or(RestoreError::NoRoot)?;
        let (mut checked, mut indexes) = (0, Vec::new());
        for &group in &self.groups {
            let rows = |source| RestoreError::Rows { group, source };
            let index = Index::open(self.engine.clone(), group).map_err(rows)?;
            let mut after = None;
            loop {
                let page = index.blobs(after, PAGE).map_err(rows)?;
                let Some((last, _)) = page.last() else { break };
                after = Some(*last);
                for (blob, len) in page {
                    let held = self.blobs.open_blob(group, blob).await?.map(|reader| reader.len());
                    if held != Some(len) {
                        return Err(RestoreError::Missing { group, blob, len });
                    }
                    checked += 1;
                }
            }
            indexes.push(index);
        }
        let (root, shards) = indexes.split_first().ok_or(RestoreError::NoRoot)?;
        reconcile_buckets(root, shards, self.seams.clock.unix_millis())
            .map_err(|source| RestoreError::Rows { group: GroupId::ROOT, source })?;
        self.blobs.checkpoint().await?;
        self.log.close().await;
        let identity = NodeIdentity::joined(self.cluster, node, self.config.name.clone());
        identity.save(&*self.files, &self.config.data)?;
        Ok(checked)
    }
}

/// Rewrites the root state for the new cluster, in which this node alone holds every group.
pub(super) fn settle(root: &mut RootRecord, config: &NodeConfig, cluster: ClusterId) -> NodeId {
    let id = root.next_node;
    root.next_node = NodeId(id.0 + 1);
    root.cluster = Some(cluster);
    root.replicas = config.replicas;
    root.layout.copies = config.replicas;
    root.layout.nodes = vec![NodeInfo {
        id,
        name: config.name.clone(),
        address: config.address.clone(),
        version: config.version.clone(),
    }];
    root.layout.map.epoch.0 += 1;
    for place in &mut root.layout.map.groups {
        place.voters = vec![id];
        place.epoch.0 += 1;
    }
    id
}
