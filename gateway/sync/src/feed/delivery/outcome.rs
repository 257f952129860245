//! The result of a send, reduced to what the window needs to know. Pure.

use holdfast_wire::id::ObjectKey;

use crate::feed::targets::TargetError;

pub type SendResult = Result<SendReceipt, SendError>;

/// What a send that succeeded says about the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendReceipt {
    /// The target has confirmed it, and is therefore up.
    Confirmed,
    /// Nothing is left to do, but the target may not have been asked to take anything.
    Unneeded,
}

/// What a failure says about the target and the changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendFault {
    /// The target takes nothing at present, so the failure says nothing about the changes.
    Outage,
    /// Like `Outage`, if the target is overloaded. It then takes some changes and refuses others by chance.
    Overload,
    /// The target has refused. Only other sends can tell whether it refuses everything.
    Rejected,
    /// Like `Rejected`, if there was no response.
    Unanswered,
    /// This change cannot be sent, which says nothing about the target.
    Change,
}

impl SendFault {
    /// Whether the failure is independent of the changes.
    pub fn is_outage(self) -> bool {
        matches!(self, Self::Outage | Self::Overload)
    }
}

/// A failed send.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct SendError {
    pub fault: SendFault,
    /// The text for operators.
    pub message: String,
    /// The keys of a batch that were confirmed nevertheless.
    pub confirmed: Vec<ObjectKey>,
}

impl SendError {
    pub fn new(fault: SendFault, message: String) -> Self {
        Self { fault, message, confirmed: Vec::new() }
    }
}

impl From<TargetError> for SendError {
    fn from(error: TargetError) -> Self {
        let fault = match error {
            TargetError::Unreachable(_) | TargetError::Unconfigured(_) => SendFault::Outage,
            TargetError::Rejected(_) => SendFault::Rejected,
            TargetError::TimedOut => SendFault::Unanswered,
            TargetError::Partial { cause, .. } => return Self::from(*cause),
        };
        Self::new(fault, error.to_string())
    }
}
