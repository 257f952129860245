//! The log on a disk that takes time.

use std::time::Duration;

use holdfast_wire::id::GroupId;
use tokio::time::{Instant, sleep};

use super::{append, entry, open};
use crate::file::{DiskSpeed, PowerCut, SimulatedFiles};
use crate::log::LogOptions;

const GROUP: GroupId = GroupId(1);
const SECOND: Duration = Duration::from_secs(1);
const THROTTLED: DiskSpeed = DiskSpeed { bytes_per_second: 512 << 10, ..DiskSpeed::INSTANT };
static PAYLOAD: [u8; 60 << 10] = [7; 60 << 10];

#[tokio::test(start_paused = true)]
async fn new_segments_take_little_of_a_slow_disk_and_keep_their_entries() {
    let files = SimulatedFiles::new(1);
    let options = LogOptions { segment_bytes: 4 << 20, ..LogOptions::default() };
    let log = open(&files, options).await.unwrap();
    let group = log.group(GROUP);
    files.set_speed(THROTTLED);

    // The entries alone take eight seconds, and reach the third segment.
    let start = Instant::now();
    for index in 1..=64 {
        let began = Instant::now();
        append(&group, vec![entry(1, index, &PAYLOAD)]).await.unwrap();
        assert!(began.elapsed() < SECOND, "entry {index} took {:?}", began.elapsed());
    }
    assert!(start.elapsed() < 10 * SECOND, "{:?}", start.elapsed());
    assert_eq!(log.stats().retained_bytes, (1 + 2 + 4 + 4) << 20);

    files.power_cut(PowerCut::Clean);
    let log = open(&files, options).await.unwrap();
    assert_eq!(log.group(GROUP).read(64, 65, None).unwrap(), [entry(1, 64, &PAYLOAD)]);
}

#[tokio::test(start_paused = true)]
async fn queued_bytes_are_a_delay_and_slow_syncs_are_not() {
    // Twice the throttled rate for four seconds leaves four seconds of work.
    for (speed, expected_ms) in [(THROTTLED, 2500..6000), (DiskSpeed { sync: SECOND, ..DiskSpeed::INSTANT }, 0..100)] {
        let files = SimulatedFiles::new(1);
        let log = open(&files, LogOptions::default()).await.unwrap();
        let group = log.group(GROUP);
        // Leave the small segments behind.
        append(&group, vec![entry(1, 1, &vec![7; 4 << 20])]).await.unwrap();
        append(&group, vec![entry(1, 2, &PAYLOAD)]).await.unwrap();
        sleep(2 * SECOND).await;

        files.set_speed(speed);
        for index in 3..71 {
            group.append(vec![entry(1, index, &PAYLOAD)], |result| result.unwrap());
            sleep(SECOND / 17).await;
        }
        assert!(expected_ms.contains(&log.backlog().delay_ms), "{:?} with {speed:?}", log.backlog());

        group.flushed().await.unwrap();
        assert_eq!(log.backlog().delay_ms, 0);
    }
}
