//! The parsers of the Kubernetes API's responses and the decision that follows from them, for the fuzz targets.

pub use super::claim::Claim;
pub use super::class::Class;
pub use super::goal::{Goal, RecordLookup, decide};
pub use super::json::parse;
pub use super::kubernetes::KubernetesError;
pub use super::manifest::object_bucket;
pub use super::record::Record;
pub use super::watch::{Page, WatchChange, WatchEvent, Watched};
pub use crate::config::ClaimsConfig;
