//! An index engine on Redis. A server may serve one node or several, and losing its contents loses no data.
//!
//! Redis holds the rows, but durability does not depend on it. [`Durability::Synced`] writes a dump of the rows to the
//! data directory (`index/engine/dump.rs`), and the Raft log is purged only up to such a dump. The dump and the log
//! together can therefore rebuild anything that Redis loses, even everything at once.
//!
//! Each batch checks and renews the stamp atomically, and each read fetches the stamp after its rows. If Redis was
//! flushed, has evicted the set, has restarted with older data or is written by another process, this is detected
//! before its response is used. The engine then fails and the process exits; the next start rebuilds the rows from the
//! dump.
//!
//! Writers wait for an unresponsive Redis for up to [`RedisTimeouts::give_up`]. Meanwhile reads fail, and
//! [`Engine::current_outage`] tells the node to stop serving.

mod batch;
mod counted;
mod fill;
mod layout;
mod link;
mod probe;
mod rows;
mod undo;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use redis::{Client, Connection, RedisResult, Script, pipe};
use xxhash_rust::xxh3::xxh3_64;

use self::batch::differs;
use self::counted::CountingView;
use self::layout::IndexStamp;
use self::link::RedisPool;
use self::rows::{RedisRows, RedisView};
use self::undo::Undo;
use super::dump::{self, DumpHeader};
use super::{
    Durability, Engine, EngineError, EngineFile, EngineOutage, EngineRow, EngineStats, EngineView, KeySpace, Mutation,
};
use crate::file::{self, Files};

pub use link::RedisTimeouts;
pub use probe::{RedisInfo, look};

/// The maximum size of the undo log for open views, in bytes.
const UNDO: usize = 256 << 20;
/// The number of rows per page when the whole set is verified or cleared.
const PAGE: usize = 1024;
/// The retry delay when the disk is full.
const FULL: Duration = Duration::from_millis(200);
/// The reason that is reported when the rows do not match the stamp.
const COUNT_MISMATCH: &str = "rows are missing or have been replaced";
/// The interval between health checks of an idle Redis.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The raw members of a sorted set.
type SetMembers = Vec<Vec<u8>>;

/// The configuration of the Redis engine.
#[derive(Clone)]
pub struct RedisOptions {
    /// `redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]`, or `rediss://` with TLS.
    pub url: String,
    /// The node's name, which is part of the name of its set.
    pub node: String,
    /// The node's data directory, which holds the dump.
    pub data: PathBuf,
    /// A number that is unique to this run of the process.
    pub life: u64,
    /// A number that is unique to this data directory. It is used only if there is no dump yet.
    pub owner: u128,
    pub patience: RedisTimeouts,
}

/// The URL is not a valid Redis URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE], or rediss:// for TLS")]
pub struct RedisUrlError;

/// An index engine that stores its rows in Redis.
pub struct RedisEngine {
    shared: Arc<RedisShared>,
    watch: Option<JoinHandle<()>>,
}

/// State shared by the engine, its views and its background thread.
struct RedisShared {
    link: RedisPool,
    script: Script,
    set: String,
    owner: u128,
    life: u64,
    salt: u64,
    files: Arc<dyn Files>,
    path: PathBuf,
    writer: Mutex<RedisWriter>,
    undo: Mutex<Undo>,
    /// Notified when a batch is no longer in flight.
    landed: Condvar,
    /// Why the rows can no longer be trusted.
    lost: Mutex<Option<String>>,
    /// The newest batch in the dump. Locked while a dump is being written.
    dumped: Mutex<u64>,
    dump_bytes: AtomicU64,
    stopped: Mutex<bool>,
    stop: Condvar,
}

struct RedisWriter {
    stamp: IndexStamp,
    connection: Option<Connection>,
}

/// The rows in Redis are not what this process wrote.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the index in Redis at {place} can no longer be trusted: {reason}; it will be rebuilt at the next start")]
pub struct IndexLost {
    place: String,
    reason: String,
}

