//! Seats, the code of each blob, and the counters of coded blobs.

use std::collections::BTreeMap;

use holdfast_wire::erasure::{CodeWidth, CodedUsage, Seat, ShardCoding};
use holdfast_wire::id::{Epoch, NodeId};
use holdfast_wire::placement::HashRange;
use holdfast_wire::split::Split;

use super::support::*;
use super::*;
use crate::index::command::CodedWrite;
use crate::index::transplant::Transplant;

pub fn seats(count: u8) -> Command {
    Command::Seat((0..count).map(|seat| (NodeId(u64::from(seat) + 1), Seat(seat))).collect())
}

pub fn code(blobs: &[u128], k: u8) -> Command {
    Command::Code { blobs: blobs.iter().copied().map(BlobId).collect(), k: CodeWidth(k) }
}

/// A shard with the objects `a` (blob 1, 100 bytes) and `b` (blob 2, 20 bytes).
fn filled() -> (Index, Log) {
    let (index, mut log) = (shard(Arc::new(MemoryEngine::new())), Log::default());
    for command in [Command::InstallBucket(bucket(1)), put("a", blob(1, 100)), put("b", blob(2, 20))] {
        log.apply(&index, 1, command);
    }
    (index, log)
}

fn coded() -> (Index, Log) {
    let (index, mut log) = filled();
    for command in [seats(3), code(&[1, 2], 2)] {
        assert_eq!(log.apply(&index, 1, command), CommandOutcome::Done);
    }
    (index, log)
}

/// The counters as `(k, blobs, bytes)`, after checking them against the rows.
fn counters(index: &Index) -> Vec<(u8, u64, u64)> {
    assert_eq!(index.reader().unsound().unwrap(), Vec::<String>::new());
    assert_eq!(*index.coding(), index.reader().coding().unwrap());
    index.coding().coded.iter().map(|(k, CodedUsage { blobs, bytes })| (k.0, *blobs, *bytes)).collect()
}

fn k_of(index: &Index, blob: u128) -> u8 {
    index.reader().blob_row(BlobId(blob)).unwrap().unwrap().k.0
}

#[test]
fn padding_follows_the_entries_and_is_counted_again_after_a_snapshot() {
    // With 2+1, a blob of one block and two bytes has a whole block of parity.
    const LEN: u64 = 65_538;
    const PADDING: u64 = 65_536 - LEN / 2;
    let engine = Arc::new(MemoryEngine::new());
    let index = shard(engine.clone());
    let mut log = Log::default();
    log.apply(&index, 1, Command::InstallBucket(bucket(1)));
    (1..=5).for_each(|id| drop(log.apply(&index, 1, put(&format!("{id}"), blob(id, LEN)))));
    log.apply(&index, 1, seats(3));
    assert_eq!(index.padding(), Some(0));
    log.apply(&index, 1, code(&[1, 2, 3, 4, 5], 2));
    assert_eq!(shard(engine).padding(), Some(5 * PADDING));

    let other = shard(Arc::new(MemoryEngine::new()));
    let mut installer = other.install();
    index.snapshot().chunks().for_each(|chunk| installer.push(chunk.unwrap()).unwrap());
    installer.finish().unwrap();
    assert_eq!(other.padding(), None);

    // The walk has passed only one of the blobs that are decoded.
    assert!(other.count_padding().unwrap());
    log.apply(&other, 1, code(&[1, 5], 1));
    while other.count_padding().unwrap() {}
    assert_eq!(other.padding(), Some(3 * PADDING));
}

