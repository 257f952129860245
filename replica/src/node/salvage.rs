//! Disaster recovery of last resort: bootstraps a new cluster in place from the data directory of one node, after the
//! old cluster has permanently lost quorum. The other nodes then join with empty disks.
//!
//! Everything in the directory is kept, including entries that may never have been committed, so a client that got no
//! response may find its write applied. Anything the directory lacks is lost and reported: groups of which it has no
//! copy, and objects whose data had not arrived yet. Writes that were acknowledged without this node cannot be listed;
//! only the time of the last entry that it received is known.
//!
//! From the first change until the new identity is written, a marker file prevents a node from starting. An interrupted
//! salvage must be repeated, and every step is idempotent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use holdfast_wire::id::{BlobId, BucketId, ClusterId, GroupId, ObjectKey};
use holdfast_wire::object::{Piece, PieceSource};
use holdfast_wire::placement::{HashRange, ShardMap};
use holdfast_wire::seam::Seams;
use holdfast_wire::split::Split;

use super::identity::salvage_mark;
use super::restore::settle;
use super::{IdentityError, NodeConfig, NodeIdentity, cluster_mismatch, log_salt, log_start};
use crate::blob::{BlobError, BlobStore};
use crate::file::{self, Files};
use crate::index::command::{Command, CommandOutcome, Envelope};
use crate::index::engine::Engine;
use crate::index::{BlobReference, CommittedEntry, Index, IndexError, ReferenceKind, RootRecord, reconcile_buckets};
use crate::log::{Log, LogError, LogOptions};
use crate::position::{Ballot, Position};
use crate::raft::types::{self, MemberSets};

/// The number of blobs looked up per batch.
const PAGE: usize = 1000;
/// Bytes of log read at once.
const READ: usize = 4 << 20;
/// How many of the newest entries are searched for the time of the last write.
const LATEST: u64 = 64;

/// Why a salvage failed.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// The directory has no identity file.
    #[error("data directory {0} does not belong to a cluster")]
    Nobodys(PathBuf),
    /// An I/O error in the data directory.
    #[error("data directory {path}: {source}")]
    Data { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Log(#[from] LogError),
    /// Reading or writing a group's log failed.
    #[error("failed to access the log of group {group}: {source}")]
    Entries { group: GroupId, source: std::io::Error },
    #[error("failed to access the index of group {group}: {source}")]
    Index { group: GroupId, source: IndexError },
    #[error(transparent)]
    Blobs(#[from] BlobError),
    /// Without the root group there are no buckets, users or shard map.
    #[error(
        "this node held no copy of the root group, which stores the buckets, users and shard map. \
         Use the data directory of another node, or restore a backup"
    )]
    NoRoot,
}

/// What a data directory holds of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingGroup {
    pub group: GroupId,
    /// The group's hash range; `None` for the root group.
    pub range: Option<HashRange>,
    /// `None` if the directory has no copy of the group. Otherwise the time of the newest entry in Unix milliseconds,
    /// if the log still contains it.
    pub copy: Option<Option<u64>>,
    /// How many referenced blobs are missing from this disk.
    pub missing_blobs: u64,
}

/// What a data directory holds of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivingData {
    pub cluster: ClusterId,
    /// The names of its nodes.
    pub nodes: Vec<String>,
    /// The names of the other nodes that are still running.
    pub running: Vec<String>,
    /// Its groups, root first.
    pub groups: Vec<SurvivingGroup>,
    /// The names of its remotes, whose secrets a salvage removes.
    pub remotes: Vec<String>,
}

/// An object or open upload that is lost because this node lacks its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostObject {
    /// The bucket's name.
    pub bucket: String,
    pub key: ObjectKey,
    /// The S3 version id, in a versioned bucket.
    pub version: Option<String>,
    /// Whether it was an upload that had not been completed.
    pub upload: bool,
    /// Whether it was already deleted or overwritten, and kept only for `undelete`.
    pub deleted: bool,
}

/// A data directory that is being salvaged.
pub struct Salvage {
    config: NodeConfig,
    seams: Seams,
    files: Arc<dyn Files>,
    engine: Arc<dyn Engine>,
    log: Log,
    blobs: BlobStore,
    before: NodeIdentity,
}

