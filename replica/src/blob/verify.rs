//! Verifies a blob's file on the device. A small one is read in one pass, footer last, so that files which follow one
//! another on the device are verified without a seek.

use std::io;

use bytes::Bytes;
use holdfast_wire::id::{BlobId, GroupId};

use super::buffer::RUN;
use super::error::{BlobError, Damage};
use super::format::BLOCK;
use super::fragment::StoredFooter;
use super::fragment_reader::check_against_original;
use super::read_ahead::WHOLE_FILE_MAX;
use super::reader::{BlockSums, InheritedLookup};
use super::stats::count;
use super::store::{BlobStore, BlobStoreShared};
use super::stored::{BlobForm, HeldBlob};
use crate::file::File;

enum OnePassVerdict {
    Absent,
    Intact(HeldBlob),
    TooLarge,
}

impl BlobStore {
    /// Verifies every block of a copy or fragment; `None` if this node has neither.
    pub async fn verify_stored(&self, group: GroupId, id: BlobId) -> Result<Option<HeldBlob>, BlobError> {
        let shared = self.0.clone();
        match self.0.reading.run(move || verify_in_one_pass(&shared, group, id)).await? {
            OnePassVerdict::Absent => return Ok(None),
            OnePassVerdict::Intact(held) => return Ok(Some(held)),
            OnePassVerdict::TooLarge => {}
        }

        let Some(stored) = self.open_stored(group, id).await? else { return Ok(None) };
        stored.verify().await?;
        Ok(Some(stored.held()))
    }

    /// As [`verify_stored`](Self::verify_stored), returning only the blob's length.
    pub async fn verify(&self, group: GroupId, id: BlobId) -> Result<Option<u64>, BlobError> {
        Ok(self.verify_stored(group, id).await?.map(|held| held.len))
    }
}

fn verify_in_one_pass(shared: &BlobStoreShared, group: GroupId, id: BlobId) -> Result<OnePassVerdict, BlobError> {
    let unreadable = |source: io::Error| shared.unreadable(group, id, source);
    let Some(file) = shared.file(group, id, InheritedLookup::InPlace).map_err(unreadable)? else {
        return Ok(OnePassVerdict::Absent);
    };
    let file_len = file.len().map_err(unreadable)?;
    if file_len > WHOLE_FILE_MAX {
        return Ok(OnePassVerdict::TooLarge);
    }

    let checked = match read_device(shared, &*file, file_len) {
        Ok(chunks) => check_file(shared, &chunks, file_len, group, id),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Damage::CutOff),
        Err(source) => return Err(unreadable(source)),
    };
    checked.map(OnePassVerdict::Intact).map_err(|damage| shared.corrupt(group, id, damage))
}

/// The whole file in chunks of [`RUN`] bytes. It is evicted first, since the page cache may hide damage.
fn read_device(shared: &BlobStoreShared, file: &dyn File, file_len: u64) -> io::Result<Vec<Bytes>> {
    file.forget_cached()?;

    let mut chunks = Vec::new();
    for start in (0..file_len).step_by(RUN) {
        let mut buffer = shared.buffers.take((file_len - start).min(RUN as u64) as usize);
        file.read_direct_at(buffer.bytes_mut(), start)?;
        chunks.push(buffer.freeze());
    }
    Ok(chunks)
}

fn check_file(
    shared: &BlobStoreShared,
    chunks: &[Bytes],
    file_len: u64,
    group: GroupId,
    id: BlobId,
) -> Result<HeldBlob, Damage> {
    let footer = parse_footer(chunks, file_len)?;
    let trailer = *footer.trailer();
    if !trailer.names(group, id) {
        return Err(Damage::Foreign { group: trailer.group, id: trailer.id });
    }

    let form = match &footer {
        StoredFooter::Copy(footer) => {
            check_blocks(shared, footer, chunks)?;
            BlobForm::Copy
        }
        StoredFooter::Fragment(footer) => {
            check_blocks(shared, footer, chunks)?;
            check_against_original(footer)?;
            BlobForm::Fragment(footer.kind())
        }
    };
    Ok(HeldBlob { len: trailer.len, form })
}

fn parse_footer(chunks: &[Bytes], file_len: u64) -> Result<StoredFooter, Damage> {
    let mut tail = Vec::new();
    loop {
        let needed = match StoredFooter::parse(&tail, file_len)? {
            Ok(footer) => return Ok(footer),
            Err(needed) if needed as u64 > file_len => return Err(Damage::CutOff),
            Err(needed) => needed,
        };
        tail = chunks.iter().rev().flat_map(|chunk| chunk.iter().rev()).take(needed).copied().collect();
        tail.reverse();
    }
}

fn check_blocks(shared: &BlobStoreShared, footer: &impl BlockSums, chunks: &[Bytes]) -> Result<(), Damage> {
    let blocks_len = footer.blocks_len();
    for (start, chunk) in (0..blocks_len).step_by(RUN).zip(chunks) {
        let len = (blocks_len - start).min(RUN as u64) as usize;
        footer.check_blocks(start / BLOCK as u64, &chunk[..len])?;
    }

    count(&shared.counters.bytes_read, blocks_len);
    Ok(())
}
