//! The node-local record of pending blobs and totals.

use super::*;
use crate::index::engine::EngineView;

fn filled(engine: &MemoryEngine) -> (Index, Log) {
    let (index, mut log) = (shard(Arc::new(engine.clone())), Log::default());
    log.apply(&index, 1, Command::InstallBucket(bucket(1)));
    (1..=5).for_each(|id| drop(log.apply(&index, 2, put(&format!("{id}"), blob(id, 100_000)))));
    while index.count_blobs().unwrap().is_none() {}
    (index, log)
}

fn settle(index: &Index, through: u64, rows: &[(BlobId, u8)], removed: &[BlobId]) {
    index.save_pending(rows, Some(&Settlement { through, removed: removed.to_vec(), comparison: None })).unwrap();
}

fn journal(index: &Index) -> Vec<u128> {
    index.journal(usize::MAX).unwrap().iter().flat_map(|row| &row.blobs).map(|blob| blob.0).collect()
}

#[test]
fn pending_rows_survive_a_restart_and_are_in_no_snapshot() {
    let engine = MemoryEngine::new();
    let (index, _) = filled(&engine);
    let digest = index.digest();
    assert_eq!(journal(&index), [1, 2, 3, 4, 5]);
    settle(&index, 4, &[(BlobId(2), 7)], &[]);
    let index = shard(Arc::new(engine));
    assert_eq!((journal(&index), index.comparison(), index.digest()), (vec![4, 5], None, digest));
    assert_eq!((index.backlog_len(), index.backlog(None, 9).unwrap()), (1, vec![(BlobId(2), 7u8)]));
    assert_eq!(index.blob_totals().map(|totals| (totals.blobs, totals.bytes, totals.codable)), Some((5, 500_000, 5)));
    settle(&index, 6, &[], &[BlobId(2)]);
    assert_eq!((journal(&index), index.backlog_len()), (vec![], 0));

    let other = shard(Arc::new(MemoryEngine::new()));
    settle(&other, 0, &[], &[]);
    let mut installer = other.install();
    index.snapshot().chunks().for_each(|chunk| installer.push(chunk.unwrap()).unwrap());
    installer.finish().unwrap();
    assert_eq!(other.blob_totals(), index.blob_totals());
    settle(&other, 5, &[], &[]);
    assert_eq!(other.comparison(), Some(ComparisonCursor::default()), "a save from before the snapshot ends nothing");
}

#[test]
fn entries_that_an_older_release_has_applied_cause_one_comparison() {
    let engine = MemoryEngine::new();
    let (index, mut log) = filled(&engine);
    settle(&index, log.index, &[], &[]);
    // An older release changes the rows, and leaves generation 0 as it is.
    let record = key::local::record(SHARD);
    let before = engine.get(KeySpace::Records, &record).unwrap().unwrap();
    log.apply(&index, 3, put("6", blob(6, 10)));
    let journal = Mutation::Remove(KeySpace::Records, key::local::journal(SHARD, log.index));
    engine.write(vec![Mutation::Put(KeySpace::Records, record, before), journal], Durability::Buffered).unwrap();

    let index = shard(Arc::new(engine.clone()));
    assert_eq!((index.comparison(), index.blob_totals()), (Some(ComparisonCursor::default()), None));
    log.apply(&index, 4, put("7", inline("x")));
    let index = shard(Arc::new(engine.clone()));
    assert!(index.comparison().is_some(), "a later entry does not hide it");
    while index.count_blobs().unwrap().is_none() {}
    settle(&index, log.index, &[], &[]);
    let index = shard(Arc::new(engine));
    assert_eq!((index.comparison(), index.blob_totals().map(|totals| totals.blobs)), (None, Some(6)));
}

#[test]
fn a_change_outside_the_log_causes_a_comparison() {
    let engine = MemoryEngine::new();
    let (index, log) = filled(&engine);
    settle(&index, log.index, &[], &[]);
    index.remove_where(9, |_, _| true, drop).unwrap();
    let index = shard(Arc::new(engine));
    assert_eq!((index.comparison().is_some(), index.blob_totals()), (true, None));
}
