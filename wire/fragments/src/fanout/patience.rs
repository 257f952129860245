//! How long an upload waits for a follower that it could do without. Pure.
//!
//! Going on without a copy is cheap, because the follower fetches it later. Going on without a fragment makes a majority
//! read, send and write the whole blob again, just when the cluster may be overloaded.
//!
//! The sender cannot tell how much slower a follower is: it holds all followers to the pace of the slowest, so one that
//! is only a tenth slower blocks the upload all the time. Only heartbeats compare the nodes ([`FollowerPace`]).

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

/// How a follower compares with the other voters, according to heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerPace {
    /// Its fragment is awaited, and its copy within the limits of this module.
    Normal,
    /// Its disk is about as busy as those of a majority. Its copy is awaited too, because repair would add work.
    Busy,
    /// It is much slower than its peers, so its copy is not awaited at all.
    Slow,
    /// It sends no heartbeats.
    Down,
}
