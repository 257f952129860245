//! Damages a blob on a simulated disk. Reading it must return its data or fail, with every byte before the failure
//! correct. An invalid footer, or that of another file, is never accepted.

use std::path::PathBuf;
use std::sync::Arc;

use arbitrary::Unstructured;
use bytes::Bytes;
use futures::StreamExt;
use holdfast_replica::blob::format::{Footer, FooterBuilder, SUM, footer_len, len_in};
use holdfast_replica::blob::fragment::{self, FragmentFooter, StoredFooter};
use holdfast_replica::blob::{BlobError, BlobOptions, BlobStore};
use holdfast_replica::file::SimulatedFiles;
use holdfast_wire::erasure::{CodeWidth, FragmentKind, Seat};
use holdfast_wire::id::{BlobId, GroupId};
use holdfast_wire::seam::SystemClock;

use super::{Edit, one, wait};
use crate::bounds::measured;

const GROUP: GroupId = GroupId(3);
const ID: BlobId = BlobId(0x1234_5678_9abc_def0);
const OTHER: BlobId = BlobId(7);

pub fn run(data: &[u8]) {
    let _ = files(&mut Unstructured::new(data));
}

pub fn run_footers(data: &[u8]) {
    let _ = footers(&mut Unstructured::new(data));
}

/// Tests footers made of arbitrary bytes, and modified valid ones.
fn footers(u: &mut Unstructured<'_>) -> arbitrary::Result<()> {
    let body = vec![u.arbitrary::<u8>()?; *one(u, &[0, 1, 100, 65_535, 65_536, 65_537, 140_000])?];
    let mut summing = FooterBuilder::new(ID);
    let cut = u.int_in_range(0..=body.len())?;
    summing.update(&body[..cut]);
    summing.update(&body[cut..]);
    let footer = summing.footer(GROUP, 99);
    assert_eq!(footer.bytes().len() as u64, footer_len(body.len() as u64));
    let mut tail = footer.bytes().to_vec();
    let mut file_len = (body.len() + tail.len()) as u64;
    let count = u.int_in_range(0..=2)?;
    for _ in 0..count {
        Edit::of(u, tail.len())?.apply(&mut tail);
    }
    if u.ratio(1, 4)? {
        file_len = u.arbitrary()?;
    }
    if u.ratio(1, 8)? {
        arbitrary_footer(u.bytes(u.len())?, file_len);
        return Ok(());
    }
    let same = tail.ends_with(footer.bytes()) && file_len == (body.len() + footer.bytes().len()) as u64;
    let (parsed, held) = measured(|| Footer::parse(&tail, file_len));
    assert!(held <= 4096 + 4 * tail.len(), "{held} bytes for a footer of {}", tail.len());
    match parsed {
        Ok(Ok(parsed)) => {
            assert!(same, "a footer that was changed is believed: {tail:?} of {file_len}");
            assert_eq!(parsed, footer);
            assert_eq!(parsed.check(0, &body), Ok(()));
        }
        Ok(Err(needed)) => assert!(needed > tail.len(), "it asks for what it has: {tail:?} of {file_len}"),
        Err(_) => assert!(!same, "a sound footer is refused: {tail:?} of {file_len}"),
    }
    if let Some(len) = len_in(file_len) {
        assert_eq!(len + footer_len(len), file_len);
    }
    either_form(&tail, file_len, same, &StoredFooter::Copy(footer.clone()));
    fragment_footers(u, &footer)
}

/// The fuzzer learns checksums from comparisons, so arbitrary bytes can be the valid footer of another blob.
fn arbitrary_footer(tail: &[u8], file_len: u64) {
    let (parsed, held) = measured(|| StoredFooter::parse(tail, file_len));
    assert!(held <= 4096 + 4 * tail.len(), "{held} bytes for a footer of {}", tail.len());

    let footer = match parsed {
        Ok(Ok(footer)) => footer,
        Ok(Err(needed)) => return assert_needed(needed, tail, file_len),
        Err(_) => return,
    };
    let blocks_len = match &footer {
        StoredFooter::Copy(copy) => copy.trailer().len,
        StoredFooter::Fragment(fragment) => fragment::blocks_len(fragment.trailer().len, fragment.kind()),
    };
    let (summed, sum) = footer.bytes().split_last_chunk::<SUM>().expect("a footer ends with its checksum");

    assert!(tail.ends_with(footer.bytes()), "{tail:?} of {file_len}");
    assert_eq!(blocks_len + footer.bytes().len() as u64, file_len, "{tail:?}");
    assert_eq!(reference_crc32c(summed), u32::from_le_bytes(*sum), "{tail:?} of {file_len}");
}

/// CRC-32C by its definition, one bit at a time.
fn reference_crc32c(bytes: &[u8]) -> u32 {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * POLYNOMIAL);
    !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

/// A parser may ask only for more than it has, and for little of the file.
fn assert_needed(needed: usize, tail: &[u8], file_len: u64) {
    assert!(needed > tail.len(), "it needs what it has: {tail:?} of {file_len}");
    assert!(needed as u64 <= 128 + file_len / 1000, "it needs {needed} bytes: {tail:?} of {file_len}");
}

