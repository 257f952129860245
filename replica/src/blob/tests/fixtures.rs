//! Test fixtures: stores in a temporary directory, files with fault injection, and nodes on loopback.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use holdfast_fragments::protocol::{DROP, FRAGMENT, READ, WRITE, WRITE_FRAGMENT};
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::error::CallError;
use holdfast_wire::handshake::{ClusterSecret, PeerIdentity};
use holdfast_wire::id::{BlobId, GroupId, NodeId};
use holdfast_wire::seam::{Seams, SystemClock};
use holdfast_wire::service::Body;
use holdfast_wire::transport::{Client, IdentityProvider, PeerHandler, PeerTarget, RemoteReplica, serve};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::blob::fanout::{FanoutFollower, FollowerRole};
use crate::blob::peer;
use crate::blob::{BlobError, BlobOptions, BlobStore};
use crate::erasure::assemble::serve_fragment;
use crate::file::{DirEntry, DiskSpace, File, Files, Lane, OpenMode, RealFiles};

pub const GROUP: GroupId = GroupId(1);

/// `len` bytes that differ from block to block and from seed to seed.
pub fn bytes(len: usize, seed: u64) -> Bytes {
    let word = |n: u64| (n ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23).to_le_bytes();
    let mut all: Vec<u8> = (0..len.div_ceil(8) as u64).flat_map(word).collect();
    all.truncate(len);
    all.into()
}

pub fn kind(k: u8, seat: u8) -> FragmentKind {
    FragmentKind { k: CodeWidth(k), seat: Seat(seat) }
}

