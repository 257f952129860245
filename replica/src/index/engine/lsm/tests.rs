//! Guarantees specific to this engine: bounded buffers, a prefix of the batches after a crash, and atomic batches.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::thread;

use super::*;

fn small(directory: &Path) -> Lsm {
    Lsm::open(directory, LsmOptions { buffer_bytes: 256 << 10, ..LsmOptions::default() }).unwrap()
}

fn put(space: KeySpace, key: u32, value: Vec<u8>) -> Mutation {
    Mutation::Put(space, key.to_be_bytes().to_vec(), Bytes::from(value))
}

#[test]
fn write_buffers_stay_bounded_however_fast_the_writer() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    for key in 0..40_000u32 {
        engine.write(vec![put(KeySpace::Records, key, vec![7; 200])], Durability::Buffered).unwrap();
        let buffered = engine.shared.buffered.load(Ordering::Acquire);
        // One buffer is active, three await flushing, and three were flushed and are being released.
        assert!(buffered < 7 * (256 << 10) + (128 << 10), "{buffered} bytes wait");
    }
    assert_eq!(engine.range(KeySpace::Records, b"", b"").count(), 40_000);
}

#[test]
fn only_the_background_threads_free_a_buffer() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    let flush = |key| engine.write(vec![put(KeySpace::Records, key, vec![7])], Durability::Synced).unwrap();
    let freed = Arc::downgrade(&engine.shared.tree.active_memtable());
    flush(1);
    let in_use = engine.shared.tree.active_memtable();
    (2..5).for_each(flush);
    engine.upkeep.stop();

    assert_eq!(freed.strong_count(), 0);
    assert_eq!(Arc::strong_count(&in_use), 2, "the engine keeps a reference until it is the last");
}

#[test]
fn the_input_of_a_compaction_is_not_deleted_under_the_lock_of_reads() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    let tree = &engine.shared.tree;
    let flush = || engine.write(vec![put(KeySpace::Bodies, 1, vec![7; 4096])], Durability::Synced).unwrap();
    let current = || -> BTreeSet<String> { engine.stored().into_iter().map(|file| file.name).collect() };
    let before = current();
    flush();
    let first = &current() - &before;
    let existing = || first.iter().filter(|name| Path::new(name).exists()).count();

    let view = engine.snapshot();
    for _ in (0..1000).take_while(|_| !current().is_disjoint(&first)) {
        flush();
    }
    tree.get_version_history_lock().maintenance(&tree.tree_config().path, u64::MAX).unwrap();
    assert_eq!(existing(), 2, "a table and a value file");

    drop(view);
    flush();
    engine.upkeep.stop();
    assert_eq!(existing(), 0);
}

#[test]
fn a_flush_pauses_after_each_step_and_writes_only_the_newest_rows() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Lsm::open(directory.path(), LsmOptions::default()).unwrap();
    engine.upkeep.stop();
    let write = |byte| {
        let batch = (0..64).map(|key| put(KeySpace::Bodies, key, vec![byte; 64 << 10])).collect();
        engine.write(batch, Durability::Buffered).unwrap();
        engine.shared.rotate_buffer();
    };
    write(1);
    let view = engine.snapshot();
    write(2);

    let pauses = std::cell::Cell::new(0);
    let count_pause = || {
        pauses.set(pauses.get() + 1);
        true
    };
    flush::flush_sealed(&engine.shared, Some(&count_pause)).unwrap();
    assert_eq!(pauses.take(), 16);

    let first_bytes = |view: &dyn EngineView| -> Vec<u8> {
        view.range(KeySpace::Bodies, b"", b"").map(|row| row.unwrap().1[0]).collect()
    };
    assert_eq!(engine.shared.tree.approximate_len(), 64);
    assert_eq!(first_bytes(&*view), [1; 64]);
    assert_eq!(first_bytes(&engine), [2; 64]);

    write(3);
    let seal_another = || {
        write(4);
        count_pause()
    };
    flush::flush_sealed(&engine.shared, Some(&seal_another)).unwrap();
    assert_eq!(pauses.take(), 1);
    flush::flush_sealed(&engine.shared, None).unwrap();
    assert_eq!(first_bytes(&engine), [4; 64]);
}

