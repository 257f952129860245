//! Disaster recovery of last resort: bootstraps a new cluster in place from the data directory of one node, after the
//! old cluster has permanently lost quorum. The other nodes then join with empty disks.
//!
//! Each group continues from its newest replica in that directory or in those of other nodes. That includes entries that
//! may never have been committed, so a client that got no response may find its write applied. Anything the directories
//! lack is lost and reported: groups of which they have no copy, and objects whose data had not arrived yet. Writes that
//! were acknowledged without their nodes cannot be listed; only the time of the last entry is known.
//!
//! The new cluster keeps whole copies. Coded blobs are rebuilt with the fragments in other nodes' directories, which are
//! only read, and a salvage that would lose a coded blob needs the operator's consent.
//!
//! From the first change until the new identity is written, a marker file prevents a node from starting. An interrupted
//! salvage must be repeated, and every step is idempotent.

mod directories;
mod import;
mod incomplete_log;
mod rebuild;
mod replicas;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wire::expiry::PauseCause;
use holdfast_wire::format::EXPIRY_PAUSE_FORMAT;
use holdfast_wire::heartbeat::NodeInfo;
use holdfast_wire::id::{ClusterId, GroupId, NodeId};
use holdfast_wire::object::{Piece, PieceSource};
use holdfast_wire::placement::GroupPlacement;
use holdfast_wire::seam::Seams;
use parking_lot::Mutex;

use super::identity::salvage_mark;
use super::{DiskRoom, NodeConfig, NodeIdentity, blob_dir, cluster_mismatch, log_salt, log_start};
use crate::blob::BlobStore;
use crate::file::{self, Files, NodeSpace};
use crate::format::Format;
use crate::index::engine::Engine;
use crate::index::{Index, RootRecord, reconcile_buckets};
use crate::log::{Log, LogOptions};
use crate::member::Divergence;
use crate::position::{Ballot, Position};
use crate::raft::types::MemberSets;

use import::NewestReplica;
use rebuild::AbsentBlobs;
use replicas::StoredReplicas;
pub use report::{LostObject, RebuildPreview, SalvageError, SurvivingData, SurvivingGroup};

/// The number of blobs looked up per batch.
const PAGE: usize = 1000;
/// Bytes of log read at once.
const READ: usize = 4 << 20;

/// A data directory that is being salvaged.
pub struct Salvage {
    config: NodeConfig,
    seams: Seams,
    files: Arc<dyn Files>,
    own: StoredReplicas,
    other_replicas: Vec<StoredReplicas>,
    /// Why some of those cannot be read.
    warnings: Mutex<BTreeSet<String>>,
    blobs: BlobStore,
    /// The blobs of other nodes, which are only read.
    others: Vec<BlobStore>,
    before: NodeIdentity,
    /// Why a node would not start on these directories.
    warning: Option<String>,
}

/// The preview changes no file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SalvageMode {
    Preview,
    Founding,
}

impl Salvage {
    /// The name of the directory that keeps this node's fragments of the blobs that could not be rebuilt.
    pub const LOST_FRAGMENTS: &str = "lost-fragments";

    /// Opens the directory that `config` names as a start would, and changes nothing that a start would not.
    pub async fn open(
        config: NodeConfig,
        seams: &Seams,
        files: Arc<dyn Files>,
        engine: Arc<dyn Engine>,
    ) -> Result<Self, SalvageError> {
        let config = NodeConfig { blobs: blob_dir::locate(&*files, &config.data, config.blobs.as_deref())?, ..config };
        let data_error = |source| SalvageError::Data { path: config.data.clone(), source };
        let nobodys = || SalvageError::Nobodys(config.data.clone());
        let before = NodeIdentity::stamped(&*files, &config.data, &config.name)?.ok_or_else(nobodys)?;
        let warning = directories::check_own(&*files, &config)?;
        let salt = log_salt(&*files, &config, seams).map_err(data_error)?;
        let options = LogOptions { salt, ..config.log };
        let opened = Log::open_existing(files.clone(), config.data.join("log"), options).await;
        let own = StoredReplicas::new(files.clone(), &config.data, engine, options, opened)?;
        let blobs = BlobStore::open(files.clone(), config.blob_dir(), seams.clock.clone()).await?;
        let warnings = Mutex::new(own.loss.iter().cloned().collect());
        Ok(Self {
            config,
            seams: seams.clone(),
            files,
            own,
            other_replicas: Vec::new(),
            warnings,
            blobs,
            others: Vec::new(),
            before,
            warning,
        })
    }

