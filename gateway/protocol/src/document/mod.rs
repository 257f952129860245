//! Validates the documents that configure buckets and objects, as S3 does. Pure. Requests and migrations use the same
//! rules.

pub mod cors;
pub mod lifecycle;
pub mod lock;
pub mod tags;
pub mod website;
