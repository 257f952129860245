//! The state machine and its tables: deterministic logic on top of an ordered key-value engine.
//!
//! Each group has one [`Index`]. It takes committed entries in order, computes their changes ([`apply`]), writes those
//! in one atomic batch together with the applied position, and serves reads. All groups of a node share one engine. Its
//! contents are derived from the log, so entries that are lost in a power failure are applied again.

pub mod apply;
mod batch;
mod bucket_pages;
mod bucket_pool;
mod changed_buckets;
mod checkpoints;
mod chunk;
mod coding;
pub mod command;
mod command_format;
mod consistency;
mod decide;
mod deleted;
mod delivery;
mod due;
pub mod engine;
mod evicted;
mod expiry;
mod expiry_sweep;
pub mod feed;
mod history;
mod identities;
mod key;
mod leftover;
mod lookup;
mod marker_removals;
mod migration;
mod names;
mod open_uploads;
mod padding;
mod page;
mod pending;
mod positions;
mod purged;
mod queries;
mod read_record;
mod reader;
mod rebootstrap;
mod reconcile;
mod record;
mod rehearsal;
mod replication;
mod requests;
mod resident;
mod row_limit;
mod rows;
mod seals;
mod setbacks;
mod site;
mod snapshot;
mod split;
mod tally;
mod timeline;
mod totals;
pub mod transplant;
mod versions;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

pub use apply::{Effects, add_node, check_codable, check_replicas};
pub use bucket_pool::BucketPool;
use bytes::Bytes;
pub use deleted::{PurgeCutoff, crowding};
pub use expiry_sweep::ExpirySweep;
use holdfast_wire::id::GroupId;
use holdfast_wire::planted::PlantedBug;
pub use lookup::Lookup;
pub use names::{BlobReference, ReferenceKind, SnapshotEntries, SnapshotEntry};
pub use page::UploadPage;
use parking_lot::{Mutex, RwLock};
pub use pending::{ComparisonCursor, JournalRow, Settlement};
pub use positions::{applied_position, applied_positions};
pub use read_record::{PieceRun, ReadRecord, RecordCache};
pub use reader::IndexReader;
pub use reconcile::{drop_deleted_buckets, reconcile_buckets};
pub use record::{ActiveSplit, BlobRow, Lineage, RetainedUsage, RootRecord, Usage};
pub use rehearsal::{Rehearsal, RehearsedGroup};
pub use requests::Remembered;
pub use seals::CensusScan;
pub use setbacks::is_setback;
pub use site::TermRecord;
pub use snapshot::{IndexSnapshot, Installer};
pub use split::{RowLocator, RowWeight, is_in_force, middle, release_claim, stored_groups};
pub use totals::BlobTotals;
use xxhash_rust::xxh3::Xxh3;

use self::apply::EntryChanges;
use self::command::CommandOutcome;
use self::decide::{Decided, chain, decide};
use self::engine::{Durability, Engine, EngineError, EngineOutage, KeySpace, Mutation};
use self::identities::IdentityHistory;
use self::key::{PREFIX, Suffix, Table};
use self::leftover::Leftovers;
use self::pending::LocalRecord;
use self::record::ApplyProgress;
use self::requests::Requests;
use self::resident::Resident;
use self::rows::{GroupRows, StoredBuckets};
use self::split::SplitBuilder;
use crate::file::DiskMutex;
use crate::position::Position;

/// A fatal index error. The node must stop, so that its state is rebuilt from the log and its peers, never guessed.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A row cannot be decoded, or a required row is missing.
    #[error("a row in table {table:#04x} of the index is corrupt or missing")]
    Corrupt { table: u8 },
    /// A committed entry is not a command of a known format version.
    #[error("log entry {index} is not a command that this version supports")]
    Undecodable { index: u64 },
    /// An entry does not come after the last applied entry.
    #[error("cannot apply log entry {entry} because entry {applied} is already applied")]
    OutOfOrder {
        /// The newest applied log index.
        applied: u64,
        /// The log index of the rejected entry.
        entry: u64,
    },
    /// The received data is not a snapshot, or is incomplete.
    #[error("the snapshot is corrupt or incomplete")]
    BrokenSnapshot,
}

