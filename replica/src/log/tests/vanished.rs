//! Files of the log that another program removes, rotates or truncates.

use std::time::Duration;

use holdfast_wire::id::GroupId;
use tokio::time::{sleep, timeout};

use super::*;
use crate::file::{self, Files, OpenMode, PowerCut};
use crate::log::{LogOwner, newest, segment};

const GROUP: GroupId = GroupId(1);
/// They fill the segments 1 and 2, and a half of [`NEWEST`].
const ENTRIES: u64 = 9;
const NEWEST: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mishap {
    Removed,
    Rotated,
    FolderRemoved,
    Truncated,
}

const MISHAPS: [Mishap; 4] = [Mishap::Removed, Mishap::Rotated, Mishap::FolderRemoved, Mishap::Truncated];

impl Mishap {
    fn strike(self, files: &SimulatedFiles, generation: u64) {
        let dir = Path::new(DIR);
        let path = segment::path(dir, generation);
        match self {
            Self::Removed => files.remove_file(&path).and_then(|()| files.sync_dir(dir)).unwrap(),
            Self::Rotated => {
                files.rename(&path, &path.with_extension("log.1")).unwrap();
                file::replace(files, &path, &[0; 16 << 10]).unwrap();
            }
            Self::FolderRemoved => {
                files.names(dir).unwrap().iter().for_each(|name| files.remove_file(&dir.join(name)).unwrap());
                files.remove_dir(dir).unwrap();
            }
            Self::Truncated => {
                let file = files.open(&path, OpenMode::Write).unwrap();
                file.set_len(0).and_then(|()| file.sync_data()).unwrap();
            }
        }
    }
}

struct Owner;

impl LogOwner for Owner {
    fn has_directory(&self) -> bool {
        true
    }

    fn on_loss(&self, _: &str) {}
}

async fn written(entries: u64) -> (SimulatedFiles, Log) {
    let files = SimulatedFiles::new(1);
    file::replace(&files, Path::new("/log.salt"), b"salt").unwrap();
    let log = open(&files, small(0)).await.unwrap();
    log.set_owner(Arc::new(Owner));
    for index in 1..=entries {
        append(&log.group(GROUP), vec![entry(1, index, b"acknowledged")]).await.unwrap();
    }
    (files, log)
}

