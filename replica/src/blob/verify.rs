//! Verifies a blob's file on the device.
//!
//! A small file is read in one pass, from its start to its footer. Files that are verified in the order of the disk
//! then need no seek back. Unlike the pass of a [download](super::read_ahead), it bypasses the page cache.

use std::io;

use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::planted::PlantedBug;

use super::error::{BlobError, Damage};
use super::fragment::StoredFooter;
use super::fragment_reader::check_original;
use super::read_ahead::ExpectedBytes;
use super::reader::{BlockSums, InheritedLookup};
use super::stats::count;
use super::store::{BlobStore, BlobStoreShared};
use super::stored::{BlobForm, HeldBlob};

/// The result of an attempt to verify a file in one pass.
enum OnePass {
    Absent,
    TooLarge,
    Intact(HeldBlob),
    Damaged(Damage),
}

impl BlobStore {
    /// Verifies every block of a copy or fragment; `None` if this node has neither.
    pub async fn verify_stored(&self, group: GroupId, id: BlobId) -> Result<Option<HeldBlob>, BlobError> {
        let shared = self.0.clone();
        let pass = self.0.reading.run(move || verify_in_one_pass(&shared, group, id)).await;

        match pass.map_err(|source| self.0.unreadable(group, id, source))? {
            OnePass::Absent => Ok(None),
            OnePass::Intact(held) => Ok(Some(held)),
            OnePass::Damaged(damage) => Err(self.0.corrupt(group, id, damage)),
            OnePass::TooLarge => {
                let Some(stored) = self.open_stored(group, id).await? else { return Ok(None) };
                stored.verify().await?;
                Ok(Some(stored.held()))
            }
        }
    }

    /// As [`verify_stored`](Self::verify_stored), returning only the blob's length.
    pub async fn verify(&self, group: GroupId, id: BlobId) -> Result<Option<u64>, BlobError> {
        Ok(self.verify_stored(group, id).await?.map(|held| held.len))
    }
}

fn verify_in_one_pass(shared: &BlobStoreShared, group: GroupId, id: BlobId) -> io::Result<OnePass> {
    let Some(file) = shared.file(group, id, InheritedLookup::InPlace)? else { return Ok(OnePass::Absent) };
    let file_len = file.len()?;
    if !ExpectedBytes::ALL.justifies_one_pass(file_len) {
        return Ok(OnePass::TooLarge);
    }

    let mut bytes = vec![0; file_len as usize];
    let read = if PlantedBug::CacheVerified.is_planted() {
        file.read_exact_at(&mut bytes, 0)
    } else {
        file.forget_cached()?;
        file.read_direct_at(&mut bytes, 0)
    };
    match read {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(OnePass::Damaged(Damage::CutOff)),
        read => read?,
    }
    Ok(check_file(shared, group, id, &bytes).map_or_else(OnePass::Damaged, OnePass::Intact))
}

fn check_file(shared: &BlobStoreShared, group: GroupId, id: BlobId, bytes: &[u8]) -> Result<HeldBlob, Damage> {
    let footer = StoredFooter::parse(bytes, bytes.len() as u64)?.map_err(|_| Damage::CutOff)?;
    let trailer = *footer.trailer();
    if !trailer.names(group, id) {
        return Err(Damage::Foreign { group: trailer.group, id: trailer.id });
    }

    let blocks = &bytes[..bytes.len() - footer.bytes().len()];
    let form = match &footer {
        StoredFooter::Copy(footer) => {
            footer.check_blocks(0, blocks)?;
            BlobForm::Copy
        }
        StoredFooter::Fragment(footer) => {
            footer.check_blocks(0, blocks)?;
            check_original(footer)?;
            BlobForm::Fragment(footer.kind())
        }
    };
    count(&shared.counters.bytes_read, blocks.len() as u64);
    Ok(HeldBlob { len: trailer.len, form })
}
