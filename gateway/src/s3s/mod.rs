//! The adapter for s3s, the library that implements the S3 protocol: its setup, its hooks, and the rewriting of input
//! that it would misread.
//!
//! `crate::s3s` is this module, and `s3s` is the library.

pub mod access;
pub mod intent;
pub mod operations;
pub mod outcome;
pub mod protocol;
mod range;
pub mod reads;
pub mod route;
pub mod rules;

#[cfg(feature = "fuzzing")]
pub use self::range::meant as meant_range;
