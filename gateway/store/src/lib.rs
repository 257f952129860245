//! The object layer below the S3 handlers.
//!
//! ```text
//!  S3 handlers ─▶ Stores ─▶ Location ─┬─▶ local       this cluster's shards
//!                                     ├─▶ remote      another S3 store
//!  migration, import ─▶ transfer      └─▶ migration   local over remote
//! ```
//!
//! A bucket is read as an [`ObjectStore`], written as an [`ObjectSink`] and listed as an [`ObjectIndex`]. Every copy
//! goes through [`transfer`], and [`verify`] holds the only rule for checking one.

mod attribution;
mod breaker;
pub mod cache;
mod cutover;
pub mod encryption;
mod error;
mod key_map;
pub mod local;
mod location;
pub mod migration;
mod object;
pub mod outbound;
pub mod remote;
mod remote_error;
pub mod transfer;
pub mod verify;

pub use s3s::S3ErrorCode;

pub use self::attribution::attributed;
pub use self::cutover::RegisteredWrite;
pub use self::error::StoreError;
pub use self::key_map::{KmsKeyMap, ParseKeyMapError};
pub use self::location::{LEASE, Location, Stores};
pub use self::object::{
    BYTES_MAX, ByteRange, ByteStream, DEFAULT_CONTENT_TYPE, IMPORT_MARKS, ObjectHead, ObjectIndex, ObjectSink,
    ObjectStore, PartPlan, PartSize, SOURCE_MARK, STORAGE_CLASSES, ServerEncryption, StoredPart, request_headers,
    tagging_header,
};
pub use self::remote_error::{RemoteError, RemoteMessage, RemoteRequestError};
