//! Writes a copy or a fragment. Its bytes are checksummed and buffered as they arrive, and go to a lane in batches.
//!
//! Each byte is copied once, into a buffer suitable for direct I/O, while it is still in the CPU cache. At most two
//! batches are held: one on the lane and one being filled. A blob that fits in one batch takes a single trip to a lane,
//! from creating its file to syncing its name, because each trip wakes two threads. A [group](super::commit) takes more.

use std::collections::hash_map::Entry;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::id::{BlobId, GroupId};
use tokio::sync::Notify;

use super::buffer::{BufferBatch, RUN};
use super::commit::commit;
use super::error::{BlobError, Damage};
use super::format::{BlobTrailer, FooterBuilder};
use super::fragment::{self, FragmentFooter, FragmentFooterBuilder, StoredFooter};
use super::lanes::begun;
use super::queue::DiskJob;
use super::staged::{StagedFile, StagingPurpose};
use super::stats::count;
use super::store::BlobStoreShared;
use super::stored::BlobForm;

/// The batch size in bytes while few blobs are being written.
pub const BATCH: usize = 1 << 20;
/// The memory budget that the batches of all writers share. No batch is smaller than a [`RUN`].
const BATCHES: usize = 8 * BATCH;
/// How many bytes are copied and checksummed at a time, so that they are read from memory only once.
const PIECE: usize = 32 << 10;

/// A blob being written. If it is dropped before [`finish`](Self::finish), nothing is stored.
pub struct BlobWriter {
    claim: WriteClaim,
    created_ms: u64,
    /// The checksums of all bytes received.
    sums: FileSums,
    batch: BufferBatch,
    /// The batch is written once it exceeds this size.
    limit: usize,
    file: BlobWriterState,
}

enum FileSums {
    Copy(FooterBuilder),
    Fragment(FragmentFooterBuilder),
    /// The caller computes them. This is the number of bytes received.
    Elsewhere(u64),
}

/// A blob whose bytes have all been received, and whose checksums are known. If it is dropped, nothing is stored.
pub struct CompleteBlob {
    writer: BlobWriter,
    footer: StoredFooter,
}

enum BlobWriterState {
    Idle(StagedFile),
    OnLane(BoxFuture<'static, Result<StagedFile, BlobError>>),
    Broken,
}

/// The exclusive right to write a blob id.
pub(super) struct WriteClaim {
    shared: Arc<BlobStoreShared>,
    of: (GroupId, BlobId),
    /// Notified when another writer tries to claim the blob.
    contested: Arc<Notify>,
}

impl WriteClaim {
    pub fn new(shared: &Arc<BlobStoreShared>, group: GroupId, id: BlobId) -> Result<Self, BlobError> {
        match shared.claimed.lock().entry((group, id)) {
            Entry::Occupied(holder) => {
                holder.get().notify_one();
                Err(BlobError::Exists { group, id })
            }
            Entry::Vacant(free) => {
                Ok(Self { shared: shared.clone(), of: (group, id), contested: free.insert(Arc::default()).clone() })
            }
        }
    }
}

impl Drop for WriteClaim {
    fn drop(&mut self) {
        self.shared.claimed.lock().remove(&self.of);
    }
}

impl BlobWriter {
    /// Notified when another writer tries to claim this blob.
    pub fn contested(&self) -> Arc<Notify> {
        self.claim.contested.clone()
    }

    pub(super) fn create(
        shared: &Arc<BlobStoreShared>,
        group: GroupId,
        id: BlobId,
        created_ms: u64,
        purpose: StagingPurpose,
    ) -> Result<Self, BlobError> {
        let claim = WriteClaim::new(shared, group, id)?;
        if shared.failed.load(Ordering::Relaxed) {
            return Err(BlobError::SyncFailed);
        }
        let space = shared.check_space();
        if matches!(space, Err(BlobError::NoSpace)) {
            count(&shared.counters.refused, 1);
        }
        space?;
        let file = BlobWriterState::Idle(StagedFile::new(shared.clone(), group, id, purpose));
        Ok(Self {
            claim,
            created_ms,
            sums: FileSums::Copy(FooterBuilder::new(id)),
            batch: BufferBatch::default(),
            limit: share(shared),
            file,
        })
    }