/// A view that was open for too long.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the index view has expired because too much has changed since it was opened")]
pub struct ViewExpired;

impl fmt::Debug for RedisOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisOptions")
            .field("url", &place_of(&self.url))
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// Checks that `url` is a valid Redis URL.
pub fn check_url(url: &str) -> Result<(), RedisUrlError> {
    if !(url.starts_with("redis://") || url.starts_with("rediss://")) {
        return Err(RedisUrlError);
    }
    Client::open(url).map(|_| ()).map_err(|_| RedisUrlError)
}

/// Strips the user and password from a URL.
fn place_of(url: &str) -> String {
    match (url.split_once("://"), url.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, place))) => format!("{scheme}://{place}"),
        _ => url.to_owned(),
    }
}

/// The path of the dump, which holds the rows as of the last sync.
pub fn dump_path(data: &std::path::Path) -> PathBuf {
    data.join("index.dump")
}

impl RedisEngine {
    /// Opens the engine, keeping the rows in Redis if they are valid and rebuilding them from the dump otherwise. Waits
    /// for an unresponsive Redis for up to [`RedisTimeouts::give_up`].
    pub fn open(options: RedisOptions, files: Arc<dyn Files>) -> Result<Self, EngineError> {
        let dump = dump_path(&options.data);
        let head = match dump::head(&*files, &dump)? {
            Some(head) => head,
            None => {
                let head = DumpHeader { owner: options.owner, number: 0 };
                dump::write(&*files, &dump, head, &super::MemoryEngine::new(), &|| Ok(()))?;
                head
            }
        };
        let client = Client::open(options.url.as_str()).map_err(|_| EngineError(Box::new(RedisUrlError)))?;
        let link = RedisPool::new(client, place_of(&options.url), options.patience);
        let salt = xxh3_64(&head.owner.to_le_bytes());
        let blank = IndexStamp { owner: head.owner, writer: 0, number: head.number, rows: 0, sum: 0 };
        let shared = RedisShared {
            link,
            script: Script::new(layout::WRITE),
            owner: head.owner,
            life: options.life.max(1),
            set: layout::set_of(&options.node),
            salt,
            files,
            path: dump,
            writer: Mutex::new(RedisWriter { stamp: blank, connection: None }),
            undo: Mutex::new(Undo::new(0, UNDO)),
            landed: Condvar::new(),
            lost: Mutex::default(),
            dumped: Mutex::new(head.number),
            dump_bytes: AtomicU64::new(0),
            stopped: Mutex::default(),
            stop: Condvar::new(),
        };
        file::blocking(|| shared.find_or_fill(head))?;
        let shared = Arc::new(shared);
        let watching = shared.clone();
        let watch = std::thread::Builder::new().name("index-redis".into()).spawn(move || watching.watch())?;
        Ok(Self { shared, watch: Some(watch) })
    }
}

impl Drop for RedisEngine {
    fn drop(&mut self) {
        *self.shared.stopped.lock() = true;
        self.shared.stop.notify_all();
        if let Some(watch) = self.watch.take() {
            watch.join().ok();
        }
    }
}

impl RedisShared {
    fn lost(&self) -> Option<EngineError> {
        let reason = self.lost.lock().clone()?;
        Some(EngineError(Box::new(IndexLost { place: self.link.place().to_owned(), reason })))
    }

    /// Marks the engine as failed, so that nothing in Redis is trusted from now on.
    fn lose(&self, reason: String) -> EngineError {
        self.lost.lock().get_or_insert(reason.clone());
        self.landed.notify_all();
        EngineError(Box::new(IndexLost { place: self.link.place().to_owned(), reason }))
    }

