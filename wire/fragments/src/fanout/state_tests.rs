//! The decisions of an upload, without I/O.

use std::time::Duration;

use holdfast_wire::error::CallError;
use tokio::time::Instant;

use super::patience::*;
use super::state::*;

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Three voters, both followers on pace.
fn three() -> (FanoutState, Instant) {
    let now = Instant::now();
    (FanoutState::new(2, [FollowerRole::VOTER; 2], now), now)
}

#[test]
fn a_follower_behind_is_dropped_after_patience_when_the_rest_is_a_majority() {
    let (mut course, t) = three();
    course.saw(0, 100, Some(t), t);
    course.saw(1, WINDOW + 1, Some(t), t);
    assert_eq!(course.next(t), FanoutStep::Hold(t + FOLLOWER_WAIT_MAX));
    course.saw(1, WINDOW + 1, Some(t + ms(99)), t + ms(100));
    assert_eq!(
        course.next(t + ms(100)),
        FanoutStep::Hold(t + FOLLOWER_WAIT_MAX),
        "time adds up, it does not begin again"
    );
    assert_eq!(course.next(t + FOLLOWER_WAIT_MAX), FanoutStep::Drop(1));
    assert!(matches!(course.next(t + FOLLOWER_WAIT_MAX), FanoutStep::Take));
}

#[test]
fn a_learner_never_makes_a_majority() {
    let t = Instant::now();
    let mut course = FanoutState::new(2, [FollowerRole::VOTER, FollowerRole { votes: false, awaited: false }], t);
    course.ended(t);
    course.own_done();
    course.answered(1, Ok(()));
    assert!(matches!(course.next(t + GRACE_MAX), FanoutStep::Wait));
    course.answered(0, Err(CallError::Overloaded));
    assert!(matches!(course.next(t + GRACE_MAX), FanoutStep::Fail(_)));
}

#[test]
fn an_awaited_learner_is_dropped_only_when_it_stands_still() {
    let t = Instant::now();
    let mut course = FanoutState::new(1, [FollowerRole { votes: false, awaited: true }], t);
    for second in 0..5 {
        let now = t + ms(1000 * second);
        course.saw(0, WINDOW + 1, Some(now), now);
        assert_eq!(course.next(now), FanoutStep::Hold(now + IDLE));
    }
    assert_eq!(course.next(t + ms(4000) + IDLE), FanoutStep::Drop(0));

    let mut course = FanoutState::new(1, [FollowerRole { votes: false, awaited: true }], t);
    course.ended(t);
    course.own_done();
    assert_eq!(course.next(t), FanoutStep::Hold(t + IDLE));
    assert_eq!(course.next(t + IDLE), FanoutStep::Done(vec![]), "its failure does not fail the upload");
}

#[test]
fn one_that_never_began_is_given_less() {
    let (mut course, t) = three();
    course.saw(0, WINDOW + 1, None, t);
    assert_eq!(course.next(t), FanoutStep::Hold(t + IDLE_AT_FIRST));
    assert_eq!(course.next(t + IDLE_AT_FIRST), FanoutStep::Drop(0));
}

#[test]
fn who_had_nothing_to_take_has_not_stood_still() {
    let (mut course, t) = three();
    course.saw(1, 0, Some(t), t);
    let later = t + Duration::from_secs(60);
    course.saw(1, WINDOW + 1, Some(t), later);
    assert_eq!(course.next(later), FanoutStep::Hold(later + IDLE));
    course.saw(1, WINDOW + 2, Some(t), later + ms(1));
    assert_eq!(course.next(later + ms(1)), FanoutStep::Hold(later + IDLE), "more that waits is no progress");
}

#[test]
fn time_is_charged_while_a_follower_lags_and_not_while_it_is_on_pace() {
    let (mut course, t) = three();
    course.saw(1, WINDOW + 1, Some(t), t);
    course.next(t);
    course.saw(1, 0, Some(t + ms(100)), t + ms(100));
    assert!(matches!(course.next(t + ms(100)), FanoutStep::Take));
    course.saw(1, WINDOW + 1, Some(t + ms(900)), t + ms(900));
    assert_eq!(course.next(t + ms(900)), FanoutStep::Hold(t + ms(900) + FOLLOWER_WAIT_MAX - ms(100)));
}

#[test]
fn a_slow_follower_may_double_a_long_upload_but_not_stand_still() {
    let (mut course, t) = three();
    let now = t + Duration::from_secs(60);
    course.saw(1, WINDOW + 1, Some(now), now);
    assert_eq!(course.next(now), FanoutStep::Hold(now + IDLE));
    let moved = now + ms(1500);
    course.saw(1, WINDOW + 1, Some(moved), moved);
    assert_eq!(course.next(moved), FanoutStep::Hold(moved + IDLE), "more than a second in all, of a minute");
    assert_eq!(course.next(moved + IDLE), FanoutStep::Drop(1));
}

