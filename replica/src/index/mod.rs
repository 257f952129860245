//! The state machine and its tables: pure decisions over an ordered key-value engine.
//!
//! [`Index`] is one group's: it takes committed entries in order, decides them ([`apply`]), writes what they change in one
//! atomic batch together with how far it has come, and answers reads. The engine is shared by all groups of a node. What
//! it holds is derived from the log: a tail that a power cut takes is applied again.

mod anew;
pub mod apply;
mod checkpoints;
mod chunk;
pub mod command;
mod decide;
mod deleted;
mod due;
pub mod engine;
mod key;
mod leftover;
mod moving;
mod names;
mod page;
mod reader;
mod reconcile;
mod record;
mod requests;
mod resident;
mod rows;
mod snapshot;
mod sound;
mod split;
mod tally;
pub mod transplant;
mod versions;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use holdfast_wire::bucket::Bucket;
use holdfast_wire::elsewhere::Remotes;
use holdfast_wire::heartbeat::Layout;
use holdfast_wire::id::{BlobId, BucketId, BucketName, ClusterId, GroupId, ObjectKey, UploadId};
use holdfast_wire::identity::Identities;
use holdfast_wire::object::{Object, Part, Upload};
use holdfast_wire::placement::HashRange;
use holdfast_wire::planted::Fault;
use holdfast_wire::request::{ListObjects, ListPage, ListUploads, ListVersions, VersionPage};
use holdfast_wire::split::Split;
use holdfast_wire::usage::BucketUsage;
use parking_lot::{Mutex, RwLock};
use xxhash_rust::xxh3::Xxh3;

use self::apply::Changes;
use self::command::Outcome;
use self::decide::{Decided, chain, decide};
use self::engine::{Durability, Engine, EngineError, Mutation, Space, Trouble};
use self::key::{PREFIX, Suffix, Table};
use self::leftover::Leftovers;
use self::record::Progress;
use self::requests::Requests;
use self::resident::Resident;
use self::rows::Rows;
use self::split::Halving;
use crate::position::Position;

pub use apply::Effects;
pub use names::{Name, Named};
pub use page::UploadPage;
pub use reader::Reader;
pub use reconcile::reconcile_buckets;
pub use record::{Kept, Lineage, Root, SplitUnderWay, Usage};
pub use snapshot::{IndexSnapshot, Installer};
pub use split::{is_in_force, middle};

/// Why the index cannot go on. The node must stop: its state is rebuilt from log and peers, never guessed.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A row is not what its table says, or one that must be there is not.
    #[error("a damaged or missing row in table {table:#04x} of the index")]
    Corrupt {
        /// The table's id.
        table: u8,
    },
    /// A committed entry is no command of a known version.
    #[error("log entry {index} is no command that this version knows")]
    Undecodable {
        /// Its log index.
        index: u64,
    },
    /// An entry that is not behind the last one applied.
    #[error("log entry {entry} was to be applied behind {applied}")]
    OutOfOrder {
        /// The newest applied log index.
        applied: u64,
        /// The entry's.
        entry: u64,
    },
    /// What came is no snapshot, or not all of one.
    #[error("a broken or incomplete snapshot")]
    BrokenSnapshot,
}

/// How far a group has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applied {
    /// The newest applied entry.
    pub position: Option<Position>,
    /// The newest membership, as the raft adapter encoded it; empty before there is one.
    pub membership: Bytes,
    /// xxh3 chained over all changes: equal on all members that have applied the same entries.
    pub hash: u64,
}

/// A committed entry.
#[derive(Clone, Debug)]
pub enum Entry<'a> {
    /// Nothing.
    Blank,
    /// A membership, as the raft adapter encodes it.
    Membership(Bytes),
    /// The bytes of an [`Envelope`](command::Envelope).
    Command(&'a [u8]),
}

/// One group's state machine. Clones share it.
#[derive(Clone)]
pub struct Index(Arc<Inner>);

struct Inner {
    engine: Arc<dyn Engine>,
    group: GroupId,
    state: RwLock<State>,
    /// Held while an entry is applied or a snapshot comes into force: there is one writer.
    writer: Mutex<Writer>,
    generations: AtomicU32,
    leftovers: Leftovers,
    /// The halves that are being made of it. Locked behind `writer`.
    halving: Mutex<Option<Halving>>,
    newborn: Mutex<Option<Index>>,
    checkpoints: Mutex<checkpoints::Checkpoints>,
}

