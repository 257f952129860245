//! The blob store of one node: its directory layout and in-memory state.
//!
//! ```text
//! DIR/<group>/<2 hex>/<32 hex>   finished blobs, by group and the first digits of the id
//! DIR/staging/<name>.part        blobs being written, or deleted but leased; removed when the store is opened
//! DIR/marker                     only with the setting `blobs`
//! ```
//!
//! A split moves no file. The new shard finds its blobs in the directories of older shards, which have lower ids, until
//! it has hard links of its own.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use holdfast_wire::histogram::HistogramCounts;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use holdfast_wire::seam::Clock;
use parking_lot::Mutex;
use tokio::sync::{Notify, OnceCell};

use super::buffer::Buffers;
use super::commit::Commits;
use super::error::{BlobError, Damage, read_error, write_error};
use super::lanes::Lanes;
use super::leases::ReadLeases;
use super::pair::DiskPair;
use super::pins::BlobPins;
use super::progress::BlobsInProgress;
use super::queue::{DiskQueue, MOST_JOBS, QueuedLanes};
use super::read_budget::ReadBudget;
use super::reader::InheritedLookup;
use super::set_aside::SetAsideFiles;
use super::staged::{self, StagingPurpose};
use super::stats::{BlobStats, Counters, count};
use super::writer::BlobWriter;
use crate::file::{File, Files, NodeSpace, OpenMode, if_exists};

/// The blob store's settings.
#[derive(Clone, Copy, Debug)]
pub struct BlobOptions {
    /// Bytes of the file system reserved for the log and the index, capped at a twentieth of its size. With less free
    /// space, no new blob is started and writes in progress fail.
    pub reserve: u64,
    /// The number of lanes for reading.
    pub read_lanes: usize,
    /// The number of lanes for writing.
    pub write_lanes: usize,
    /// Lanes for finishing blobs, which mostly wait for the device; concurrent syncs share its work.
    pub sync_lanes: usize,
    /// An upload whose sender is silent for this long is abandoned.
    pub silence: Duration,
}

impl BlobOptions {
    /// How many bytes must stay free on a file system of `total` bytes.
    pub fn reserve_of(&self, total: u64) -> u64 {
        self.reserve.min(total / 20)
    }
}

impl Default for BlobOptions {
    fn default() -> Self {
        Self { reserve: 512 << 20, read_lanes: 4, write_lanes: 4, sync_lanes: 8, silence: Duration::from_secs(30) }
    }
}

/// The blobs of this node. Cheap to clone.
#[derive(Clone)]
pub struct BlobStore(pub(super) Arc<BlobStoreShared>);

pub(super) struct BlobStoreShared {
    pub files: Arc<dyn Files>,
    pub clock: Arc<dyn Clock>,
    pub dir: PathBuf,
    /// Set if `dir` is separate from the data directory.
    pub pair: Option<Arc<DiskPair>>,
    /// Where the file system of `dir` was mounted when the store was opened, if that is known.
    pub mount: Option<PathBuf>,
    pub options: BlobOptions,
    pub reading: QueuedLanes,
    /// Starts reads ahead, without waiting for their data.
    pub hinting: QueuedLanes,
    pub read_budget: ReadBudget,
    pub writing: QueuedLanes,
    pub syncing: QueuedLanes,
    /// Reads copies that are about to be coded, and encodes them.
    pub coding: QueuedLanes,
    pub queue: Arc<DiskQueue>,
    pub commits: Commits,
    pub buffers: Arc<Buffers>,
    pub counters: Counters,
    /// Makes the file names in the staging directory unique.
    pub serial: AtomicU64,
    /// Set permanently by the first failed sync.
    pub failed: AtomicBool,
    /// Groups that have a directory.
    pub directories: Mutex<BTreeSet<GroupId>>,
    /// The shard that each shard was split off, as far as that is known.
    parents: Mutex<BTreeMap<GroupId, GroupId>>,
    pub pins: BlobPins,
    pub leases: ReadLeases,
    pub set_aside: SetAsideFiles,
    /// Groups whose directories exist and are durable. The lock is held while they are created, so that none is used
    /// before it is synced.
    pub prepared: Mutex<HashSet<GroupId>>,
    /// Replaced files whose directory failed to sync. It is empty unless the store has failed.
    pub unsynced: Mutex<BTreeSet<(GroupId, BlobId)>>,
    /// Blobs being written or replaced.
    pub claimed: Mutex<HashMap<(GroupId, BlobId), Arc<Notify>>>,
    pub in_progress: Arc<BlobsInProgress>,
    /// Blobs whose local copy was found corrupt and has not been replaced since.
    pub damaged: Mutex<BTreeSet<(GroupId, BlobId)>>,
    pub damage: Notify,
    /// Set when the names that earlier processes have left are durable.
    earlier_names: OnceCell<()>,
}