#[test]
fn nothing_counts_as_synced_before_the_names_of_its_files_are() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    engine.write(vec![put(KeySpace::Bodies, 1, vec![7; 4096])], Durability::Buffered).unwrap();
    thread::scope(|scope| {
        // Pause the flush between writing its tables and syncing their directory.
        let writer = engine.shared.writer.lock();
        engine.shared.rotate_buffer();
        engine.upkeep.wait(WriteStall::Room).unwrap();
        while engine.shared.tree.sealed_memtable_count() > 0 {
            assert_eq!(engine.upkeep.failed(), None);
            thread::yield_now();
        }
        let synced = scope.spawn(|| engine.upkeep.wait(WriteStall::Flushed));
        thread::sleep(std::time::Duration::from_millis(100));
        assert!(!synced.is_finished());
        drop(writer);
        synced.join().unwrap().unwrap();
    });
}

/// Copies the files as they would be if the process were killed now.
fn killed(directory: &Path) -> tempfile::TempDir {
    fn copy(from: &Path, to: &Path) {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(from).unwrap() {
            let entry = entry.unwrap();
            let to = to.join(entry.file_name());
            match entry.file_type().unwrap().is_dir() {
                true => copy(&entry.path(), &to),
                false => drop(std::fs::copy(entry.path(), to).unwrap()),
            }
        }
    }
    let left = tempfile::tempdir().unwrap();
    copy(directory, left.path());
    left
}

#[test]
fn after_a_crash_both_spaces_hold_the_same_prefix_of_the_batches() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    for key in 0..3000u32 {
        let batch = vec![put(KeySpace::Records, key, vec![1; 100]), put(KeySpace::Bodies, key, vec![2; 2000])];
        engine.write(batch, Durability::Buffered).unwrap();
    }
    // Flushed data survives and the active buffer is lost. Stop the threads so that no file changes during the copy.
    engine.upkeep.stop();
    let left = killed(directory.path());
    let again = small(left.path());
    let keys = |space| again.range(space, b"", b"").map(|row| row.unwrap().0).collect::<Vec<_>>();
    let records = keys(KeySpace::Records);
    assert!(!records.is_empty() && records.len() < 3000, "{} records", records.len());
    assert_eq!(records, keys(KeySpace::Bodies));
    assert_eq!(records, (0..records.len() as u32).map(|key| key.to_be_bytes().to_vec()).collect::<Vec<_>>());

    again.write(vec![put(KeySpace::Records, 5000, vec![1])], Durability::Buffered).unwrap();
    again.write(Vec::new(), Durability::Synced).unwrap();
    again.upkeep.stop();
    let left = killed(left.path());
    let count = small(left.path()).range(KeySpace::Records, b"", b"").count();
    assert_eq!(count, records.len() + 1, "a synced batch brings all before it");
}

#[test]
fn a_view_shows_whole_batches_while_buffers_are_flushed() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    let done = AtomicBool::new(false);
    let pair = |number: u32| {
        vec![
            put(KeySpace::Records, 1, number.to_be_bytes().to_vec()),
            put(KeySpace::Records, 2, number.to_be_bytes().to_vec()),
        ]
    };
    engine.write(pair(0), Durability::Buffered).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in 1..30_000u32 {
                let mut batch = pair(number);
                batch.insert(1, put(KeySpace::Bodies, number, vec![3; 300]));
                engine.write(batch, Durability::Buffered).unwrap();
            }
            done.store(true, Ordering::Release);
        });
        let mut views = 0;
        while !done.load(Ordering::Acquire) {
            let view = engine.snapshot();
            let value = |key: u32| view.get(KeySpace::Records, &key.to_be_bytes()).unwrap().unwrap();
            let first = value(1);
            assert_eq!(first, value(2));
            let rows: Vec<_> = view.range(KeySpace::Records, b"", b"").map(|row| row.unwrap().1).collect();
            assert_eq!(rows, [first.clone(), first]);
            views += 1;
        }
        assert!(views > 10, "{views} views");
    });
}

#[test]
fn an_open_view_keeps_what_it_sees_through_flushing_and_merging() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    for key in 0..1000u32 {
        engine.write(vec![put(KeySpace::Bodies, key, vec![1; 1500])], Durability::Buffered).unwrap();
    }
    let view = engine.snapshot();
    for round in 0..6u8 {
        for key in 0..1000u32 {
            let change = match round {
                5 => Mutation::Remove(KeySpace::Bodies, key.to_be_bytes().to_vec()),
                _ => put(KeySpace::Bodies, key, vec![round + 2; 1500]),
            };
            engine.write(vec![change], Durability::Buffered).unwrap();
        }
        engine.write(Vec::new(), Durability::Synced).unwrap();
    }
    assert_eq!(engine.range(KeySpace::Bodies, b"", b"").count(), 0);
    let seen: Vec<_> = view.range(KeySpace::Bodies, b"", b"").map(|row| row.unwrap().1).collect();
    assert_eq!(seen.len(), 1000);
    assert!(seen.iter().all(|value| value[..] == [1; 1500]));
}