    /// Starts a fragment of a new blob. The writer takes the seat's blocks, followed by the table of the copy.
    pub(super) fn create_fragment(
        shared: &Arc<BlobStoreShared>,
        trailer: BlobTrailer,
        kind: FragmentKind,
    ) -> Result<Self, BlobError> {
        let BlobTrailer { group, id, created_ms, .. } = trailer;
        if !kind.is_valid() {
            return Err(BlobError::Unencodable { group, id, reason: "there is no such code or seat" });
        }
        let mut writer = Self::create(shared, group, id, created_ms, StagingPurpose::New)?;
        writer.sums = FileSums::Fragment(FragmentFooterBuilder::new(trailer, kind));
        writer.expect_blob(trailer.len, BlobForm::Fragment(kind));
        Ok(writer)
    }

    /// Starts a fragment of a new blob. The writer takes the seat's blocks, and [then](Self::complete_with) the footer.
    pub(super) fn create_cut_fragment(
        shared: &Arc<BlobStoreShared>,
        trailer: BlobTrailer,
        kind: FragmentKind,
    ) -> Result<Self, BlobError> {
        Ok(Self { sums: FileSums::Elsewhere(0), ..Self::create_fragment(shared, trailer, kind)? })
    }

    /// Announces the blob's length before the first write, so that the file reserves just the space that it needs.
    pub(super) fn expect_blob(&mut self, len: u64, form: BlobForm) {
        if let BlobWriterState::Idle(staged) = &mut self.file {
            staged.expect_blob(len, form);
        }
    }

    /// When the blob was first written, Unix milliseconds.
    pub fn created_ms(&self) -> u64 {
        self.created_ms
    }

    /// Appends `chunk`. Returns when there is room for more, which does not mean that the data is on disk.
    pub async fn write(&mut self, chunk: Bytes) -> Result<(), BlobError> {
        self.push(&chunk);
        // Release the chunk early, so that the connection can reuse its memory.
        drop(chunk);
        self.ready().await
    }

    /// Whether there is room for the next bytes.
    pub fn has_room(&self) -> bool {
        self.batch.len() <= self.limit
    }

    /// Waits for room. Cancel safe.
    pub async fn ready(&mut self) -> Result<(), BlobError> {
        while !self.has_room() {
            let mut staged = self.staged().await?;
            let job_bytes = self.claim.shared.queue.job_bytes();
            // Create the file before reading more, so that a failing disk is detected while the upload can still be
            // retried on another node.
            let runs = if staged.is_made() { self.batch.take_full_up_to(job_bytes) } else { BufferBatch::default() };
            let job = if staged.is_made() { DiskJob::write(runs.len()) } else { DiskJob::CREATE };
            let job = job.followed_by(self.batch.len().max(runs.len()));
            let shared = self.claim.shared.clone();
            self.limit = share(&shared);
            let work = move || staged.write(&runs).map(|()| staged);
            self.file = BlobWriterState::OnLane(begun(async move { shared.writing.run_job(job, work).await }.boxed()));
        }
        Ok(())
    }

    /// Appends `chunk` without waiting. Call it after [`ready`](Self::ready) has returned.
    pub fn push(&mut self, chunk: &[u8]) {
        for piece in chunk.chunks(PIECE) {
            let buffers = &self.claim.shared.buffers;
            match &mut self.sums {
                FileSums::Copy(sums) => {
                    self.batch.extend(buffers, piece);
                    sums.update(piece);
                }
                FileSums::Fragment(sums) => self.batch.extend(buffers, sums.update(piece)),
                FileSums::Elsewhere(len) => {
                    self.batch.extend(buffers, piece);
                    *len += piece.len() as u64;
                }
            }
        }
    }