/// The applied state of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The newest applied entry.
    pub position: Option<Position>,
    /// The newest membership, as the Raft adapter encoded it. Empty if there is none yet.
    pub membership: Bytes,
    /// An xxh3 hash chained over all changes. It is equal on all members that have applied the same entries.
    pub hash: u64,
}

/// A committed entry.
#[derive(Clone, Debug)]
pub enum CommittedEntry<'a> {
    Blank,
    /// A membership, as the Raft adapter encodes it.
    Membership(Bytes),
    /// The bytes of an [`Envelope`](command::Envelope).
    Command(&'a [u8]),
}

/// One group's state machine. Clones share it.
#[derive(Clone)]
pub struct Index(Arc<IndexInner>);

struct IndexInner {
    engine: Arc<dyn Engine>,
    group: GroupId,
    state: RwLock<IndexState>,
    /// Held while an entry is applied or a snapshot is activated, so that there is only one writer.
    writer: DiskMutex<IndexWriter>,
    /// Locked after `state`, and for writing only briefly, because the leader reads it for each write of a client.
    requests: RwLock<Requests>,
    generations: AtomicU32,
    leftovers: Leftovers,
    /// The preparation of a split, if one is in progress. Always locked after `writer`.
    halving: DiskMutex<Option<SplitBuilder>>,
    newborn: Mutex<Option<Index>>,
    /// The child of the latest preparation, unless it is claimed. It stays after the split.
    unclaimed_child: Mutex<Option<GroupId>>,
    checkpoints: Mutex<checkpoints::Checkpoints>,
    bucket_pool: OnceLock<BucketPool>,
    identity_history: Mutex<IdentityHistory>,
    purges: purged::PurgeState,
    /// Changed only under `writer`.
    padding: Mutex<padding::PaddingCount>,
}

struct IndexWriter {
    /// While a split is being prepared: the records that have changed since its last view was taken.
    touched: Option<BTreeSet<Suffix>>,
}

#[derive(Clone)]
struct IndexState {
    generation: u32,
    progress: ApplyProgress,
    membership: Bytes,
    resident: Resident,
    /// Whether the engine may have newer records of buckets than `resident`.
    are_buckets_outdated: bool,
    bucket_changes: site::ChangeLog,
    local: LocalRecord,
}

impl IndexState {
    /// The records of buckets, if they are those that the engine has.
    fn exact_buckets(&self) -> Option<&Arc<StoredBuckets>> {
        (!self.are_buckets_outdated).then_some(&self.resident.buckets)
    }
}

impl Index {
    /// Loads the group's state from the engine.
    pub fn open(engine: Arc<dyn Engine>, group: GroupId) -> Result<Self, IndexError> {
        let generation = match engine.get(KeySpace::Records, &key::pointer(group))? {
            Some(value) => record::decode(&value).map_err(|_| IndexError::Corrupt { table: 0 })?,
            None => 1,
        };
        let (leftovers, highest) = Leftovers::find(&*engine, group, generation)?;
        let mut state = IndexState::load(&*engine, group, generation)?;
        state.local = LocalRecord::load(&*engine, group, &state)?;
        let requests = Requests::load(GroupRows::new(&*engine, key::generation(group, generation)))?;
        let padding = padding::PaddingCount::load(&*engine, group)?;
        let index = Self::with(engine, group, state, requests, leftovers);
        *index.0.padding.lock() = padding;
        index.0.generations.store(highest, Ordering::Relaxed);
        Ok(index)
    }

    fn with(
        engine: Arc<dyn Engine>,
        group: GroupId,
        state: IndexState,
        requests: Requests,
        leftovers: Leftovers,
    ) -> Self {
        Self(Arc::new(IndexInner {
            engine,
            group,
            generations: AtomicU32::new(state.generation),
            state: RwLock::new(state),
            writer: DiskMutex::new(IndexWriter { touched: None }),
            requests: RwLock::new(requests),
            leftovers,
            halving: DiskMutex::default(),
            newborn: Mutex::default(),
            unclaimed_child: Mutex::default(),
            checkpoints: Mutex::default(),
            bucket_pool: OnceLock::new(),
            identity_history: Mutex::default(),
            purges: Default::default(),
            padding: Mutex::default(),
        }))
    }

