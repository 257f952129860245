//! Preconditions of reads and writes. A write is evaluated at its position in the log, and a read at the read index.
//! See RFC 9110 §13 and "Conditional requests" in the S3 API reference.

use serde::{Deserialize, Serialize};

use crate::object::Summary;

/// The ETags in an `If-Match` or `If-None-Match` header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ETags {
    /// `*`, which matches any existing object.
    Any,
    /// Any of these, without quotes.
    OneOf(Vec<String>),
}

impl ETags {
    fn matches(&self, etag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::OneOf(tags) => tags.iter().any(|tag| tag == etag),
        }
    }
}

/// The conditions that the current object must meet for a write to be applied. The default is unconditional.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteCondition {
    /// `If-Match`: the object exists and has this ETag.
    pub if_match: Option<ETags>,
    /// `If-None-Match`: no object with this ETag exists (`*`: no object exists).
    pub if_none_match: Option<ETags>,
    /// `x-amz-if-match-last-modified-time` (delete only), Unix seconds.
    pub if_modified_at_s: Option<u64>,
    /// `x-amz-if-match-size` (delete only), bytes.
    pub if_size: Option<u64>,
}

/// Why a conditional write is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UnmetCondition {
    /// The condition requires an object, and none exists (404 `NoSuchKey`).
    #[error("the object does not exist")]
    Missing,
    /// The existing object does not meet the condition (412 `PreconditionFailed`).
    #[error("the existing object does not match")]
    Different,
}

impl WriteCondition {
    /// Whether the write is unconditional.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Evaluates the conditions against the current object.
    pub fn judge(&self, current: Option<&Summary>) -> Result<(), UnmetCondition> {
        let asks_for_one = self.if_match.is_some() || self.if_modified_at_s.is_some() || self.if_size.is_some();
        let Some(current) = current else {
            return if asks_for_one { Err(UnmetCondition::Missing) } else { Ok(()) };
        };
        let met = self.if_match.as_ref().is_none_or(|tags| tags.matches(&current.etag))
            && self.if_none_match.as_ref().is_none_or(|tags| !tags.matches(&current.etag))
            && self.if_modified_at_s.is_none_or(|at| at == current.modified_ms / 1000)
            && self.if_size.is_none_or(|size| size == current.size);
        if met { Ok(()) } else { Err(UnmetCondition::Different) }
    }
}

/// Conditions of a read. The default always holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadCondition {
    pub if_match: Option<ETags>,
    pub if_none_match: Option<ETags>,
    /// `If-Modified-Since`, Unix seconds.
    pub if_modified_since_s: Option<u64>,
    /// `If-Unmodified-Since`, Unix seconds.
    pub if_unmodified_since_s: Option<u64>,
}

/// How a conditional read ends when its conditions do not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadRefusal {
    /// 304 Not Modified.
    NotModified,
    /// 412 Precondition Failed.
    PreconditionFailed,
}

impl ReadCondition {
    /// Evaluates the conditions in the order of RFC 9110 §13.2.2.
    pub fn judge(&self, current: &Summary) -> Result<(), ReadRefusal> {
        let modified_s = current.modified_ms / 1000;
        match (&self.if_match, self.if_unmodified_since_s) {
            (Some(tags), _) if !tags.matches(&current.etag) => return Err(ReadRefusal::PreconditionFailed),
            (None, Some(at)) if modified_s > at => return Err(ReadRefusal::PreconditionFailed),
            _ => {}
        }
        match (&self.if_none_match, self.if_modified_since_s) {
            (Some(tags), _) if tags.matches(&current.etag) => Err(ReadRefusal::NotModified),
            (None, Some(at)) if modified_s <= at => Err(ReadRefusal::NotModified),
            _ => Ok(()),
        }
    }
}
