//! Reading ahead predicts the rows of apply, loads cold ones in parallel, and leaves cached ones alone.

use std::time::Duration;

use holdfast_wire::configuration::Versioning;
use holdfast_wire::history::HistoryWindow;
use holdfast_wire::lifecycle::{Expiration, Lifecycle, Noncurrent, Rule};
use holdfast_wire::request::{DeleteKey, Write};
use tokio::sync::Semaphore;

use super::support::*;
use super::*;
use crate::index::engine::cold::{Cache, ColdEngine};
use crate::raft::read_ahead::{NODE_THREADS, ReadAhead};

const BUCKET: BucketId = BucketId(1);
const KEYS: usize = 32;
/// Apply also reads this many rows that belong to no key.
const SHARED_ROWS_MAX: usize = 4;

/// A shard in which every key was written twice, and nothing is cached.
struct ColdShard {
    index: Index,
    log: Log,
    cache: Arc<Mutex<Cache>>,
    /// The second version of each key.
    versions: Vec<DeleteKey>,
}

impl ColdShard {
    fn new(home: &Bucket) -> Self {
        let cache = Arc::<Mutex<Cache>>::default();
        let index = shard(Arc::new(ColdEngine { rows: Arc::new(MemoryEngine::new()), cache: cache.clone() }));
        let mut log = Log::default();
        log.apply(&index, 1, Command::InstallBucket(home.clone()));

        let mut versions = Vec::new();
        for name in (0..KEYS).map(|number| number.to_string()) {
            for now_ms in [2, 3] {
                let body = blob(log.index.into(), 100);
                log.apply(&index, now_ms, put(&name, body));
            }
            let version = index.object(BUCKET, &key(&name)).unwrap().map(|object| object.summary.version());
            versions.push(DeleteKey { key: key(&name), version, condition: Default::default() });
        }

        *cache.lock() = Cache::default();
        Self { index, log, cache, versions }
    }

    fn delete_all(&self, by_version: bool) -> Command {
        let keys =
            self.versions.iter().map(|it| DeleteKey { version: it.version.filter(|_| by_version), ..it.clone() });
        Command::Write(Write::Delete { bucket: BUCKET, keys: keys.collect(), bypass_governance: false })
    }

    fn misses_of(&mut self, command: Command, now_ms: u64) -> usize {
        let cached = self.cache.lock().places.len();
        self.log.apply(&self.index, now_ms, command);
        self.cache.lock().places.len() - cached
    }
}

#[test]
fn apply_finds_the_rows_of_every_batch_cached() {
    const NOW_MS: u64 = 100_000;
    let noncurrent = Some(Noncurrent { days: 1, newer: 0 });
    let rule = Rule { enabled: true, expiration: Some(Expiration::Days(1)), noncurrent, ..Rule::default() };
    let batches: [fn(&ColdShard) -> Command; 5] = [
        |shard| shard.delete_all(false),
        |shard| shard.delete_all(true),
        |_| Command::Expire { limit: 100 },
        |_| forget(),
        |_| Command::TrimHistory { bucket: BUCKET },
    ];

    for versioning in [Versioning::Off, Versioning::Enabled, Versioning::Suspended] {
        for history in [None, Some(HistoryWindow { days: 1, day_ms: 100 })] {
            for (number, batch) in batches.iter().enumerate() {
                let mut home = bucket(1);
                home.configuration.versioning = versioning;
                home.configuration.relations.history = history;
                home.configuration.lifecycle =
                    Some(Lifecycle { rules: vec![rule.clone()], day_ms: 100, size_varies: false });
                let mut shard = ColdShard::new(&home);

                let command = batch(&shard);
                assert!(Envelope::is_batch(&Envelope { request: None, now_ms: 0, command: command.clone() }.encode()));
                shard.index.lookups(&command, NOW_MS).iter().for_each(|lookup| shard.index.load(lookup).unwrap());
                let misses = shard.misses_of(command, NOW_MS);
                assert!(misses <= SHARED_ROWS_MAX, "batch {number}, {versioning:?}, {history:?}: {misses} misses");
            }
        }
    }
}

#[test]
fn only_batches_are_decoded_on_a_warm_index() {
    let is_batch = |command| Envelope::is_batch(&Envelope { request: None, now_ms: 0, command }.encode());
    assert!(is_batch(Command::ExpireRuns(Vec::new())));
    assert!(!is_batch(put("a", inline("body"))) && !is_batch(delete(&["a"])) && !is_batch(Command::Resume));
}

#[tokio::test]
async fn a_cold_batch_is_loaded_by_the_free_threads_or_else_by_one() {
    for (permits, threads) in [(NODE_THREADS, 2..=16), (0, 1..=1)] {
        let mut shard = ColdShard::new(&bucket(1));
        shard.cache.lock().miss_time = Duration::from_millis(20);
        let read_ahead = ReadAhead::new(shard.index.clone(), Arc::new(Semaphore::new(permits)));
        let command = shard.delete_all(false);

        assert!(read_ahead.before_apply(shard.index.lookups(&command, 4)).await);
        assert!(threads.contains(&shard.cache.lock().waiting_max), "{permits} permits");
        assert!(shard.misses_of(command, 4) <= SHARED_ROWS_MAX);
        assert!(read_ahead.is_due(false), "single writes are examined next");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_whose_reads_take_no_time_is_only_sampled() {
    let shard = ColdShard::new(&bucket(1));
    let read_ahead = ReadAhead::new(shard.index.clone(), Arc::new(Semaphore::new(NODE_THREADS)));

    assert!(!read_ahead.before_apply(shard.index.lookups(&shard.delete_all(false), 4)).await);
    assert_eq!(shard.cache.lock().places.len(), 2);
    assert!(!read_ahead.is_due(false));
}
