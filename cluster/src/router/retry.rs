//! Classifies errors for retries. Pure.

use std::time::Duration;

use holdfast_wire::backoff::Backoff;
use holdfast_wire::error::CallError;
use holdfast_wire::id::NodeId;

use super::metrics::RetryCause;

/// What to do after a request to a leader has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAction {
    /// Not applied: retry, starting with the given node if there is one.
    Again(Option<NodeId>),
    /// Possibly applied: retry only with the same request id, in the same group.
    Perhaps,
    /// Not applied, and an immediate retry would not help.
    GiveUp,
}

/// Decides how to continue after a leader has returned `error`.
pub fn after_leader(error: &CallError) -> RetryAction {
    match error {
        CallError::NotLeader { leader } => RetryAction::Again(*leader),
        CallError::NotHosted
        | CallError::Unavailable { .. }
        | CallError::Unreachable { .. }
        | CallError::NotFresh
        | CallError::NotHeld
        | CallError::Aborted => RetryAction::Again(None),
        CallError::Unknown { .. } => RetryAction::Perhaps,
        CallError::NoSpace
        | CallError::Overloaded
        | CallError::Malformed { .. }
        | CallError::OlderPeer { .. }
        | CallError::Moved(_) => RetryAction::GiveUp,
    }
}

/// The cause under which a request's final error is counted.
pub fn cause(error: &CallError) -> RetryCause {
    match error {
        CallError::NotLeader { .. } => RetryCause::NoLeader,
        CallError::Unreachable { .. } | CallError::Unknown { .. } => RetryCause::Unreachable,
        CallError::NotHosted | CallError::Unavailable { .. } | CallError::Aborted | CallError::Moved(_) => {
            RetryCause::Unavailable
        }
        CallError::NotHeld | CallError::NotFresh => RetryCause::NotFresh,
        CallError::NoSpace => RetryCause::NoSpace,
        CallError::Overloaded => RetryCause::Overloaded,
        CallError::Malformed { .. } | CallError::OlderPeer { .. } => RetryCause::Malformed,
    }
}

/// The delays between the attempts of a request, before jitter.
pub const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(320));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_to_a_limit_and_are_cut_by_at_most_a_half() {
        let (mut shortest, mut longest) = (BACKOFF, BACKOFF);
        for expected in [10, 20, 40, 80, 160, 320, 320] {
            assert_eq!(shortest.next_jittered(0), Duration::from_millis(expected) / 2);
            let pause = longest.next_jittered(u64::MAX);
            assert!(pause <= Duration::from_millis(expected) && pause > Duration::from_millis(expected - 1));
        }
    }

    #[test]
    fn only_what_is_perhaps_applied_is_called_perhaps() {
        let reason = String::new();
        let all = [
            CallError::NotLeader { leader: None },
            CallError::NotHosted,
            CallError::NotHeld,
            CallError::NotFresh,
            CallError::Unavailable { reason: reason.clone() },
            CallError::NoSpace,
            CallError::Overloaded,
            CallError::Unreachable { reason: reason.clone() },
            CallError::Unknown { reason: reason.clone() },
            CallError::Malformed { reason },
            CallError::Aborted,
            CallError::OlderPeer { needed: 6 },
        ];
        for error in all {
            assert_eq!(after_leader(&error) == RetryAction::Perhaps, !error.certainly_not_applied(), "{error}");
        }
    }
}