    pub fn group(&self) -> GroupId {
        self.0.group
    }

    pub fn applied(&self) -> Applied {
        let state = self.0.state.read();
        Applied { position: state.progress.position, membership: state.membership.clone(), hash: state.progress.hash }
    }

    /// Applies a committed entry as one buffered batch (see [`persist`](Self::persist)). Reads that start after this
    /// returns see the entry.
    pub fn apply(
        &self,
        position: Position,
        entry: CommittedEntry<'_>,
    ) -> Result<(CommandOutcome, Effects), IndexError> {
        let inner = &*self.0;
        let mut writer = inner.writer.lock();
        let (decided, outlasting, generation, mut local, progress) = {
            let state = inner.state.read();
            if let Some(applied) = state.progress.position
                && applied.index >= position.index
            {
                return Err(IndexError::OutOfOrder { applied: applied.index, entry: position.index });
            }
            let prefix = key::generation(inner.group, state.generation);
            let rows = GroupRows::new(&*inner.engine, prefix).with_buckets(state.exact_buckets().map(Arc::as_ref));
            let requests = inner.requests.read();
            let decided = decide(rows, &state.resident, &requests, inner.group, position, &entry)?;
            let outlasting = match decided.entering {
                Some((_, now_ms)) if decided.leaving > 0 => requests.outlasting(rows, decided.leaving, now_ms)?,
                Some(_) | None => Vec::new(),
            };
            let hash = chain(state.progress.hash, position.index, &decided.changes);
            (decided, outlasting, state.generation, state.local, ApplyProgress { position: Some(position), hash })
        };
        let Decided { outcome, changes, entering, leaving } = decided;
        if let Some(split) = changes.split {
            let effects = Effects { born: Some(split.0.child), ..changes.effects.clone() };
            self.split_shard_state(&mut writer, split, changes, progress)?;
            return Ok((outcome, effects));
        }
        let membership = match entry {
            CommittedEntry::Membership(members) => Some(members),
            CommittedEntry::Blank | CommittedEntry::Command(_) => None,
        };
        let EntryChanges { records, bodies, mut resident, effects, blobs, purge, .. } = changes;
        if let Some(touched) = &mut writer.touched {
            touched.extend(records.keys().cloned());
        }
        let prefix = key::generation(inner.group, generation);
        let mut batch = Vec::with_capacity(records.len() + bodies.len() + 4);
        batch.extend(self.follow_padding(&blobs));
        blobs.into_iter().for_each(|(blob, before, after)| local.count.update(blob, before, after));
        batch.extend(local.journal(inner.group, position.index, &effects));
        batch.push(local.put(inner.group, generation, progress));
        if let Some(purge) = purge {
            batch.extend(self.note_purge(GroupRows::new(&*inner.engine, prefix), purge)?);
        }
        let mut add = |space, suffix: &[u8], value: Option<Bytes>| {
            // The spare byte lets the engine prepend the key space in place.
            let mut key = Vec::with_capacity(1 + PREFIX + suffix.len());
            key.extend_from_slice(&prefix);
            key.extend_from_slice(suffix);
            batch.push(match value {
                Some(value) => Mutation::Put(space, key, value),
                None => Mutation::Remove(space, key),
            });
        };
        records.into_iter().for_each(|(suffix, value)| add(KeySpace::Records, &suffix, value));
        bodies.into_iter().for_each(|(number, value)| add(KeySpace::Bodies, &key::body(number), value));
        add(KeySpace::Records, &key::table(Table::Applied), Some(record::encode(&progress)));
        if let Some(members) = &membership {
            add(KeySpace::Records, &key::table(Table::Membership), Some(record::encode_opaque(members)));
        }
        let changes_buckets = !resident.buckets.is_empty();
        if changes_buckets {
            inner.state.write().are_buckets_outdated = true;
        }
        if PlantedBug::AppliedApart.is_planted() {
            inner.engine.write(batch.drain(..batch.len() - 1).collect(), Durability::Buffered)?;
        }
        if PlantedBug::ChangeApart.is_planted() {
            let is_change =
                |row: &mut _| matches!(row, Mutation::Put(_, key, _) if key[PREFIX] == Table::Changes as u8);
            let changes = batch.extract_if(.., is_change).collect();
            inner.engine.write(std::mem::replace(&mut batch, changes), Durability::Synced)?;
        }
        inner.engine.write(batch, Durability::Buffered)?;

        if let Some(pool) = inner.bucket_pool.get() {
            resident.buckets.values_mut().flatten().for_each(|bucket| pool.share(bucket));
        }
        inner.checkpoints.lock().applied(position.index, progress.hash);
        if let Some((request, at_ms)) = entering {
            let mut requests = inner.requests.write();
            outlasting.into_iter().for_each(|row| requests.evicted.keep(row));
            requests.forget(leaving);
            requests.enter(position.index, request, at_ms);
        }
        let mut state = inner.state.write();
        state.progress = progress;
        if resident.identities.is_some() {
            inner.identity_history.lock().push(state.resident.identities.clone());
        }
        if inner.group == GroupId::ROOT {
            state.record_bucket_changes(&resident);
        }
        state.resident.adopt(resident);
        if changes_buckets {
            state.are_buckets_outdated = false;
        }
        state.local = local;
        if let Some(members) = membership {
            state.membership = members;
        }
        Ok((outcome, effects))
    }

