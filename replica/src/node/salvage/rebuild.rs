//! Gives the surviving node a whole copy of each blob, from its own files and those of other nodes.
//!
//! Files count as well as rows: after a power cut, the index may not know yet that a blob is coded. A file is replaced
//! only by a copy that matches the checksums of the upload, so an interrupted run loses nothing.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt;
use holdfast_wire::erasure::CodeWidth;
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::object::NewBody;

use super::{PAGE, READ, Salvage, SalvageError, SalvageMode};
use crate::blob::{BlobError, BlobForm, BlobReader, StoredBlob, format, fragment};
use crate::erasure::assemble;
use crate::index::command::{Command, Envelope};
use crate::index::{BlobRow, Index};
use crate::log::Log;

/// The blobs of one group of which this node had no intact copy.
#[derive(Debug, Default)]
pub(super) struct AbsentBlobs {
    /// The referenced ones that no directory can supply.
    pub missing: BTreeSet<BlobId>,
    /// The coded ones that no directory can supply.
    pub coded: BTreeSet<BlobId>,
    /// The number of those that can be rebuilt or copied.
    pub rebuilt: u64,
    /// The bytes by which those copies exceed the files that they replace.
    pub growth: u64,
    /// The size of the largest replaced file, which exists beside its copy until that is complete.
    pub overlap: u64,
}

impl AbsentBlobs {
    /// Counts a new copy of `len` bytes, which frees `replaced` bytes once it is complete.
    fn count_rebuilt(&mut self, len: u64, replaced: u64) {
        self.rebuilt += 1;
        self.growth += (len + format::footer_len(len)).saturating_sub(replaced);
        self.overlap = self.overlap.max(replaced);
    }
}

/// The effects on blobs of the log entries that a preview does not apply.
#[derive(Default)]
struct UnappliedBlobs {
    uploaded: BTreeMap<BlobId, u64>,
    coded: BTreeMap<BlobId, CodeWidth>,
}

impl Salvage {
    /// Finds the blobs of which this node has no copy. Except in the preview, it makes the copies that it can.
    pub(super) async fn absent_blobs(
        &self,
        index: &Index,
        log: &Log,
        mode: SalvageMode,
    ) -> Result<AbsentBlobs, SalvageError> {
        let group = index.group();
        let failed = |source| SalvageError::Index { group, source };
        let (mut absent, mut after, mut unapplied) = (AbsentBlobs::default(), None, Self::unapplied_blobs(index, log)?);
        loop {
            let page = index.reader().blob_rows(after, PAGE).map_err(failed)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            for (blob, row) in page {
                unapplied.uploaded.remove(&blob);
                let k = unapplied.coded.get(&blob).copied().unwrap_or(row.k);
                if !self.supply(group, blob, BlobRow { k, ..row }, mode, &mut absent).await? {
                    absent.missing.insert(blob);
                }
            }
        }
        for (blob, len) in unapplied.uploaded {
            let k = unapplied.coded.get(&blob).copied().unwrap_or_default();
            self.supply(group, blob, BlobRow { len, k, ..BlobRow::default() }, mode, &mut absent).await?;
        }
        Ok(absent)
    }

    fn unapplied_blobs(index: &Index, log: &Log) -> Result<UnappliedBlobs, SalvageError> {
        let (group, mut blobs) = (index.group(), UnappliedBlobs::default());
        let log = log.group(group);
        let mut from = index.applied().position.map_or(0, |at| at.index + 1).max(log.first_index());
        let to = log.state().last.map_or(0, |last| last.index + 1);
        while from < to {
            let entries = log.read(from, to, Some(READ)).map_err(|source| SalvageError::Entries { group, source })?;
            from = entries.last().map_or(to, |last| last.position.index + 1);
            for Envelope { command, .. } in entries.iter().filter_map(|entry| Envelope::decode(&entry.payload).ok()) {
                if let Some(NewBody::Blob { id, len }) = command.write().and_then(|write| write.new_body()) {
                    blobs.uploaded.insert(*id, *len);
                    if let Command::CodedWrite(coded) = &command {
                        blobs.coded.insert(*id, coded.k);
                    }
                }
                if let Command::Code { blobs: coded, k } = command {
                    blobs.coded.extend(coded.into_iter().map(|blob| (blob, k)));
                }
            }
        }
        Ok(blobs)
    }

