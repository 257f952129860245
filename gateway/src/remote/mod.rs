//! Buckets whose objects are in another S3 store. Clients ask here, with keys and policies of here; what concerns objects is signed anew and
//! goes there, and bodies stream through.
//!
//! ```text
//!  s3s: signature, access ─▶ s3::fork ──────▶ request, upload ─▶ store ═▶ the other store
//!                                │ bucket is here               │ sign, limits, breaker, time-outs
//!                                ▼                              ▼
//!                          a handler of s3            answer, document, download ─▶ the client
//! ```
//!
//! [`share`] says which operations go there. [`request`], [`response`] and [`document`] are pure: what is said to whom. [`registry`] keeps the copy of
//! root's record, as [`auth::keyring`](crate::auth) does of its own.

pub mod bulk;
pub mod cached;
mod connector;
pub mod document;
pub mod download;
pub mod endpoint;
mod error;
pub mod history;
pub mod listing;
pub mod object;
mod progress;
mod record;
pub mod registry;
pub mod request;
pub mod response;
pub mod share;
mod sign;
pub mod store;
pub mod upload;

use std::sync::Arc;

use holdfast_wire::seam::Net;

pub use self::error::RemoteError;
pub use self::record::AllBuckets;
pub use self::registry::RemoteRegistry;
pub use self::store::{RemoteShared, RemoteStore};

/// How other stores are reached.
pub trait RemoteNets: Send + Sync + 'static {
    /// Where their URLs are http.
    fn plain(&self) -> Arc<dyn Net>;

    /// Where they are https: connections are TLS. `ca`: the authorities to believe, PEM; without it those of the system.
    ///
    /// # Errors
    /// Why nobody can be believed, in words.
    fn secure(&self, ca: Option<&str>) -> Result<Arc<dyn Net>, String>;
}