    /// Ends the blob's bytes.
    ///
    /// # Errors
    /// [`Damage::Differs`] if a fragment got too few or too many.
    pub fn complete(mut self) -> Result<CompleteBlob, BlobError> {
        let footer = match std::mem::replace(&mut self.sums, FileSums::Elsewhere(0)) {
            FileSums::Copy(sums) => Ok(StoredFooter::Copy(sums.footer(self.claim.of.0, self.created_ms))),
            FileSums::Fragment(sums) => sums.footer().map(StoredFooter::Fragment),
            FileSums::Elsewhere(_) => Err(Damage::Footer),
        };
        Ok(CompleteBlob { footer: footer.map_err(|damage| self.corrupt(damage))?, writer: self })
    }

    /// As [`complete`](Self::complete), for a [cut fragment](Self::create_cut_fragment).
    pub(super) fn complete_with(self, footer: FragmentFooter) -> Result<CompleteBlob, BlobError> {
        match self.sums {
            FileSums::Elsewhere(len) if len == fragment::blocks_len(footer.trailer().len, footer.kind()) => {
                Ok(CompleteBlob { writer: self, footer: StoredFooter::Fragment(footer) })
            }
            _ => Err(self.corrupt(Damage::Differs)),
        }
    }

    /// [Completes](Self::complete) the blob and [stores](CompleteBlob::store) it.
    pub async fn finish(self) -> Result<u64, BlobError> {
        self.complete()?.store().await
    }

    /// As [`finish`](Self::finish), if the blocks' checksums are those of `table`; [`Damage::Differs`] otherwise.
    pub async fn finish_matching(self, table: Vec<u8>) -> Result<u64, BlobError> {
        let blob = self.complete()?;
        let matches = blob.footer.original() == table;
        blob.store_if(matches).await
    }

    fn corrupt(&self, damage: Damage) -> BlobError {
        let (group, id) = self.claim.of;
        BlobError::Corrupt { group, id, damage }
    }

    /// Takes the file, once no lane has it.
    async fn staged(&mut self) -> Result<StagedFile, BlobError> {
        if let BlobWriterState::OnLane(job) = &mut self.file {
            let written = job.await;
            self.file = BlobWriterState::Broken;
            return written;
        }
        match std::mem::replace(&mut self.file, BlobWriterState::Broken) {
            BlobWriterState::Idle(staged) => Ok(staged),
            BlobWriterState::OnLane(_) | BlobWriterState::Broken => {
                Err(BlobError::Io { doing: "writing a blob", source: io::ErrorKind::BrokenPipe.into() })
            }
        }
    }
}

impl CompleteBlob {
    /// A digest of the file's checksums. It is the same on every node that has received the same bytes for this file.
    pub fn digest(&self) -> u64 {
        self.footer.digest()
    }

    /// Writes the remaining data and the footer, syncs the file, renames it and syncs the directory. Returns the blob's
    /// length once it is durable. After an error, nothing is stored. If the future is dropped, the blob may be stored.
    pub async fn store(self) -> Result<u64, BlobError> {
        let Self { mut writer, footer } = self;
        let staged = writer.staged().await?;
        let BlobWriter { claim, batch, .. } = writer;
        let shared = claim.shared.clone();
        let job = DiskJob::finish(batch.len(), staged.is_made());
        let len = footer.trailer().len;
        commit(&shared, job, claim, move |mode| staged.write_last(batch, footer.bytes(), mode)).await?;
        Ok(len)
    }

    /// As [`store`](Self::store), if the checksums match the sender's; [`Damage::Differs`] otherwise.
    pub async fn store_if(self, matches: bool) -> Result<u64, BlobError> {
        if matches { self.store().await } else { Err(self.writer.corrupt(Damage::Differs)) }
    }
}

/// The current maximum size of one writer's batch.
pub(super) fn share(shared: &BlobStoreShared) -> usize {
    let writers = shared.claimed.lock().len().max(1);
    (BATCHES / writers).min(shared.queue.job_bytes()).clamp(RUN, BATCH)
}
