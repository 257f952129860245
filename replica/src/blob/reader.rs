//! Reads a blob in whole blocks, verifying each block before any of its bytes are returned.
//!
//! Data in the page cache is read on the calling thread, because a trip to a lane costs as much as the copy itself. Any
//! read that might wait for the device, or that fails verification, goes to a lane.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;
use tokio::task::coop;

use super::buffer::{Buffer, RUN};
use super::content::BlobContent;
use super::error::{BlobError, Damage};
use super::format::{self, BLOCK, Footer};
use super::fragment::{self, FragmentFooter, StoredFooter};
use super::fragment_reader::FragmentReader;
use super::read_ahead::{self, ExpectedBytes, ReadAhead};
use super::read_budget::ReadPermit;
use super::stats::count;
use super::store::BlobStoreShared;
use super::stored::StoredBlob;
use crate::file::{File, OpenMode};

/// The number of bytes per read, a whole number of blocks.
pub const READ: usize = RUN;
/// How many blocks are read for coding in one trip to a lane.
const BLOCKS_PER_TRIP: usize = 16;

/// An open copy with a valid footer. Cheap to clone, and still readable after the blob is removed or replaced.
#[derive(Clone)]
pub struct BlobReader(Arc<BlockFile<Footer>>);

/// An open file of blocks that a footer of type `F` follows.
pub(super) struct BlockFile<F> {
    pub shared: Arc<BlobStoreShared>,
    group: GroupId,
    id: BlobId,
    pub file: Arc<dyn File>,
    pub footer: F,
}

/// The checksums of a file's blocks.
pub(super) trait BlockSums: Send + Sync + 'static {
    /// The whole footer as stored in the file.
    fn stored_bytes(&self) -> &[u8];

    /// The combined length of the blocks.
    fn blocks_len(&self) -> u64;

    /// Checks whole blocks that begin with block `first`.
    fn check_blocks(&self, first: u64, bytes: &[u8]) -> Result<(), Damage>;
}

impl BlockSums for Footer {
    fn stored_bytes(&self) -> &[u8] {
        self.bytes()
    }

    fn blocks_len(&self) -> u64 {
        self.trailer().len
    }

    fn check_blocks(&self, first: u64, bytes: &[u8]) -> Result<(), Damage> {
        self.check(first, bytes)
    }
}

impl BlockSums for FragmentFooter {
    fn stored_bytes(&self) -> &[u8] {
        self.bytes()
    }

    fn blocks_len(&self) -> u64 {
        fragment::blocks_len(self.trailer().len, self.kind())
    }

    fn check_blocks(&self, first: u64, bytes: &[u8]) -> Result<(), Damage> {
        (first..).zip(bytes.chunks(BLOCK)).try_for_each(|(stripe, block)| self.check(stripe, block))
    }
}

/// What to do with a file that is only in the directory of an older shard.
#[derive(Clone, Copy, Debug)]
pub(super) enum InheritedLookup {
    /// Read it there.
    InPlace,
    /// Link it into the shard's own directory.
    Link,
}

enum Opened {
    Absent,
    Open(Arc<dyn File>, StoredFooter),
    Damaged(Damage),
}

impl StoredBlob {
    pub(super) async fn open(
        shared: &Arc<BlobStoreShared>,
        group: GroupId,
        id: BlobId,
        lookup: InheritedLookup,
        mut expected: ExpectedBytes,
    ) -> Result<Option<Self>, BlobError> {
        let mut permit = None;
        if let Some((file, file_len)) = open_cached(shared, group, id) {
            // The start is tried first, because a miss in the footer would make the kernel read that first.
            if expected.justifies_one_pass(file_len) && !file.is_start_cached() {
                permit = shared.read_budget.try_take(file_len);
            }
            if permit.is_some() {
                read_ahead::request(shared, file.clone(), 0..file_len).boxed().await;
                expected = ExpectedBytes::NONE;
            }

            let opened = read_footer(file.clone(), file_len, group, id, |file, tail, at| file.read_cached_at(tail, at));
            if matches!(opened, Ok(Opened::Open(..))) {
                if let Some(permit) = permit {
                    shared.reading.run(move || await_arrival(&*file, file_len, permit)).boxed().await;
                }
                coop::consume_budget().await;
                return Self::of_opened(shared, group, id, opened);
            }
        }

        let on_lane = shared.clone();
        let opened = shared.reading.run(move || open(&on_lane, group, id, lookup, expected, permit)).await;
        Self::of_opened(shared, group, id, opened)
    }

