//! openraft's own storage suite on our log: plain, and with a power cut after every file operation of every call.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use futures::{Stream, StreamExt, TryStreamExt};
use holdfast_wire::handshake::ClusterSecret;
use holdfast_wire::id::GroupId;
use openraft::alias::SnapshotOf;
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, Membership, OptionalSend, RaftLogReader, RaftSnapshotBuilder, StorageError};
use parking_lot::Mutex;

use super::LogStore;
use crate::file::{Files, PowerCut, SimulatedFiles};
use crate::format::Format;
use crate::log::{Log, LogEntry, LogOptions};
use crate::position::Position;
use crate::raft::types::{self, LogId, RaftLogEntry, Types, Vote};

type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
type StoredMembership = openraft::alias::StoredMembershipOf<Types>;

/// The least state machine: knows where it is.
#[derive(Clone, Default)]
struct Machine(Arc<Mutex<Applied>>);

type Applied = (Option<LogId>, StoredMembership, Option<SnapshotMeta>);

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, ()>> {
        let mut state = self.0.lock();
        let meta = SnapshotMeta { last_log_id: state.0, last_membership: state.1.clone() };
        state.2 = Some(meta.clone());
        Ok(SnapshotOf::<Types, ()> { meta, snapshot: () })
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.0.lock();
        Ok((state.0, state.1.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, _) = next?;
            let mut state = self.0.lock();
            state.0 = Some(entry.log_id);
            if let EntryPayload::Membership(membership) = entry.payload {
                state.1 = StoredMembership::new(Some(entry.log_id), membership);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, (): ()) -> io::Result<()> {
        *self.0.lock() = (meta.last_log_id, meta.last_membership.clone(), Some(meta.clone()));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, ()>>> {
        Ok(self.0.lock().2.clone().map(|meta| SnapshotOf::<Types, ()> { meta, snapshot: () }))
    }
}

fn format(files: &SimulatedFiles) -> Arc<Format> {
    let format = Format::open(Arc::new(files.process()), PathBuf::from("/"), ClusterSecret::new("secret"));
    Arc::new(format.expect("there is none yet"))
}

async fn open(files: &SimulatedFiles) -> Result<(Log, LogStore), crate::log::LogError> {
    // Nothing is cached, so that every read goes to a file.
    let options = LogOptions { segment_bytes: 16 << 10, cache_bytes: 0, ..LogOptions::default() };
    let log = Log::open(Arc::new(files.process()), PathBuf::from("/log"), options).await?;
    let store = LogStore::new(log.group(GroupId(3)), Arc::default(), format(files), files.lane("log-read"));
    Ok((log, store))
}

struct Plain;

impl StoreBuilder<Types, LogStore, Machine, Log> for Plain {
    async fn build(&self) -> Result<(Log, LogStore, Machine), StorageError<Types>> {
        let (log, store) = open(&SimulatedFiles::new(1)).await.unwrap();
        Ok((log, store, Machine::default()))
    }
}

#[test]
fn openraft_is_content_with_the_store() {
    run(async { Suite::test_all(Plain).await.unwrap() });
}

fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    runtime.block_on(work)
}

/// A store whose machine stops at every file operation of every call, one after the other, before the call succeeds,
/// and once more after it.
#[derive(Clone)]
struct Crashing {
    files: SimulatedFiles,
    open: Arc<Mutex<Option<(Log, LogStore)>>>,
    cuts: Arc<Mutex<u64>>,
}

/// A call that changes the log.
enum Call {
    Vote(Vote),
    Committed(Option<LogId>),
    Append(Vec<RaftLogEntry>),
    Truncate(Option<LogId>),
    Purge(LogId),
}

impl Crashing {
    async fn new(seed: u64) -> Self {
        let files = SimulatedFiles::new(seed);
        let opened = open(&files).await.unwrap();
        Self { files, open: Arc::new(Mutex::new(Some(opened))), cuts: Arc::default() }
    }

    fn store(&self) -> LogStore {
        self.open.lock().as_ref().unwrap().1.clone()
    }

    async fn cut(&self) {
        drop(self.open.lock().take());
        self.files.power_cut(PowerCut::Torn);
        *self.cuts.lock() += 1;
        let opened = open(&self.files).await.unwrap();
        *self.open.lock() = Some(opened);
    }

    /// Repeats `call` until it gets through; what it left before does not disturb it.
    async fn survive(&self, call: Call) {
        for count in 0.. {
            let before = self.store().log().state();
            self.files.crash_after(count);
            let outcome = self.attempt(&call).await;
            let crashed = self.files.has_crashed();
            assert!(crashed || outcome.is_ok());
            let told = self.store().log().state();
            let vote = self.store().log().ballot();
            self.cut().await;
            let found = self.store().log().state();
            match outcome {
                Ok(()) => {
                    assert_eq!((found, self.store().log().ballot()), (told, vote), "after {count} operations");
                    return;
                }
                Err(_) => assert!(found.last >= before.last || matches!(call, Call::Truncate(_) | Call::Append(_))),
            }
        }
    }

    async fn attempt(&self, call: &Call) -> io::Result<()> {
        let mut store = self.store();
        match call {
            Call::Vote(vote) => {
                // Only the mark that a durable vote has won may become durable later.
                let is_mark = store.read_vote().await?.is_some_and(|known| known.leader_id == vote.leader_id);
                store.save_vote(vote).await?;
                if is_mark { store.log().flushed().await } else { Ok(()) }
            }
            Call::Committed(committed) => {
                store.save_committed(*committed).await?;
                store.log().flushed().await
            }
            Call::Append(entries) => {
                // Truncate the entries of an earlier attempt, as a leader would.
                let first = entries[0].log_id.index;
                if store.log().position(first).is_some() {
                    let keep = first.checked_sub(1).and_then(|index| store.log().position(index));
                    let purged = store.log().state().purged;
                    store.truncate_after(keep.or(purged).map(types::log_id)).await?;
                }
                let (sender, flushed) = Types::oneshot();
                store.append(entries.clone(), IOFlushed::signal(sender)).await?;
                flushed.await.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?
            }
            Call::Truncate(last) => store.truncate_after(*last).await,
            Call::Purge(upto) => {
                store.purge(*upto).await?;
                store.log().flushed().await
            }
        }
    }
}

impl RaftLogReader<Types> for Crashing {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<RaftLogEntry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.store().try_get_log_entries(range).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.store().read_vote().await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<RaftLogEntry>> {
        self.store().limited_get_log_entries(start, end).await
    }
}

impl RaftLogStorage<Types> for Crashing {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.store().get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.survive(Call::Vote(*vote)).await;
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.survive(Call::Committed(committed)).await;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.store().read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().collect::<Vec<_>>();
        self.survive(Call::Append(entries)).await;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        self.survive(Call::Truncate(last_log_id)).await;
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.survive(Call::Purge(log_id)).await;
        Ok(())
    }
}