#[test]
fn the_client_waits_for_a_follower_without_whom_there_is_no_majority() {
    let (mut course, t) = three();
    course.answered(0, Err(CallError::Overloaded));
    course.saw(1, WINDOW + 1, Some(t), t);
    assert_eq!(course.next(t), FanoutStep::Wait);
    assert_eq!(course.next(t + IDLE * 2), FanoutStep::Wait);
    course.stalled(1, CallError::Aborted);
    assert!(matches!(course.next(t + GRACE_MAX), FanoutStep::Fail(CallError::Unavailable { .. })));
}

#[test]
fn both_behind_together_are_waited_for() {
    let (mut course, t) = three();
    course.saw(0, WINDOW + 1, Some(t), t);
    course.saw(1, WINDOW + 1, Some(t), t);
    assert_eq!(course.next(t), FanoutStep::Wait);
    assert_eq!(course.next(t + IDLE * 2), FanoutStep::Wait);
    course.saw(0, 0, Some(t + IDLE * 2), t + IDLE * 2);
    assert_eq!(course.next(t + IDLE * 2), FanoutStep::Drop(1), "now the first suffices");
}

#[test]
fn a_full_disk_is_said_so() {
    let (mut course, t) = three();
    course.answered(0, Err(CallError::NoSpace));
    assert!(matches!(course.next(t), FanoutStep::Take));
    course.answered(1, Err(CallError::Overloaded));
    assert_eq!(course.next(t), FanoutStep::Fail(CallError::NoSpace));
}

#[test]
fn a_majority_needs_this_nodes_copy_and_all_are_waited_for_a_little() {
    let (mut course, t) = three();
    assert!(!course.is_ended());
    course.ended(t);
    assert!(course.is_ended());
    course.answered(0, Ok(()));
    assert!(matches!(course.next(t + ms(80)), FanoutStep::Wait), "a follower and no own copy");
    course.own_done();
    assert_eq!(course.next(t + ms(100)), FanoutStep::Hold(t + ms(200)), "as long again");
    assert_eq!(course.next(t + ms(200)), FanoutStep::Done(vec![0]));
    course.answered(1, Ok(()));
    assert_eq!(course.next(t + ms(101)), FanoutStep::Done(vec![0, 1]));
}

#[test]
fn a_window_may_wait_and_no_byte_more() {
    let (mut course, t) = three();
    course.saw(0, WINDOW, Some(t), t);
    assert_eq!(course.next(t), FanoutStep::Take);
    course.saw(0, WINDOW + 1, Some(t), t);
    assert!(matches!(course.next(t), FanoutStep::Hold(_)));
}

#[test]
fn a_node_that_waits_for_its_own_disk_alone_is_not_done() {
    let (mut course, t) = three();
    course.ended(t);
    course.answered(0, Ok(()));
    course.answered(1, Ok(()));
    assert_eq!(course.next(t + ms(10)), FanoutStep::Wait);
}

#[test]
fn without_followers_the_own_copy_is_the_majority() {
    let t = Instant::now();
    let mut course = FanoutState::new(1, [], t);
    assert_eq!(course.next(t), FanoutStep::Take);
    course.ended(t);
    course.own_done();
    assert_eq!(course.next(t), FanoutStep::Done(vec![]));
}

#[test]
fn a_follower_that_does_not_answer_fails_the_upload_that_needs_it() {
    let (mut course, t) = three();
    course.answered(0, Err(CallError::Overloaded));
    course.ended(t);
    course.own_done();
    assert!(matches!(course.next(t), FanoutStep::Wait));
    course.stalled(1, CallError::Aborted);
    assert!(matches!(course.next(t + GRACE_MAX), FanoutStep::Fail(_)));
}

#[test]
fn a_lagging_follower_is_not_dropped_in_favor_of_one_whose_disk_stalls() {
    for stalls in [false, true] {
        let (mut state, now) = three();
        state.saw_pace(1, if stalls { FollowerPace::Slow } else { FollowerPace::Normal });
        state.saw(0, WINDOW + 1, Some(now), now);
        assert_eq!(state.next(now + IDLE) == FanoutStep::Drop(0), !stalls);
    }
}

#[test]
fn a_copy_is_awaited_from_an_equally_busy_voter_and_never_from_a_slow_one() {
    let (mut state, began) = three();
    state.saw_pace(1, FollowerPace::Busy);
    state.saw(1, WINDOW + 1, Some(began), began);
    let mut ended = state.clone();
    ended.ended(began);
    ended.own_done();
    ended.answered(0, Ok(()));

    for (mut busy, step) in [(state, FanoutStep::Drop(1)), (ended, FanoutStep::Done(vec![0]))] {
        let mut slow = busy.clone();
        slow.saw_pace(1, FollowerPace::Slow);
        assert_eq!(slow.next(began), step);
        assert_eq!([busy.next(began), busy.next(began + ms(60_000))], [FanoutStep::Wait, FanoutStep::Wait]);
    }
}