/// The preview changes no file.
#[derive(Clone, Copy)]
enum SalvageMode {
    Preview,
    Founding,
}

impl Salvage {
    /// Opens the directory that `config` names as a start would, and changes nothing that a start would not.
    pub async fn open(
        config: NodeConfig,
        seams: &Seams,
        files: Arc<dyn Files>,
        engine: Arc<dyn Engine>,
    ) -> Result<Self, SalvageError> {
        let data_error = |source| SalvageError::Data { path: config.data.clone(), source };
        let nobodys = || SalvageError::Nobodys(config.data.clone());
        let before = NodeIdentity::stamped(&*files, &config.data, &config.name)?.ok_or_else(nobodys)?;
        let salt = log_salt(&*files, &config, seams).map_err(data_error)?;
        let log = Log::open(files.clone(), config.data.join("log"), LogOptions { salt, ..config.log }).await?;
        let blobs = BlobStore::open(files.clone(), config.data.join("blobs"), seams.clock.clone()).await?;
        Ok(Self { config, seams: seams.clone(), files, engine, log, blobs, before })
    }

    /// Previews what the directory holds.
    pub async fn look(&self) -> Result<SurvivingData, SalvageError> {
        let index = self.applied(GroupId::ROOT, false)?.ok_or(SalvageError::NoRoot)?;
        let (root, remotes) = (index.root().ok_or(SalvageError::NoRoot)?, index.remotes());
        drop(index);
        let mut groups = Vec::new();
        for place in &root.layout.map.groups {
            let index = self.applied(place.group, false)?;
            let copy = index.as_ref().map(|_| self.newest(place.group)).transpose()?;
            let missing_blobs = match &index {
                Some(index) => self.missing_blobs(index, SalvageMode::Preview).await?.len() as u64,
                None => 0,
            };
            groups.push(SurvivingGroup { group: place.group, range: place.range, copy, missing_blobs });
        }
        let others = root.layout.nodes.iter().filter(|node| node.id != self.before.node);
        let others: Vec<_> = others.map(|node| (node.name.clone(), node.address.clone())).collect();
        Ok(SurvivingData {
            cluster: self.before.cluster,
            nodes: root.layout.nodes.iter().map(|node| node.name.clone()).collect(),
            running: cluster_mismatch::kin(&self.before, &others, &self.config, &self.seams).await,
            groups,
            remotes: remotes.stores.keys().cloned().collect(),
        })
    }

    /// Bootstraps the new cluster. Returns the objects that are lost although this node had a copy of their group.
    pub async fn found(self) -> Result<Vec<LostObject>, SalvageError> {
        let data = &self.config.data;
        let data_error = |source| SalvageError::Data { path: data.clone(), source };
        file::replace(&*self.files, &salvage_mark(data), b"see `holdfast salvage`\n").map_err(data_error)?;

        let root = self.applied(GroupId::ROOT, true)?.and_then(|index| index.root()).ok_or(SalvageError::NoRoot)?;
        let (cluster, node) = (ClusterId(self.seams.random.next_u128()), root.next_node);
        let map = self.settle_splits(root.layout.map.clone())?;
        let mut held = BTreeMap::new();
        for place in &map.groups {
            held.extend(self.applied(place.group, true)?.map(|index| (place.group, index)));
        }
        let shards: Vec<Index> = held.values().filter(|index| index.group() != GroupId::ROOT).cloned().collect();
        reconcile_buckets(
            held.get(&GroupId::ROOT).ok_or(SalvageError::NoRoot)?,
            &shards,
            self.seams.clock.unix_millis(),
        )
        .map_err(|source| SalvageError::Index { group: GroupId::ROOT, source })?;
        let buckets = held.get(&GroupId::ROOT).map(Index::buckets).unwrap_or_default();
        let highest = held.values().filter_map(|index| index.applied().position).map(|at| at.index).max();
        let start = log_start::after(highest.unwrap_or(0), &self.seams);
        let mut lost = Vec::new();
        // Root comes last, because a repeated salvage needs its shard map to find the remaining work.
        for place in map.groups.iter().rev() {
            let group = place.group;
            let failed = |source| SalvageError::Index { group, source };
            let only = BTreeSet::from([node]);
            let members =
                |at| MemberSets { position: Some(at), voters: vec![only.clone()], nodes: only.clone() }.encode();
            let position = match held.remove(&group) {
                Some(index) => {
                    lost.extend(self.drop_lost_objects(&index).await?);
                    let position = Position { index: start, ..index.applied().position.unwrap_or_default() };
                    let change = |root: &mut RootRecord| {
                        root.layout.map = map.clone();
                        settle(root, &self.config, cluster);
                    };
                    index.take_over(position, &members(position), change).map_err(failed)?;
                    position
                }
                None => {
                    let position = Position { term: 1, node, index: start };
                    let index = Index::open(self.engine.clone(), group).map_err(failed)?;
                    index
                        .begin_empty(position, &members(position), &buckets, self.seams.clock.unix_millis())
                        .map_err(failed)?;
                    position
                }
            };
            let log = self.log.group(group);
            log.purge(position);
            let term = log.ballot().map_or(0, |ballot| ballot.term).max(position.term);
            // The new node id is the highest of all, so this vote supersedes any earlier vote in that term.
            let saved = log.save_ballot(Ballot { term, node, committed: false }).await;
            saved.map_err(|source| SalvageError::Entries { group, source })?;
        }
        self.log.close().await;
        NodeIdentity::joined(cluster, node, self.config.name.clone()).save(&*self.files, data)?;
        self.files.remove_file(&salvage_mark(data)).map_err(data_error)?;
        self.files.sync_dir(data).map_err(data_error)?;
        Ok(lost)
    }