#[test]
fn coding_and_decoding_leave_the_rows_as_they_were() {
    let (index, mut log) = filled();
    let stored = |index: &Index| {
        let is_compared = |suffix: &Bytes| ![Table::Applied as u8, Table::Format as u8].contains(&suffix[0]);
        Vec::from_iter(rows(index).into_iter().filter(|(_, suffix, _)| is_compared(suffix)))
    };
    let before = stored(&index);
    assert_eq!(log.apply(&index, 1, code(&[1], 2)), CommandOutcome::None, "there are no seats");
    log.apply(&index, 1, seats(3));
    assert_eq!((log.effects.seats, index.coding().changed), (true, log.index));

    log.apply(&index, 1, code(&[1, 1, 2, 99], 2));
    let changed = log.index;
    assert_eq!(log.effects.coded, [BlobId(1), BlobId(2)]);
    assert_eq!((counters(&index), index.reader().knows(BlobId(99)).unwrap()), (vec![(2, 2, 120)], false));
    for repeated in [seats(3), code(&[1], 2)] {
        assert_eq!(log.apply(&index, 1, repeated), CommandOutcome::Done);
        assert_eq!((log.effects.is_empty(), index.coding().changed), (true, changed));
    }
    assert_eq!(shard(index.0.engine.clone()).coding(), index.coding());

    log.apply(&index, 1, code(&[1, 2], 1));
    assert_eq!((&log.effects.uncoded[..], index.coding().changed), (&[BlobId(1), BlobId(2)][..], log.index));
    assert_eq!(log.apply(&index, 1, seats(0)), CommandOutcome::Done);
    assert_eq!(stored(&index), before);
}

#[test]
fn a_refused_command_changes_nothing() {
    let (index, mut log) = coded();
    log.apply(&index, 1, code(&[1], 1));
    let before = index.coding();
    for refused in [seats(0), seats(8), code(&[1, 2], 3), code(&[1], 0), code(&[1], 5)] {
        assert_eq!(log.apply(&index, 1, refused.clone()), CommandOutcome::None, "{refused:?}");
        assert_eq!((log.effects.is_empty(), index.coding(), k_of(&index, 1)), (true, before.clone(), 1));
    }
}

#[test]
fn only_referenced_blobs_are_counted_and_none_is_coded_without_seats() {
    let (index, mut log) = coded();
    log.apply(&index, 2, copy(&index, "a", "c"));
    assert_eq!(counters(&index), [(2, 2, 120)]);
    for command in [delete(&["a", "b"]), forget()] {
        log.apply(&index, 3, command);
    }
    assert_eq!(counters(&index), [(2, 1, 100)]);
    log.apply(&index, 3, code(&[2], 1));
    assert_eq!(k_of(&index, 2), 2, "a blob in the trash keeps its code");
    log.apply(&index, 4, put("b", blob(2, 20)));
    assert_eq!(counters(&index), [(2, 2, 120)]);

    for command in [delete(&["b", "c"]), forget(), seats(0), put("b", blob(2, 20))] {
        log.apply(&index, 5, command);
    }
    assert_eq!((counters(&index), k_of(&index, 2)), (vec![], 1));
}

/// A write of the object `c` with blob 3, counted for three voters.
fn coded_put(k: u8) -> Command {
    let (Command::Write(write), Command::Seat(counted)) = (put("c", blob(3, 500)), seats(3)) else { unreachable!() };
    Command::CodedWrite(Box::new(CodedWrite { write, actor: None, k: CodeWidth(k), seats: counted }))
}

#[test]
fn a_coded_write_codes_its_blob_and_calls_for_no_other_file() {
    let (index, mut log) = filled();
    // The fourth seat is a learner's.
    log.apply(&index, 1, seats(4));
    let changed = index.coding().changed;
    log.request(&index, Some(7), 2, coded_put(2));
    assert_eq!((counters(&index), index.coding().changed), (vec![(2, 1, 500)], changed));
    let effects = Effects { referenced: vec![BlobId(3)], arrived_coded: Some(BlobId(3)), ..Effects::default() };
    assert_eq!(log.effects, effects);

    let bytes = Envelope { request: None, now_ms: 2, command: coded_put(2) }.encode();
    assert_eq!((bytes[0], Envelope::peek(&bytes)), (3, Some((None, true))));
    assert!(Envelope::is_coded_write(&bytes));
}