    /// Reads a range of rows and then the stamp. The rows are trusted only if the stamp is not older than the last
    /// batch that this process wrote.
    fn read(&self, insist: bool, low: &[u8], high: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
        if let Some(lost) = self.lost() {
            return Err(lost);
        }
        let known = self.undo.lock().visible();
        let mut ask = |connection: &mut Connection| -> RedisResult<(SetMembers, SetMembers)> {
            let mut both = pipe();
            both.cmd("ZRANGEBYLEX").arg(&self.set).arg(low).arg(high).arg("LIMIT").arg(0).arg(limit);
            both.cmd("ZRANGEBYLEX").arg(&self.set).arg(layout::STAMP.0).arg(layout::STAMP.1).arg("LIMIT").arg(0).arg(2);
            both.query(connection)
        };
        let (members, stamps) = file::blocking(|| self.link.ask(insist, &mut ask))?;
        let (owner, writer) = (self.owner, self.life);
        let stamp = stamps.first().and_then(|member| IndexStamp::decode(member)).filter(|_| stamps.len() == 1);
        if !stamp.is_some_and(|stamp| stamp.owner == owner && stamp.writer == writer && stamp.number >= known) {
            let expected = IndexStamp { owner, writer, number: known, rows: 0, sum: 0 };
            return Err(self.lose(differs(&expected, stamp, members.len() as i64)));
        }
        members
            .iter()
            .map(|member| match layout::read(self.salt, member) {
                Ok((_, key, value)) => Ok((key, value)),
                Err(error) => Err(self.lose(error.to_string())),
            })
            .collect()
    }

    /// Ensures that the dump includes batch `want`. If the disk is full or a resource is lacking, it retries.
    fn sync(self: &Arc<Self>, want: u64) -> Result<(), EngineError> {
        let mut dumped = self.dumped.lock();
        if *dumped >= want {
            return Ok(());
        }
        *dumped = loop {
            match self.dump() {
                Err(error) if is_shortage(&error) => {
                    tracing::warn!(%error, "failed to dump the index; will retry");
                    let mut stopped = self.stopped.lock();
                    if !*stopped {
                        self.stop.wait_for(&mut stopped, FULL);
                    }
                    if *stopped {
                        return Err(error);
                    }
                }
                result => break result?,
            }
        };
        Ok(())
    }

    /// Dumps the current rows and returns the number of the newest batch. The rows are checked against the stamp, so
    /// that the log is never purged on the basis of a dump in which a row was substituted.
    fn dump(self: &Arc<Self>) -> Result<u64, EngineError> {
        let write = |counted: CountingView| {
            let head = DumpHeader { owner: self.owner, number: counted.stamp.number };
            let sound = || match counted.is_whole() {
                true => Ok(()),
                false => Err(self.lose(COUNT_MISMATCH.to_owned())),
            };
            let bytes = dump::write(&*self.files, &self.path, head, &counted, &sound)?;
            self.dump_bytes.store(bytes, Ordering::Relaxed);
            Ok(head.number)
        };
        let counted = {
            let writer = self.writer.lock();
            CountingView::new(RedisView::new(self.clone(), true), writer.stamp)
        };
        match write(counted) {
            Err(EngineError(error)) if error.is::<ViewExpired>() => {
                tracing::warn!("too many writes during the index dump; repeating it with writes paused");
                let writer = self.writer.lock();
                write(CountingView::new(RedisView::new(self.clone(), true), writer.stamp))
            }
            result => result,
        }
    }

    /// Periodically checks that Redis is reachable and holds what this process wrote, in case the engine is idle.
    fn watch(&self) {
        let mut stopped = self.stopped.lock();
        while !*stopped {
            self.stop.wait_for(&mut stopped, PROBE_INTERVAL);
            if *stopped || self.lost.lock().is_some() {
                continue;
            }
            drop(stopped);
            // A writer that holds the lock detects any problem itself.
            if let Some(mut writer) = self.writer.try_lock() {
                self.look(&mut writer);
            }
            stopped = self.stopped.lock();
        }
    }