    /// Makes everything that has been applied so far durable.
    pub fn persist(&self) -> Result<(), IndexError> {
        Ok(self.0.engine.write(Vec::new(), Durability::Synced)?)
    }

    /// Like [`persist`](Self::persist), but for shutdown: it does not wait for disk space.
    pub fn finish(&self) -> Result<(), IndexError> {
        Ok(self.0.engine.finish()?)
    }

    /// The failure that currently makes the engine unavailable, if any.
    pub fn current_outage(&self) -> Option<EngineOutage> {
        self.0.engine.current_outage()
    }

    /// Opens a point-in-time view, for several reads that must be consistent.
    pub fn reader(&self) -> IndexReader {
        let inner = &*self.0;
        // The lock keeps the active generation from being dropped before the view is taken.
        let state = inner.state.read();
        let prefix = key::generation(inner.group, state.generation);
        IndexReader::new(inner.engine.snapshot(), prefix, state.resident.shard, state.exact_buckets().cloned())
    }

    /// Takes a point-in-time snapshot of the group's state.
    pub fn snapshot(&self) -> IndexSnapshot {
        // With no entry half applied, the rows match the applied position.
        let _writer = self.0.writer.lock();
        IndexSnapshot::new(self.reader(), self.applied())
    }

    /// Returns the applied log index and a digest of the group's entire state. Returns `None` if nothing has been
    /// applied yet or the state cannot be read.
    pub fn digest(&self) -> Option<(u64, u64)> {
        let snapshot = self.snapshot();
        let place = snapshot.applied().position?.index;
        let mut hash = Xxh3::new();
        for chunk in snapshot.chunks() {
            hash.update(&chunk.ok()?);
        }
        Some((place, hash.digest()))
    }

    /// Starts installing a snapshot. The group keeps its current state until [`Installer::finish`].
    pub fn install(&self) -> Installer {
        let generation = self.0.generations.fetch_add(1, Ordering::Relaxed) + 1;
        Installer::new(self.clone(), generation)
    }

    /// Durably resets the group to an empty state. [`sweep`](Self::sweep) then removes the old rows.
    pub fn clear(&self) -> Result<(), IndexError> {
        let generation = self.0.generations.fetch_add(1, Ordering::Relaxed) + 1;
        let state = IndexState {
            generation,
            progress: ApplyProgress::default(),
            membership: Bytes::new(),
            resident: Resident::default(),
            are_buckets_outdated: false,
            bucket_changes: site::ChangeLog::default(),
            local: LocalRecord::default(),
        };
        self.replace(state, Requests::default(), totals::BlobCount::default().finish(), None)
    }
}

#[cfg(test)]
mod tests;