#[test]
fn a_refused_coded_write_changes_nothing_and_is_not_remembered() {
    let whole = Command::SetRange { range: HashRange::ALL, epoch: Epoch(1) };
    let split = Command::PlanSplit(Split { parent: SHARD, child: GroupId(9), at: 1 << 63 });
    let swapped = Command::Seat([(1, 1), (2, 0), (3, 2)].map(|(node, seat)| (NodeId(node), Seat(seat))).into());
    for (case, before, k) in [
        ("no seats", vec![], 2),
        ("a voter has no seat", vec![seats(2)], 2),
        ("other seats", vec![swapped], 2),
        ("not a majority", vec![seats(3)], 3),
        ("a planned split", vec![seats(3), whole, split], 2),
    ] {
        let (index, mut log) = filled();
        for command in before {
            log.apply(&index, 1, command);
        }
        assert_eq!(log.request(&index, Some(7), 2, coded_put(k)), CommandOutcome::None, "{case}");
        assert!(log.effects.is_empty() && !index.reader().knows(BlobId(3)).unwrap(), "{case}");
        log.request(&index, Some(7), 2, put("c", blob(3, 500)));
        assert_eq!((index.references(BlobId(3)).unwrap(), k_of(&index, 3)), (1, 1), "{case}");
    }
}

#[test]
fn the_first_reference_decides_the_code() {
    let ordinary = || put("c", blob(3, 500));
    for (first, second, k) in [(coded_put(2), ordinary(), 2), (ordinary(), coded_put(2), 1)] {
        let (index, mut log) = filled();
        log.apply(&index, 1, seats(3));
        let outcome = log.request(&index, Some(7), 2, first);
        assert_eq!(log.request(&index, Some(7), 2, second.clone()), outcome);
        assert_eq!((log.effects.is_empty(), k_of(&index, 3)), (true, k));
        assert_ne!(log.request(&index, Some(8), 2, second), outcome, "another request with the same blob");
        assert_eq!((counters(&index).len(), k_of(&index, 3)), (usize::from(k - 1), k));
    }
}

#[test]
fn a_coded_write_that_is_rejected_leaves_its_blob_uncoded_in_the_trash() {
    let (index, mut log) = (shard(Arc::new(MemoryEngine::new())), Log::default());
    log.apply(&index, 1, seats(3));
    let no_bucket = log.request(&index, Some(7), 2, coded_put(2));
    assert!(matches!(no_bucket, CommandOutcome::Written(_)), "{no_bucket}");
    assert_eq!((&log.effects.released[..], counters(&index), k_of(&index, 3)), (&[BlobId(3)][..], vec![], 1));
}

#[test]
fn the_check_finds_wrong_counters_and_missing_seats() {
    let (index, _) = coded();
    let wrong = ShardCoding { coded: BTreeMap::new(), seats: BTreeMap::new(), changed: 1 };
    let overwrite = |draft: &mut apply::Draft<'_>| {
        draft.put(key::table(Table::Coding), &wrong);
        Ok(())
    };
    index.edit(1, overwrite).unwrap();
    assert_eq!(index.reader().unsound().unwrap().len(), 2);
}

#[test]
fn a_snapshot_keeps_the_coding_and_a_restore_or_salvage_drops_it() {
    let (index, _) = coded();
    let [member, restored] = [(); 2].map(|()| shard(Arc::new(MemoryEngine::new())));
    let (mut installer, mut transplant) = (member.install(), Transplant::new(&restored));
    for chunk in index.snapshot().chunks().map(Result::unwrap) {
        installer.push(chunk.clone()).unwrap();
        transplant.push(chunk, &mut |_| {}).unwrap();
    }
    installer.finish().unwrap();
    transplant.finish(1 << 40, |_| Bytes::new()).unwrap();
    assert_eq!((member.coding(), k_of(&member, 1)), (index.coding(), 2));
    index.forget_coding(9).unwrap();
    for index in [restored, index] {
        assert_eq!((counters(&index), k_of(&index, 1), index.coding()), (vec![], 1, Arc::default()));
    }
}

#[test]
fn a_blob_record_has_one_encoding() {
    let copies = record::encode(&BlobRow { references: 1, len: 300, ..BlobRow::default() });
    let with = |tail: &[u8]| record::decode::<BlobRow>(&[&copies[..], tail].concat()).ok().map(|row| row.k.0);
    assert_eq!([with(&[]), with(&[3]), with(&[1]), with(&[0]), with(&[3, 0])], [Some(1), Some(3), None, None, None]);
    assert!(record::decode::<BlobRow>(&copies[..copies.len() - 1]).is_err());
}
