//! A shard's change feeds: their [records](record), the [reads](read) of senders and clients, and the [status] for
//! operators. `apply/feed` writes them.

mod needs;
mod read;
mod record;
mod status;

use std::sync::Arc;

use holdfast_wire::id::BucketId;

use super::Index;

pub use needs::FeedNeeds;
pub use record::{Amount, Cursor, Feed, FeedExtent, ReaderId, Readers, StoredChange};

impl Index {
    /// A bucket's feed. A feed that was disabled exists until its rows are removed.
    pub fn feed(&self, bucket: BucketId) -> Option<Feed> {
        self.0.state.read().resident.feeds.get(&bucket).cloned()
    }

    /// All feeds of the shard.
    pub fn feeds(&self) -> Vec<(BucketId, Feed)> {
        self.0.state.read().resident.feeds.iter().map(|(bucket, feed)| (*bucket, feed.clone())).collect()
    }

    pub fn has_feeds(&self) -> bool {
        !self.0.state.read().resident.feeds.is_empty()
    }
}

impl Feed {
    /// The readers, for changing them.
    pub(super) fn readers_mut(&mut self) -> &mut Readers {
        Arc::make_mut(&mut self.readers)
    }
}
