//! The machinery of the admin API, which is JSON over HTTP. The routes themselves are in `crate::resource`.
//!
//! The command line and the console use only this API. Errors are `{"error": "…"}` with a 4xx or 5xx status.

mod audit;
pub mod client;
mod context;
mod error;
mod identities;
pub mod listing;
pub mod openapi;
mod revocations;
pub mod route;
pub mod server;
pub mod slow_json;
#[cfg(test)]
mod tests;

pub use self::audit::{AdminCaller, LateOutcome};
pub use self::context::{Admin, MAX_ATTEMPTS, PossibleFinding, RemoteAccess};
pub use self::error::{AdminError, InvalidInput};
pub use self::revocations::{marked_secret, would_relink};