impl BlobStore {
    /// Opens the store in `dir`, creating it if necessary, and removes files that a crash left unfinished.
    pub async fn open(files: Arc<dyn Files>, dir: PathBuf, clock: Arc<dyn Clock>) -> Result<Self, BlobError> {
        Self::open_with(files, dir, clock, BlobOptions::default()).await
    }

    /// As [`open`](Self::open), with options.
    pub async fn open_with(
        files: Arc<dyn Files>,
        dir: PathBuf,
        clock: Arc<dyn Clock>,
        options: BlobOptions,
    ) -> Result<Self, BlobError> {
        Self::start(BlobStoreShared::new(files, dir, None, clock, options)).await
    }

    /// As [`open_with`](Self::open_with), for blobs that are separate from their data directory.
    pub async fn open_paired(
        files: Arc<dyn Files>,
        pair: DiskPair,
        clock: Arc<dyn Clock>,
        options: BlobOptions,
    ) -> Result<Self, BlobError> {
        Self::start(BlobStoreShared::new(files, pair.blobs.clone(), Some(pair), clock, options)).await
    }

    async fn start(shared: Arc<BlobStoreShared>) -> Result<Self, BlobError> {
        let on_lane = shared.clone();
        shared.writing.run(move || on_lane.clean_up()).await.map_err(|e| write_error("opening the blob store", e))?;
        Ok(Self(shared))
    }

    /// Starts writing a new blob.
    ///
    /// # Errors
    /// [`BlobError::NoSpace`] if less than the reserve is free, and [`BlobError::Exists`] if the blob is being written.
    /// If a copy or a fragment is already stored, the writer reports that on its first disk access.
    pub fn create(&self, group: GroupId, id: BlobId) -> Result<BlobWriter, BlobError> {
        let created_ms = self.0.clock.unix_millis();
        BlobWriter::create(&self.0, group, id, created_ms, StagingPurpose::New)
    }

    /// Starts writing a copy of a blob that another node first wrote at `created_ms`.
    pub fn create_copy(&self, group: GroupId, id: BlobId, created_ms: u64) -> Result<BlobWriter, BlobError> {
        BlobWriter::create(&self.0, group, id, created_ms, StagingPurpose::New)
    }

    /// Starts writing an intact copy that replaces the local one when finished.
    pub fn replace(&self, group: GroupId, id: BlobId, created_ms: u64) -> Result<BlobWriter, BlobError> {
        BlobWriter::create(&self.0, group, id, created_ms, StagingPurpose::Replace)
    }

    /// Links blobs from the directories of older shards into that of `group`, durable on return. A damaged file
    /// that is there already gives way to an intact one.
    pub async fn share(&self, group: GroupId, blobs: Vec<BlobId>) -> Result<(), BlobError> {
        let shared = self.0.clone();
        let done = self.0.writing.run(move || shared.share(group, &blobs)).await;
        for blob in done.map_err(|source| write_error("linking blobs", source))? {
            Box::pin(self.inherit_intact(group, blob)).await?;
        }
        Ok(())
    }

    /// Records that `child` was split off `parent`, whose files it then prefers to those of other shards.
    pub fn note_parent(&self, child: GroupId, parent: GroupId) {
        self.0.parents.lock().extend((parent < child).then_some((child, parent)));
    }

    /// Syncs the file system, once. A process that died between a rename and its sync has left a name that a power
    /// failure could still take back. It can be slow, so only coded shards, which have no file to spare, wait for it.
    pub async fn sync_earlier_names(&self) -> Result<(), BlobError> {
        let shared = self.0.clone();
        let sync = || self.0.syncing.run(move || staged::synced(&shared, shared.files.sync_tree(&shared.dir)));
        self.0.earlier_names.get_or_try_init(sync).await.copied()
    }

    /// Whether [`sync_earlier_names`](Self::sync_earlier_names) has nothing left to do.
    pub fn are_earlier_names_durable(&self) -> bool {
        self.0.earlier_names.initialized()
    }

    /// The groups that have a directory here.
    pub fn directories(&self) -> Vec<GroupId> {
        self.0.directories.lock().iter().copied().collect()
    }

    /// Whether a blob of `group` is looked for in the directory of `under`.
    pub fn searches(&self, group: GroupId, under: GroupId) -> bool {
        group == under || self.0.older_than(group).contains(&under)
    }

    /// Whether `group`'s own directory has a finished copy or fragment, intact or not.
    pub async fn holds(&self, group: GroupId, id: BlobId) -> Result<bool, BlobError> {
        let shared = self.0.clone();
        self.0.reading.run(move || shared.is_there(group, id)).await.map_err(|source| read_error(group, id, source))
    }

