//! How long an upload waits for a follower that it could do without. Pure.
//!
//! Going on without a copy is cheap, because the follower fetches it later. Going on without a fragment makes a majority
//! read, send and write the whole blob again, just when the cluster may be overloaded.
//!
//! The sender cannot tell how much slower a follower is: it holds all followers to the pace of the slowest, so one that
//! is only a tenth slower blocks the upload all the time. Only heartbeats compare the disks, and make it a *suspect*.

use std::time::Duration;

/// How long in total a follower may block an upload of copies, or half of the upload's duration if that is longer.
pub const FOLLOWER_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long it may accept no data.
pub const IDLE: Duration = Duration::from_secs(2);
/// Replaces [`IDLE`] for a follower that has accepted no data yet, because its node is probably down.
pub const IDLE_AT_FIRST: Duration = Duration::from_millis(250);
/// Once a majority has the blob, the other followers get a grace period: as long as the majority took to sync, or half
/// of the upload's duration if that is longer. This is its minimum.
pub const GRACE_MIN: Duration = Duration::from_millis(50);
/// Replaces [`GRACE_MIN`] in an upload of fragments.
pub const FRAGMENT_GRACE_MIN: Duration = Duration::from_secs(1);
/// The maximum of the grace period described at [`GRACE_MIN`].
pub const GRACE_MAX: Duration = Duration::from_secs(5);

/// The wait for the fragment of a short blob. It leaves time to restore copies before a gateway sends the body again.
const FRAGMENT_WAIT_MIN: Duration = Duration::from_secs(3);
const FRAGMENT_WAIT_MAX: Duration = Duration::from_secs(6);
/// The wait grows by a second for so many bytes, because a fallback costs more with the length.
const BYTES_PER_WAIT_SECOND: u64 = 2 << 20;
/// A follower that lets the body pass at this many bytes per second slows the client down, and is not left behind.
const CRAWL_RATE: u64 = 512 << 10;
/// Nor is one that blocks the upload for up to this many times as long as everything else takes.
const BLOCKING_FACTOR: u32 = 3;

/// How long after the last byte a follower that is not a suspect may take to sync its fragment of `len` bytes.
pub fn fragment_wait(len: u64) -> Duration {
    (FRAGMENT_WAIT_MIN + Duration::from_secs(len / BYTES_PER_WAIT_SECOND)).min(FRAGMENT_WAIT_MAX)
}

/// How long in total such a follower may block the upload, of which `passed` bytes have been passed on. `unblocked` is
/// the rest of the upload's duration.
pub fn fragment_blocking(len: u64, passed: u64, unblocked: Duration) -> Duration {
    fragment_wait(len).max(Duration::from_secs(passed / CRAWL_RATE)).max(unblocked * BLOCKING_FACTOR)
}
