//! A scrub must read the disk, not the page cache. This is here because it depends on the file system and may be
//! skipped.
#![cfg(target_os = "linux")]

use std::io::IoSliceMut;
use std::time::{Duration, Instant};

use holdfast_replica::file::{ALIGNED, File};
use holdfast_tests::skip::{Need, skip};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

#[test]
fn what_is_forgotten_is_read_from_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::create_new(dir.path().join("a")).unwrap();
    File::write_all_at(&file, &[7; 2 * ALIGNED], 0).unwrap();
    File::sync_data(&file).unwrap();
    let file = std::fs::File::open(dir.path().join("a")).unwrap();
    let cached = || preadv2(&file, &mut [IoSliceMut::new(&mut [0; ALIGNED])], 0, ReadWriteFlags::NOWAIT);
    if cached() != Ok(ALIGNED) {
        return skip(Need::PageCache, "evicting a file from the page cache", &"RWF_NOWAIT is not supported");
    }
    assert!(file.is_start_cached());

    // A page that the kernel itself holds at this moment, perhaps to reclaim it, stays until the next request.
    let deadline = Instant::now() + Duration::from_secs(10);
    while cached() != Err(Errno::AGAIN) {
        assert!(Instant::now() < deadline, "nothing is forgotten");
        file.forget_cached().unwrap();
    }
    let mut bytes = [0; ALIGNED];
    File::read_exact_at(&file, &mut bytes, 0).unwrap();
    assert_eq!(bytes, [7; ALIGNED]);
}

#[test]
fn asking_for_the_start_of_a_file_does_not_read_it() {
    let dir = tempfile::tempdir().unwrap();
    let file = std::fs::File::create_new(dir.path().join("a")).unwrap();
    File::write_all_at(&file, &[7; 2 * ALIGNED], 0).unwrap();
    File::sync_data(&file).unwrap();
    if file.read_cached_at(&mut [0], 0).is_err() {
        return skip(Need::PageCache, "evicting a file from the page cache", &"RWF_NOWAIT is not supported");
    }

    let deadline = Instant::now() + Duration::from_secs(10);
    while file.is_start_cached() {
        assert!(Instant::now() < deadline, "nothing is forgotten");
        file.forget_cached().unwrap();
    }

    // A read that the question had started would end meanwhile.
    std::thread::sleep(Duration::from_millis(200));
    assert!(!file.is_start_cached());
}
