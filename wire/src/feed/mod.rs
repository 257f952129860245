//! The change feed: a record of every change to a bucket's objects, written in the same atomic batch as the change.
//!
//! A bucket has a feed while it has [`FeedSettings`]. Each shard stores the [`Change`]s of its own keys. A *reader* is a
//! [`target`] of the bucket's notifications, and has a cursor in every shard. Clients that pull keep their own cursors.
//! [`FeedRequest`] lists what gateways can ask of a shard.

mod actor;
mod change;
mod extension;
mod request;
mod settings;
mod status;
pub mod target;

pub use actor::{Actor, ClientAction};
pub use change::{Change, ChangeId, ChangeKind};
pub use extension::{ChangeExtension, ChangeMetadata, LastPosition, Sequence, SequenceStart};
pub use request::*;
pub use settings::{FeedChange, FeedRefusal, FeedSettings, KEEP_MIN_MS, READERS_MAX, ReaderSettings};
pub use status::{FeedSelection, FeedStatus, Gap, GapCause, ReaderStatus, ShardFeeds};
