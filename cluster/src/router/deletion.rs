//! Divides a request that deletes many keys into writes, so that a client's retry deletes no key again. Pure.
//!
//! The keys are cut into *chunks*. Each shard gets all its keys of a chunk as one *batch*, under the ID of the chunk.
//!
//! **Fixed chunks** follow the order of the request, and depend on nothing that can change between two attempts:
//!
//! - Both halves of a split remember the outcomes of their parent, so a retry may get the outcome of another batch than
//!   it has sent. That outcome names the shard that has applied it, and a shard never loses the start of its range. The
//!   results are therefore those of the chunk's next keys in hash order from that start.
//! - A key that an attempt must not delete keeps its place as a [placeholder](DeleteKey::placeholder).
//!   A later attempt that may delete the key
//!   finds the placeholder's result, and sends the key as a chunk of its own.
//!
//! Until the cluster is finalized, the other attempt may reach a gateway of 0.2.0. The chunks are then those of that
//! release: the keys to delete, by shard.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_wire::bucket::Bucket;
use holdfast_wire::id::{GroupId, RequestId};
use holdfast_wire::request::{DeleteKey, Deleted, Refusal, Write};
use holdfast_wire::transport::encode;

use super::RouteError;
use super::write::point_of;
use crate::membership::MembershipView;

/// The maximum number of keys in a chunk. A shard applies nothing else during a batch, and 1,000 keys can take more than
/// 50 ms.
const CHUNK_MAX: usize = 200;
/// The format from which on every gateway forms fixed chunks.
const FIXED_CHUNKS_FORMAT: u8 = 5;

/// One object of a request that deletes many.
#[derive(Clone, Debug)]
pub struct DeleteEntry {
    /// The object as the client has named it, which is the same in every attempt.
    pub named: DeleteKey,
    /// What this attempt deletes under that key, if anything.
    pub planned: Option<DeleteKey>,
}

impl From<DeleteKey> for DeleteEntry {
    fn from(delete: DeleteKey) -> Self {
        Self { named: delete.clone(), planned: Some(delete) }
    }
}

/// The progress of one attempt. Keys are identified by their positions in `entries`.
pub(super) struct Deletion {
    once: Option<RequestId>,
    has_fixed_chunks: bool,
    entries: Vec<DeleteEntry>,
    bypass_governance: bool,
    /// The hash point of each key.
    points: Vec<u64>,
    chunks: Vec<Chunk>,
    /// The keys that have a chunk of their own, from which their results come.
    separated: BTreeSet<usize>,
    results: Vec<Option<Result<Deleted, RouteError>>>,
}

struct Chunk {
    id: Option<RequestId>,
    keys: Vec<usize>,
    is_separate: bool,
}

/// The keys of one chunk that belong to one shard.
pub(super) struct Batch {
    /// The ID of the chunk, if the client identifies its retries.
    pub id: Option<RequestId>,
    pub shard: GroupId,
    chunk: usize,
    keys: Vec<usize>,
}

impl Deletion {
    pub fn new(
        once: Option<RequestId>,
        mut entries: Vec<DeleteEntry>,
        bypass_governance: bool,
        view: &MembershipView,
    ) -> Self {
        let format = view.nodes().filter_map(|node| node.heard.as_ref()?.heartbeat.cluster_format).max();
        // A retry may reach a gateway of an unfinalized 0.3.0, which forms the other chunks.
        holdfast_wire::needed_for_protocol!(5);
        let has_fixed_chunks = once.is_some() && format >= Some(FIXED_CHUNKS_FORMAT);
        if !has_fixed_chunks {
            entries.retain(|entry| entry.planned.is_some());
        }

        Self {
            once,
            has_fixed_chunks,
            results: entries.iter().map(|_| None).collect(),
            entries,
            bypass_governance,
            points: Vec::new(),
            chunks: Vec::new(),
            separated: BTreeSet::new(),
        }
    }

    fn is_open(&self, at: usize) -> bool {
        self.entries[at].planned.is_some() && self.results[at].is_none()
    }

    /// Whether the key is to get its result from this chunk.
    fn awaits(&self, chunk: usize, at: usize) -> bool {
        self.is_open(at) && self.chunks[chunk].is_separate == self.separated.contains(&at)
    }

    pub fn is_finished(&self) -> bool {
        !(0..self.entries.len()).any(|at| self.is_open(at))
    }

    /// Forms the chunks for a bucket. Call it again if another bucket has taken the name.
    pub fn begin(&mut self, bucket: &Bucket) {
        self.points = self.entries.iter().map(|entry| point_of(bucket, &entry.named.key)).collect();
        self.separated.clear();
        if !self.has_fixed_chunks {
            return;
        }

        let all: Vec<usize> = (0..self.entries.len()).collect();
        let chunks = all.chunks(CHUNK_MAX).map(|keys| {
            let named = keys.iter().map(|at| self.entries[*at].named.clone()).collect();
            self.chunk(bucket, keys, named)
        });
        self.chunks = chunks.collect();
    }