/// The faults to inject into real files.
#[derive(Default)]
pub struct FileFaults {
    /// Bytes that may still be written, when not negative.
    pub room: AtomicI64,
    pub full: AtomicBool,
    pub fail_sync: AtomicBool,
    /// Whether the wait for a writeback fails. As in Linux, the next sync then succeeds.
    pub fail_writeback: AtomicBool,
    /// How long a file's sync takes before it succeeds or fails.
    pub sync_delay: Mutex<Duration>,
    pub fail_sync_dir: AtomicBool,
    /// Whether a directory is deleted just before it is synced.
    pub delete_before_sync: AtomicBool,
    pub fail_read: AtomicBool,
    /// The offsets that are treated as absent from the page cache.
    pub evicted: Mutex<std::ops::Range<u64>>,
    /// Reads that may wait for the device.
    pub waited: AtomicI64,
    /// Requests to read ahead.
    pub hints: AtomicI64,
    /// What was done to files and directories, in order.
    pub trace: Mutex<Vec<(&'static str, PathBuf)>>,
}

impl FileFaults {
    fn note(&self, what: &'static str, path: &Path) {
        self.trace.lock().push((what, path.to_owned()));
    }
}

pub struct FaultyFiles(pub Arc<FileFaults>);

struct FaultyFile(Arc<dyn File>, Arc<FileFaults>, PathBuf);

fn fail_if(flag: &AtomicBool) -> io::Result<()> {
    // EIO
    if flag.load(Ordering::Relaxed) { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
}

impl Files for FaultyFiles {
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(FaultyFile(RealFiles.open(path, how)?, self.0.clone(), path.to_owned())))
    }
    fn open_cached(&self, path: &Path) -> Option<Arc<dyn File>> {
        Some(Arc::new(FaultyFile(RealFiles.open(path, OpenMode::Read).ok()?, self.0.clone(), path.to_owned())))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealFiles.create_dir_all(path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.note("create_dir", path);
        RealFiles.create_dir(path)
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        RealFiles.read_dir(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.note("rename", to);
        RealFiles.rename(from, to)
    }
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.note("link", to);
        RealFiles.link(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove_file(path)
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove_dir(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fail_if(&self.0.fail_sync_dir)?;
        if self.0.delete_before_sync.load(Ordering::Relaxed) {
            for entry in RealFiles.read_dir(path)? {
                RealFiles.remove_file(&path.join(entry.name))?;
            }
            RealFiles.remove_dir(path)?;
        }
        self.0.note("sync_dir", path);
        RealFiles.sync_dir(path)
    }
    fn sync_tree(&self, path: &Path) -> io::Result<()> {
        RealFiles.sync_tree(path)
    }
    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let space = RealFiles.space(path)?;
        Ok(if self.0.full.load(Ordering::Relaxed) { DiskSpace { free: 0, ..space } } else { space })
    }
    fn lane(&self, name: &str) -> Lane {
        RealFiles.lane(name)
    }
}

impl File for FaultyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        fail_if(&self.1.fail_read)?;
        self.1.waited.fetch_add(1, Ordering::Relaxed);
        self.0.read_at(buffer, offset)
    }
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        fail_if(&self.1.fail_read)?;
        match self.1.evicted.lock().contains(&offset) {
            true => Err(io::ErrorKind::WouldBlock.into()),
            false => self.0.read_exact_at(buffer, offset),
        }
    }
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if self.1.room.fetch_sub(bytes.len() as i64, Ordering::Relaxed) < bytes.len() as i64 {
            // ENOSPC
            return Err(io::Error::from_raw_os_error(28));
        }
        self.1.note("write", &self.2);
        self.0.write_all_at(bytes, offset)
    }
    fn await_writeback(&self) -> io::Result<()> {
        fail_if(&self.1.fail_writeback)
    }
    fn sync_data(&self) -> io::Result<()> {
        let delay = *self.1.sync_delay.lock();
        std::thread::sleep(delay);
        fail_if(&self.1.fail_sync)?;
        self.1.note("sync_data", &self.2);
        self.0.sync_data()
    }
    fn read_ahead(&self, offset: u64, len: u64) -> io::Result<()> {
        self.1.hints.fetch_add(1, Ordering::Relaxed);
        self.0.read_ahead(offset, len)
    }
    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        self.1.note("reserve", &self.2);
        self.0.reserve(offset, len)
    }
    fn position(&self) -> io::Result<u64> {
        self.0.position()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
    fn has_name(&self, path: &Path) -> io::Result<bool> {
        self.0.has_name(path)
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
}

/// A store in a directory of its own.
pub struct Rig {
    pub dir: TempDir,
    pub faults: Arc<FileFaults>,
    pub store: BlobStore,
}

impl Rig {
    pub async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let faults = Arc::new(FileFaults { room: AtomicI64::new(i64::MAX), ..FileFaults::default() });
        let store = Self::open(&dir, &faults).await;
        Self { dir, faults, store }
    }

    async fn open(dir: &TempDir, faults: &Arc<FileFaults>) -> BlobStore {
        let files = Arc::new(FaultyFiles(faults.clone()));
        let options =
            BlobOptions { reserve: 1, read_lanes: 2, write_lanes: 2, sync_lanes: 2, ..BlobOptions::default() };
        BlobStore::open_with(files, dir.path().join("blobs"), Arc::new(SystemClock), options).await.unwrap()
    }

    /// The store as the next process would open it.
    pub async fn reopened(&self) -> BlobStore {
        Self::open(&self.dir, &self.faults).await
    }

    pub async fn put(&self, id: BlobId, data: &Bytes) -> u64 {
        let mut writer = self.store.create(GROUP, id).unwrap();
        for chunk in data.chunks(100_000) {
            writer.write(data.slice_ref(chunk)).await.unwrap();
        }
        writer.finish().await.unwrap()
    }

    pub fn file(&self, id: BlobId) -> PathBuf {
        let name = id.to_string();
        self.dir.path().join("blobs").join(GROUP.to_string()).join(&name[..2]).join(name)
    }

    /// Every file in the store's directory.
    pub fn all_files(&self) -> Vec<String> {
        fn walk(dir: &Path, into: &mut Vec<String>) {
            for entry in RealFiles.read_dir(dir).unwrap() {
                let path = dir.join(&entry.name);
                if entry.is_dir { walk(&path, into) } else { into.push(path.display().to_string()) }
            }
        }
        let mut all = Vec::new();
        walk(self.dir.path(), &mut all);
        all
    }

    /// Waits until the directory has no files: what is discarded goes away on a lane.
    pub async fn becomes_empty(&self) {
        until(|| self.all_files().is_empty()).await;
    }
}

/// Waits for a condition, at most ten seconds.
pub async fn until(mut condition: impl FnMut() -> bool) {
    for _ in 0..1000 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the condition did not come true");
}

/// All bytes of a blob's range.
pub async fn read(store: &BlobStore, id: BlobId, range: std::ops::Range<u64>) -> Result<Vec<u8>, BlobError> {
    let reader = store.open_blob(GROUP, id).await?.expect("the blob is held");
    let mut all = Vec::new();
    let mut chunks = reader.read(range);
    while let Some(chunk) = chunks.next().await {
        all.extend_from_slice(&chunk?);
    }
    Ok(all)
}