    /// Makes the shard map and the shards agree on every split that either knows about, and cancels splits that were
    /// only planned. The logs of root and of a shard may have stopped on different sides of a split.
    fn settle_splits(&self, mut map: ShardMap) -> Result<ShardMap, SalvageError> {
        let mut next: BTreeSet<GroupId> = map.shards().map(|place| place.group).chain(self.log.groups()).collect();
        next.remove(&GroupId::ROOT);
        // Ids increase over time, so parents come before their children, and children come in order of creation.
        while let Some(group) = next.pop_first() {
            let failed = |source| SalvageError::Index { group, source };
            let Some(index) = self.applied(group, true)? else { continue };
            if let Some(((parent, _), range)) = index.lineage().parent.zip(index.range()) {
                map.divide(Split { parent, child: group, at: range.first });
            }
            if let Some(split) = index.last_split() {
                map.divide(split);
                // Earlier children are not recorded here, so try every id in between.
                next.extend((group.0 + 1..=split.child.0).map(GroupId));
            }
            let apply = |command| apply_one(&index, command, self.seams.clock.unix_millis()).map_err(failed);
            if let Some(Split { child, .. }) = index.planned() {
                apply(Command::DropSplit { child })?;
            }
            for (child, at) in map.groups.iter().filter_map(|place| Some((place.group, place.range?.first))) {
                if index.range().is_some_and(|held| held.cut(at).is_some()) {
                    apply(Command::PlanSplit(Split { parent: group, child, at }))?;
                    apply(Command::Split { child, round: 0 })?;
                }
            }
        }
        Ok(map)
    }

    /// Opens a group's index and applies its log: every entry if `all`, otherwise only those known to be committed.
    /// Returns `None` if there is no copy, or only an incomplete one.
    fn applied(&self, group: GroupId, all: bool) -> Result<Option<Index>, SalvageError> {
        let failed = |source| SalvageError::Index { group, source };
        let unread = |source| SalvageError::Entries { group, source };
        let index = Index::open(self.engine.clone(), group).map_err(failed)?;
        let log = self.log.group(group);
        let state = log.state();
        let to = if all { state.last } else { state.committed.min(state.last) };
        let to = to.map_or(0, |position| position.index + 1);
        loop {
            let from = index.applied().position.map_or(0, |position| position.index + 1);
            if from >= to {
                break;
            }
            let entries = log.read(from, to, Some(READ)).map_err(unread)?;
            if entries.first().is_none_or(|first| first.position.index != from) {
                return Ok(None);
            }
            for entry in &entries {
                index.apply(entry.position, types::applied(entry)).map_err(failed)?;
            }
        }
        let held = match index.applied().position {
            // A group that an interrupted salvage created empty has applied no entry.
            Some(_) => index.applied().hash != 0,
            // None of its entries was known to be committed yet.
            None => state.last.is_some() && log.first_index() == 0,
        };
        Ok(held.then_some(index))
    }

