//! Replaces a blob's file by a copy or a fragment.
//!
//! The new file is staged, checked and synced before it gets the name, so the name always leads to the old file or to the
//! whole new one. Only the name in the claimed group's directory changes: a shard that has a hard link keeps the old
//! file. A blob that is deleted in the meantime comes back as an orphan, which garbage collection finds again.
//!
//! Checksums and parity are computed on the lanes, a batch at a time, while the next batch arrives.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};
use holdfast_wire::erasure::FragmentKind;
use holdfast_wire::error::CallError;
use holdfast_wire::id::{BlobId, GroupId};
use tokio::sync::Mutex;

use super::buffer::{BufferBatch, Buffers};
use super::commit::commit;
use super::content::{BlobContent, BlockCutter};
use super::encode::{EncoderInput, EncoderPlan, FileEncoder};
use super::error::{BlobError, Damage};
use super::format::{BLOCK, BlobTrailer};
use super::fragment::{FragmentFooter, code};
use super::lanes::begun;
use super::queue::{DiskJob, QueuedLanes};
use super::reader::BlobReader;
use super::staged::{StagedFile, StagingPurpose};
use super::store::BlobStoreShared;
use super::stored::BlobForm;
use super::writer::{WriteClaim, share};

/// The exclusive right to write a blob's file. The blob does not count as [durable](super::BlobStore::durable) until the
/// claim is dropped.
///
/// Every write is durable on return, and clears the blob's damage mark. After an error other than
/// [`BlobError::SyncFailed`], the old file is unchanged. If its future is dropped, a write may still finish, and the blob
/// stays claimed until then.
pub struct BlobClaim {
    shared: Arc<BlobStoreShared>,
    group: GroupId,
    id: BlobId,
    /// Locked until a write has named its file, so that an abandoned write cannot overtake a later one.
    right: Arc<Mutex<WriteClaim>>,
}

