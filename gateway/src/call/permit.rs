//! The result of the access check, without which no operation runs.

use std::sync::Arc;

use super::{DecisionSubject, Intent, ObjectName};

/// Proof that the caller may carry out an [`Intent`].
#[derive(Debug)]
pub struct AccessPermit {
    intent: Intent,
    based_on: Option<DecisionSubject>,
    /// Whether each object of the batch may be deleted.
    allowed: Vec<bool>,
    /// When the request was authorized, in Unix milliseconds.
    now_ms: u64,
    region: Arc<str>,
}

impl AccessPermit {
    /// Only the access check may call this, which `clippy.toml` enforces.
    pub(crate) fn issue(
        intent: Intent,
        based_on: Option<DecisionSubject>,
        allowed: Vec<bool>,
        now_ms: u64,
        region: Arc<str>,
    ) -> Self {
        Self { intent, based_on, allowed, now_ms, region }
    }

    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// When the request was authorized, in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn region(&self) -> &str {
        &self.region
    }

    /// The object on which the permission depended, if it did.
    pub fn based_on(&self) -> Option<&DecisionSubject> {
        self.based_on.as_ref()
    }

    /// Whether each object of DeleteObjects may be deleted, in the order of the request.
    pub fn allowed(&self) -> &[bool] {
        &self.allowed
    }

    /// The objects of DeleteObjects that may not be deleted.
    pub fn refused(&self) -> impl Iterator<Item = &ObjectName> {
        self.intent.batch.iter().zip(&self.allowed).filter(|(_, allowed)| !**allowed).map(|(one, _)| &one.target)
    }
}