    /// When the newest entry was written.
    fn newest(&self, group: GroupId) -> Result<Option<u64>, SalvageError> {
        let log = self.log.group(group);
        let end = log.state().last.map_or(0, |last| last.index + 1);
        let from = end.saturating_sub(LATEST).max(log.first_index());
        let entries = log.read(from, end, None).map_err(|source| SalvageError::Entries { group, source })?;
        Ok(entries.iter().filter_map(|entry| Envelope::decode(&entry.payload).ok()).map(|it| it.now_ms).max())
    }

    /// The blobs that `index` references and this disk lacks.
    async fn missing_blobs(&self, index: &Index, step: SalvageMode) -> Result<BTreeSet<BlobId>, SalvageError> {
        let group = index.group();
        let failed = |source| SalvageError::Index { group, source };
        let (mut missing, mut after) = (BTreeSet::new(), None);
        loop {
            let page = index.blobs(after, PAGE).map_err(failed)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            for (blob, len) in page {
                if !self.holds(group, blob, len, step).await? {
                    missing.insert(blob);
                }
            }
        }
        Ok(missing)
    }

    /// Removes everything that references a missing blob. Otherwise joining nodes would wait for those blobs forever.
    async fn drop_lost_objects(&self, index: &Index) -> Result<Vec<LostObject>, SalvageError> {
        let group = index.group();
        let failed = |source| SalvageError::Index { group, source };
        let missing = self.missing_blobs(index, SalvageMode::Founding).await?;
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let buckets: BTreeMap<BucketId, String> =
            index.buckets().iter().map(|bucket| (bucket.id, bucket.name.to_string())).collect();
        let mut lost = Vec::new();
        let is_missing = |piece: &Piece| matches!(piece.source, PieceSource::Blob(blob) if missing.contains(&blob));
        let report = |BlobReference { bucket, key, named }| {
            let bucket = buckets.get(&bucket).cloned().unwrap_or_else(|| format!("bucket {bucket}"));
            let version = match &named {
                ReferenceKind::Version(summary) => summary.versioned.then(|| summary.version().to_string()),
                ReferenceKind::Deleted(_) | ReferenceKind::Upload(_) => None,
            };
            let (upload, deleted) =
                (matches!(named, ReferenceKind::Upload(_)), matches!(named, ReferenceKind::Deleted(_)));
            lost.push(LostObject { bucket, key, version, upload, deleted });
        };
        let now_ms = self.seams.clock.unix_millis();
        index.remove_where(now_ms, |_, pieces| pieces.iter().any(is_missing), report).map_err(failed)?;
        Ok(lost)
    }

    /// Whether this node has the blob. Except in the preview, a file under an older shard is linked.
    async fn holds(&self, group: GroupId, blob: BlobId, len: u64, step: SalvageMode) -> Result<bool, SalvageError> {
        let held = match step {
            SalvageMode::Preview => {
                self.blobs.open_blob(group, blob).await.map(|reader| reader.map(|reader| reader.len()))
            }
            SalvageMode::Founding => self.blobs.durable_len(group, blob).await,
        };
        match held {
            Ok(held) => Ok(held == Some(len)),
            Err(BlobError::Corrupt { .. }) => Ok(false),
            // The read may succeed later.
            Err(error @ BlobError::Unreadable { .. }) => {
                tracing::warn!(%error, "failed to read a blob; keeping its objects in case the error is transient");
                Ok(true)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Applies a command directly, bypassing the log.
fn apply_one(index: &Index, command: Command, now_ms: u64) -> Result<CommandOutcome, IndexError> {
    let last = index.applied().position.unwrap_or_default();
    let envelope = Envelope { request: None, now_ms, command }.encode();
    Ok(index.apply(Position { index: last.index + 1, ..last }, CommittedEntry::Command(&envelope))?.0)
}
