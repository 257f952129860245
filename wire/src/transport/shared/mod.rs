//! Connections that multiplex many small requests. Requests sent at about the same time share a TCP segment, and a
//! response can overtake a slower one. Large messages use their own connections.

mod connection;
mod frame;
mod serve;

pub use connection::{SharedConnection, SharedResponse};
pub use frame::SHARED_MAX;
#[cfg(feature = "fuzzing")]
pub use frame::{Frame, FrameKind};
pub use serve::serve_shared;

#[cfg(test)]
mod tests;