struct Writer {
    requests: Requests,
    /// Records that have changed since the halves last looked, while there are any.
    touched: Option<BTreeSet<Suffix>>,
}

#[derive(Clone)]
struct State {
    generation: u32,
    progress: Progress,
    membership: Bytes,
    resident: Resident,
}

impl Index {
    /// The group's state as the engine has it.
    pub fn open(engine: Arc<dyn Engine>, group: GroupId) -> Result<Self, IndexError> {
        let generation = match engine.get(Space::Records, &key::pointer(group))? {
            Some(value) => record::decode(&value).map_err(|_| IndexError::Corrupt { table: 0 })?,
            None => 1,
        };
        let (leftovers, highest) = Leftovers::find(&*engine, group, generation)?;
        let state = State::load(&*engine, group, generation)?;
        let requests = Requests::load(Rows::new(&*engine, key::generation(group, generation)))?;
        let index = Self::with(engine, group, state, requests, leftovers);
        index.0.generations.store(highest, Ordering::Relaxed);
        Ok(index)
    }

    fn with(engine: Arc<dyn Engine>, group: GroupId, state: State, requests: Requests, leftovers: Leftovers) -> Self {
        Self(Arc::new(Inner {
            engine,
            group,
            generations: AtomicU32::new(state.generation),
            state: RwLock::new(state),
            writer: Mutex::new(Writer { requests, touched: None }),
            leftovers,
            halving: Mutex::default(),
            newborn: Mutex::default(),
            checkpoints: Mutex::default(),
        }))
    }

    /// The group.
    pub fn group(&self) -> GroupId {
        self.0.group
    }

    /// How far it has applied.
    pub fn applied(&self) -> Applied {
        let state = self.0.state.read();
        Applied { position: state.progress.position, membership: state.membership.clone(), hash: state.progress.hash }
    }

    /// Applies a committed entry: one batch in the engine, buffered there (see [`persist`](Self::persist)). Reads that
    /// start after this returns see it.
    pub fn apply(&self, position: Position, entry: Entry<'_>) -> Result<(Outcome, Effects), IndexError> {
        let inner = &*self.0;
        let mut writer = inner.writer.lock();
        let (decided, prefix, progress) = {
            let state = inner.state.read();
            if let Some(applied) = state.progress.position
                && applied.index >= position.index
            {
                return Err(IndexError::OutOfOrder { applied: applied.index, entry: position.index });
            }
            let prefix = key::generation(inner.group, state.generation);
            let rows = Rows::new(&*inner.engine, prefix);
            let decided = decide(rows, &state.resident, &writer.requests, inner.group, position, &entry)?;
            let hash = chain(state.progress.hash, position.index, &decided.changes);
            (decided, prefix, Progress { position: Some(position), hash })
        };
        let Decided { outcome, changes, entering, leaving } = decided;
        if let Some(split) = changes.split {
            let effects = Effects { born: Some(split.0.child), ..changes.effects.clone() };
            self.fall_in_two(&mut writer, split, changes, progress)?;
            return Ok((outcome, effects));
        }
        let membership = match entry {
            Entry::Membership(members) => Some(members),
            Entry::Blank | Entry::Command(_) => None,
        };
        let Changes { records, bodies, resident, effects, .. } = changes;
        if let Some(touched) = &mut writer.touched {
            touched.extend(records.keys().cloned());
        }
        let mut batch = Vec::with_capacity(records.len() + bodies.len() + 2);
        let mut add = |space, suffix: &[u8], value: Option<Bytes>| {
            let mut key = Vec::with_capacity(PREFIX + suffix.len());
            key.extend_from_slice(&prefix);
            key.extend_from_slice(suffix);
            batch.push(match value {
                Some(value) => Mutation::Put(space, key, value),
                None => Mutation::Remove(space, key),
            });
        };
        records.into_iter().for_each(|(suffix, value)| add(Space::Records, &suffix, value));
        bodies.into_iter().for_each(|(number, value)| add(Space::Bodies, &key::body(number), value));
        add(Space::Records, &key::table(Table::Applied), Some(record::encode(&progress)));
        if let Some(members) = &membership {
            add(Space::Records, &key::table(Table::Membership), Some(record::encode_opaque(members)));
        }
        if Fault::AppliedApart.is_planted() {
            inner.engine.write(batch.drain(..batch.len() - 1).collect(), Durability::Buffered)?;
        }
        inner.engine.write(batch, Durability::Buffered)?;

        inner.checkpoints.lock().applied(position.index, progress.hash);
        writer.requests.forget(leaving);
        if let Some((request, at_ms)) = entering {
            writer.requests.enter(position.index, request, at_ms);
        }
        let mut state = inner.state.write();
        state.progress = progress;
        state.resident.adopt(resident);
        if let Some(members) = membership {
            state.membership = members;
        }
        Ok((outcome, effects))
    }