/// As [`footers`], for a fragment of the blob that `copy` describes.
fn fragment_footers(u: &mut Unstructured<'_>, copy: &Footer) -> arbitrary::Result<()> {
    let kind = FragmentKind { k: CodeWidth(u.int_in_range(2..=4)?), seat: Seat(u.int_in_range(0..=6)?) };
    let len = copy.trailer().len;
    let table = vec![u.arbitrary::<u8>()?; fragment::stripes(len, kind.k) as usize * SUM];
    let footer = FragmentFooter::new(*copy.trailer(), kind, &table, copy.table()).expect("the tables fit");
    let mut tail = footer.bytes().to_vec();
    let valid_len = fragment::blocks_len(len, kind) + tail.len() as u64;
    for _ in 0..u.int_in_range(0..=2)? {
        Edit::of(u, tail.len())?.apply(&mut tail);
    }
    let file_len = if u.arbitrary()? { u.arbitrary()? } else { valid_len };
    // Another node sends a footer without a file.
    assert_eq!(FragmentFooter::parse(&tail).is_ok(), tail == footer.bytes(), "{tail:?}");
    let same = tail.ends_with(footer.bytes()) && file_len == valid_len;
    either_form(&tail, file_len, same, &StoredFooter::Fragment(footer));
    Ok(())
}

/// Parses a tail as the reader does, which does not know the form. `same` says whether it is that of `valid`.
fn either_form(tail: &[u8], file_len: u64, same: bool, valid: &StoredFooter) {
    let (parsed, held) = measured(|| StoredFooter::parse(tail, file_len));
    assert!(held <= 4096 + 4 * tail.len(), "{held} bytes for a footer of {}", tail.len());
    match parsed {
        Ok(Ok(parsed)) => assert!(same && parsed == *valid, "a changed footer is accepted: {tail:?} of {file_len}"),
        Ok(Err(needed)) => {
            assert!(!same, "a whole footer is not enough: {tail:?} of {file_len}");
            assert_needed(needed, tail, file_len);
        }
        Err(_) => assert!(!same, "a valid footer is refused: {tail:?} of {file_len}"),
    }
}

fn files(u: &mut Unstructured<'_>) -> arbitrary::Result<()> {
    let len = *one(u, &[0, 1, 5000, 65_536, 70_000, 140_000])?;
    let body: Vec<u8> = (0..len).map(|at| (at * 31 % 251) as u8).collect();
    let chunk = u.int_in_range(1000..=70_000)?;
    let count = u.int_in_range(0..=2)?;
    let edits = (0..count)
        .map(|_| {
            let most = if u.ratio(1, 2)? { len + 64 } else { 64 };
            Ok((Edit::of(u, most)?, u.ratio(1, 2)?))
        })
        .collect::<arbitrary::Result<Vec<_>>>()?;
    let swapped = u.ratio(1, 10)?;
    let (from, to) = (u.int_in_range(0..=len as u64 + 9)?, u.int_in_range(0..=len as u64 + 9)?);
    wait(async {
        let files = SimulatedFiles::new(1);
        let options =
            BlobOptions { reserve: 0, read_lanes: 1, write_lanes: 1, sync_lanes: 1, ..BlobOptions::default() };
        let opening =
            BlobStore::open_with(Arc::new(files.process()), PathBuf::from("/blobs"), Arc::new(SystemClock), options);
        let store = opening.await.expect("an empty disk");
        for id in [ID, OTHER] {
            let mut writer = store.create(GROUP, id).expect("a new blob");
            for piece in body.chunks(chunk) {
                writer.write(Bytes::copy_from_slice(piece)).await.expect("the disk is sound");
            }
            writer.finish().await.expect("the disk is sound");
        }
        let at = |id: BlobId| PathBuf::from(format!("/blobs/{GROUP}/{}/{id}", &id.to_string()[..2]));
        let path = at(ID);
        let read =
            |path: &PathBuf| holdfast_replica::file::read(&files, path).expect("it is there").unwrap_or_default();
        let before = read(&path);
        let other = read(&at(OTHER));
        let change = |bytes: &mut Vec<u8>| {
            if swapped {
                *bytes = other;
            }
            for (edit, at_end) in &edits {
                // Offsets count from the end, so that edits hit the footer.
                if *at_end {
                    bytes.reverse();
                }
                edit.apply(bytes);
                if *at_end {
                    bytes.reverse();
                }
            }
        };
        files.corrupt(&path, change).expect("it is there");
        let hurt = read(&path) != before;
        let shown = || format!("{len} bytes, {edits:?}, swapped {swapped}");
        let reader = match store.open_blob(GROUP, ID).await {
            Ok(Some(reader)) => reader,
            Ok(None) => panic!("a blob that is there is not: {}", shown()),
            Err(BlobError::Corrupt { .. }) => return assert!(hurt, "a sound blob is refused: {}", shown()),
            Err(error) => panic!("{error}: {}", shown()),
        };
        assert_eq!(reader.len(), len as u64, "{}", shown());
        for range in [0..len as u64, from..to] {
            let asked = range.start.min(range.end).min(len as u64) as usize..range.end.min(len as u64) as usize;
            let (mut stream, mut right) = (reader.read(range.clone()), body.get(asked).unwrap_or_default());
            while let Some(chunk) = stream.next().await {
                match chunk {
                    Ok(chunk) => {
                        right = right
                            .strip_prefix(&*chunk)
                            .unwrap_or_else(|| panic!("wrong bytes at {range:?}: {}", shown()));
                    }
                    Err(BlobError::Corrupt { .. }) => {
                        assert!(hurt, "a sound blob is refused: {}", shown());
                        right = &[];
                    }
                    Err(error) => panic!("{error}: {}", shown()),
                }
            }
            assert!(right.is_empty(), "bytes are missing at {range:?}: {}", shown());
        }
        if hurt {
            let verified = reader.verify().await;
            assert!(verified.is_err(), "a damaged blob verifies: {}", shown());
        }
    });
    Ok(())
}
