//! The cost of a pair does not grow with its buckets. `make bench ARGS=sites` measures it with 10,000.

use std::time::Duration;

use holdfast_tests::bench::Measured;
use holdfast_tests::bench::sites::{MeasuredPair, PairSchedule};

/// The pair is idle for longer than the interval between two reports.
const SCHEDULE: PairSchedule = PairSchedule { settle: Duration::ZERO, idle: Duration::from_secs(4), round_trips: 1 };
const FEW: usize = 4;
const MANY: usize = 100;
/// They come with the many buckets. A switch that sent them would exceed the margin of bytes.
const POLICIES: usize = 20;
/// Heartbeats add to an operation for as long as it takes, which varies with the machine's load. One entry for each of the
/// many buckets, or their settings in one message, would exceed these margins.
const ENTRIES_MARGIN: u64 = 40;
const BYTES_MARGIN: u64 = 50_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_entries_and_bytes_between_the_sites_do_not_grow_with_the_buckets() -> Measured<()> {
    let mut pair = MeasuredPair::start(1).await?;
    pair.grow_to(FEW).await?;
    let with_few = pair.costs(SCHEDULE).await?;
    pair.grow_to(MANY).await?;
    pair.add_policies(POLICIES).await?;
    let with_many = pair.costs(SCHEDULE).await?;

    for ((operation, few), (_, many)) in with_few.into_iter().zip(with_many) {
        let text = format!("{operation}: {few:?} with {FEW} buckets, and {many:?} with {MANY}");
        println!("{text}");
        assert!(few.entries > 0 && few.bytes > 0, "{text}");
        assert!(many.entries <= few.entries * 3 / 2 + ENTRIES_MARGIN, "{text}");
        assert!(many.bytes <= few.bytes * 3 / 2 + BYTES_MARGIN, "{text}");
    }
    Ok(())
}