    /// Everything applied so far survives a power cut when this returns.
    pub fn persist(&self) -> Result<(), IndexError> {
        Ok(self.0.engine.write(Vec::new(), Durability::Synced)?)
    }

    /// The same before the process ends, if the disk has room for it.
    pub fn finish(&self) -> Result<(), IndexError> {
        Ok(self.0.engine.finish()?)
    }

    /// What keeps the engine from answering.
    pub fn trouble(&self) -> Option<Trouble> {
        self.0.engine.trouble()
    }

    /// A view of this moment, for several reads that belong together.
    pub fn reader(&self) -> Reader {
        let inner = &*self.0;
        // Under the lock the generation in force cannot be dropped before the view is taken.
        let state = inner.state.read();
        let prefix = key::generation(inner.group, state.generation);
        Reader::new(inner.engine.snapshot().into(), prefix, state.resident.shard)
    }

    /// A bucket.
    pub fn bucket(&self, bucket: BucketId) -> Option<Arc<Bucket>> {
        self.0.state.read().resident.buckets.get(&bucket).cloned()
    }

    /// What the shard holds; `None`: whatever it is asked for.
    pub fn range(&self) -> Option<HashRange> {
        self.0.state.read().resident.shard.map(|shard| shard.range)
    }

    /// Where the shard comes from, and what was split off it.
    pub fn lineage(&self) -> Lineage {
        self.0.state.read().resident.lineage
    }

    /// The shard's split that is planned.
    pub fn planned(&self) -> Option<Split> {
        self.0.state.read().resident.split
    }

    /// The split of a shard that is under way (root).
    pub fn split_under_way(&self) -> Option<SplitUnderWay> {
        self.0.state.read().resident.splits.under_way
    }

    /// Whether all these points of the hash space are this shard's by now.
    pub fn covers(&self, points: &[u64]) -> bool {
        let shard = self.0.state.read().resident.shard;
        shard.is_none_or(|shard| points.iter().all(|point| shard.range.contains(*point)))
    }

    /// A bucket, by name.
    pub fn bucket_named(&self, name: &BucketName) -> Option<Arc<Bucket>> {
        let state = self.0.state.read();
        state.resident.names.get(name).and_then(|id| state.resident.buckets.get(id)).cloned()
    }

    /// All buckets, by name.
    pub fn buckets(&self) -> Vec<Arc<Bucket>> {
        let state = self.0.state.read();
        state.resident.names.values().filter_map(|id| state.resident.buckets.get(id)).cloned().collect()
    }

    /// Whom the cluster knows; nobody in shards.
    pub fn identities(&self) -> Arc<Identities> {
        self.0.state.read().resident.identities.clone()
    }

    /// Other stores that the cluster knows; none in shards.
    pub fn remotes(&self) -> Arc<Remotes> {
        self.0.state.read().resident.remotes.clone()
    }

    /// Root's own state; `None` in shards and before genesis.
    pub fn root(&self) -> Option<Arc<Root>> {
        self.0.state.read().resident.root.clone()
    }

    /// Nodes and map (root); empty before genesis.
    pub fn layout(&self) -> Layout {
        self.root().map_or_else(Layout::default, |root| root.layout.clone())
    }