    /// Reads the stamps in the set and the number of members.
    fn query_stamps(&self, connection: &mut Connection) -> RedisResult<(SetMembers, i64)> {
        let mut both = pipe();
        both.cmd("ZRANGEBYLEX").arg(&self.set).arg(layout::STAMP.0).arg(layout::STAMP.1).arg("LIMIT").arg(0).arg(2);
        both.cmd("ZCARD").arg(&self.set);
        both.query(connection)
    }

    fn look(&self, writer: &mut RedisWriter) {
        let mut ask = |connection: &mut Connection| self.query_stamps(connection);
        let stamp = writer.stamp;
        if let Ok((stamps, members)) = self.link.attempt(&mut writer.connection, &mut ask)
            && (stamps != [stamp.encode()] || members != stamp.rows as i64 + 1)
        {
            let found = stamps.first().and_then(|member| IndexStamp::decode(member));
            let error = self.lose(differs(&stamp, found, members));
            tracing::error!("{error}");
        }
    }
}

fn is_shortage(EngineError(error): &EngineError) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(file::is_shortage)
}

impl EngineView for RedisEngine {
    fn get(&self, space: KeySpace, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        let (low, high) = layout::only(space, key);
        Ok(self.shared.read(true, &low, &high, 1)?.pop().map(|(_, value)| value))
    }

    fn range<'a>(&'a self, space: KeySpace, from: &[u8], to: &[u8]) -> Box<dyn Iterator<Item = EngineRow> + Send + 'a> {
        Box::new(RedisRows::new(RedisView::new(self.shared.clone(), true), space, from, to))
    }
}

impl Engine for RedisEngine {
    fn write(&self, mutations: Vec<Mutation>, durability: Durability) -> Result<(), EngineError> {
        let shared = &self.shared;
        file::blocking(|| {
            if !mutations.is_empty() {
                let mut writer = shared.writer.lock();
                if let Some(lost) = shared.lost() {
                    return Err(lost);
                }
                let stamp = writer.stamp;
                shared.batch(&mut writer, mutations, stamp)?;
            }
            match durability {
                Durability::Buffered => Ok(()),
                Durability::Synced => {
                    let want = shared.undo.lock().visible();
                    shared.sync(want)
                }
            }
        })
    }

    fn snapshot(&self) -> Arc<dyn EngineView> {
        Arc::new(RedisView::new(self.shared.clone(), false))
    }

    fn leave(&self) {
        self.shared.link.leave();
    }

    fn stats(&self) -> EngineStats {
        EngineStats {
            disk_bytes: self.shared.dump_bytes.load(Ordering::Relaxed),
            memory_bytes: self.shared.undo.lock().bytes() as u64,
        }
    }

    /// Only the dump. Rows in Redis are verified against their checksums on every read.
    fn stored(&self) -> Vec<EngineFile> {
        let (files, path) = (self.shared.files.clone(), self.shared.path.clone());
        let len = self.shared.dump_bytes.load(Ordering::Relaxed);
        let name = path.display().to_string();
        let read = move || dump::each(&*files, &path, &mut |_| Ok(()));
        let verify = move || file::exhaustion::retry(read).map(drop).map_err(|error| error.to_string());
        vec![EngineFile { name, len, verify: Box::new(verify) }]
    }

    /// Writes a vanished dump again at once, because a start without it would discard the rows in Redis.
    fn vanished_file(&self) -> Option<PathBuf> {
        let RedisShared { files, path, dumped, .. } = &*self.shared;
        if !file::is_gone(&**files, path) {
            return None;
        }

        *dumped.lock() = 0;
        if let Err(error) = self.finish() {
            tracing::warn!(%error, "failed to write the vanished index dump again; will retry");
        }
        Some(path.clone())
    }

    fn current_outage(&self) -> Option<EngineOutage> {
        if let Some(lost) = self.shared.lost() {
            return Some(EngineOutage::Lost(lost.to_string()));
        }
        let (since, reason) = self.shared.link.silent()?;
        Some(EngineOutage::Silent { since, reason: format!("Redis at {} {reason}", self.shared.link.place()) })
    }
}

#[cfg(test)]
pub mod tests;