struct Crashes {
    seed: u64,
    cuts: Arc<Mutex<u64>>,
}

impl StoreBuilder<Types, Crashing, Machine> for Crashes {
    async fn build(&self) -> Result<((), Crashing, Machine), StorageError<Types>> {
        let mut store = Crashing::new(self.seed).await;
        store.cuts = self.cuts.clone();
        Ok(((), store, Machine::default()))
    }
}

#[test]
fn openraft_is_content_with_a_store_that_crashes_at_every_file_operation() {
    for seed in 0..3 {
        let cuts = Arc::new(Mutex::new(0));
        run(async { Suite::test_all(Crashes { seed, cuts: cuts.clone() }).await.unwrap() });
        assert!(*cuts.lock() > 500, "only {} power cuts", cuts.lock());
    }
}

#[test]
fn what_is_read_for_a_follower_is_bounded() {
    run(async {
        let (_log, mut store) = open(&SimulatedFiles::new(1)).await.unwrap();
        let payload = bytes::Bytes::from(vec![1; 1 << 20]);
        let entries = (1..=6).map(|index| {
            let id = types::log_id(Position { term: 1, index, ..Default::default() });
            RaftLogEntry::new_normal(id, types::Proposal(payload.clone()))
        });
        let (sender, flushed) = Types::oneshot();
        store.append(entries, IOFlushed::signal(sender)).await.unwrap();
        assert_eq!(store.try_get_log_entries(1..=6).await.unwrap().len(), 6, "readable before it is flushed");
        flushed.await.unwrap().unwrap();
        assert_eq!(store.limited_get_log_entries(1, 7).await.unwrap().len(), 4);
        assert_eq!(store.limited_get_log_entries(6, 7).await.unwrap().len(), 1);
    });
}

