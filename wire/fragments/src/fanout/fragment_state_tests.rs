//! The decisions of an upload of fragments, which slows the client down unless one voter is at fault.

use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::time::Instant;

use super::patience::{FRAGMENT_GRACE_MIN, FollowerPace, IDLE_AT_FIRST};
use super::state::{FanoutState, FanoutStep, FollowerRole, WINDOW};
use crate::direct::CopyReason;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A voter that sends to the two others.
fn from_voter() -> (FanoutState, Instant) {
    let now = Instant::now();
    (FanoutState::new(2, [FollowerRole::VOTER; 2], now).for_fragments(), now)
}

/// The second in which follower 1 is dropped if it blocks the upload all the time.
fn dropped_after(pace: FollowerPace, is_local_full: bool) -> Option<u64> {
    let (mut state, began) = from_voter();
    state.saw_pace(1, pace);
    state.saw_sender(is_local_full);
    (0..600).find(|second| {
        let now = began + seconds(*second);
        state.saw(1, WINDOW + 1, Some(now), now);
        state.next(now) == FanoutStep::Drop(1)
    })
}

#[test]
fn the_slowest_voter_sets_the_pace_unless_heartbeats_call_it_slow() {
    assert_eq!(dropped_after(FollowerPace::Normal, false), None);
    assert_eq!(dropped_after(FollowerPace::Busy, false), None);
    assert_eq!(dropped_after(FollowerPace::Slow, false), Some(1));
}

#[test]
fn no_follower_is_dropped_while_the_local_file_lags_too() {
    assert_eq!(dropped_after(FollowerPace::Slow, true), None);
}

#[test]
fn a_slow_handshake_drops_only_a_voter_without_heartbeats() {
    let (mut state, began) = from_voter();
    state.saw(0, WINDOW + 1, None, began);
    assert_eq!(state.next(began + IDLE_AT_FIRST), FanoutStep::Wait);

    state.saw_pace(0, FollowerPace::Down);
    assert_eq!(state.next(began + IDLE_AT_FIRST), FanoutStep::Drop(0));
    assert_eq!(state.left_out(), Some(CopyReason::FellBehind));
}

#[test]
fn a_late_sync_is_awaited_until_its_voter_is_slow_or_has_stalled() {
    let (mut state, began) = from_voter();
    state.ended(began);
    state.answered(0, Ok(()));
    state.own_done();
    assert_eq!(state.next(began), FanoutStep::Wait);

    let mut slow = state.clone();
    slow.saw_pace(1, FollowerPace::Slow);
    assert_eq!(slow.next(began), FanoutStep::Hold(began + FRAGMENT_GRACE_MIN));

    let later = began + seconds(600);
    assert_eq!(state.next(later), FanoutStep::Wait);
    state.stalled(1, CallError::Aborted);
    for mut state in [state, slow] {
        assert_eq!(state.next(later), FanoutStep::Done(vec![0]));
        assert_eq!(state.left_out(), Some(CopyReason::LateResponse));
    }
}

#[test]
fn a_gateway_is_not_part_of_the_majority() {
    let now = Instant::now();
    let mut state = FanoutState::new(2, [FollowerRole::VOTER; 3], now).for_fragments().without_local_file();
    state.answered(0, Err(CallError::Overloaded));
    state.ended(now);
    state.answered(1, Ok(()));
    assert!(matches!(state.next(now + seconds(9)), FanoutStep::Wait));

    let mut failed = state.clone();
    failed.answered(2, Err(CallError::Overloaded));
    assert!(matches!(failed.next(now + seconds(9)), FanoutStep::Fail(_)));

    state.answered(2, Ok(()));
    assert_eq!(state.next(now + seconds(9)), FanoutStep::Done(vec![1, 2]));
    assert_eq!(state.left_out(), Some(CopyReason::VoterError));
}
