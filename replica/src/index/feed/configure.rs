//! Brings a feed in line with its bucket's settings. Pure.

use holdfast_wire::bucket::Bucket;
use holdfast_wire::feed::{FeedSettings, READERS_MAX};
use holdfast_wire::replication::{READER, ReplicationLink};

use super::{Cursor, Feed, ReaderId};

impl Feed {
    /// New readers start after the log index `index`.
    pub fn configure(&mut self, bucket: &Bucket, index: u64) {
        let Some(settings) = FeedSettings::of(bucket) else { return self.disable(index) };
        self.enable(index);
        self.extent.paused &= settings.readers.values().any(|reader| reader.strict);

        let cursors = &mut self.readers_mut().cursors;
        cursors.retain(|name, _| settings.readers.contains_key(name));
        for (number, (name, reader)) in settings.readers.into_iter().enumerate() {
            // Replication is a reader in addition to the targets.
            let id = ReaderId(index * (READERS_MAX as u64 + 1) + number as u64);
            cursors.entry(name).or_insert(Cursor { id, index, ..Cursor::default() }).strict = reader.strict;
        }
        if let (Some(cursor), Some(link)) = (cursors.get_mut(READER), ReplicationLink::of(bucket))
            && cursor.round != link.round
        {
            cursor.round = link.round;
            cursor.round_index = index;
        }
    }

    pub fn enable(&mut self, index: u64) {
        if !self.extent.enabled {
            self.extent.enabled = true;
            self.extent.floor = index;
        }
    }

    /// Stops recording changes and removes all readers.
    pub fn disable(&mut self, index: u64) {
        if self.extent.enabled {
            self.extent.enabled = false;
            self.extent.paused = false;
            self.extent.floor = index;
            self.readers_mut().cursors.clear();
        }
    }
}