/// Creates a tree with several tables and value files on disk, and returns its rows.
fn filled(directory: &Path) -> Vec<(Bytes, Bytes)> {
    let engine = small(directory);
    for key in 0..600u32 {
        let batch = vec![put(KeySpace::Records, key, vec![key as u8; 300]), put(KeySpace::Bodies, key, vec![9; 1500])];
        engine.write(batch, Durability::Buffered).unwrap();
    }
    engine.write(Vec::new(), Durability::Synced).unwrap();
    rows_of(&engine).unwrap()
}

fn rows_of(engine: &Lsm) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
    KeySpace::ALL.into_iter().flat_map(|space| engine.range(space, b"", b"")).collect()
}

fn files_under(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(files_under(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

#[test]
fn every_stored_file_verifies_until_a_bit_of_it_flips() {
    let directory = tempfile::tempdir().unwrap();
    filled(directory.path());
    let engine = small(directory.path());
    let stored = engine.stored();
    assert!(stored.len() >= 2 && stored.iter().all(|file| file.len > 0), "tables and values");
    for file in stored {
        let path = file.name.clone();
        assert_eq!((file.verify)(), Ok(()), "{path}");
    }
    let broken = engine.stored().remove(0).name;
    let mut bytes = std::fs::read(&broken).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    std::fs::write(&broken, bytes).unwrap();
    for file in engine.stored() {
        let path = file.name.clone();
        assert_eq!((file.verify)().is_err(), path == broken, "{path}");
    }
}

#[test]
fn a_flipped_bit_is_an_error_or_changes_nothing_but_never_another_row() {
    let directory = tempfile::tempdir().unwrap();
    let rows = filled(directory.path());
    let (mut refused, mut failed, mut harmless) = (0, 0, 0);
    for (number, file) in files_under(&directory.path().join("tree")).into_iter().enumerate() {
        let good = std::fs::read(&file).unwrap();
        // Sample offsets across every file, including both ends.
        let places: BTreeSet<usize> = (0..10)
            .map(|n| n * good.len() / 10)
            .chain([good.len().saturating_sub(1)])
            .filter(|at| *at < good.len())
            .collect();
        for at in places {
            let mut bad = good.clone();
            bad[at] ^= 1 << ((at + number) % 8);
            let left = killed(directory.path());
            let path = left.path().join(file.strip_prefix(directory.path()).unwrap());
            std::fs::write(path, bad).unwrap();
            match Lsm::open(left.path(), LsmOptions::default()) {
                Err(_) => refused += 1,
                Ok(engine) => match rows_of(&engine) {
                    Err(_) => failed += 1,
                    Ok(found) => {
                        assert!(found == rows, "{} at byte {at}: other rows", file.display());
                        harmless += 1;
                    }
                },
            }
        }
    }
    assert!(refused + failed > harmless, "{refused} refused, {failed} failed, {harmless} harmless");
}

/// Returns the number of table and value files on disk, and whether all of them are part of the tree.
fn pieces(engine: &Lsm) -> (usize, bool) {
    let tree = engine.shared.tree.tree_config().path.clone();
    let there: BTreeSet<_> = ["tables", "blobs"].iter().flat_map(|part| files_under(&tree.join(part))).collect();
    let named = engine.stored().into_iter().map(|file| PathBuf::from(file.name)).collect();
    (there.len(), there.is_subset(&named))
}

fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let began = std::time::Instant::now();
    while !condition() {
        assert!(began.elapsed() < std::time::Duration::from_secs(20), "waited in vain: {what}");
        thread::sleep(std::time::Duration::from_millis(5));
    }
}

/// Simulates a full disk for the tree's next version, even if a compaction is running. Removing the returned path ends
/// the simulation.
fn no_room(engine: &Lsm) -> PathBuf {
    let next =
        || engine.shared.tree.tree_config().path.join(format!("v{}", engine.shared.tree.current_version().id() + 1));
    loop {
        let path = next();
        let full = std::os::unix::fs::symlink("/dev/full", &path);
        if full.is_ok() && next() == path && path.is_symlink() {
            return path;
        }
    }
}

#[test]
fn a_full_disk_gets_nothing_that_the_next_attempt_would_have_to_do_without() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    engine.write(vec![put(KeySpace::Bodies, 0, vec![1; 2000])], Durability::Synced).unwrap();
    let (before, _) = pieces(&engine);
    // The tables can be written, but the version that references them cannot.
    let full = no_room(&engine);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| engine.write(vec![put(KeySpace::Bodies, 1, vec![2; 2000])], Durability::Synced));
        let first = engine.shared.tree.next_table_id();
        eventually("five attempts", || engine.shared.tree.next_table_id() >= first + 5);
        assert!(!waiting.is_finished(), "it is acknowledged and not on disk");
        let (left, _) = pieces(&engine);
        assert!(left <= before + 2, "{left} files, {before} before: at most one attempt's may be there");
        std::fs::remove_file(&full).unwrap();
        waiting.join().unwrap().unwrap();
    });
    eventually("the litter to be gone", || pieces(&engine).1);
    assert_eq!(engine.range(KeySpace::Bodies, b"", b"").count(), 2);
    engine.upkeep.stop();
    let left = killed(directory.path());
    assert_eq!(small(left.path()).range(KeySpace::Bodies, b"", b"").count(), 2);
}

