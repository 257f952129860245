//! Many writers at once.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use holdfast_wire::id::GroupId;

use super::{append, at};
use crate::file::{Files, OpenMode, RealFiles};
use crate::log::{Log, LogEntry, LogOptions};

/// `writers` over `groups` groups, `rounds` entries of 1 KiB each; every entry of a group is appended under its lock.
async fn load(log: &Log, writers: u32, groups: u32, rounds: u64) {
    let next = (0..groups).map(|_| Arc::new(tokio::sync::Mutex::new(1))).collect::<Vec<_>>();
    let mut tasks = tokio::task::JoinSet::new();
    for writer in 0..writers {
        let (log, next) = (log.clone(), next[(writer % groups) as usize].clone());
        tasks.spawn(async move {
            let group = log.group(GroupId(writer % groups));
            let payload = Bytes::from(vec![writer as u8; 1024]);
            for _ in 0..rounds {
                let result = {
                    let mut next = next.lock().await;
                    *next += 1;
                    let (done, result) = tokio::sync::oneshot::channel();
                    let entry = LogEntry { position: at(1, *next - 1), payload: payload.clone() };
                    group.append(vec![entry], move |told| done.send(told).unwrap());
                    result
                };
                result.await.unwrap().unwrap();
            }
        });
    }
    while let Some(result) = tasks.join_next().await {
        result.unwrap();
    }
}

#[tokio::test]
async fn writers_share_syncs() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(Arc::new(RealFiles), dir.path().to_owned(), LogOptions::default()).await.unwrap();
    load(&log, 64, 4, 20).await;
    let stats = log.stats();
    assert_eq!(stats.entries, 64 * 20);
    assert!(stats.syncs * 4 < stats.entries, "{stats:?}");
    assert!(stats.bytes_written > stats.entries * 1024 && stats.segments >= 1, "{stats:?}");
    log.close().await;
}

#[tokio::test]
async fn listeners_hear_of_durable_entries_before_the_callback() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(Arc::new(RealFiles), dir.path().to_owned(), LogOptions::default()).await.unwrap();
    let heard = Arc::new(AtomicU64::new(0));
    let group = log.group(GroupId(1));
    let hears = heard.clone();
    group.set_durable_listener(Arc::new(move |entries| {
        for entry in entries {
            assert_eq!(hears.fetch_add(1, Ordering::SeqCst) + 1, entry.position.index);
        }
    }));
    for index in 1..=5 {
        let entry = LogEntry { position: at(1, index), payload: Bytes::from_static(b"x") };
        append(&group, vec![entry]).await.unwrap();
        assert_eq!(heard.load(Ordering::SeqCst), index);
    }
    log.close().await;
}

/// Data that was written with direct I/O is read through the page cache, both while further entries are written and
/// segments are recycled, and after a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn entries_are_read_while_others_are_written() {
    // Use the source directory, because the temporary directory may be in memory, where there is no direct I/O.
    let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
    let options = LogOptions { segment_bytes: 256 << 10, cache_bytes: 0, reserve_bytes: 0, salt: 7 };
    let payload = |index: u64| Bytes::from(vec![index as u8; (index as usize * 977) % 9000]);
    let log = Log::open(Arc::new(RealFiles), dir.path().to_owned(), options).await.unwrap();
    let group = log.group(GroupId(1));
    let done = Arc::new(AtomicU64::new(0));
    let readers = (0..3).map(|_| {
        let (group, done) = (log.group(GroupId(1)), done.clone());
        tokio::task::spawn_blocking(move || {
            let mut read = 0;
            loop {
                let last = done.load(Ordering::SeqCst);
                // The newest is read most, next to where the next batch is being written.
                let from = group.first_index().max(last.saturating_sub(20));
                for entry in group.read(from, last + 1, None).unwrap_or_default() {
                    assert!(entry.payload == payload(entry.position.index), "{:?}", entry.position);
                    read += 1;
                }
                if last == 1500 {
                    return read;
                }
            }
        })
    });
    let readers: Vec<_> = readers.collect();
    for index in 1..=1500 {
        append(&group, vec![LogEntry { position: at(1, index), payload: payload(index) }]).await.unwrap();
        done.store(index, Ordering::SeqCst);
        if index % 100 == 0 && index > 200 {
            group.purge(at(1, index - 200));
        }
    }
    for reader in readers {
        assert!(reader.await.unwrap() > 0);
    }
    log.close().await;
    let log = Log::open(Arc::new(RealFiles), dir.path().to_owned(), options).await.unwrap();
    let entries = log.group(GroupId(1)).read(1301, 1501, None).unwrap();
    assert_eq!(entries.len(), 200);
    assert!(entries.iter().all(|entry| entry.payload == payload(entry.position.index)));
    log.close().await;
}

/// Prints what an entry costs; compare in a release build: `cargo test --release -- --ignored --nocapture cost`.
#[tokio::test]
#[ignore = "`make bench ARGS=measure` runs it: a measurement"]
async fn cost_of_an_entry() {
    let dir = tempfile::tempdir_in(".").unwrap();
    let log = Log::open(Arc::new(RealFiles), dir.path().to_owned(), LogOptions::default()).await.unwrap();
    // Microseconds of CPU of this process, in steps of a hundredth of a second: proc(5), utime and stime.
    let ticks = || {
        let stat = RealFiles.open(Path::new("/proc/self/stat"), OpenMode::Read).unwrap();
        let mut bytes = [0; 1024];
        let count = stat.read_at(&mut bytes, 0).unwrap();
        let text = std::str::from_utf8(&bytes[..count]).unwrap();
        let fields = text.rsplit_once(')').unwrap().1.split_whitespace().skip(11).take(2);
        fields.map(|ticks| ticks.parse::<u64>().unwrap() * 10_000).sum::<u64>()
    };
    for writers in [1, 16, 64, 256] {
        let (before, cpu) = (log.stats(), ticks());
        let began = tokio::time::Instant::now();
        load_from(&log, writers, 40_000 / u64::from(writers).max(8)).await;
        let (stats, cpu) = (log.stats(), ticks() - cpu);
        let entries = stats.entries - before.entries;
        println!(
            "{writers} writers: {:.0} entries/s, {:.1} µs CPU per entry, {:.3} syncs per entry, sync {} µs",
            entries as f64 / began.elapsed().as_secs_f64(),
            cpu as f64 / entries as f64,
            (stats.syncs - before.syncs) as f64 / entries as f64,
            stats.sync_micros
        );
    }
    log.close().await;
}

/// Like [`load`], in groups of its own.
async fn load_from(log: &Log, writers: u32, rounds: u64) {
    let mut tasks = tokio::task::JoinSet::new();
    for writer in 0..writers {
        let group = log.group(GroupId(writers * 1000 + writer));
        tasks.spawn(async move {
            let payload = Bytes::from(vec![writer as u8; 1024]);
            for index in 1..=rounds {
                append(&group, vec![LogEntry { position: at(1, index), payload: payload.clone() }]).await.unwrap();
            }
        });
    }
    while let Some(result) = tasks.join_next().await {
        result.unwrap();
    }
}
