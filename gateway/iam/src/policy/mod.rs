//! IAM policies and their evaluation. Pure: documents and facts go in, and a decision with its reason comes out.
//! Nothing in this module waits, reads a clock or depends on HTTP.
//!
//! ```text
//!  text ─▶ json ─▶ parse ─▶ Policy ─┐
//!                                   ├─▶ evaluate ─▶ Decision (allowed by, denied by, nobody allows)
//!  caller, action, resource, facts ─┘
//! ```
//! The language is that of the "IAM JSON policy reference" (AWS IAM User Guide): an explicit deny wins, and otherwise
//! something has to allow the request. The differences are listed in `docs/access.md`.

pub mod acl;
pub mod action;
mod arns;
pub mod condition;
pub mod document;
pub mod error;
pub mod evaluate;
mod json;
pub mod keys;
pub mod kms;
pub mod listing;
pub mod minio;
mod parse;
pub mod pattern;
pub mod position;
pub mod principal;
pub mod public;
pub mod reach;
pub mod review;
pub mod value;
pub mod version;
mod wildcard;

pub use self::condition::{ConditionFacts, NoFacts};
pub use self::document::{Effect, Policy, PolicyKind, Statement};
pub use self::error::{MalformedPolicy, PolicyProblem};
pub use self::evaluate::{AccessQuery, Decision, PolicySet, StatementSource, evaluate};
pub use self::json::{list, within_limit};
pub use self::principal::Caller;

#[cfg(test)]
mod tests;