    /// Opens a file that has left `group`'s directory.
    pub(super) async fn open_at(
        shared: &Arc<BlobStoreShared>,
        group: GroupId,
        id: BlobId,
        path: PathBuf,
    ) -> Result<Option<Self>, BlobError> {
        let files = shared.files.clone();
        let open = move || match files.try_open(&path, OpenMode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Opened::Absent),
            file => with_footer(file?, group, id, |file, tail, at| file.read_exact_at(tail, at)),
        };
        Self::of_opened(shared, group, id, shared.reading.run(open).await)
    }

    fn of_opened(
        shared: &Arc<BlobStoreShared>,
        group: GroupId,
        id: BlobId,
        opened: io::Result<Opened>,
    ) -> Result<Option<Self>, BlobError> {
        match opened.map_err(|source| shared.unreadable(group, id, source))? {
            Opened::Absent => Ok(None),
            Opened::Open(file, StoredFooter::Copy(footer)) => {
                let file = BlockFile { shared: shared.clone(), group, id, file, footer };
                Ok(Some(Self::Copy(BlobReader(Arc::new(file)))))
            }
            Opened::Open(file, StoredFooter::Fragment(footer)) => {
                let file = BlockFile { shared: shared.clone(), group, id, file, footer };
                Ok(Some(Self::Fragment(FragmentReader(Arc::new(file)))))
            }
            Opened::Damaged(damage) => Err(shared.corrupt(group, id, damage)),
        }
    }
}

impl BlobReader {
    /// The length of the blob in bytes.
    pub fn len(&self) -> u64 {
        self.0.footer.trailer().len
    }

    /// Whether the blob has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// When the blob was first written, Unix milliseconds.
    pub fn created_ms(&self) -> u64 {
        self.0.footer.trailer().created_ms
    }

    /// The checksums of its blocks.
    pub fn table(&self) -> &[u8] {
        self.0.footer.table()
    }

    /// The whole blob, to be written to another file.
    pub fn content(&self) -> BlobContent {
        let bytes = self.read(0..self.len()).map_err(CallError::from).boxed();
        BlobContent { len: self.len(), created_ms: self.created_ms(), table: self.table().to_vec(), bytes }
    }

    /// Streams `range`, clamped to the blob's length, in chunks of up to [`READ`] bytes. An error ends the stream;
    /// every byte before it has been verified.
    pub fn read(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes, BlobError>> {
        self.0.stream(range)
    }

    /// Streams every `step`-th block from block `first` on, verified, in chunks of several blocks.
    ///
    /// It runs on the coding lane and bypasses the page cache, since filling the cache, copying from it and emptying it
    /// cost more than all of the encoding. No clone of this reader may read at the same time.
    pub(super) fn read_column(&self, first: u64, step: usize) -> BoxStream<'static, Result<Bytes, BlobError>> {
        let inner = self.0.clone();
        let numbers = futures::stream::iter((first..format::blocks(self.len())).step_by(step));
        let trip = move |numbers: Vec<u64>| {
            let (inner, shared) = (inner.clone(), inner.shared.clone());
            let read = move || {
                let runs = numbers.chunks(READ / BLOCK).map(|run| inner.read_direct(run));
                runs.collect::<Vec<_>>()
            };
            async move { futures::stream::iter(shared.coding.run(read).await) }
        };
        numbers.chunks(BLOCKS_PER_TRIP).then(trip).flatten().boxed()
    }

    /// As [`verify`](Self::verify), but at low priority.
    pub async fn verify_for_coding(&self) -> Result<(), BlobError> {
        let file = self.0.clone();
        self.0.shared.coding.run(move || file.verify_footer()).await?;
        self.read_column(0, 1).try_for_each(|_| futures::future::ready(Ok(()))).await
    }

    /// Drops the reader of a copy that has been coded. Closing that file frees its blocks, which waits for the device.
    pub async fn close(self) {
        let shared = self.0.shared.clone();
        shared.syncing.run(move || drop(self)).await;
    }

