//! Recognizes a client's retry of a write on the leader.
//!
//! A shard remembers refusals too, but the retry after a temporary one has to be decided again. So a client's request
//! stands for a chain of IDs, and each attempt uses the first one that was not refused temporarily:
//!
//! ```text
//!  ID: BacklogFull ─▶ next(ID): BacklogFull ─▶ next(next(ID)): Stored
//! ```
//!
//! Only a committed refusal is passed, so at most one ID of the chain is ever applied.

use holdfast_wire::error::CallError;
use holdfast_wire::id::RequestId;
use holdfast_wire::request::WriteOutcome;

use crate::group::RaftGroup;
use crate::index::Remembered;
use crate::index::command::CommandOutcome;

/// What to do with an attempt.
pub enum Attempt {
    /// Propose it under this ID.
    New(RequestId),
    /// Return the outcome of an earlier attempt.
    Repeat(WriteOutcome),
}

/// Follows the chain of `request` through the applied state. An earlier attempt that is not applied yet is missed, and
/// `apply` then recognizes the ID.
pub fn recognize(group: &RaftGroup, mut request: RequestId) -> Result<Attempt, CallError> {
    loop {
        match group.index().remembered(request).map_err(CallError::unavailable)? {
            Remembered::Outcome(outcome) => match *outcome {
                CommandOutcome::Written(outcome) if outcome.is_temporary() => request = request.derive(b"next"),
                CommandOutcome::Written(outcome) => return Ok(Attempt::Repeat(outcome)),
                _ => return Ok(Attempt::New(request)),
            },
            Remembered::Nothing => return Ok(Attempt::New(request)),
            Remembered::Moving => return Err(CallError::unavailable("the request's outcome is being moved")),
        }
    }
}