    /// Returns [`BlobError::NoSpace`] if less than the reserve is free.
    pub fn check_space(&self) -> Result<(), BlobError> {
        self.0.check_space()
    }

    /// Returns [`BlobError::NoSpace`] if less than half of the reserve is free. This is the limit for work that makes room.
    pub fn check_space_within_reserve(&self) -> Result<(), BlobError> {
        self.0.check_space_within_reserve()
    }

    /// Whether less than the reserve is known to be free. An I/O error is no evidence of that.
    pub fn is_full(&self) -> bool {
        matches!(self.check_space(), Err(BlobError::NoSpace))
    }

    /// The space of the node's file systems.
    pub fn space(&self) -> io::Result<NodeSpace> {
        NodeSpace::measure(&*self.0.files, &self.0.dir, self.0.pair.as_ref().map(|pair| pair.data.as_path()))
    }

    /// How long the syncs of finished files have taken.
    pub fn sync_times(&self) -> HistogramCounts {
        self.0.counters.sync_times.counts()
    }

    /// How many bytes must stay free on a file system of `total` bytes.
    pub fn reserve(&self, total: u64) -> u64 {
        self.0.options.reserve_of(total)
    }

    /// Blobs whose copy here was found bad and has been neither replaced nor removed since.
    pub fn damaged(&self) -> Vec<(GroupId, BlobId)> {
        self.0.damaged.lock().iter().copied().collect()
    }

    /// Whether this copy is among the [`damaged`](Self::damaged) ones.
    pub fn is_damaged(&self, group: GroupId, id: BlobId) -> bool {
        self.0.damaged.lock().contains(&(group, id))
    }

    /// Waits until another bad copy is found; one waiter at a time.
    pub async fn damage_found(&self) {
        self.0.damage.notified().await;
    }

    /// Clears the damage mark of a copy that has been verified as intact or is no longer referenced.
    pub(crate) fn clear_damage_mark(&self, group: GroupId, id: BlobId) {
        self.0.damaged.lock().remove(&(group, id));
    }

    /// Whether a sync has failed: the store takes no more writes and the process should end.
    pub fn has_failed(&self) -> bool {
        self.0.failed.load(Ordering::Relaxed)
    }

    /// Counters since the store was opened.
    pub fn stats(&self) -> BlobStats {
        self.0.counters.snapshot()
    }
}

impl BlobStoreShared {
    pub fn new(
        files: Arc<dyn Files>,
        dir: PathBuf,
        pair: Option<DiskPair>,
        clock: Arc<dyn Clock>,
        options: BlobOptions,
    ) -> Arc<Self> {
        let queue = DiskQueue::new();
        let queued = |lanes| QueuedLanes::new(&queue, lanes);
        Arc::new(Self {
            reading: queued(Lanes::new(&files, "blob-read", options.read_lanes)),
            hinting: queued(Lanes::new(&files, "blob-hint", 2)),
            read_budget: ReadBudget::default(),
            writing: queued(Lanes::new(&files, "blob-write", options.write_lanes).up_to(MOST_JOBS)),
            syncing: queued(Lanes::new(&files, "blob-sync", options.sync_lanes).up_to(MOST_JOBS)),
            coding: queued(Lanes::background(&files, "blob-code")),
            queue,
            commits: Commits::default(),
            buffers: Buffers::new(),
            mount: files.mount_point(&dir).ok(),
            files,
            clock,
            dir,
            pair: pair.map(Arc::new),
            options,
            counters: Counters::default(),
            serial: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            directories: Mutex::default(),
            parents: Mutex::default(),
            pins: BlobPins::default(),
            leases: ReadLeases::default(),
            set_aside: SetAsideFiles::default(),
            prepared: Mutex::default(),
            unsynced: Mutex::default(),
            claimed: Mutex::default(),
            in_progress: Arc::default(),
            damaged: Mutex::default(),
            damage: Notify::new(),
            earlier_names: OnceCell::new(),
        })
    }

    pub fn group_dir(&self, group: GroupId) -> PathBuf {
        self.dir.join(group.to_string())
    }

    pub fn staging(&self) -> PathBuf {
        self.dir.join("staging")
    }

    pub fn path(&self, group: GroupId, id: BlobId) -> PathBuf {
        let name = id.to_string();
        self.group_dir(group).join(&name[..2]).join(name)
    }

    pub fn part_path(&self, group: GroupId, id: BlobId) -> PathBuf {
        let serial = self.serial.fetch_add(1, Ordering::Relaxed);
        self.staging().join(format!("{group}-{id}-{serial}.part"))
    }