    /// Whether this node has a copy of the blob or gets one. Except in the preview, a copy under an older shard is linked.
    async fn supply(
        &self,
        group: GroupId,
        blob: BlobId,
        row: BlobRow,
        mode: SalvageMode,
        absent: &mut AbsentBlobs,
    ) -> Result<bool, SalvageError> {
        let (own, unreadable) = match self.blobs.open_stored(group, blob).await {
            Ok(own) => (own.filter(|own| own.held().len == row.len), None),
            Err(BlobError::Corrupt { .. }) => (None, None),
            Err(error @ BlobError::Unreadable { .. }) => (None, Some(error)),
            Err(error) => return Err(error.into()),
        };
        let replaced = match &own {
            Some(StoredBlob::Copy(copy)) => {
                if mode == SalvageMode::Founding && !self.blobs.holds(group, blob).await? {
                    self.blobs.share(group, vec![blob]).await?;
                }
                self.repair_copy(group, blob, copy, mode, absent).await?;
                return Ok(true);
            }
            Some(StoredBlob::Fragment(own)) if self.has_one_name(group, blob).await? => {
                fragment::blocks_len(row.len, own.kind())
            }
            Some(StoredBlob::Fragment(_)) | None => 0,
        };
        let mut files = Vec::from_iter(own);
        files.extend(self.files_of_others(group, blob, row.len).await);
        let is_coded = row.k.is_coded() || files.iter().any(|file| file.held().form != BlobForm::Copy);
        if self.rebuild(group, blob, files, mode).await? {
            absent.count_rebuilt(row.len, replaced);
            return Ok(true);
        }
        if is_coded {
            absent.coded.insert(blob);
        } else if let Some(error) = unreadable {
            tracing::warn!(%error, "failed to read a blob; keeping its objects in case the error is transient");
            return Ok(true);
        }
        Ok(false)
    }

    /// Replaces this node's copy if it has bad blocks, because the new cluster cannot read the other directories later.
    /// A copy that they cannot repair stays, since its other blocks are still readable.
    async fn repair_copy(
        &self,
        group: GroupId,
        blob: BlobId,
        copy: &BlobReader,
        mode: SalvageMode,
        absent: &mut AbsentBlobs,
    ) -> Result<(), BlobError> {
        if self.others.is_empty() {
            return Ok(());
        }
        match copy.verify().await {
            Err(error) if error.is_bad_copy() => {}
            verified => return verified,
        }
        let replaced = if self.has_one_name(group, blob).await? { copy.len() } else { 0 };
        let mut files = self.files_of_others(group, blob, copy.len()).await;
        files.push(StoredBlob::Copy(copy.clone()));
        if self.rebuild(group, blob, files, mode).await? {
            absent.count_rebuilt(copy.len(), replaced);
        }
        Ok(())
    }

    /// Whether replacing the blob's file frees its space, which it does not while another shard has a hard link.
    async fn has_one_name(&self, group: GroupId, blob: BlobId) -> Result<bool, BlobError> {
        for other in self.blobs.directories().into_iter().filter(|other| *other != group) {
            if self.blobs.holds(other, blob).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The other nodes' copies and fragments of a blob.
    async fn files_of_others(&self, group: GroupId, blob: BlobId, len: u64) -> Vec<StoredBlob> {
        let mut files = Vec::new();
        for other in &self.others {
            // A lookup includes older shards. The other node may also have applied a split that this one has missed.
            let youngest = other.directories().into_iter().max().filter(|youngest| *youngest > group);
            for under in [group].into_iter().chain(youngest) {
                match other.open_stored(under, blob).await {
                    Ok(Some(file)) if file.held().len == len => {
                        files.push(file);
                        break;
                    }
                    Ok(_) => {}
                    Err(error) => tracing::warn!(%error, "failed to open another node's file; continuing without it"),
                }
            }
        }
        files
    }

    /// Whether `files` yield the whole blob. The preview reads them to their ends too, because bad blocks count.
    async fn rebuild(
        &self,
        group: GroupId,
        blob: BlobId,
        files: Vec<StoredBlob>,
        mode: SalvageMode,
    ) -> Result<bool, BlobError> {
        let Some(content) = assemble::from_files(blob, files) else { return Ok(false) };
        let read = match mode {
            SalvageMode::Preview => content.bytes.try_for_each(|_| async { Ok(()) }).await.map_err(BlobError::Source),
            SalvageMode::Founding => self.blobs.claim(group, blob)?.write(BlobForm::Copy, content).await,
        };
        match read {
            Ok(()) => Ok(true),
            Err(error @ (BlobError::Source(_) | BlobError::Corrupt { .. })) => {
                tracing::warn!(%group, %blob, %error, "failed to rebuild a blob, because too few of its blocks are intact");
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }
}