#[test]
fn who_ends_does_not_wait_for_room() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    engine.write(vec![put(KeySpace::Bodies, 0, vec![1; 10])], Durability::Buffered).unwrap();
    let full = no_room(&engine);
    assert!(engine.finish().unwrap_err().to_string().contains("the disk is full"));
    std::fs::remove_file(&full).unwrap();
    // Space is available again, so finishing succeeds.
    engine.write(Vec::new(), Durability::Synced).unwrap();
    engine.finish().unwrap();
}

#[test]
fn small_tables_wait_for_more_but_are_compacted_when_writes_pause() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    let tree = &engine.shared.tree;
    for round in 0..10 {
        // The tables overlap, so none can be moved to a lower level as it is.
        let batch = [0, u32::MAX].map(|key| put(KeySpace::Records, key, vec![round])).into();
        engine.write(batch, Durability::Synced).unwrap();
        assert!(compaction::merged_at(&engine.shared) > 10);
    }
    eventually("a compaction", || tree.l0_run_count() < 6);
    assert_eq!(engine.get(KeySpace::Records, &[0; 4]).unwrap().as_deref(), Some(&[9][..]));

    engine.upkeep.stop();
    engine.shared.reclaiming.store(true, Ordering::Relaxed);
    assert_eq!(compaction::merged_at(&engine.shared), 6, "a pass would be aborted before its throttle is lifted");
}

#[test]
fn what_is_merged_frees_its_room_without_another_write() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    for round in 0..8u8 {
        for key in 0..200u32 {
            engine.write(vec![put(KeySpace::Bodies, key, vec![round; 3000])], Durability::Buffered).unwrap();
        }
    }
    engine.write(Vec::new(), Durability::Synced).unwrap();
    eventually("only files of the tree", || pieces(&engine).1);
}

#[test]
fn a_version_that_may_be_in_force_unsynced_ends_the_engine() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    engine.write(vec![put(KeySpace::Records, 0, vec![1])], Durability::Synced).unwrap();
    // As if the disk had become full between the renaming of `current` and its sync.
    let current = engine.shared.tree.tree_config().path.join("current");
    no_room(&engine);
    let mut bytes = std::fs::read(&current).unwrap();
    bytes[0] += 1;
    // Replace the file atomically, as the tree does, because compaction may read it at any time.
    let next = directory.path().join("next");
    std::fs::write(&next, bytes).unwrap();
    std::fs::rename(next, &current).unwrap();
    let refused = engine.write(vec![put(KeySpace::Records, 1, vec![1])], Durability::Synced).unwrap_err();
    assert!(refused.to_string().contains("may not be on disk"), "{refused}");
    assert!(matches!(engine.current_outage(), Some(EngineOutage::Lost(_))), "the node has to end");
}

#[test]
fn a_panic_of_a_thread_is_every_writers_error_and_ends_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    assert_eq!(engine.current_outage(), None);
    engine.upkeep.common.run(|_| panic!("planted"));
    let refused = engine.write(vec![put(KeySpace::Records, 1, vec![1])], Durability::Synced).unwrap_err();
    assert!(refused.to_string().contains("panicked: planted"), "{refused}");
    let Some(EngineOutage::Lost(reason)) = engine.current_outage() else { panic!("nobody would notice") };
    assert!(reason.contains("planted"), "{reason}");
}

