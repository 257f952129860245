//! The decisions of an upload of fragments, which slows the client down unless one voter is at fault.

use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::time::Instant;

use super::patience::{FRAGMENT_GRACE_MIN, IDLE, IDLE_AT_FIRST, fragment_wait};
use super::state::{FanoutState, FanoutStep, FollowerRole, STALL_TIMEOUT, WINDOW};
use crate::direct::CopyReason;

const MIB: u64 = 1 << 20;
const LEN: u64 = 8 * MIB;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A voter that sends to the two others.
fn from_voter(len: u64) -> (FanoutState, Instant) {
    let now = Instant::now();
    (FanoutState::new(2, [FollowerRole::VOTER; 2], now).for_fragments(len), now)
}

/// The second in which follower 1 is dropped if it alone blocks the upload, and lets `rate` bytes pass in each.
fn dropped_after(rate: u64, is_suspect: bool) -> Option<u64> {
    let (mut state, began) = from_voter(5 << 30);
    state.suspect(1, is_suspect);
    (0..600).find(|second| {
        let now = began + seconds(*second);
        state.saw(1, WINDOW + 1, Some(now), now);
        state.saw_sender(second * rate, false);
        state.next(now) == FanoutStep::Drop(1)
    })
}

#[test]
fn the_slowest_voter_sets_the_pace_unless_it_crawls_or_is_a_suspect() {
    assert_eq!(dropped_after(MIB, false), None);
    assert_eq!(dropped_after(MIB / 4, false), Some(6));
    assert_eq!(dropped_after(100 * MIB, true), Some(1));
}

#[test]
fn a_slow_handshake_drops_only_a_suspect() {
    let (mut state, began) = from_voter(LEN);
    state.saw(0, WINDOW + 1, None, began);
    assert_eq!(state.next(began), FanoutStep::Hold(began + fragment_wait(LEN)));
    assert!(matches!(state.next(began + IDLE_AT_FIRST), FanoutStep::Hold(_)));

    state.suspect(0, true);
    assert_eq!(state.next(began + IDLE_AT_FIRST), FanoutStep::Drop(0));
    assert_eq!(state.left_out(), Some(CopyReason::FellBehind));
}

#[test]
fn a_stall_of_all_followers_is_not_charged_to_the_last_that_recovers() {
    let (mut state, began) = from_voter(LEN);
    state.saw(0, WINDOW + 1, Some(began), began);
    state.saw(1, WINDOW + 1, Some(began), began);
    state.next(began);

    let recovered = began + seconds(7);
    state.saw(0, 0, Some(recovered), recovered);
    assert_eq!(state.next(recovered), FanoutStep::Hold(began + STALL_TIMEOUT));
    assert_eq!(state.next(began + STALL_TIMEOUT), FanoutStep::Drop(1), "a hung follower is still left behind");
}

#[test]
fn no_follower_is_charged_or_dropped_while_the_local_file_lags_too() {
    let (mut state, began) = from_voter(LEN);
    state.saw(1, WINDOW + 1, Some(began), began);
    state.saw_sender(0, true);
    state.next(began);

    let later = began + fragment_wait(LEN) + IDLE;
    assert_eq!(state.next(later), FanoutStep::Hold(began + STALL_TIMEOUT));
    state.saw_sender(0, false);
    assert_eq!(state.next(later), FanoutStep::Hold(began + STALL_TIMEOUT));
}

#[test]
fn a_late_sync_is_awaited_for_longer_the_more_a_fallback_would_cost() {
    for (len, is_suspect, wait) in [
        (MIB, false, seconds(3)),
        (LEN, false, seconds(6)),
        (5 << 30, false, seconds(6)),
        (LEN, true, FRAGMENT_GRACE_MIN),
    ] {
        let (mut state, began) = from_voter(len);
        state.suspect(1, is_suspect);
        state.ended(began);
        state.answered(0, Ok(()));
        state.own_done();
        assert_eq!(state.next(began), FanoutStep::Hold(began + wait));
        assert_eq!(state.next(began + wait), FanoutStep::Done(vec![0]));
        assert_eq!(state.left_out(), Some(CopyReason::LateResponse));
    }
}

#[test]
fn a_gateway_is_not_part_of_the_majority() {
    let now = Instant::now();
    let mut state = FanoutState::new(2, [FollowerRole::VOTER; 3], now).for_fragments(LEN).without_local_file();
    state.answered(0, Err(CallError::Overloaded));
    state.ended(now);
    state.answered(1, Ok(()));
    assert!(matches!(state.next(now + seconds(9)), FanoutStep::Hold(_)));

    let mut failed = state.clone();
    failed.answered(2, Err(CallError::Overloaded));
    assert!(matches!(failed.next(now + seconds(9)), FanoutStep::Fail(_)));

    state.answered(2, Ok(()));
    assert_eq!(state.next(now + seconds(9)), FanoutStep::Done(vec![1, 2]));
    assert_eq!(state.left_out(), Some(CopyReason::VoterError));
}