    /// Reads and checks the footer and every block on the device, since the page cache may hide damage. No clone may
    /// read at the same time.
    pub async fn verify(&self) -> Result<(), BlobError> {
        self.0.verify_on_device().await
    }
}

/// `permit` covers the file if the caller has requested it already.
fn open(
    shared: &BlobStoreShared,
    group: GroupId,
    id: BlobId,
    lookup: InheritedLookup,
    expected: ExpectedBytes,
    permit: Option<ReadPermit>,
) -> io::Result<Opened> {
    let Some(file) = shared.file(group, id, lookup)? else { return Ok(Opened::Absent) };
    let file_len = file.len()?;
    let own_permit = expected.justifies_one_pass(file_len).then(|| shared.read_budget.try_take(file_len)).flatten();
    if own_permit.is_some() {
        read_ahead::hint(&*file, 0..file_len);
    }

    let opened = read_footer(file, file_len, group, id, |file, tail, at| file.read_exact_at(tail, at))?;
    if let Some(permit) = permit.or(own_permit) {
        permit.arrived();
    }
    Ok(opened)
}

/// Keeps `permit` until a requested file has been read, which its footer does not show if that was cached before.
fn await_arrival(file: &dyn File, file_len: u64, permit: ReadPermit) {
    // An error is left to the read that follows.
    if (0..file_len).step_by(READ).all(|offset| file.read_exact_at(&mut [0], offset).is_ok()) {
        permit.arrived();
    }
}

/// A blob's file and its length, if they take no device I/O.
fn open_cached(shared: &BlobStoreShared, group: GroupId, id: BlobId) -> Option<(Arc<dyn File>, u64)> {
    let file = shared.files.open_cached(&shared.path(group, id))?;
    let file_len = file.len().ok()?;
    Some((file, file_len))
}

/// Reads only the footer, because the data before it may have bypassed the page cache.
fn with_footer(
    file: Arc<dyn File>,
    group: GroupId,
    id: BlobId,
    read: fn(&dyn File, &mut [u8], u64) -> io::Result<()>,
) -> io::Result<Opened> {
    let file_len = file.len()?;
    read_footer(file, file_len, group, id, read)
}

fn read_footer(
    file: Arc<dyn File>,
    file_len: u64,
    group: GroupId,
    id: BlobId,
    read: fn(&dyn File, &mut [u8], u64) -> io::Result<()>,
) -> io::Result<Opened> {
    let mut tail = Vec::new();
    let footer = loop {
        let needed = match StoredFooter::parse(&tail, file_len) {
            Ok(Ok(footer)) => break footer,
            Ok(Err(needed)) => needed,
            Err(damage) => return Ok(Opened::Damaged(damage)),
        };
        tail.resize(needed, 0);
        match read(&*file, &mut tail, file_len - needed as u64) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(Opened::Damaged(Damage::CutOff)),
            read => read?,
        }
    };
    let trailer = *footer.trailer();
    Ok(match trailer.names(group, id) {
        true => Opened::Open(file, footer),
        false => Opened::Damaged(Damage::Foreign { group: trailer.group, id: trailer.id }),
    })
}

pub(super) fn block_start(byte: u64) -> u64 {
    byte - byte % BLOCK as u64
}