    /// The cluster (root); `None` before genesis.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.root().and_then(|root| root.cluster)
    }

    /// What a bucket holds in this shard.
    pub fn usage(&self, bucket: BucketId) -> Usage {
        self.0.state.read().resident.usage.get(&bucket).copied().unwrap_or_default()
    }

    /// What the shard holds of every bucket.
    pub fn usages(&self) -> Vec<BucketUsage> {
        let state = self.0.state.read();
        state.resident.usage.iter().map(|(bucket, usage)| BucketUsage { bucket: *bucket, usage: *usage }).collect()
    }

    /// What is kept of objects that are gone.
    pub fn kept(&self) -> Kept {
        self.0.state.read().resident.kept
    }

    /// See [`Reader::object`].
    pub fn object(&self, bucket: BucketId, key: &ObjectKey) -> Result<Option<Object>, IndexError> {
        self.reader().object(bucket, key)
    }

    /// See [`Reader::inline_body`]. `None` when the object has changed since its record was read: read it again, or read
    /// both through one [`Reader`].
    pub fn inline_body(&self, number: u64) -> Result<Option<Bytes>, IndexError> {
        self.reader().inline_body(number)
    }

    /// See [`Reader::list`].
    pub fn list(&self, list: &ListObjects) -> Result<ListPage, IndexError> {
        self.reader().list(list)
    }

    /// See [`Reader::list_versions`].
    pub fn list_versions(&self, list: &ListVersions) -> Result<VersionPage, IndexError> {
        self.reader().list_versions(list)
    }

    /// See [`Reader::list_uploads`].
    pub fn list_uploads(&self, list: &ListUploads) -> Result<UploadPage, IndexError> {
        self.reader().list_uploads(list)
    }

    /// See [`Reader::list_parts`].
    pub fn list_parts(
        &self,
        bucket: BucketId,
        key: &ObjectKey,
        upload: UploadId,
        after: u16,
        limit: u32,
    ) -> Result<Option<(Upload, Vec<Part>, bool)>, IndexError> {
        self.reader().list_parts(bucket, key, upload, after, limit)
    }

    /// See [`Reader::blobs`].
    pub fn blobs(&self, after: Option<BlobId>, limit: usize) -> Result<Vec<(BlobId, u64)>, IndexError> {
        self.reader().blobs(after, limit)
    }

    /// See [`Reader::references`].
    pub fn references(&self, blob: BlobId) -> Result<u64, IndexError> {
        self.reader().references(blob)
    }

    /// See [`Reader::trash`].
    pub fn trash(
        &self,
        after: Option<(u64, BlobId)>,
        before_ms: u64,
        limit: usize,
    ) -> Result<Vec<(u64, BlobId)>, IndexError> {
        self.reader().trash(after, before_ms, limit)
    }

    /// The group's state, frozen.
    pub fn snapshot(&self) -> IndexSnapshot {
        // No entry is half applied: rows and progress are of the same moment.
        let _writer = self.0.writer.lock();
        IndexSnapshot::new(self.reader(), self.applied())
    }

    /// A digest of all that the group's state is, and the place up to which it is applied. `None` if nothing is applied
    /// yet, or if it cannot be read.
    pub fn digest(&self) -> Option<(u64, u64)> {
        let snapshot = self.snapshot();
        let place = snapshot.applied().position?.index;
        let mut hash = Xxh3::new();
        for chunk in snapshot.chunks() {
            hash.update(&chunk.ok()?);
        }
        Some((place, hash.digest()))
    }

    /// Begins to take in a snapshot; the group goes on as it is until [`Installer::finish`].
    pub fn install(&self) -> Installer {
        let generation = self.0.generations.fetch_add(1, Ordering::Relaxed) + 1;
        Installer::new(self.clone(), generation)
    }

    /// Forgets everything of the group, on disk when this returns; [`sweep`](Self::sweep) then removes the rows.
    pub fn clear(&self) -> Result<(), IndexError> {
        let generation = self.0.generations.fetch_add(1, Ordering::Relaxed) + 1;
        let state = State {
            generation,
            progress: Progress::default(),
            membership: Bytes::new(),
            resident: Resident::default(),
        };
        self.replace(state, Requests::default())
    }
}

#[cfg(test)]
mod tests;