/// A node with a store, on loopback.
pub struct BlobTestNode {
    pub rig: Rig,
    pub target: PeerTarget,
    pub stop: CancellationToken,
    /// While set, the node accepts no more blob data, and never responds to a request for a fragment.
    pub stalled: Arc<AtomicBool>,
    pub link: Arc<TestLink>,
}

/// What happens to the frames of the blobs that a node receives.
#[derive(Default)]
pub struct TestLink {
    /// The offset of a byte in which one bit is flipped.
    pub flipped: Mutex<Option<usize>>,
    /// The bytes that have been sent.
    pub sent: Mutex<Vec<u8>>,
}

impl TestLink {
    fn carry(&self, chunk: &[u8]) -> Bytes {
        let (mut sent, mut carried) = (self.sent.lock(), chunk.to_vec());
        let at = self.flipped.lock().and_then(|at| at.checked_sub(sent.len()));
        if let Some(byte) = at.and_then(|at| carried.get_mut(at)) {
            *byte ^= 1;
        }
        sent.extend_from_slice(chunk);
        carried.into()
    }
}

struct BlobTestHandler(BlobStore, Arc<AtomicBool>, Arc<TestLink>);

impl PeerHandler for BlobTestHandler {
    fn handle(&self, path: &str, head: Bytes, payload: Body) -> BoxFuture<'static, Result<(Bytes, Body), CallError>> {
        let (store, stalled, path) = (self.0.clone(), self.1.clone(), path.to_owned());
        let link = self.2.clone();
        async move {
            match path.as_str() {
                path if WRITE.has_path(path) || WRITE_FRAGMENT.has_path(path) => {
                    let stream = payload.stream.then(move |chunk| {
                        let (stalled, chunk) = (stalled.clone(), chunk.map(|chunk| link.carry(&chunk)));
                        async move {
                            while stalled.load(Ordering::Relaxed) {
                                tokio::time::sleep(Duration::from_millis(10)).await;
                            }
                            chunk
                        }
                    });
                    if WRITE.has_path(path) {
                        peer::serve_write(&store, head, Body::streamed(stream)).await
                    } else {
                        peer::serve_write_fragment(&store, head, Body::streamed(stream)).await
                    }
                }
                path if READ.has_path(path) => peer::serve_read(&store, head).await,
                path if FRAGMENT.has_path(path) && stalled.load(Ordering::Relaxed) => std::future::pending().await,
                path if FRAGMENT.has_path(path) => serve_fragment(&store, head).await,
                path if DROP.has_path(path) => peer::serve_drop(&store, head).await,
                _ => Err(CallError::Malformed { reason: path }),
            }
        }
        .boxed()
    }
}

struct NoIdentity;

impl IdentityProvider for NoIdentity {
    fn identity(&self) -> PeerIdentity {
        PeerIdentity::default()
    }
}

pub fn client() -> Client {
    Client::new(Seams::real(), ClusterSecret::new("secret"))
}

impl BlobTestNode {
    pub async fn new(tasks: &TaskTracker) -> Self {
        let rig = Rig::new().await;
        let seams = Seams::real();
        let listener = seams.net.listen("127.0.0.1:0").await.unwrap();
        let target = PeerTarget { address: listener.local_addr().unwrap().to_string(), cluster: None, node: None };
        let (stop, stalled) = (CancellationToken::new(), Arc::new(AtomicBool::new(false)));
        let link = Arc::<TestLink>::default();
        let handler = Arc::new(BlobTestHandler(rig.store.clone(), stalled.clone(), link.clone()));
        tasks.spawn(serve(listener, seams, ClusterSecret::new("secret"), Arc::new(NoIdentity), handler, stop.clone()));
        Self { rig, target, stop, stalled, link }
    }

    /// This node as the follower with this index. The sender is node 1.
    pub fn follower(&self, client: &Client, index: usize, role: FollowerRole) -> FanoutFollower {
        let service = Arc::new(RemoteReplica::new(client.clone(), self.target.clone()));
        FanoutFollower { node: NodeId(index as u64 + 2), service, role }
    }
}

/// A body of `data` in chunks of `size`.
pub fn body(data: &Bytes, size: usize) -> BoxStream<'static, Result<Bytes, CallError>> {
    let chunks: Vec<_> = data.chunks(size).map(|chunk| Ok(data.slice_ref(chunk))).collect();
    futures::stream::iter(chunks).boxed()
}