    fn clean_up(&self) -> io::Result<()> {
        self.files.create_dir_all(&self.staging())?;
        // A process that crashed may have created the directory without syncing its parent. The parent of a mount point
        // is on another file system, which may not allow that.
        if self.pair.is_none() || self.files.mount_point(&self.dir)? != self.dir {
            let parent = self.dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            self.sync_dir(parent.unwrap_or(Path::new(".")))?;
        }
        for name in self.files.names(&self.staging())?.iter().filter(|name| super::names::is_staged(name)) {
            self.files.remove_file(&self.staging().join(name))?;
        }
        let groups = self.files.read_dir(&self.dir)?.into_iter().filter_map(|entry| entry.name.parse().ok());
        self.directories.lock().extend(groups.map(GroupId));
        if self.directories.lock().is_empty() {
            let _ = self.earlier_names.set(());
        }
        Ok(())
    }

    pub fn is_there(&self, group: GroupId, id: BlobId) -> io::Result<bool> {
        self.file_in(group, id).map(|file| file.is_some())
    }

    fn file_in(&self, directory: GroupId, id: BlobId) -> io::Result<Option<Arc<dyn File>>> {
        if_exists(self.files.try_open(&self.path(directory, id), OpenMode::Read))
    }

    /// The file of a blob, if it is here.
    pub fn file(&self, group: GroupId, id: BlobId, lookup: InheritedLookup) -> io::Result<Option<Arc<dyn File>>> {
        if let Some(file) = self.file_in(group, id)? {
            return Ok(Some(file));
        }
        match lookup {
            InheritedLookup::Link => drop(self.share(group, &[id])?),
            InheritedLookup::InPlace => {
                for older in self.older_than(group) {
                    if let Some(file) = self.file_in(older, id)? {
                        return Ok(Some(file));
                    }
                }
            }
        }
        // Check again even if this call linked nothing: the file may have been linked concurrently and its older name
        // removed.
        self.file_in(group, id)
    }

    /// The shards with a directory here that `group` may descend from, the youngest first. Its known ancestors come
    /// before all others, which may keep the same blob with another code or seat.
    pub fn older_than(&self, group: GroupId) -> Vec<GroupId> {
        let mut older: Vec<GroupId> = self.directories.lock().range(..group).rev().copied().collect();
        let parents = self.parents.lock();
        let ancestors = || std::iter::successors(parents.get(&group), |shard| parents.get(*shard));
        if PlantedBug::UnknownParentIgnored.is_planted() {
            older.retain(|shard| ancestors().any(|ancestor| ancestor == shard));
        }
        older.sort_by_key(|shard| ancestors().all(|ancestor| ancestor != shard));
        older
    }

    /// Fails if less than the reserve is free.
    pub fn check_space(&self) -> Result<(), BlobError> {
        self.check_free(1)
    }

    /// Fails if less than half of the reserve is free.
    pub fn check_space_within_reserve(&self) -> Result<(), BlobError> {
        self.check_free(2)
    }

    /// Whether the reserve stays free even if twice the most concurrent jobs each take `bytes` at the same moment.
    pub fn can_spare(&self, bytes: u64) -> bool {
        let needed = 2 * MOST_JOBS as u64 * bytes;
        self.files
            .space(&self.dir)
            .is_ok_and(|space| space.available() >= self.options.reserve_of(space.total) + needed)
    }

    fn check_free(&self, reserve_divisor: u64) -> Result<(), BlobError> {
        let space = self.in_directories(None, || self.files.space(&self.dir));
        let space = space.map_err(|e| write_error("checking free space", e))?;
        if space.free < self.options.reserve_of(space.total) / reserve_divisor {
            return Err(BlobError::NoSpace);
        }
        Ok(())
    }

    pub fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        count(&self.counters.syncs, 1);
        self.files.sync_dir(dir)
    }

    /// Marks a copy as damaged.
    pub fn note_damage(&self, group: GroupId, id: BlobId, damage: &dyn std::fmt::Display) {
        count(&self.counters.corrupt_blocks, 1);
        if self.damaged.lock().insert((group, id)) {
            tracing::error!(%group, blob = %id, %damage, "the local copy of a blob is corrupt or unreadable");
        }
        self.damage.notify_one();
    }

    pub fn corrupt(&self, group: GroupId, id: BlobId, damage: Damage) -> BlobError {
        self.note_damage(group, id, &damage);
        BlobError::Corrupt { group, id, damage }
    }

    pub fn unreadable(&self, group: GroupId, id: BlobId, source: io::Error) -> BlobError {
        let error = read_error(group, id, source);
        if let BlobError::Unreadable { source, .. } = &error {
            self.note_damage(group, id, source);
        }
        error
    }
}