impl<F: BlockSums> BlockFile<F> {
    /// Streams a range of the blocks' bytes, as [`BlobReader::read`] describes.
    pub fn stream(self: &Arc<Self>, range: Range<u64>) -> BoxStream<'static, Result<Bytes, BlobError>> {
        let end = range.end.min(self.footer.blocks_len());
        let ahead = ReadAhead::new(self.clone(), range.start..end);
        futures::stream::unfold(ahead, |mut ahead| async move {
            let chunk = ahead.chunk().await?;
            Some((chunk, ahead))
        })
        .boxed()
    }

    /// Reads and checks the whole file, bypassing the page cache. Nothing else may read from it at the same time.
    pub async fn verify_on_device(self: &Arc<Self>) -> Result<(), BlobError> {
        let file = self.clone();
        self.shared.reading.run(move || file.verify_footer()).await?;

        let count = format::blocks(self.footer.blocks_len());
        for first in (0..count).step_by(BLOCKS_PER_TRIP) {
            let numbers: Vec<u64> = (first..count).take(BLOCKS_PER_TRIP).collect();
            let file = self.clone();
            let read = move || numbers.chunks(READ / BLOCK).try_for_each(|run| file.read_direct(run).map(drop));
            self.shared.reading.run(read).await?;
        }
        Ok(())
    }

    /// Evicts the file, and compares the footer on the device with the one that was read through the page cache.
    fn verify_footer(&self) -> Result<(), BlobError> {
        if PlantedBug::CacheVerified.is_planted() {
            return Ok(());
        }
        let mut stored = vec![0; self.footer.stored_bytes().len()];
        match self.file.forget_cached().and_then(|()| self.file.read_direct_at(&mut stored, self.footer.blocks_len())) {
            Ok(()) if stored == self.footer.stored_bytes() => Ok(()),
            Ok(()) => Err(self.corrupt(Damage::Footer)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(self.corrupt(Damage::CutOff)),
            Err(source) => Err(self.shared.unreadable(self.group, self.id, source)),
        }
    }

    /// Marks the file as damaged.
    pub fn corrupt(&self, damage: Damage) -> BlobError {
        self.shared.corrupt(self.group, self.id, damage)
    }

    pub fn read(&self, range: Range<u64>) -> Result<Bytes, BlobError> {
        let mut buffer = self.buffer_for(&range);
        let checked = match self.file.read_exact_at(buffer.bytes_mut(), block_start(range.start)) {
            Ok(()) => self.checked(buffer, range),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Damage::CutOff),
            Err(source) => return Err(self.shared.unreadable(self.group, self.id, source)),
        };
        checked.map_err(|damage| self.corrupt(damage))
    }

    /// Reads and verifies the blocks with the ascending `numbers`, which fit in one buffer.
    fn read_direct(&self, numbers: &[u64]) -> Result<Bytes, BlobError> {
        let start = |number: u64| (number * BLOCK as u64).min(self.footer.blocks_len());
        let len = |run: &[u64]| run.iter().map(|number| (start(number + 1) - start(*number)) as usize).sum::<usize>();
        let (mut buffer, mut filled) = (self.shared.buffers.take(len(numbers)), 0);
        for run in numbers.chunk_by(|before, after| before + 1 == *after) {
            let blocks = &mut buffer.bytes_mut()[filled..][..len(run)];
            let read = if PlantedBug::CacheVerified.is_planted() {
                self.file.read_exact_at(blocks, start(run[0]))
            } else {
                self.file.read_direct_at(blocks, start(run[0]))
            };
            let checked = match read {
                Ok(()) => self.footer.check_blocks(run[0], blocks),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Damage::CutOff),
                Err(source) => return Err(self.shared.unreadable(self.group, self.id, source)),
            };
            checked.map_err(|damage| self.corrupt(damage))?;
            filled += blocks.len();
        }
        count(&self.shared.counters.bytes_read, filled as u64);
        Ok(buffer.freeze())
    }

    pub fn cached(&self, range: Range<u64>) -> Option<Bytes> {
        let mut buffer = self.buffer_for(&range);
        self.file.read_cached_at(buffer.bytes_mut(), block_start(range.start)).ok()?;
        self.checked(buffer, range).ok()
    }

    /// A buffer for the blocks that `range` touches.
    fn buffer_for(&self, range: &Range<u64>) -> Buffer {
        self.shared.buffers.take((self.block_end(range.end) - block_start(range.start)) as usize)
    }

    /// The end of the last block of a range that ends at `end`.
    pub fn block_end(&self, end: u64) -> u64 {
        end.next_multiple_of(BLOCK as u64).min(self.footer.blocks_len())
    }

    /// Verifies the blocks and returns the bytes of `range` from them.
    fn checked(&self, blocks: Buffer, range: Range<u64>) -> Result<Bytes, Damage> {
        let start = block_start(range.start);
        self.footer.check_blocks(start / BLOCK as u64, blocks.as_ref())?;
        let mut bytes = blocks.freeze();
        bytes.truncate((range.end - start) as usize);
        bytes.advance((range.start - start) as usize);
        count(&self.shared.counters.bytes_read, bytes.len() as u64);
        Ok(bytes)
    }
}