    /// What is wrong with a separate blobs directory, although the salvage can go on.
    pub fn warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }

    /// Where the fragments of lost blobs are kept: on the disk of the blobs, since they are links.
    pub fn lost_fragments(&self) -> PathBuf {
        self.config.blobs.as_ref().unwrap_or(&self.config.data).join(Self::LOST_FRAGMENTS)
    }

    /// Adds the data directory of another node of the same cluster, or its separate blobs directory, as a source of
    /// blobs. Nothing is written to it.
    pub fn add_directory(&mut self, files: Arc<dyn Files>, data: &Path) -> Result<(), SalvageError> {
        let (cluster, dir) = directories::find_other(&*files, data)?;
        self.check_cluster(data, cluster)?;
        let blobs = BlobStore::open_for_reading(files, dir, self.seams.clock.clone());
        self.others.push(blobs.map_err(|source| SalvageError::Data { path: data.to_owned(), source })?);
        Ok(())
    }

    fn check_cluster(&self, data: &Path, found: ClusterId) -> Result<(), SalvageError> {
        if self.mark()?.contains(&mark_line(found)) {
            return Ok(());
        }
        Err(SalvageError::OtherCluster { path: data.to_owned(), found, wanted: self.before.cluster })
    }

    /// The text of the marker file. It lists each cluster that the directory has belonged to since the salvage began,
    /// because an interrupted run may already have replaced the identity.
    fn mark(&self) -> Result<String, SalvageError> {
        let data = &self.config.data;
        let before = file::read(&*self.files, &salvage_mark(data));
        let before = before.map_err(|source| SalvageError::Data { path: data.clone(), source })?;
        Ok(String::from_utf8_lossy(&before.unwrap_or_default()).into_owned() + &mark_line(self.before.cluster))
    }

    /// Previews what the directories hold.
    pub async fn look(&self) -> Result<SurvivingData, SalvageError> {
        let index = self.newest_replica(GroupId::ROOT, None, SalvageMode::Preview)?.ok_or(SalvageError::NoRoot)?.index;
        let (root, remotes) = (index.root().ok_or(SalvageError::NoRoot)?, index.remotes());
        let format = index.format();
        drop(index);
        let unseen = |place: &GroupPlacement| SurvivingGroup {
            group: place.group,
            range: place.range,
            copy: None,
            source: None,
            missing_blobs: 0,
        };
        let map = self.settle_splits(root.layout.map.clone(), SalvageMode::Preview)?;
        let mut groups: Vec<_> = map.groups.iter().map(unseen).collect();
        let rebuild = self.preview_groups(&mut groups).await?;
        let others = root.layout.nodes.iter().filter(|node| node.id != self.before.node);
        let others: Vec<_> = others.map(|node| (node.name.clone(), node.address.clone())).collect();
        Ok(SurvivingData {
            cluster: self.before.cluster,
            nodes: root.layout.nodes.iter().map(|node| node.name.clone()).collect(),
            running: cluster_mismatch::kin(&self.before, &others, &self.config, &self.seams).await,
            replicas: root.replicas,
            format,
            groups,
            remotes: remotes.stores.keys().cloned().collect(),
            rebuild,
            warnings: self.warnings.lock().iter().cloned().collect(),
        })
    }

    /// Fills in what the directories hold of `groups`. The blobs of shards that root does not know yet count too.
    async fn preview_groups(&self, groups: &mut [SurvivingGroup]) -> Result<RebuildPreview, SalvageError> {
        let mut next: BTreeSet<GroupId> = groups.iter().map(|held| held.group).chain(self.own.log.groups()).collect();
        let (mut blobs, mut growth, mut overlap, mut lost_blobs, mut lost) = (0, 0, 0, 0, Vec::new());
        let mut rows = 0;
        while let Some(group) = next.pop_first() {
            let range = groups.iter().find(|held| held.group == group).and_then(|held| held.range);
            let Some(newest) = self.newest_replica(group, range, SalvageMode::Preview)? else { continue };
            let NewestReplica { source, index, imported_bytes } = newest;
            rows += imported_bytes.unwrap_or(0);
            next.extend(index.last_split().into_iter().flat_map(|split| group.0 + 1..=split.child.0).map(GroupId));
            let absent = self.absent_blobs(&index, &source.log, SalvageMode::Preview).await?;
            if let Some(held) = groups.iter_mut().find(|held| held.group == group) {
                held.copy = Some(source.newest(index.group())?);
                held.source = imported_bytes.map(|_| source.data.clone());
                held.missing_blobs = absent.missing.len() as u64;
            }
            (blobs, growth, overlap) = (blobs + absent.rebuilt, growth + absent.growth, absent.overlap.max(overlap));
            if !absent.coded.is_empty() {
                let names = index.reader().names_of(&absent.coded);
                lost.extend(LostObject::all(&index, names.map_err(|source| SalvageError::Index { group, source })?));
                lost_blobs += absent.coded.len() as u64;
            }
        }
        let room = self.room(growth + overlap, rows);
        let room = room.map_err(|source| SalvageError::Data { path: self.config.data.clone(), source })?;
        let is_elsewhere = |group: &GroupId| self.others.iter().any(|other| other.directories().contains(group));
        let absent = groups.iter().filter(|held| held.copy.is_none()).map(|held| held.group);
        Ok(RebuildPreview { blobs, room, lost_blobs, lost, elsewhere: absent.filter(is_elsewhere).collect() })
    }

    /// The room for new blob files and index rows, in bytes. It is that of a separate index disk if that is too small.
    fn room(&self, files: u64, rows: u64) -> std::io::Result<DiskRoom> {
        if self.config.blobs.is_none() {
            return DiskRoom::measure(&self.blobs, files + rows);
        }
        let disk = self.files.space(&self.config.data)?;
        let available = disk.free.saturating_sub(NodeSpace::index_reserve(disk.total));
        if disk.total > 0 && rows > available {
            return Ok(DiskRoom { needed: rows, available });
        }
        DiskRoom::measure(&self.blobs, files)
    }

    /// Bootstraps the new cluster. Returns the objects that are lost although this node had a copy of their group.
    /// Nothing is changed unless `preview`, the result of [`look`](Self::look), passes [`SurvivingData::check`].
    pub async fn found(mut self, preview: &SurvivingData, lose_coded: bool) -> Result<Vec<LostObject>, SalvageError> {
        preview.check(lose_coded)?;
        let data = &self.config.data.clone();
        let data_error = |source| SalvageError::Data { path: data.clone(), source };
        file::replace(&*self.files, &salvage_mark(data), self.mark()?.as_bytes()).map_err(data_error)?;
        self.replace_incomplete_log().await?;
        let pair = || blob_dir::pair_as_found(&*self.files, &self.config, &*self.seams.random);
        pair()?;

        let root =
            self.import(GroupId::ROOT, None).await?.and_then(|index| index.root()).ok_or(SalvageError::NoRoot)?;
        let (cluster, node) = (ClusterId(self.seams.random.next_u128()), root.next_node);
        let map = self.settle_splits(root.layout.map.clone(), SalvageMode::Founding)?;
        self.own.forget_claims_outside(&map).await?;
        let mut held = BTreeMap::new();
        for place in &map.groups {
            held.extend(self.import(place.group, place.range).await?.map(|index| (place.group, index)));
        }
        // The operator has agreed to no further loss.
        if let Some(new) = self.warnings.lock().iter().find(|warning| !preview.warnings.contains(warning)) {
            return Err(SalvageError::FailedSincePreview(new.clone()));
        }
        let shards: Vec<Index> = held.values().filter(|index| index.group() != GroupId::ROOT).cloned().collect();
        reconcile_buckets(
            held.get(&GroupId::ROOT).ok_or(SalvageError::NoRoot)?,
            &shards,
            self.seams.clock.unix_millis(),
        )
        .map_err(|source| SalvageError::Index { group: GroupId::ROOT, source })?;
        let mut absent = BTreeMap::new();
        for index in &shards {
            absent.insert(index.group(), self.absent_blobs(index, &self.own.log, SalvageMode::Founding).await?);
        }
        // A disk may have failed since the preview. No object is removed for missing data before this point.
        let lost_blobs: usize = absent.values().map(|absent| absent.coded.len()).sum();
        if lost_blobs > 0 && !lose_coded {
            return Err(SalvageError::CodedLost(lost_blobs as u64));
        }
        let buckets = held.get(&GroupId::ROOT).map(Index::buckets).unwrap_or_default();
        let highest = held.values().filter_map(|index| index.applied().position).map(|at| at.index).max();
        let start = log_start::after(highest.unwrap_or(0), &self.seams);
        let format = Format::open(self.files.clone(), data.clone(), self.config.secret.clone())?;
        format.need(EXPIRY_PAUSE_FORMAT.into()).map_err(data_error)?;
        let mut lost = Vec::new();
        // Root comes last, because a repeated salvage needs its shard map to find the remaining work.
        for place in map.groups.iter().rev() {
            let group = place.group;
            let failed = |source| SalvageError::Index { group, source };
            let only = BTreeSet::from([node]);
            let members =
                |at| MemberSets { position: Some(at), voters: vec![only.clone()], nodes: only.clone() }.encode();
            let pause = |index: &Index| index.begin_paused(PauseCause::Salvage, self.seams.clock.unix_millis());
            let position = match held.remove(&group) {
                Some(index) => {
                    lost.extend(self.drop_lost_objects(&index, absent.remove(&group).unwrap_or_default()).await?);
                    index.forget_coding(self.seams.clock.unix_millis()).map_err(failed)?;
                    pause(&index).map_err(failed)?;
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
                    let index = Index::open(self.own.engine.clone(), group).map_err(failed)?;
                    index
                        .begin_empty(position, &members(position), &buckets, self.seams.clock.unix_millis())
                        .map_err(failed)?;
                    pause(&index).and_then(|()| index.persist()).map_err(failed)?;
                    position
                }
            };
            let log = self.own.log.group(group);
            log.purge(position);
            let term = log.ballot().map_or(0, |ballot| ballot.term).max(position.term);
            // The new node id is the highest of all, so this vote supersedes any earlier vote in that term.
            let saved = log.save_ballot(Ballot { term, node, committed: false }).await;
            saved.map_err(|source| SalvageError::Entries { group, source })?;
        }
        // Again, so that a copy of the blobs from before they were rebuilt is refused.
        pair()?;
        self.own.log.close().await;
        NodeIdentity::joined(cluster, node, self.config.name.clone()).save(&*self.files, data)?;
        Divergence::forget(&*self.files, data).map_err(data_error)?;
        self.files.remove_file(&salvage_mark(data)).map_err(data_error)?;
        self.files.sync_dir(data).map_err(data_error)?;
        Ok(lost)
    }

    /// Removes everything that references a missing blob. Otherwise joining nodes would wait for those blobs forever.
    async fn drop_lost_objects(&self, index: &Index, absent: AbsentBlobs) -> Result<Vec<LostObject>, SalvageError> {
        let (group, AbsentBlobs { missing, coded, .. }) = (index.group(), absent);
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        for blob in coded {
            self.blobs.keep_in(&self.lost_fragments(), group, blob).await?;
        }
        let mut lost = Vec::new();
        let is_missing = |piece: &Piece| matches!(piece.source, PieceSource::Blob(blob) if missing.contains(&blob));
        index
            .remove_where(
                self.seams.clock.unix_millis(),
                |_, pieces| pieces.iter().any(is_missing),
                |name| lost.push(name),
            )
            .map_err(|source| SalvageError::Index { group, source })?;
        Ok(LostObject::all(index, lost))
    }
}

/// Rewrites the root state for the new cluster, in which this node alone holds every group.
fn settle(root: &mut RootRecord, config: &NodeConfig, cluster: ClusterId) {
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
}

fn mark_line(cluster: ClusterId) -> String {
    format!("`holdfast salvage` has begun on the data of cluster {cluster}\n")
}