    fn cut_by_shard(&mut self, bucket: &Bucket, view: &MembershipView) {
        let mut by_shard = BTreeMap::<Option<GroupId>, Vec<usize>>::new();
        for at in (0..self.entries.len()).filter(|at| self.is_open(*at)) {
            by_shard.entry(view.shard_of(self.points[at])).or_default().push(at);
        }

        let chunks = by_shard.values().flat_map(|keys| keys.chunks(CHUNK_MAX));
        let chunks = chunks.map(|keys| {
            let planned = keys.iter().filter_map(|at| self.entries[*at].planned.clone()).collect();
            self.chunk(bucket, keys, planned)
        });
        self.chunks = chunks.collect();
    }

    /// Both ways of cutting give a plain request for one shard the same IDs, so its retry survives finalizing.
    fn chunk(&self, bucket: &Bucket, keys: &[usize], deletes: Vec<DeleteKey>) -> Chunk {
        let write = Write::Delete { bucket: bucket.id, keys: deletes, bypass_governance: self.bypass_governance };
        let id = self.once.map(|once| once.derive(&encode(&(keys, write))));
        Chunk { id, keys: keys.to_vec(), is_separate: false }
    }

    /// The batches to send next, each of which has a key without a result.
    pub fn next_batches(&mut self, bucket: &Bucket, view: &MembershipView) -> Vec<Batch> {
        if !self.has_fixed_chunks {
            self.cut_by_shard(bucket, view);
        }

        let mut by_shard = BTreeMap::<(usize, GroupId), Vec<usize>>::new();
        for (chunk, Chunk { keys, .. }) in self.chunks.iter().enumerate() {
            for &at in keys {
                if let Some(shard) = view.shard_of(self.points[at]) {
                    by_shard.entry((chunk, shard)).or_default().push(at);
                }
            }
        }

        let batches =
            by_shard.into_iter().map(|((chunk, shard), keys)| Batch { id: self.chunks[chunk].id, shard, chunk, keys });
        batches.filter(|batch| batch.keys.iter().any(|at| self.awaits(batch.chunk, *at))).collect()
    }

    pub fn write(&self, bucket: &Bucket, batch: &Batch) -> Write {
        let delete = |at: &usize| match &self.entries[*at] {
            DeleteEntry { planned: Some(planned), .. } if self.awaits(batch.chunk, *at) => planned.clone(),
            DeleteEntry { named, .. } => DeleteKey::placeholder(named.key.clone()),
        };
        let keys = batch.keys.iter().map(delete).collect();
        Write::Delete { bucket: bucket.id, keys, bypass_governance: self.bypass_governance }
    }

    /// The keys to which `count` results belong that the shard `applied_by` has produced for the ID of `batch`; `None`
    /// if there are no such keys.
    pub fn keys_of(
        &self,
        batch: &Batch,
        view: &MembershipView,
        applied_by: GroupId,
        count: usize,
    ) -> Option<Vec<usize>> {
        if !self.has_fixed_chunks {
            return (count == batch.keys.len()).then(|| batch.keys.clone());
        }

        let start = view.map().group(applied_by)?.range?.first;
        let mut keys = self.chunks[batch.chunk].keys.clone();
        keys.retain(|at| self.points[*at] >= start);
        keys.sort_by_key(|at| self.points[*at]);
        let mut keys = keys.get(..count)?.to_vec();
        keys.sort_unstable();
        Some(keys)
    }

    /// Records the results of `keys`. A key that a split has taken from the shard stays open.
    pub fn record(&mut self, batch: &Batch, keys: Vec<usize>, results: Vec<Result<Deleted, Refusal>>) {
        let may_have_placeholders = self.has_fixed_chunks && !self.chunks[batch.chunk].is_separate;
        for (at, result) in keys.into_iter().zip(results) {
            if !self.awaits(batch.chunk, at) {
                continue;
            }
            let result = match result {
                Ok(deleted) => Ok(deleted),
                Err(Refusal::WrongShard) => continue,
                Err(Refusal::NoSuchVersion) if may_have_placeholders => {
                    let id = batch.id.map(|id| id.derive(&encode(&at)));
                    self.chunks.push(Chunk { id, keys: vec![at], is_separate: true });
                    self.separated.insert(at);
                    continue;
                }
                // No gateway has sent this placeholder, so the leader has withheld the key because of the quota.
                Err(Refusal::NoSuchVersion) => Err(RouteError::Refused(Refusal::QuotaExceeded)),
                Err(Refusal::NoSuchBucket) => Err(RouteError::NoSuchBucket),
                Err(refusal) => Err(RouteError::Refused(refusal)),
            };
            self.results[at] = Some(result);
        }
    }

    /// Gives an error to the keys that await their results from `batch`.
    pub fn fail(&mut self, batch: &Batch, error: &RouteError) {
        for &at in &batch.keys {
            if self.awaits(batch.chunk, at) {
                self.results[at] = Some(Err(error.clone()));
            }
        }
    }

    /// Gives an error to all keys that have no result yet.
    pub fn abandon(&mut self, error: &RouteError) {
        for at in 0..self.entries.len() {
            if self.is_open(at) {
                self.results[at] = Some(Err(error.clone()));
            }
        }
    }

    /// The results of the planned deletes, in their order.
    pub fn into_results(self) -> Vec<Result<Deleted, RouteError>> {
        self.results.into_iter().flatten().collect()
    }
}