impl BlobClaim {
    pub(super) fn new(shared: &Arc<BlobStoreShared>, group: GroupId, id: BlobId) -> Result<Self, BlobError> {
        let right = Arc::new(Mutex::new(WriteClaim::new(shared, group, id)?));
        Ok(Self { shared: shared.clone(), group, id, right })
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    pub fn id(&self) -> BlobId {
        self.id
    }

    /// Writes a copy or a fragment of `content`.
    ///
    /// # Errors
    /// [`BlobError::Source`] if its stream fails, and [`Damage::Differs`] if its bytes do not fit its length and table.
    pub async fn write(&self, form: BlobForm, content: BlobContent) -> Result<(), BlobError> {
        let trailer = self.trailer(content.len, content.created_ms);
        let plan = EncoderPlan { trailer, form, input: EncoderInput::Whole };
        self.store(plan, content.table, content.bytes, None, WriteReason::Repair).await
    }

    /// As [`write`](Self::write) for a fragment of a local copy. A data seat reads only the blocks that it keeps.
    /// It runs at low priority, and nothing else may read from `copy` at the same time.
    pub async fn reduce(&self, kind: FragmentKind, copy: &BlobReader) -> Result<(), BlobError> {
        let (input, blocks) = match code::data_column(kind) {
            Some(column) => (EncoderInput::Share, copy.read_column(column as u64, usize::from(kind.k.0))),
            None => (EncoderInput::Whole, copy.read_column(0, 1)),
        };
        let trailer = self.trailer(copy.len(), copy.created_ms());
        let plan = EncoderPlan { trailer, form: BlobForm::Fragment(kind), input };
        let blocks = blocks.map_err(CallError::from).boxed();
        self.store(plan, copy.table().to_vec(), blocks, None, WriteReason::Coding).await
    }

    /// Writes a copy of another member's fragment. `blocks` may be cut anywhere.
    ///
    /// # Errors
    /// As [`write`](Self::write), and [`Damage::Foreign`] if the footer is that of another blob.
    pub async fn write_fragment_file(
        &self,
        footer: FragmentFooter,
        blocks: BoxStream<'static, Result<Bytes, CallError>>,
    ) -> Result<(), BlobError> {
        let trailer = *footer.trailer();
        if !trailer.names(self.group, self.id) {
            let damage = Damage::Foreign { group: trailer.group, id: trailer.id };
            return Err(BlobError::Corrupt { group: self.group, id: self.id, damage });
        }
        let plan = EncoderPlan { trailer, form: BlobForm::Fragment(footer.kind()), input: EncoderInput::Share };
        self.store(plan, footer.original().to_vec(), blocks, Some(footer), WriteReason::Repair).await
    }

    /// Writes `len` bytes as the blob's file, unchecked. Since they may be damaged, they never replace a file.
    pub(super) async fn write_verbatim(
        &self,
        len: u64,
        mut chunks: BoxStream<'static, Result<Bytes, CallError>>,
    ) -> Result<(), BlobError> {
        let right = self.right.clone().lock_owned().await;
        let mut staged = StagedFile::new(self.shared.clone(), self.group, self.id, StagingPurpose::New);
        staged = self.shared.writing.run(move || staged.admit().map(|()| staged)).await?;
        let (mut left, mut received) = (BufferBatch::default(), 0);
        while let Some(chunk) = chunks.try_next().await.map_err(BlobError::Source)? {
            received += chunk.len() as u64;
            left.extend(&self.shared.buffers, &chunk);
            let full = left.take_full();
            staged = self
                .shared
                .writing
                .run_job(DiskJob::write(full.len()), move || staged.write(&full).map(|()| staged))
                .await?;
        }
        if received != len {
            return Err(BlobError::Source(CallError::Aborted));
        }
        let job = DiskJob::finish(left.len(), staged.is_made());
        commit(&self.shared, job, right, move |mode| staged.write_last(left, &[], mode)).await
    }

    fn trailer(&self, len: u64, created_ms: u64) -> BlobTrailer {
        BlobTrailer { group: self.group, id: self.id, len, created_ms }
    }

    async fn store(
        &self,
        plan: EncoderPlan,
        original: Vec<u8>,
        input: BoxStream<'static, Result<Bytes, CallError>>,
        expected: Option<FragmentFooter>,
        reason: WriteReason,
    ) -> Result<(), BlobError> {
        let encoder = FileEncoder::new(plan, original)?;
        let right = self.right.clone().lock_owned().await;
        let purpose = if plan.form == BlobForm::Copy { StagingPurpose::Replace } else { StagingPurpose::Fragment };
        let mut staged = StagedFile::new(self.shared.clone(), self.group, self.id, purpose);
        staged.expect_blob(plan.trailer.len, plan.form);
        let staged = self.shared.writing.run(move || staged.admit().map(|()| staged)).await?;
        let file =
            ReplacementFile { staged, encoder, left: BufferBatch::default(), buffers: self.shared.buffers.clone() };

        let mut job: BoxFuture<'static, Result<ReplacementFile, BlobError>> = ready(Ok(file)).boxed();
        let (mut cutter, mut batch, mut batched) = (BlockCutter::new(input), Vec::new(), 0);
        let batch_blocks = share(&self.shared) / BLOCK;
        for stripe in 0..plan.stripes() {
            if batched >= batch_blocks {
                let (file, full, shared) = (job.await?, std::mem::take(&mut batch), self.shared.clone());
                let step = DiskJob::write(full.len() * BLOCK);
                let write = move || file.write(&full);
                job = begun(async move { reason.lanes(&shared).run_job(step, write).await }.boxed());
                batched = 0;
            }
            let blocks = next_stripe(&mut cutter, &plan, stripe).await?;
            batched += blocks.len();
            batch.push(blocks);
        }
        if !cutter.cut(1).await.map_err(BlobError::Source)?.is_empty() {
            return Err(plan.differs());
        }

        let mut file = job.await?;
        let step = DiskJob::finish(file.left.len() + batch.len() * BLOCK, file.staged.is_made());
        let write_last = move |mode| {
            file.encode(&batch)?;
            let footer = file.encoder.footer()?;
            if expected.is_some_and(|expected| expected.bytes() != footer) {
                return Err(plan.differs());
            }
            file.staged.write_last(file.left, &footer, mode)
        };
        commit(&self.shared, step, right, write_last).await
    }
}

/// Why a file is replaced.
#[derive(Clone, Copy)]
enum WriteReason {
    Repair,
    /// Background coding, which gives way to requests.
    Coding,
}

impl WriteReason {
    fn lanes(self, shared: &BlobStoreShared) -> &QueuedLanes {
        match self {
            Self::Repair => &shared.writing,
            Self::Coding => &shared.coding,
        }
    }
}

async fn next_stripe(cutter: &mut BlockCutter, plan: &EncoderPlan, stripe: u64) -> Result<Vec<Bytes>, BlobError> {
    let mut blocks = Vec::new();
    for len in plan.input_lens(stripe) {
        let block = cutter.cut(len).await.map_err(BlobError::Source)?;
        if block.len() != len {
            return Err(plan.differs());
        }
        blocks.push(block);
    }
    Ok(blocks)
}

/// The new file, which travels from lane to lane.
struct ReplacementFile {
    staged: StagedFile,
    encoder: FileEncoder,
    /// Encoded bytes that have not been written yet.
    left: BufferBatch,
    buffers: Arc<Buffers>,
}

impl ReplacementFile {
    fn encode(&mut self, stripes: &[Vec<Bytes>]) -> Result<(), BlobError> {
        for blocks in stripes {
            self.left.extend(&self.buffers, &self.encoder.encode(blocks)?);
        }
        Ok(())
    }

    fn write(mut self, stripes: &[Vec<Bytes>]) -> Result<Self, BlobError> {
        self.encode(stripes)?;
        self.staged.write(&self.left.take_full())?;
        Ok(self)
    }
}