#[test]
fn what_is_read_ahead_of_the_state_machine_is_bounded() {
    run(async {
        let (_log, mut store) = open(&SimulatedFiles::new(1)).await.unwrap();
        let id = |index| types::log_id(Position { term: 1, index, ..Default::default() });
        let payload = |index| types::Proposal(vec![index as u8; 512 << 10].into());
        let (sender, flushed) = Types::oneshot();
        let entries = (1..=4).map(|index| RaftLogEntry::new_normal(id(index), payload(index)));
        store.append(entries, IOFlushed::signal(sender)).await.unwrap();
        flushed.await.unwrap().unwrap();

        let prefetched: Vec<_> = store.entries_stream(1..=4).await.try_collect().await.unwrap();
        assert!(prefetched.len() == 4 && prefetched.iter().all(types::is_placeholder));

        // Only the entries of the first MiB outlast a purge, because the others have not been read.
        let reader = store.clone();
        let mut applied = pin!(reader.with_payloads(prefetched.into_iter().map(|entry| (entry, None)).collect()));
        for index in 1..=2 {
            let (entry, _) = applied.try_next().await.unwrap().unwrap();
            assert!(entry == RaftLogEntry::new_normal(id(index), payload(index)), "entry {index}");
            store.purge(id(index + 1)).await.unwrap();
        }
        let error = applied.try_next().await.err().unwrap();
        assert!(error.to_string().contains("lacks the committed entry"), "{error}");
    });
}

#[test]
fn a_new_membership_is_prefetched_whole_between_commands() {
    run(async {
        let (_log, mut store) = open(&SimulatedFiles::new(1)).await.unwrap();
        let id = |index| types::log_id(Position { term: 1, index, ..Default::default() });
        let command = |index| RaftLogEntry::new_normal(id(index), types::Proposal(vec![1, index as u8].into()));
        let members = Membership::new(vec![[7].into()], BTreeMap::from([(7, ())])).unwrap();
        let entries = [command(1), RaftLogEntry::new(id(2), EntryPayload::Membership(members)), command(3)];
        let (sender, flushed) = Types::oneshot();
        store.append(entries.clone(), IOFlushed::signal(sender)).await.unwrap();
        flushed.await.unwrap().unwrap();

        let prefetched: Vec<_> = store.entries_stream(1..=3).await.try_collect().await.unwrap();
        assert_eq!(prefetched[1], entries[1]);

        let applied = store.with_payloads(prefetched.into_iter().map(|entry| (entry, None)).collect());
        assert_eq!(applied.map_ok(|(entry, _)| entry).try_collect::<Vec<_>>().await.unwrap(), entries);
    });
}

#[test]
fn small_entries_do_not_keep_the_records_between_them_in_memory() {
    run(async {
        let (log, store) = open(&SimulatedFiles::new(1)).await.unwrap();
        for index in 1..=2 {
            for (group, len) in [(store.log().clone(), 10), (log.group(GroupId(4)), 2000)] {
                let position = Position { term: 1, index, ..Default::default() };
                group.append(vec![LogEntry { position, payload: vec![1; len].into() }], Result::unwrap);
                group.flushed().await.unwrap();
            }
        }

        let entries = store.log().read(1, 3, None).unwrap();
        assert!(entries.len() == 2 && entries.iter().all(|entry| entry.payload.is_unique()));
    });
}