/// The number of entries that a start finds after a power cut; `None` if it reports lost files.
async fn entries_at_start(files: &SimulatedFiles) -> Option<u64> {
    files.power_cut(PowerCut::Torn);
    match Log::open_existing(Arc::new(files.process()), DIR.into(), small(0)).await {
        Ok(log) => Some(log.group(GROUP).read(0, 100, None).unwrap().len() as u64),
        Err(error) if error.loss().is_some() => None,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_acknowledged_into_a_file_that_has_lost_its_name() {
    // The next batch is in the middle of a segment, at its end, or in a spare one.
    for (entries, generation) in [(ENTRIES, NEWEST), (ENTRIES + 1, NEWEST), (ENTRIES + 2, NEWEST + 1)] {
        for mishap in MISHAPS {
            let (files, log) = written(entries).await;
            mishap.strike(&files, generation);

            let group = log.group(GROUP);
            let (appended, voted) = tokio::join!(
                append(&group, vec![entry(1, entries + 1, b"late")]),
                group.save_ballot(Default::default())
            );
            assert!(appended.is_err() && voted.is_err(), "{mishap:?} after {entries}");

            let is_saved = mishap != Mishap::Truncated || generation > NEWEST;
            let kept = entries_at_start(&files).await.map(|found| found.min(entries));
            assert_eq!(kept, is_saved.then_some(entries), "{mishap:?} after {entries}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_or_closing_log_notices_any_vanished_file_and_saves_it() {
    for path in (1..=NEWEST).map(|generation| segment::path(DIR.as_ref(), generation)).chain(["/log.salt".into()]) {
        for closes in [false, true] {
            let (files, log) = written(ENTRIES).await;
            sleep(Duration::from_secs(5)).await;
            files.remove_file(&path).unwrap();

            let failed = log.failed();
            if closes {
                log.close().await;
            }
            let error = timeout(Duration::from_secs(3), failed).await.expect("the loss is noticed").to_string();
            assert!(error.contains(path.to_str().unwrap()) && files.len_of(&path).is_some(), "{error}");
            assert_eq!(entries_at_start(&files).await, Some(ENTRIES));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_rescue_never_leaves_a_shorter_log() {
    for operations in 0.. {
        let (files, log) = written(ENTRIES).await;
        Mishap::FolderRemoved.strike(&files, NEWEST);
        files.crash_after(operations);
        timeout(Duration::from_secs(3), log.failed()).await.expect("the loss is noticed");

        let is_finished = !files.has_crashed();
        let found = entries_at_start(&files).await;
        assert!(found == Some(ENTRIES) || found.is_none() && !is_finished, "{found:?} after {operations}");
        if is_finished {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_lacks_any_segment_does_not_open() {
    let (intact, log) = written(ENTRIES).await;
    log.close().await;
    for generation in 1..=NEWEST {
        for mishap in MISHAPS {
            let files = intact.fork();
            mishap.strike(&files, generation);
            assert_eq!(entries_at_start(&files).await, None, "segment {generation} was {mishap:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_an_earlier_release_has_created_or_continued_opens_and_is_then_protected() {
    let dir = Path::new(DIR);
    for name in [newest::path(dir, 1), dir.join("unknown")] {
        let (files, log) = written(ENTRIES).await;
        log.close().await;
        files.rename(&newest::path(dir, NEWEST), &name).and_then(|()| files.sync_dir(dir)).unwrap();
        assert_eq!(entries_at_start(&files).await, Some(ENTRIES));

        Mishap::Removed.strike(&files, NEWEST);
        assert_eq!(entries_at_start(&files).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn the_remains_of_a_log_continue_an_index_up_to_the_first_gap() {
    // Segment 2 has the entries 4 to 7.
    for (lost, applied, last) in [(1, 2, 2), (1, 3, 9), (2, 1, 3), (2, 5, 5), (2, 7, 9), (3, 2, 7), (3, 9, 9)] {
        let (files, log) = written(ENTRIES).await;
        log.close().await;
        Mishap::Truncated.strike(&files, lost);

        let positions = [(GROUP, at(1, applied))].into();
        let group = Log::open_remains(Arc::new(files), DIR.into(), small(0), &positions).unwrap().group(GROUP);
        assert_eq!(group.state().last, Some(at(1, last)), "without segment {lost}, from {applied}");
        assert_eq!(group.read(0, 100, None).unwrap().len() as u64, last - applied);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rescue_outlasts_a_job_that_removes_one_file_after_another() {
    let (files, log) = written(ENTRIES).await;
    for generation in [NEWEST, 1, 2, NEWEST] {
        Mishap::Removed.strike(&files, generation);
        sleep(Duration::from_millis(900)).await;
    }

    timeout(Duration::from_secs(3), log.failed()).await.expect("the loss is noticed");
    assert_eq!(entries_at_start(&files).await, Some(ENTRIES));
}

#[tokio::test(start_paused = true)]
async fn the_record_of_the_newest_segment_is_written_again_if_it_vanishes() {
    let (files, _log) = written(ENTRIES).await;
    files.remove_file(&newest::path(DIR.as_ref(), NEWEST)).unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_eq!(newest::read(&files, DIR.as_ref()).unwrap(), Some(NEWEST));
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_a_segment_does_not_revive_the_entries_that_it_replaced() {
    let (files, log) = written(3).await;
    let group = log.group(GROUP);
    group.truncate_after(Some(at(1, 1)));
    for index in 2..=5 {
        append(&group, vec![entry(2, index, b"newer")]).await.unwrap();
    }
    group.truncate_after(Some(at(2, 2)));
    log.close().await;

    Mishap::Removed.strike(&files, 2);
    assert_eq!(entries_at_start(&files).await, None);
}