#[test]
fn a_version_that_is_not_what_was_written_is_refused_and_found_by_scrubs() {
    let directory = tempfile::tempdir().unwrap();
    filled(directory.path());
    let engine = small(directory.path());
    let tree = directory.path().join("tree");
    let version = tree.join(format!("v{}", engine.shared.tree.current_version().id()));
    engine.upkeep.stop();
    for path in [version, tree.join("current")] {
        let good = std::fs::read(&path).unwrap();
        for at in (0..good.len()).step_by(1 + good.len() / 16) {
            let mut bad = good.clone();
            bad[at] ^= 1 << (at % 8);
            std::fs::write(&path, &bad).unwrap();
            let version = engine.stored().pop().expect("the version comes last");
            assert!((version.verify)().is_err(), "{} at byte {at}", path.display());
            let refused = Lsm::open(killed(directory.path()).path(), LsmOptions::default()).map(drop).unwrap_err();
            assert!(refused.to_string().contains("is corrupt"), "{} at byte {at}: {refused}", path.display());
        }
        std::fs::write(&path, good).unwrap();
    }
}

/// Bytes of the files with separately stored values.
fn value_files(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory.join("tree").join(lsm_tree::file::BLOBS_FOLDER)).unwrap();
    files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum()
}

#[test]
fn a_sweep_gives_the_space_of_its_rows_back() {
    use crate::index::{Index, key};
    use holdfast_wire::id::GroupId;

    let directory = tempfile::tempdir().unwrap();
    let engine = Arc::new(small(directory.path()));
    // Generation 1 is active. At first the other has its own files; then both share files, as the shards of a node do.
    let row = |generation, number: u64| [&key::generation(GroupId(1), generation)[..], &key::body(number)].concat();
    let body = |number: u64| Bytes::from(vec![number as u8; 20_000]);
    for number in 0..300 {
        let generations = if number < 100 { &[2][..] } else { &[1, 2] };
        let batch = generations.iter().map(|at| Mutation::Put(KeySpace::Bodies, row(*at, number), body(number)));
        // Up to three partly stale files remain, so their size must not depend on how many buffers one flush finds.
        let durability = if number % 5 == 4 { Durability::Synced } else { Durability::Buffered };
        engine.write(batch.collect(), durability).unwrap();
    }
    assert!(value_files(directory.path()) >= 10_000_000);
    let index = Index::open(engine.clone(), GroupId(1)).unwrap();
    while index.sweep().unwrap() {}
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while value_files(directory.path()) > 4_800_000 {
        assert!(std::time::Instant::now() < deadline, "{} bytes for 4,000,000", value_files(directory.path()));
        thread::sleep(std::time::Duration::from_millis(10));
    }
    drop((index, engine));
    let engine = small(directory.path());
    assert_eq!(engine.range(KeySpace::Bodies, b"", b"").count(), 200);
    assert!((100..300).all(|number| engine.get(KeySpace::Bodies, &row(1, number)).unwrap() == Some(body(number))));
}

#[test]
fn a_pass_that_gives_way_leaves_the_tree_as_it_was() {
    let directory = tempfile::tempdir().unwrap();
    let engine = small(directory.path());
    engine
        .write((0..20_000).map(|key| put(KeySpace::Records, key, vec![7; 20])).collect(), Durability::Synced)
        .unwrap();
    // Stopping marks the engine as closing.
    engine.upkeep.stop();
    let shared = &*engine.shared;
    let litter = obsolete_files::ObsoleteFiles::of(&shared.tree).unwrap();
    let tables =
        || std::fs::read_dir(directory.path().join("tree").join(lsm_tree::file::TABLES_FOLDER)).unwrap().count();
    let before = tables();
    assert_eq!(litter.without(&shared.tree, || reclaim::pass(shared, 8 << 20)).unwrap(), None);
    assert_eq!(tables(), before);
    shared.closing.store(false, Ordering::Relaxed);
    assert_eq!(litter.without(&shared.tree, || reclaim::pass(shared, 8 << 20)).unwrap(), Some(()));
    assert_eq!(engine.range(KeySpace::Records, b"", b"").count(), 20_000);
}

#[test]
fn rows_that_are_removed_one_by_one_give_their_space_back() {
    let directory = tempfile::tempdir().unwrap();
    let engine = Lsm::open(directory.path(), LsmOptions::default()).unwrap();
    engine.write((0..2000).map(|key| put(KeySpace::Bodies, key, vec![7; 4096])).collect(), Durability::Synced).unwrap();
    let before = engine.stats().disk_bytes;
    for key in 0..2000u32 {
        engine
            .write(vec![Mutation::Remove(KeySpace::Bodies, key.to_be_bytes().to_vec())], Durability::Buffered)
            .unwrap();
    }
    let began = std::time::Instant::now();
    while engine.stats().disk_bytes > before / 10 {
        assert!(began.elapsed().as_secs() < 60, "{} of {before} bytes are left", engine.stats().disk_bytes);
        thread::sleep(std::time::Duration::from_millis(100));
    }
}
